#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! A host drives a [`Node`]. It calls the node's methods for everything that happens, then
//! [`Node::take_ready`], and does what the [`Ready`] says:
//!
//! - **Time.** Call [`Node::advance`] at [`Node::next_deadline`] at the latest, and before any other
//!   input that came later. Times are on a monotonic clock.
//! - **Writes.** Write each [`Ready::persist`] in order, sync it, and only then call
//!   [`Node::persisted`]. After a failed write, write nothing more and stop the member.
//! - **Commands.** Apply [`Ready::committed`] in order, each entry once, then call [`Node::applied`].
//! - **Messages.** Send [`Ready::messages`] in order for each receiver. They may be lost, delayed or
//!   repeated. Pass received messages to [`Node::step`] as they are; it ignores invalid ones.
//! - **Restarts.** Give [`Node::new`] what the log on disk really holds ([`Recovered`]).
//! - **IDs.** Never reuse the ID of a member, proposal or read. A new member with an old ID could
//!   mistake earlier log entries for its own membership and elect itself.
//! - **Faults.** Stop the member when [`Ready::fault`] is set.
//!
//! Everything else in a [`Ready`] is described at its fields. Two optional features need more from the
//! host: lease reads ([`LeaseReads`]) and members that lost their disks ([`quarantine`]).
//!
//! # How it works
//!
//! Members that apply the same commands in the same order have the same state. Raft makes them agree
//! on that order: an elected leader decides it, and every later leader has all committed entries. The
//! algorithm is described in the paper (Ongaro and Ousterhout, 2014) and in Ongaro's dissertation
//! (2014), which this crate's comments cite.
//!
//! ## Roles and terms
//!
//! Time is divided into [`Term`]s with at most one leader each (paper, section 5.1). Every message
//! carries its sender's term. A member that sees a later term adopts it and becomes a follower.
//! Messages of earlier terms are ignored or answered with the current term.
//!
//! ```text
//!                   timeout: no leader yet, or a split vote
//!                          +----+     +--------------------------+
//!                          |    v     v                          |
//!  +----------+  timeout  +---------------+  a majority   +-----------+  a majority  +--------+
//!  | Follower | --------> | Pre-candidate | ------------> | Candidate | -----------> | Leader |
//!  +----------+           +---------------+  would vote   +-----------+  has voted   +--------+
//!    ^  ^  ^ |                    |                          ^   |                       |
//!    |  |  | +--------------------|--------------------------+   |                       |
//!    |  |  |                      |       TimeoutNow             |                       |
//!    |  |  +----------------------+                              |                       |
//!    |  |    hears a leader or a later term                      |                       |
//!    |  +--------------------------------------------------------+                       |
//!    |       hears a leader or a later term                                              |
//!    +-----------------------------------------------------------------------------------+
//!            sees a later term, hears no majority, or its own disk stalls
//! ```
//!
//! ## Elections
//!
//! A follower that hears no leader for an election timeout first asks whether it could win (pre-vote).
//! This changes nothing on other members, so a member that was isolated does not depose the leader when
//! it returns. Then it raises its term and requests votes. A voter gives one vote per term, to a
//! candidate whose log is at least as up to date as its own (section 5.4.1), and none while it hears a
//! leader. A leader steps down if for an election timeout it hears no majority or its disk stalls.
//! [`Config::fast_failover_ms`] starts elections sooner, and [`Config::priorities`] prefers some
//! members as leaders.
//!
//! ## Replication
//!
//! A leader sends new entries to all followers while its own disk writes them. An entry is committed
//! once a majority has it on disk, and only along with an entry of the leader's own term (section
//! 5.4.2, figure 8). A new leader therefore appends an entry without a command. Recent entries stay in
//! memory; the host loads older ones for slow followers ([`Load`]). A follower that applies slowly
//! campaigns later than the others. With a large backlog, it gets entries only if the quorum needs it
//! ([`fitness`]).
//!
//! ## Durability
//!
//! Votes, acknowledgements and a candidate's vote requests are withheld until the writes that they
//! depend on are durable. A host cannot send them early, because it does not have them yet. Writes are
//! asynchronous and numbered, and the completion of a replaced write proves nothing.
//!
//! ## Snapshots
//!
//! When the state machine has stored its state, the host can discard the log before it
//! ([`Node::compact`]). Followers that need discarded entries receive a snapshot (section 7). The host
//! transfers it, and the receiver's core learns of it when it is complete and durable. The core treats
//! it as one large committed entry ([`Ready::install`]).
//!
//! ## Proposals and reads
//!
//! Every proposal ends with exactly one [`ProposalOutcome`], and every read with one [`ReadOutcome`].
//! Followers forward both to the leader. The core never retries a proposal. Reads are linearizable and
//! need no log entry: one round of heartbeats confirms that the leader still leads (dissertation,
//! section 6.4). With [`LeaseReads`], a leader can skip that round while it holds a lease.
//!
//! ## Membership and leadership
//!
//! A configuration is a log entry, and takes effect on each member as soon as its log contains it. One
//! voter can be added or removed directly; other changes go through a joint configuration, which the
//! leader leaves by itself (dissertation, sections 4.1 and 4.3). Learners receive the log without a
//! vote. A leader can transfer its leadership ([`Node::transfer_leadership`]). If a majority is lost
//! for good, an operator can continue with one survivor ([`forced`]).
//!
//! [`Config::plain`] turns all extensions off, which leaves Raft as in figure 2 of the paper.
//!
//! # What is absent
//!
//! - Transferring snapshots: the core only says which member needs one.
//! - Client sessions: a command that is proposed twice is applied twice, unless the state machine
//!   detects it (dissertation, section 6.3). `Sessions` in `quorate-replica` helps with that.
//! - Witnesses, quiescence, and heartbeats shared by several groups.
//! - Finding copies of damaged data: [`repair`] has the rules, and `quorate-replica` asks the peers.
//!   A member that lost data without knowing it stops with a [`Fault`].
#![no_std]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

extern crate alloc;

#[cfg(feature = "exploration")]
mod canonical;
mod config;
mod configuration;
mod configuration_change;
pub mod doubt;
mod durability;
mod election;
mod entry_ids;
mod fault;
pub mod fitness;
mod follower;
pub mod forced;
mod leader;
mod lease;
mod lease_reads;
mod loads;
mod log;
mod membership;
mod message;
mod node;
mod outcome;
mod pending;
pub mod priority;
mod progress;
mod proposals;
pub mod quarantine;
mod quorum;
mod reads;
mod ready;
mod recovered;
pub mod repair;
mod replication;
mod rng;
mod term_table;
mod transfer;
mod types;
pub mod unstarted;
mod view;
mod window;

#[cfg(feature = "exploration")]
#[doc(hidden)]
pub use canonical::{CANONICAL_NOW, Renumbering};
pub use config::{Config, ElectionTimeout, Replication};
pub use configuration::{Configuration, Member};
pub use configuration_change::{ChangeRefusal, ConfigurationChange, MemberChange};
pub use entry_ids::EntryIds;
pub use fault::Fault;
pub use fitness::Fitness;
pub use lease::{LeaseConflict, LeaseReads};
pub use message::{AppendResult, Envelope, Message, Proposal};
pub use node::Node;
pub use outcome::{DropReason, ProposalEnd, ProposalOutcome, ReadEnd, ReadFailure, ReadOutcome};
pub use ready::{
    HandOut, Load, PeerProgress, Persist, ProgressState, Ready, Role, RoleStatus, Status, StepDown,
};
pub use recovered::Recovered;
pub use types::{
    Entry, EntryId, GroupId, HardState, LoadId, LogIndex, Millis, NodeId, Payload, ReadId,
    RequestId, SnapshotMeta, Term, WriteId,
};
