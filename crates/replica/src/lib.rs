#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! ```text
//!      Event  ------------>  +---------+  ------------>  Effect
//!   message, command,        | Replica |               send, persist, apply,
//!   finished work, tick      +---------+               load, answer
//!                            | raft    |
//!                            +---------+
//! ```
//!
//! - Pass every [`Event`] to [`Replica::handle`] with the time at which it happened. After a batch of
//!   events, take the effects ([`Replica::take_effects`]) and carry them out. [`Effect`] says what to
//!   report back, and which effects must keep their order.
//! - Send an [`Event::Tick`] at [`Replica::next_deadline`].
//! - Report a write only after it is synced. After a failed write, write nothing more and stop.
//! - Messages may be lost, repeated and reordered.
//!
//! [`Host`] and [`Applier`] do the rest of a host's work that needs no thread: they match requests
//! with their answers, keep received snapshots, and maintain the membership.
//!
//! # State machines with a disk
//!
//! A [`StateMachine`] can store its state. With [`ReplicaConfig::flush`], the replica decides when to
//! flush it ([`flush`]) and how much of the log to keep ([`retention`]). At a start, set
//! `Recovered::applied` to the last entry of the stored state. If there are several states, use the
//! latest one whose last entry is the log's snapshot or in the log.
//!
//! A member that lags too far receives a snapshot. The hosts transfer it:
//!
//! ```text
//!    sender's host                                receiver's host
//!    Effect::SendSnapshot(to)
//!    open() the latest durable state
//!    offer SnapshotMeta  ---------------------->  Node::needs_snapshot? no: refuse, "delivered"
//!                                                 receive(meta)
//!    chunk 0, 1, 2 ...   ---------------------->  write 0, 1, 2 ...
//!    Event::SnapshotAdvanced  <--- progress ----
//!                                                 finish(): staged and durable
//!                                                 Event::Peer(InstallSnapshot), with the sender's ID
//!                                                   and its term when the transfer began
//!                                                 Effect::Persist names the snapshot: keep it;
//!                                                   otherwise discard it
//!                                                 Effect::InstallSnapshot: install,
//!                                                   then Event::Applied
//!    Event::SnapshotSent { delivered }  <-------
//! ```
//!
//! If messages are lost, the receiver's later answers show what it has. The leader requests a new
//! transfer `Config::snapshot_retry_ms` after a failure, or after `Config::snapshot_timeout_ms`
//! without news.
//!
//! A member whose disk has damaged its log or its state gets copies from its peers ([`repair`]).
//!
//! # Limitations
//!
//! - A member that lost its disk must return quarantined (`Config::quarantined`), and its host must
//!   report that to the others ([`Event::PeerReborn`]). Otherwise it stops with
//!   `Fault::AcknowledgedEntryLost` if the leader remembers its acknowledgements. A newer leader would
//!   mistake it for a new member, although it may have voted.
//! - The log is truncated only when a flush ends. If nothing is written, it stays long.
//! - A proposal that is lost on the way to the leader ends only when an entry of a later term is
//!   committed, or when it times out.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod commit_note;
mod config;
mod effect;
mod event;
pub mod flush;
mod host;
pub mod lag;
mod machine;
#[cfg(feature = "protobuf")]
pub mod protobuf;
mod query;
mod readiness;
mod reads;
pub mod repair;
mod replica;
pub mod retention;
mod sessions;
mod snapshot_intake;

pub use config::{FlushConfig, LagConfig, ReplicaConfig};
pub use effect::Effect;
pub use event::Event;
pub use flush::StoreStatus;
pub use host::{
    Action, Applier, Host, HostConfig, JobTicket, Next, Reinstatement, StopCause, StoreWork,
    Submitted, Unsent,
};
pub use machine::{
    Background, BoxedJob, Job, SnapshotReader, SnapshotSink, SnapshotSource, StateMachine,
};
pub use query::{Query, SharedQuery, Step};
pub use readiness::{QUORUM_WAIT_MS, Readiness};
pub use replica::Replica;
pub use sessions::{
    Opened, SessionClient, SessionCommand, SessionError, SessionId, SessionLimits, SessionRow,
    Sessions,
};
pub use snapshot_intake::{OfferAnswer, PartRefused, SnapshotIntake, TransferId};
