#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod backups;
mod console;
mod descriptors;
mod exit;
mod fairness;
mod feed;
mod flags;
mod platform;
mod port;
mod serving;
mod shell;

use std::process::ExitCode;
use std::sync::Arc;

pub use crate::backups::flags::{BackupFlags, BackupsFlags, RestoreFlags};
pub use crate::feed::FeedFlags;
pub use crate::flags::{ListFlags, NodeFlags, ShellFlags, SqlCommand, parse_locale};
use crate::port::SqlPort;

const RANGES: &str = "SELECT id, table_name, start_key, end_key, replicas, leader, bytes, health, \
    learners FROM quorate.ranges";

/// Runs a command to its end, and prints its error.
pub fn run(command: SqlCommand) -> ExitCode {
    let list = |name, ListFlags { url, csv }, query: &str| {
        shell::run(name, &ShellFlags { url, url_flag: None, command: vec![query.into()], csv })
    };
    match command {
        SqlCommand::Start(flags) => {
            quorate_range_node::start(flags.node, Arc::new(SqlPort::new(flags.port)))
        }
        SqlCommand::Init(flags) => quorate_range_node::init(&flags),
        SqlCommand::Shell(flags) => shell::run("shell", &flags),
        SqlCommand::Feed(flags) => feed::run(&flags),
        SqlCommand::Nodes(flags) => list("nodes", flags, "SELECT * FROM quorate.nodes ORDER BY id"),
        SqlCommand::Ranges(flags) => list("ranges", flags, RANGES),
        SqlCommand::Backup(flags) => backups::back_up(&flags),
        SqlCommand::Backups(flags) => backups::list(flags),
        SqlCommand::Restore(flags) => backups::restore(&flags),
        SqlCommand::Admin(command) => quorate_range_node::administer(&command),
    }
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
