//! One running member: the replica and its connections to peers on a thread of their own, so that
//! nothing else delays consensus, and a thread for each task that may take long.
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
//! replica's next deadline.
//!
//! Mailboxes are bounded. Beyond the limit, client requests are refused as overload, and peer
//! messages are dropped, as on a network. The traffic between the threads is bounded by the
//! replica's work in progress, whose limits are in its own configuration.
//!
//! A member that was started with [`start_repairing`] has one more thread, which mends damaged
//! entries and records with the copies of its peers.
//!
//! Every error after which the member must not continue stops it with one [`StopReason`]: a failed
//! write to the log or store, a failed check in the replica, a command of a later version, or a
//! panic.

mod apply;
mod callers;
mod clock;
mod compat;
mod consensus;
mod copies;
mod handle;
mod inbox;
mod input;
mod log;
mod mailbox;
mod memory_log;
mod query;
mod repair;
mod requests;
mod running;
mod snapshots;
mod store;
#[cfg(test)]
mod tests;

pub use clock::Clock;
#[expect(deprecated, reason = "programs that stop a member for its repair")]
pub use compat::{DamageReport, ResumeError, Suspended, start_successor};
pub use handle::{Handle, ProposeError, ReadError};
pub use input::CommandTimes;
pub use log::{LogError, LogReader, LogWriter};
pub use memory_log::MemoryLog;
pub use query::{Query, Step};
pub use quorate_database::{CommandError, MachineError};
use quorate_replica::StateMachine;
pub use quorate_replica::repair::{Condition, RepairStatus};
pub use repair::{RepairNews, Repairs};
pub use running::{Parts, Running, StopReason, start, start_repairing};

/// A state machine that a member can run: it can move to a thread, and its errors can be reported.
pub trait HostedMachine:
    StateMachine<Response: Send + 'static, Error: Into<MachineError>> + Send + 'static
{
}

impl<M> HostedMachine for M where
    M: StateMachine<Response: Send + 'static, Error: Into<MachineError>> + Send + 'static
{
}

/// The limits of a member's mailboxes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeConfig {
    /// Maximum client requests waiting for a thread; further ones are refused as overload.
    pub requests_waiting_max: usize,
    /// Maximum inputs waiting when a peer's message arrives; beyond it the message is dropped.
    pub peer_messages_waiting_max: usize,
    /// Maximum bytes of entries and proposals in waiting messages from peers; further messages with
    /// such are dropped. One message may always wait.
    pub peer_bytes_waiting_max: usize,
    /// Maximum writes waiting for the log. Beyond it proposals are refused as overload, and entries
    /// from peers are dropped.
    pub log_writes_waiting_max: usize,
    /// Maximum reads in steps at a time; further ones are refused as overload.
    pub queries_max: usize,
    /// Milliseconds after which a request is answered as timed out, whatever its outcome. `None` if
    /// callers wait without limit.
    pub request_timeout_ms: Option<u64>,
}

impl Default for RuntimeConfig {
    /// etcd's request timeout with its default timers, and room for a burst.
    fn default() -> Self {
        Self {
            // Fewer than messages: a burst of requests must not displace votes and heartbeats.
            requests_waiting_max: 8192,
            peer_messages_waiting_max: 16_384,
            // As much as one peer may send at once.
            peer_bytes_waiting_max: 192 << 20,
            log_writes_waiting_max: 1024,
            queries_max: 1024,
            request_timeout_ms: Some(7000),
        }
    }
}
