#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! ```text
//!   Member --calls--> quorate-raft-runtime: consensus, log, repair <--quorate-net--> other members
//!     |                  ^        |
//!     | stop             | starts | applies entries
//!     v                  |        v
//!   supervisor --> opening      Replicated --> your StateMachine or StoredMachine
//!                                 `----------> snapshots
//! ```
//!
//! The server of Quorate runs on the same threads, log, connections and repairs. This crate adds what
//! a program's own state needs: snapshots in files, and a ledger of tickets. The supervisor starts the threads
//! again after damage that they cannot repair while they run, so a [`Member`] outlasts them.
//!
//! A [`Host`] is such a member too. Its state is the list of further groups, whose members share its
//! connections, a few threads and one log.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod blocking;
mod commands;
mod config;
mod copies;
mod encoding;
mod entry;
mod error;
mod group;
mod healing;
mod hosts;
mod joining;
mod leadership;
mod ledger;
mod level;
mod machine;
mod member;
mod membership;
mod metrics;
mod opening;
mod position;
mod reads;
mod recovery;
mod replicated;
mod scrub;
mod skips;
mod snapshots;
mod sockets;
mod split;
mod status;
mod stored;
mod stream;
mod supervisor;
pub mod testing;
mod ticket;
mod timers;
mod wording;

pub use bytes::Bytes;
pub use commands::Pending;
pub use config::{Config, Tls};
pub use copies::{separate, separate_stored, vouch};
pub use error::{Cause, Error, StartError, Stopped};
pub use group::{Group, GroupMember, Role};
pub use hosts::{Arrival, Arrivals, Host, Placement, accept_copied_states};
pub use leadership::Leadership;
pub use machine::{Machine, Snapshot, StateMachine};
pub use member::Member;
pub use position::{ParsePositionError, Position};
pub use recovery::{LogPosition, Recovery, RecoveryError};
pub use sockets::{Socket, Sockets};
pub use split::Split;
pub use status::{Follower, Status};
pub use stored::{Batch, Flush, Record, Records, Stored, StoredMachine};
pub use stream::{AppliedCommand, CommandStream};
pub use ticket::{ParseTicketError, Ticket};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
