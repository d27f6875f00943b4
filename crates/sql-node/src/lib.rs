#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod backups;
mod check;
mod cluster;
mod console;
mod descriptors;
mod exit;
mod fairness;
mod feed;
mod findings;
mod flags;
mod import;
mod lists;
mod platform;
mod port;
mod rules;
mod serving;
mod shell;
mod table;
mod zones;

use std::process::ExitCode;
use std::sync::Arc;

pub use crate::backups::flags::{BackupFlags, BackupKeyFlags, BackupsFlags, RestoreFlags};
pub use crate::check::CheckFlags;
use crate::cluster::peers;
pub use crate::feed::FeedFlags;
pub use crate::flags::{ListFlags, NodeFlags, NodesFlags, SqlCommand, parse_locale};
pub use crate::import::ImportFlags;
use crate::port::SqlPort;
pub use crate::shell::flags::ShellFlags;
pub use crate::shell::rescue::RescueFlags;

const RANGES: &str = "SELECT id, table_name, start_key, end_key, replicas, leader, bytes, health, \
    learners FROM quorate.ranges";

/// Runs a command to its end, and prints its error.
pub fn run(command: SqlCommand) -> ExitCode {
    match command {
        SqlCommand::Start(flags) => {
            quorate_range_node::start(flags.node, Arc::new(SqlPort::new(flags.port)))
        }
        SqlCommand::Init(flags) => peers::init(*flags),
        SqlCommand::Shell(flags) => shell::run(&flags),
        SqlCommand::Rescue(flags) => shell::rescue::run(&flags),
        SqlCommand::Feed(flags) => feed::run(&flags),
        SqlCommand::Check(flags) => check::run(&flags),
        SqlCommand::Nodes(flags) => lists::nodes(*flags),
        SqlCommand::Ranges(flags) => lists::query("ranges", &flags, RANGES),
        SqlCommand::Backup(flags) => backups::back_up(&flags),
        SqlCommand::BackupKey(flags) => backups::make_key(&flags),
        SqlCommand::Backups(flags) => backups::list(flags),
        SqlCommand::Restore(flags) => backups::restore(&flags),
        SqlCommand::Import(flags) => import::run(&flags),
        SqlCommand::Separate(flags) => quorate_range_node::separate(&flags),
        SqlCommand::Admin(command) => peers::administer(command),
    }
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
