#![doc = include_str!("../README.md")]
//!
//! # Threads
//!
//! The replica and its connections to peers have a thread of their own, so that nothing else delays
//! consensus. So has each task that may take long.
//!
//! ```text
//!   APIs --requests--> +-----------+ --writes--> log thread ----Persisted--+
//!   peers --messages-> | consensus | --loads---> log reader ----Loaded-----|
//!          <--messages-|  thread   | --entries-> apply thread --Applied,   |
//!                      +-----------+             |  ^    |      Flushed----|
//!                            ^                   jobs    queries           |
//!                            |                   v  |    v                 |
//!                            |         store thread      history thread    |
//!                            +---------------------------------------------+
//! ```
//!
//! Each thread takes everything from its mailbox and handles it at once: many commands in one
//! proposal, one append to the log, one sync. Threads sleep until something arrives or the
//! replica's next deadline. The log thread and the apply thread pass their results to the replica
//! themselves, if no other thread is using it.
//!
//! Between its batches, the apply thread lends the state machine to the threads of its callers, which
//! read it side by side: see [`Handle::read_shared`].
//!
//! Mailboxes are bounded. Beyond the limit, client requests are refused as overload, and peer
//! messages are dropped, as on a network. The traffic between the threads is bounded by the
//! replica's work in progress, whose limits are in its own configuration.
//!
//! A member that was started with [`Repairs`] has one more thread, which mends damaged
//! entries and records with the copies of its peers.
//!
//! The members of one group can also carry [further groups](hosted), which share a few threads and one log.
//!
//! A leader hands over if its apply thread or its log reader stands still, or if its log lags.
//!
//! Every error after which the member must not continue stops it with one [`StopReason`]: a failed
//! write to the log or store, a failed check in the replica, a command of a later version, or a
//! panic. [`upkeep`] decides whether the member starts again.

mod apply;
mod apply_pause;
mod batches;
mod callers;
mod clock;
mod commit_notices;
mod config;
mod consensus;
mod copies;
mod error;
mod forwards;
mod handle;
mod history;
pub mod hosted;
mod inbox;
mod input;
mod lender;
mod log;
mod log_threads;
mod mailbox;
mod marking;
mod memory_log;
mod metrics;
mod old_data;
mod publisher;
mod query;
mod questions;
mod repair;
mod repairer;
mod requests;
mod role_news;
mod running;
mod shared;
mod shared_reads;
mod sharing;
mod snapshots;
mod spare_followers;
mod standing;
mod stepper;
mod store;
#[cfg(test)]
mod tests;
pub mod upkeep;
mod watchdog;

pub use batches::{Batch, BatchCallers, BatchRoom, Gathered, Gatherer, Woken};
pub use clock::Clock;
pub use config::{HostedMachine, Parts, RuntimeConfig};
pub use error::{Failure, ProposeError, ReadError, StopReason};
pub use handle::Handle;
pub use input::CommandTimes;
pub use log::{LogError, LogReader, LogWriter};
pub use memory_log::MemoryLog;
pub use metrics::RuntimeMetrics;
pub use old_data::{OldData, clear_directory, remove_directory};
pub use repairer::Repairs;
pub use running::{Options, Running, start};
pub use sharing::EntryFormat;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
