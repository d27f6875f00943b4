#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! - Open the log first, then the database ([`Database::open`]). Set `Recovered::applied` to the
//!   index that this returns, before you start the replica: entries after it are applied again.
//! - Drive the database as any [`StateMachine`](quorate_replica::StateMachine), whose documentation
//!   is the contract.
//! - Run long reads as queries ([`RangeQuery`], [`TxnQuery`], [`WatchQuery`]), so that they do not
//!   delay commands.
//! - Name the client's user in each command ([`Command::KvAs`]) and query while authentication is
//!   on. [`Command::Kv`] is for clients without a user.
//! - [`Hooks`] run on the thread that applies commands, and must not block.
//!
//! # What is absent
//!
//! There is no clock and no thread. The database does not end leases or notify watchers by itself:
//! a host does, with the types of `quorate-kv`.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod alarms;
mod author;
pub mod backup;
pub mod batch;
mod command;
mod database;
mod error;
mod fingerprints;
pub mod follow;
mod guard;
mod hooks;
mod mending;
mod mirror;
mod queries;
mod quota;
mod recent;
mod rows;
mod shared_row;
mod snapshots;
#[cfg(test)]
mod tests;
mod warming;

pub use alarms::{Alarm, AlarmAction, AlarmKind, Alarms};
pub use author::Author;
pub use command::{
    Command, FOLLOW_LEVEL, FORMAT_LEVEL, HTTP_MESH_LEVEL, LEVEL_0_COMMAND_BYTES_MAX, MESH_LEVEL,
    MemberAttributes, Publication, REGISTRY_LEVEL, TOKEN_DIGEST_BYTES, Token, UNSTARTED_LEVEL,
    USERS_LEVEL,
};
pub use database::{Applied, Database, DatabaseConfig};
pub use error::{CommandError, MachineError};
pub use fingerprints::{Fingerprint, Fingerprints};
pub use hooks::Hooks;
pub use mending::OpenedDatabase;
pub use queries::{LongQuery, RangeQuery, Round, TxnQuery, WatchQuery};
pub use quorate_replica::protobuf::{decode_configuration, encode_configuration};
pub use quota::{Quota, QuotaStep};
pub use recent::RecentKeys;
pub use snapshots::Staged;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
