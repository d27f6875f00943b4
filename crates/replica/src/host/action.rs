//! The work that a [`Host`](super::Host) requests.

use quorate_raft::{
    Configuration, Entry, Envelope, Fault, Load, LogIndex, NodeId, Persist, ProposalEnd,
    ReadFailure, ReadId, RoleStatus, SnapshotMeta, StepDown,
};

/// One piece of work. [`Effect`](crate::Effect) describes the order and the reports; an action adds
/// the requests that wait for it.
#[derive(Debug)]
pub enum Action<P, R, S> {
    /// Send this message.
    Send(Envelope),
    /// Write this to the log, together with the commit index.
    Persist {
        /// The write.
        persist: Persist,
        /// The commit index.
        commit: LogIndex,
    },
    /// Write only the commit index to the log.
    NoteCommit(LogIndex),
    /// Discard the log up to the snapshot's last entry.
    CompactLog(SnapshotMeta),
    /// Read entries from the log.
    Load(Load),
    /// Apply these entries, and answer the request that waits for each.
    Apply(Vec<(Entry, Option<P>)>),
    /// Make the state machine's state durable.
    Flush(SnapshotMeta),
    /// Replace the state machine's state.
    Install {
        /// Its metadata.
        meta: SnapshotMeta,
        /// The new state.
        state: S,
    },
    /// Remove this state, which is no longer needed.
    Discard {
        /// Its metadata.
        meta: SnapshotMeta,
        /// The state.
        state: S,
    },
    /// Send this member a snapshot.
    SendSnapshot(NodeId),
    /// A proposal ended.
    EndProposal {
        /// Its outcome.
        end: ProposalEnd,
        /// The waiting request; `None` if committed, since applying the entry answers it, or if the
        /// queue proposes the command again.
        waiting: Option<P>,
    },
    /// Answer these reads from the current state.
    ServeReads {
        /// The ID under which they were confirmed.
        read: ReadId,
        /// The waiting reads.
        waiting: Vec<R>,
    },
    /// These reads were not confirmed.
    FailReads {
        /// The ID of the failed confirmation.
        read: ReadId,
        /// The waiting reads.
        waiting: Vec<R>,
        /// The reason.
        failure: ReadFailure,
    },
    /// The member's role, term or leader changed.
    ChangeRole {
        /// The new role, term and leader.
        change: RoleStatus,
        /// Why the member stopped leading, if it led before.
        stepped_down: Option<StepDown>,
    },
    /// Stay connected to the members of this new configuration.
    Configure(Configuration),
    /// The cluster removed this member. It continues for a moment, so that the others learn that it
    /// knows; then comes `Stop`.
    Leave,
    /// Stop the member.
    Stop(StopCause),
}

/// Why a member must stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// An invariant of Raft is violated.
    Fault(Fault),
    /// The member found its removal in its own log.
    Removed,
    /// The member was removed while it was away, as another member reports.
    Disowned,
}
