//! The items in the mailboxes between a member's threads.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::Instant;

use quorate_net::identity::Incarnation;
use quorate_net::threads::Reply;
use quorate_raft::{
    Configuration, ConfigurationChange, Entry, Envelope, LogIndex, Node, NodeId, Persist,
    SnapshotMeta, Term,
};
use quorate_replica::repair::{LogAnswer, RepairEvent};
use quorate_replica::{Event, JobTicket, StateMachine, StoreWork};
use tokio::sync::oneshot;

use super::batches::BatchWaiter;
use super::error::{ProposeError, ReadError};
use super::lender::Visit;
use super::query::BoxedRead;

/// When a command passed the stages of its way, to explain why a request was slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandTimes {
    /// A majority had it.
    pub committed: Instant,
    /// The commands before it were applied.
    pub began: Instant,
    /// It was applied.
    pub applied: Instant,
}

/// Returns the outcome of a proposal. Dropped unused if the member stops.
pub(super) type Respond<T> = Reply<Result<T, ProposeError>>;

/// A caller on this member that waits for an entry to be applied.
pub(super) enum Waiter<M: StateMachine> {
    Command(Respond<(M::Response, CommandTimes)>),
    /// They [share](super::sharing) an entry.
    Commands(Vec<Respond<(M::Response, CommandTimes)>>),
    Batch(Box<BatchWaiter<M::Response>>),
    /// Receives the committed configuration.
    Change(Respond<Configuration>),
}

impl<M: StateMachine> Waiter<M> {
    pub(super) fn fail(self, error: ProposeError) {
        match self {
            Self::Command(respond) => respond.send(Err(error)),
            Self::Commands(all) => all.into_iter().for_each(|respond| respond.send(Err(error))),
            Self::Batch(mut batch) => batch.answer(Err(error)),
            Self::Change(respond) => respond.send(Err(error)),
        }
    }

    pub(super) fn callers(&self) -> usize {
        match self {
            Self::Commands(all) => all.len(),
            Self::Batch(batch) => batch.commands,
            Self::Command(_) | Self::Change(_) => 1,
        }
    }
}

/// A caller on this member that waits until the state is known to be up to date.
pub(super) enum Reader<M: StateMachine> {
    /// Its read then runs on the apply thread.
    Read(BoxedRead<M>),
    /// It then reads by itself.
    Confirm(Reply<Result<(), ReadError>>),
}

impl<M: StateMachine> Reader<M> {
    pub(super) fn fail(self, error: ReadError) {
        match self {
            Self::Read(read) => read.fail(error),
            Self::Confirm(respond) => respond.send(Err(error)),
        }
    }
}

/// A state received from a peer. Dropping it deletes it from the disk, which must not happen by
/// accident once the log may refer to it, for example when a thread ends. So only
/// [`StagedState::into_inner`] releases it. The next start cleans up what a process leaves behind.
pub(super) struct StagedState<S>(ManuallyDrop<S>);

impl<S> StagedState<S> {
    pub(super) fn new(staged: S) -> Self {
        Self(ManuallyDrop::new(staged))
    }

    /// Releases the state, to be installed or dropped.
    pub(super) fn into_inner(self) -> S {
        ManuallyDrop::into_inner(self.0)
    }
}

/// An item for the consensus thread, which assigns request IDs. All reads that it finds waiting
/// share one.
pub(super) enum Input<M: StateMachine> {
    /// Only causes a step: requests wait in their own mailbox, or a deadline has moved.
    Wake,
    Event(Event),
    Propose {
        command: Arc<[u8]>,
        respond: Respond<(M::Response, CommandTimes)>,
    },
    Change {
        change: ConfigurationChange,
        respond: Respond<Configuration>,
    },
    /// A linearizable read.
    Read(Reader<M>),
    /// Looks at the core.
    Inspect(Box<dyn FnOnce(&Node) + Send>),
    PeerConnected {
        peer: NodeId,
        incarnation: Incarnation,
    },
    /// A peer has a newer committed configuration, and this member is not in it.
    Disowned,
    Repair(RepairEvent),
    /// A peer asks what the log holds, and for these entries.
    DescribeLog {
        from: LogIndex,
        to: LogIndex,
        respond: oneshot::Sender<LogAnswer>,
    },
    /// The repair has fetched or rebuilt a state. `term` is that of the member that had it.
    Adopt {
        term: Term,
        meta: SnapshotMeta,
        staged: StagedState<M::Staged>,
    },
    /// A peer's snapshot has arrived completely.
    Staged {
        announcement: Envelope,
        staged: StagedState<M::Staged>,
    },
}

pub(super) enum ApplyItem<M: StateMachine> {
    /// Apply these entries, which were committed at this time, and answer the callers that wait.
    /// `counted` is their share of [`Shared::unapplied_commands`](super::shared::Shared).
    Apply { entries: Vec<(Entry, Option<Waiter<M>>)>, committed: Instant, counted: usize },
    /// Serve these reads from the current state.
    Serve(Vec<BoxedRead<M>>),
    /// Run this once the state machine is lent again.
    Visit(Visit<M>),
    /// Make the current state durable.
    Flush(SnapshotMeta),
    /// Replace the state by this one.
    Install { index: LogIndex, staged: StagedState<M::Staged> },
    /// A job of the state machine is done.
    JobDone(JobTicket),
}

pub(super) enum StoreItem<M: StateMachine> {
    Work(StoreWork<M::Error>),
    /// Delete a received state that is not needed any more.
    Discard(StagedState<M::Staged>),
}

pub(super) enum LogItem {
    /// Write this, and the commit index.
    Persist { persist: Persist, commit: LogIndex },
    /// Write the commit index alone.
    Commit(LogIndex),
    /// Delete the entries that the snapshot covers.
    Compact(SnapshotMeta),
}
