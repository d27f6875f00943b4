//! Sets up the log: JSON in etcd's format, or human-readable lines.

mod lines;

use std::fs::OpenOptions;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

use quorate_consul::LogMonitor;
use thiserror::Error;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::config::{LogFormat, LogOptions, LogOutput};
use lines::JsonLines;

/// A log file cannot be opened.
#[derive(Debug, Error)]
#[error("--log-outputs: cannot append to {}: {error}", path.display())]
pub(crate) struct LogFileError {
    path: PathBuf,
    error: io::Error,
}

/// Starts logging with these options. If `RUST_LOG` is set, its filters refine the level. Only the
/// first call has an effect.
pub(crate) fn start_logging(options: &LogOptions) -> Result<(), LogFileError> {
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let filter = EnvFilter::builder()
        .with_default_directive(options.level.into())
        .parse_lossy(with_parts_of_the_server(&directives));
    let is_for_a_terminal = options.outputs == [LogOutput::Stderr] && io::stderr().is_terminal();
    // A member must keep running when its log cannot be written.
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(open(&options.outputs)?)
        .log_internal_errors(false);
    // An error means that logging is already set up.
    let _ = match options.format {
        LogFormat::Json => builder.event_format(JsonLines).finish().with(LogMonitor).try_init(),
        LogFormat::Console => builder
            .with_ansi(is_for_a_terminal)
            .with_target(false)
            .finish()
            .with(LogMonitor)
            .try_init(),
    };
    Ok(())
}

/// Opens a writer that sends every line to every output, even if some fail. Lines are appended to
/// files, so that tools can rotate logs by truncating them.
fn open(outputs: &[LogOutput]) -> Result<BoxMakeWriter, LogFileError> {
    let mut all = BoxMakeWriter::new(io::sink);
    for output in outputs {
        all = match output {
            LogOutput::Stderr => BoxMakeWriter::new(all.and(io::stderr)),
            LogOutput::Stdout => BoxMakeWriter::new(all.and(io::stdout)),
            LogOutput::File(path) => {
                let file = OpenOptions::new().append(true).create(true).open(path);
                let failed = |error| LogFileError { path: path.clone(), error };
                BoxMakeWriter::new(all.and(file.map_err(failed)?))
            }
        };
    }
    Ok(all)
}

/// These crates were once part of `quorate_server`.
const PARTS: [&str; 4] = ["quorate_server", "quorate_node", "quorate_api", "quorate_raft_node"];

/// Repeats each filter for `quorate_server` for its former parts.
fn with_parts_of_the_server(directives: &str) -> String {
    let parts = directives.split(',').flat_map(|directive| {
        let rest = directive.trim().strip_prefix(PARTS[0]);
        match rest {
            Some(rest) => PARTS.map(|part| format!("{part}{rest}")).to_vec(),
            None => vec![directive.to_owned()],
        }
    });
    parts.flat_map(with_parts_of_the_node).collect::<Vec<_>>().join(",")
}

/// Repeats a filter for `quorate_node` for its former parts.
fn with_parts_of_the_node(directive: String) -> Vec<String> {
    let Some(rest) = directive.trim().strip_prefix("quorate_node") else { return vec![directive] };
    let net = format!("quorate_net{rest}");
    let runtime = format!("quorate_runtime{}", rest.trim_start_matches("::runtime"));
    vec![directive, net, runtime]
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tracing_subscriber::fmt::MakeWriter;

    use super::*;

    #[test]
    fn every_line_is_appended_to_every_file() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["a", "b"].map(|name| directory.path().join(name));
        std::fs::write(&paths[0], "before\n").unwrap();
        let outputs = open(&paths.each_ref().map(|path| LogOutput::File(path.clone()))).unwrap();
        outputs.make_writer().write_all(b"line\n").unwrap();
        assert_eq!(std::fs::read_to_string(&paths[0]).unwrap(), "before\nline\n");
        assert_eq!(std::fs::read_to_string(&paths[1]).unwrap(), "line\n");
        let nowhere = LogOutput::File(directory.path().join("no/such/file"));
        let refused = open(&[nowhere]).err().unwrap().to_string();
        assert!(refused.starts_with("--log-outputs: cannot append to "), "{refused}");
    }

    #[test]
    fn a_filter_for_the_server_applies_to_its_former_parts() {
        let all = with_parts_of_the_server("info, quorate_server::runtime=debug");
        let expected = "info,quorate_server::runtime=debug,quorate_node::runtime=debug,\
        quorate_net::runtime=debug,quorate_runtime=debug,\
        quorate_api::runtime=debug,quorate_raft_node::runtime=debug";
        assert_eq!(all, expected);
        assert_eq!(with_parts_of_the_server(""), "");
    }
}
