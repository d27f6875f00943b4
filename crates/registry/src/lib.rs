#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! - Apply each [`Command`] on every member, in the order of the log. Propose only operations
//!   with [valid names](Operation::has_valid_names).
//! - Bound the cost of a command before proposing it. Each check that it writes gets a copy of the
//!   tags of its service ([`Service::copy_bytes`]); beyond 16 MiB, checks get [none](Check::tags).
//! - Pass the [`Changes`] of each command to [`Waiters::wake`] and [`Deadlines::note`].
//! - Store [`Registry::take_flush`] atomically with the position in the log.
//! - On the leader, propose what [`Deadlines::due`] returns. Wait for the outcome before the next
//!   call: otherwise repeated expiries can fill a slow log faster than it commits.
//!
//! # Design
//!
//! The whole state is one ordered map of rows (`names.rs` lists them). Secondary indexes, timers and
//! the indexes of results are rows too. So rollback, flushes, the digest, snapshots and notifications
//! each have one implementation.
//!
//! Every command that changes a row gets the next *index*. Each [`Scope`] of a read has an index that
//! rises whenever its result changes, and never falls while the result exists.
//!
//! # Caveats
//!
//! - All rows are in memory.
//! - Deleting a tree, a node or a session, and the end of a restore, are single steps.
#![warn(missing_docs)]
#![forbid(unsafe_code)]

mod catalog;
mod command;
mod keys;
mod names;
mod recent;
mod registry;
mod restore;
mod rows;
mod scope;
mod sessions;
mod snapshot_reader;
mod tags;
#[cfg(test)]
mod tests;
mod timers;
mod types;

pub use catalog::Placement;
pub use command::{Command, DecodeError, Failure, Operation, Outcome, Verb};
pub use names::NAME_BYTES_MAX;
pub use recent::ServiceChange;
pub use registry::Registry;
pub use restore::Snapshot;
pub use rows::{Changes, Row};
pub use scope::{Scope, Waiters};
pub use timers::Deadlines;
pub use types::{Check, Document, Entry, Health, Indexed, Node, Service, Session, Stored, Timer};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
