#![doc = include_str!("../README.md")]
//!
//! A backup copies keys and values, so a restore builds no index and checks no constraint.
//! `archive` supplies directories and buckets, and `sql-store/src/transfer.rs` the knowledge of
//! keys.
//!
//! # Example: a restore between two backups
//!
//! A row has the value A at the full backup of 00:00. It becomes B at 00:20, and is deleted at
//! 00:40. The incremental backup of 01:00 stores both changes with their timestamps. The two
//! backups form a *chain*.
//!
//! A restore to 00:30 reserves a new storage for the table, and writes A from the full backup. From
//! the incremental one, it takes the key's last version up to 00:30, and writes B. It then commits
//! the table's descriptor. No statement can see the rows before that commit, so an interrupted
//! restore leaves no partial table.
//!
//! | subject | module |
//! |---|---|
//! | the files and their names | `format` |
//! | the steps, and what can go wrong | `backup`, `restore` |
//! | the running jobs, and their division among the nodes | `ledger`, `parts` |
//! | which backups are this cluster's, and which a clone's | `authorship` |
//! | work in the background | `schedule`, `retention`, `deletion` |
//!
//! The choice of backups, retention and the plan of a restore do no IO. The jobs get their tasks
//! and files from outside, so `cargo test -p quorate-sql-simulator --lib backups::` runs them too.

#![forbid(unsafe_code)]

mod address;
mod agent;
mod authorship;
mod backup;
mod deletion;
mod error;
mod format;
mod inspect;
mod job;
mod ledger;
mod listing;
mod parts;
mod progress;
mod records;
mod repository;
mod restore;
mod retention;
#[cfg(test)]
mod samples;
mod schedule;
mod server;
mod site;
mod target;
mod words;

pub use address::TargetAddress;
pub use agent::Agent;
pub use error::BackupError;
pub use format::Flaw;
pub use inspect::{Depth, Loss};
pub use quorate_archive::Entry as ListedFile;
pub use repository::{Files, Repository, Request};
pub use schedule::Health;
pub use site::{Host, Usage};
pub use target::{Target, parse_location};
pub use words::time;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
