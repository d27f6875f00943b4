//! `quorate sql import`: chooses the cluster, and prints what the import reports.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::Args;
use quorate_process::signals::stop_or_hangup_requested;
use quorate_sql_import::{ImportError, ImportOptions};

use crate::cluster::Choice;
use crate::exit::{Failure, finish};
use crate::flags::UrlFlag;
use crate::table::printable;

/// The flags of `quorate sql import`.
#[derive(Debug, Args)]
pub struct ImportFlags {
    #[command(flatten)]
    options: ImportOptions,
    #[command(flatten)]
    cluster: UrlFlag,
}

impl Failure for ImportError {
    fn is_closed_pipe(&self) -> bool {
        false
    }

    fn exit_code(&self) -> ExitCode {
        self.status().into()
    }
}

pub(crate) fn run(flags: &ImportFlags) -> ExitCode {
    finish("import", async {
        let choice = Choice::for_sql(flags.cluster.url.as_deref());
        let cluster = choice.map_err(|error| ImportError::Refused(error.to_string()))?.target;
        // Only a command that has something to clean up polls this, and so takes over the signals.
        let interruption = async { stop_or_hangup_requested().await };
        quorate_sql_import::run(&flags.options, cluster, &print, interruption).await
    })
}

/// A closed output must not interrupt a switch.
fn print(text: &str) {
    for line in text.split('\n') {
        let _ = writeln!(io::stdout(), "{}", printable(line));
    }
}
