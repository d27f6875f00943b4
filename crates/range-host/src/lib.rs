#![doc = include_str!("../README.md")]
//!
//! # The driver's contract
//!
//! [`start`] returns a [`Host`] and one [`Worker`] for each [`Lane`]. The host decides, and never
//! waits. The workers use the disk.
//!
//! ```text
//!   requests, messages --> +------+ -- jobs --> log      one write and one sync for all ranges
//!                          | Host |             apply    entries and snapshots, into the buffer
//!   notices, messages  <-- +------+ <- done --  flush    sealed buffers, into the engine's files
//!                                               files    old entries, snapshots, points to split at
//! ```
//!
//! - Call [`Host::begin`], pass in everything that waits, and carry out [`Host::take_outputs`].
//!   Do so at [`Host::next_deadline`] at the latest.
//! - Give each worker the jobs of its lane in order, and pass its results to [`Host::done`] in
//!   order. Lanes run at any speed relative to each other.
//! - After any [`HostError`], stop the node. After damage, try [`salvage()`] before the next start.
//!
//! To read the code, begin with the module `host`, which follows a write and maps the other modules.
#![forbid(unsafe_code)]

mod batch;
mod checkpoint;
mod command;
mod config;
mod error;
mod flush_count;
mod history;
mod host;
mod loan;
mod message;
mod record;
mod request;
mod salvage;
#[cfg(test)]
mod samples;
mod snapshot_file;
mod start;
mod states;
#[cfg(test)]
mod tests;
mod tombstone;
mod workers;

pub use checkpoint::Checkpoint;
pub use command::{Command, MergeStep, Outcome, Proposal};
pub use config::Config;
pub use error::HostError;
pub use host::{DoubtedReplica, Duty, Host, Outputs, Pressure, Splits, Stats, SystemNews};
pub use loan::{LOAN_SPANS_MAX, LoanAnswer, LoanPart, LoanStep, Remnant};
pub use message::PeerMessage;
pub use request::{Change, News, Notice, RangeStatus, Refusal, Reply, Request, SplitAt};
pub use salvage::{SalvageError, salvage};
pub use start::{Origin, Setup, Started, Trust, found, start};
pub use states::{Applied, States};
pub use tombstone::Proof;
pub use workers::{Done, Idle, InTurn, Job, Lane, Pool, PoolTask, Worker};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
