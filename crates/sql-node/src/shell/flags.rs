//! The command line of the shell.

use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::flags::{FormatFlags, UrlFlag};
use crate::table::{Expansion, Format, Style};

/// The flags of `quorate sql shell`.
#[derive(Debug, Args)]
pub struct ShellFlags {
    /// The same as --url.
    #[arg(value_name = "URL")]
    database: Option<String>,
    #[command(flatten)]
    cluster: UrlFlag,
    #[command(flatten)]
    pub(super) script: ScriptFlags,
}

// What the shell runs, and how it prints.
#[derive(Debug, Args)]
pub(super) struct ScriptFlags {
    #[command(flatten)]
    pub(super) steps: Steps,
    /// Run all of -c, -f or standard input in one transaction.
    #[arg(short = '1', long)]
    pub(super) single_transaction: bool,
    /// Continue after a failed statement, as psql does. The exit status is still 1.
    #[arg(long, conflicts_with = "single_transaction")]
    pub(super) keep_going: bool,
    #[command(flatten)]
    format: FormatFlags,
    /// Separate fields by |, without padding.
    #[arg(short = 'A', long, conflicts_with_all = ["csv", "json"])]
    no_align: bool,
    /// Print each column on its own line.
    #[arg(short = 'x', long, conflicts_with_all = ["csv", "json", "no_align"])]
    expanded: bool,
    /// Print neither the names of columns nor the number of rows.
    #[arg(short, long)]
    tuples_only: bool,
    /// Print no command tags, such as INSERT 0 1.
    #[arg(short, long)]
    pub(super) quiet: bool,
}

impl ShellFlags {
    pub(super) fn url(&self) -> Option<&str> {
        self.cluster.url.as_deref().or(self.database.as_deref())
    }
}

impl ScriptFlags {
    pub(super) fn style(&self) -> Style {
        let style = self.format.style();
        Style {
            format: if self.no_align { Format::Unaligned } else { style.format },
            expansion: if self.expanded { Expansion::Always } else { Expansion::Never },
            has_header: !self.tuples_only,
            ..style
        }
    }
}

#[derive(Debug)]
pub(super) enum Step {
    Command(String),
    File(PathBuf),
}

/// All of `-c` and `-f` in their order, which a derived parser loses.
#[derive(Debug)]
pub(super) struct Steps(pub(super) Vec<Step>);

#[derive(Args)]
struct StepFlags {
    /// Run these statements or this backslash command, and exit. May be repeated.
    #[arg(short, long, value_name = "SQL", allow_hyphen_values = true)]
    command: Vec<String>,
    /// Run this file, or - for standard input, and exit. May be repeated, and mixed with -c.
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

impl FromArgMatches for Steps {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let StepFlags { command, file } = StepFlags::from_arg_matches(matches)?;
        let positions = |name| matches.indices_of(name).into_iter().flatten();
        let mut steps = Vec::from_iter(positions("file").zip(file.into_iter().map(Step::File)));
        steps.extend(positions("command").zip(command.into_iter().map(Step::Command)));
        steps.sort_by_key(|(position, _)| *position);
        Ok(Self(steps.into_iter().map(|(_, step)| step).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|steps| *self = steps)
    }
}

impl Args for Steps {
    fn augment_args(command: Command) -> Command {
        StepFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        StepFlags::augment_args_for_update(command)
    }
}
