//! Sets up the log: JSON in etcd's format, or human-readable lines.

mod lines;
mod rotation;

use std::fs::OpenOptions;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::OnceLock;

use quorate_consul::LogMonitor;
use quorate_store_member::config::{LogFormat, LogOptions, LogOutput};
use thiserror::Error;
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, reload};

use lines::JsonLines;
use rotation::RotatingFile;
pub(crate) use rotation::Rotation;

/// The process has one log.
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();
static ROTATING: OnceLock<RotatingFile> = OnceLock::new();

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
    if FILTER.get().is_some() {
        return Ok(());
    }
    let is_for_a_terminal = options.outputs == [LogOutput::Stderr]
        && io::stderr().is_terminal()
        && ROTATING.get().is_none();
    let mut writer = open(&options.outputs)?;
    if let Some(file) = ROTATING.get() {
        writer = BoxMakeWriter::new(writer.and(move || file));
    }
    // A member must keep running when its log cannot be written.
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).log_internal_errors(false);
    let lines = match options.format {
        LogFormat::Json => lines.event_format(JsonLines).boxed(),
        LogFormat::Console => lines.with_ansi(is_for_a_terminal).with_target(false).boxed(),
    };
    let (filter, handle) = reload::Layer::new(filter(options.level));
    // An error means that logging is already set up.
    let _ = Registry::default().with(filter).with(lines).with(LogMonitor).try_init();
    FILTER.get_or_init(|| handle);
    Ok(())
}

fn filter(level: tracing::Level) -> EnvFilter {
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    EnvFilter::builder().with_default_directive(level.into()).parse_lossy(directives)
}

/// Changes the level of the running log.
pub(crate) fn set_level(level: tracing::Level) {
    FILTER.get().map(|handle| handle.reload(filter(level)));
}

/// Adds an output. Must come before [`start_logging`].
pub(crate) fn also_write_to(rotation: Rotation) -> io::Result<()> {
    let file = RotatingFile::open(rotation)?;
    ROTATING.get_or_init(|| file);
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
}
