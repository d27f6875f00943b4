//! What Consul's client commands need from the agent: its version, its log and its file formats.

use quorate_consul::{EMULATED_VERSION, Settings, Source};
use quorate_consul_cli::frame::{Failure, FileChoice, LogFormat, Outcome, Program};
use quorate_store_member::config::{self, LogOptions, LogOutput};
use serde_json::Value;
use tracing::Level;

use super::agent;
use super::arguments::with_all_files;
use super::translation::level_named;
use crate::logging;

pub(super) const PROGRAM: Program = Program {
    consul_version: EMULATED_VERSION,
    commit: crate::COMMIT,
    start_logging,
    validate,
    read_services,
};

fn start_logging(level: &str, format: LogFormat) -> Outcome {
    // For an agent, `trace` means `debug`. A proxy also logs each connection.
    let level = if level.eq_ignore_ascii_case("trace") {
        Level::TRACE
    } else {
        level_named(level).map_err(Failure::new)?
    };
    let format = match format {
        LogFormat::Text => config::LogFormat::Console,
        LogFormat::Json => config::LogFormat::Json,
    };
    let options = LogOptions { level, format, outputs: vec![LogOutput::Stderr] };
    logging::start_logging(&options).map_err(Failure::new)
}

fn validate(paths: &[&str], files: FileChoice) -> Result<Vec<String>, Failure> {
    let mut sources = Vec::from_iter(paths.iter().map(|path| Source::Path(path.into())));
    if files == FileChoice::All {
        sources = sources.into_iter().flat_map(with_all_files).collect();
    }
    let mut settings = Settings::load(&sources).map_err(Failure::new)?;
    // The file may be checked on a machine that will not run the agent.
    if settings.bind_addr.is_empty() {
        "127.0.0.1".clone_into(&mut settings.bind_addr);
    }
    agent::check(&settings).map_err(Failure::new)?;
    Ok(settings.warnings().collect())
}

fn read_services(paths: &[String]) -> Result<Vec<Value>, Failure> {
    let sources = Vec::from_iter(paths.iter().map(|path| Source::Path(path.into())));
    Settings::services_in(&sources).map_err(Failure::new)
}
