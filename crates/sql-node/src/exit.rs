//! Runs a command of a client, and turns its result into an exit status.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;

use crate::table::printable;

/// Prints to standard error.
pub(crate) fn complain(message: impl Display) {
    for line in message.to_string().lines() {
        let _ = writeln!(io::stderr(), "{}", printable(line));
    }
}

/// Prints the error that ends a command. It may quote a name with a line break, so further lines
/// are indented, except for the fields of the server's report.
pub(crate) fn complain_of(command: &str, error: impl Display) {
    let starts = [" ", "DETAIL: ", "HINT: ", "QUERY: ", "CONTEXT: "];
    for (index, line) in format!("quorate sql {command}: {error}").lines().enumerate() {
        let is_marked = index == 0 || starts.iter().any(|start| line.starts_with(start));
        complain(format_args!("{}{line}", if is_marked { "" } else { "  " }));
    }
}

/// The error of a command.
pub(crate) trait Failure: Display + From<io::Error> {
    /// Whether the reader of the output has gone, as `head` does. That deserves no message.
    fn is_closed_pipe(&self) -> bool;

    fn exit_code(&self) -> ExitCode {
        ExitCode::FAILURE
    }
}

pub(crate) fn finish<E: Failure>(
    name: &str,
    work: impl Future<Output = Result<(), E>>,
) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.map_err(E::from).and_then(|runtime| {
        let result = runtime.block_on(work);
        // Nothing can cancel a read of the input, or of a file system that hangs.
        runtime.shutdown_background();
        result
    });
    let Err(error) = result else { return ExitCode::SUCCESS };
    if !error.is_closed_pipe() {
        complain_of(name, &error);
    }
    error.exit_code()
}
