//! The command line.

use std::fmt;
use std::path::PathBuf;

use clap::{Args, value_parser};

/// The flags of `quorate sql import`, apart from the cluster.
#[derive(Args)]
pub struct ImportOptions {
    /// URL of the database in PostgreSQL. Its password can also be in `QUORATE_SOURCE_PASSWORD`.
    #[arg(value_name = "SOURCE")]
    pub(crate) source: String,
    #[command(flatten)]
    action: ActionFlags,
    /// Number of tables to copy, index or compare at once.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u8).range(1..=64))]
    pub(crate) jobs: u8,
    /// Leave out an object, named as in the output, such as 'EXTENSION pgaudit'. Can be repeated.
    #[arg(long, value_name = "OBJECT")]
    pub(crate) skip: Vec<String>,
    /// Give a role another name in Quorate, as in postgres=owner. Later commands remember it. Can be repeated.
    #[arg(long, value_name = "OLD=NEW")]
    pub(crate) map_role: Vec<String>,
    /// Accept that this role has more rights in Quorate than in PostgreSQL. Can be repeated.
    #[arg(long, value_name = "ROLE")]
    pub(crate) allow_stronger_role: Vec<String>,
    /// The program that dumps the schema. It must be that of PostgreSQL 18 or later.
    #[arg(long, value_name = "FILE", default_value = "pg_dump")]
    pub(crate) pg_dump: PathBuf,
    /// Give up a switch that has stopped the writers for this long, and let them continue.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = value_parser!(u32).range(1..))]
    pub(crate) max_pause: u32,
    /// After the switch, watch PostgreSQL this long for clients that still write to it.
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    pub(crate) watch: u32,
    /// With --switch: do not compare the tables again that were found equal this recently.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    pub(crate) reuse_comparison: u32,
    /// With --switch: keep the copy's later changes in a slot, so that PostgreSQL can follow them.
    #[arg(long, conflicts_with_all = ["check", "follow", "compare", "compare_back", "abandon"])]
    pub(crate) way_back: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct ActionFlags {
    /// List what would fail or differ, and change nothing.
    #[arg(long)]
    check: bool,
    /// Copy the database, and then apply its changes until the switch. Repeat it to resume.
    #[arg(long)]
    follow: bool,
    /// Compare all rows and grants of both sides, while PostgreSQL serves.
    #[arg(long)]
    compare: bool,
    /// After a switch: compare all tables and rows, before you return to PostgreSQL.
    #[arg(long)]
    compare_back: bool,
    /// Compare, stop PostgreSQL's writers, apply their last changes, and open the copy for writes.
    #[arg(long)]
    switch: bool,
    /// Give up the import, and remove its slot and its other objects from PostgreSQL.
    #[arg(long)]
    abandon: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Check,
    Follow,
    Compare,
    CompareBack,
    Switch,
    Abandon,
}

impl ImportOptions {
    pub(crate) fn action(&self) -> Action {
        match self.action {
            ActionFlags { follow: true, .. } => Action::Follow,
            ActionFlags { compare: true, .. } => Action::Compare,
            ActionFlags { compare_back: true, .. } => Action::CompareBack,
            ActionFlags { switch: true, .. } => Action::Switch,
            ActionFlags { abandon: true, .. } => Action::Abandon,
            _ => Action::Check,
        }
    }
}

/// Omits the URL, which can have a password.
impl fmt::Debug for ImportOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImportOptions").field("action", &self.action()).finish_non_exhaustive()
    }
}
