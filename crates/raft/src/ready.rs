//! The core's output: the work that a host must do, and what operators can see. A message that
//! promises durability appears in a `Ready` only after the host has reported the write.

use alloc::vec::Vec;

use crate::configuration::Configuration;
use crate::fault::Fault;
use crate::message::Envelope;
use crate::outcome::{ProposalEnd, ReadEnd};
use crate::types::{
    Entry, EntryId, HardState, LoadId, LogIndex, NodeId, SnapshotMeta, Term, WriteId,
};

/// Everything that the host must do now, in any order and in parallel unless a field says
/// otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ready {
    /// Send these, in order for each receiver. They may be lost.
    pub messages: Vec<Envelope>,
    /// Write this durably after all earlier writes, then call `persisted`. Data is durable after a
    /// sync, not after a write. If the write fails, write nothing more and stop the member, since
    /// the state of the disk is unknown.
    pub persist: Option<Persist>,
    /// Apply these in order, each once, then call `applied`. They may not be durable on this member
    /// yet, only on a majority. After a restart they continue after
    /// [`Recovered::applied`](crate::Recovered::applied).
    pub committed: Vec<Entry>,
    /// Install this snapshot, which was received completely before the message that named it, after
    /// applying everything handed out before. Then call `applied` with its index; nothing more is
    /// handed out until then. The log already starts with it, so a crash does not undo it.
    pub install: Option<SnapshotMeta>,
    /// Discard the log up to and including `last`, after all writes including this one's. Needs no
    /// answer, and a crash may undo it.
    pub compact: Option<SnapshotMeta>,
    /// Read these entries from the log, then call `entries_loaded`; without entries if they are
    /// gone.
    pub loads: Vec<Load>,
    /// Send a snapshot to each of these members, then call `snapshot_sent`. Empty until the last
    /// `install` is reported as applied.
    pub snapshots: Vec<NodeId>,
    /// Proposals that ended.
    pub proposals: Vec<ProposalEnd>,
    /// Reads that ended.
    pub reads: Vec<ReadEnd>,
    /// The new role, term and leader, if any of them changed.
    /// [`Node::last_step_down`](crate::Node::last_step_down) says why a leader stepped down.
    pub role: Option<RoleStatus>,
    /// The new configuration, committed or not: connect to its members. The first `Ready` has one.
    pub configuration: Option<Configuration>,
    /// An invariant is violated, and the member has stopped for good. Shut it down and report why.
    pub fault: Option<Fault>,
}

/// One atomic, durable write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Persist {
    /// Its number, for `persisted`.
    pub write: WriteId,
    /// The term and vote, if they changed.
    pub hard_state: Option<HardState>,
    /// A snapshot that the log restarts from. Discard all earlier content, except entries after
    /// `snapshot.last` if the log already held that entry.
    pub snapshot: Option<SnapshotMeta>,
    /// Contiguous entries. They replace the log from the first one's index on.
    pub entries: Vec<Entry>,
}

/// A request for entries that are not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Load {
    /// Its number, for `entries_loaded`.
    pub id: LoadId,
    /// The first entry to load.
    pub from: LogIndex,
    /// The last entry to load. Fewer entries are fine, but at least one.
    pub to: LogIndex,
    /// Stop after the entry that reaches this many bytes.
    pub bytes_max: usize,
}

/// Which committed entries are handed out to be applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum HandOut {
    /// All of them, even if they are not durable on this member yet.
    #[default]
    Committed,
    /// Entries that are durable on this member.
    Durable,
    /// None.
    Nothing,
}

/// A leader's view of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PeerProgress {
    /// The other member.
    pub id: NodeId,
    /// How entries are sent to it.
    pub state: ProgressState,
    /// It has the leader's log up to here, durably.
    pub matched: LogIndex,
}

/// How a leader sends entries to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProgressState {
    /// One request at a time, to find where the logs agree.
    Probe,
    /// Without waiting for answers.
    Replicate,
    /// Not at all, because it needs a snapshot first.
    Snapshot,
}

/// The role of a member (paper, section 5.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// Answers requests and waits for a leader.
    Follower,
    /// Asks whether it could win an election.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Replicates its log to the others.
    Leader,
}

/// A member's role and term, and the leader of that term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RoleStatus {
    /// The role.
    pub role: Role,
    /// The term.
    pub term: Term,
    /// The leader of this term, if known; the member itself while it leads.
    pub leader: Option<NodeId>,
}

/// Why a member stopped leading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StepDown {
    /// It saw a later term: another member was elected or is campaigning.
    LaterTerm,
    /// It had asked another member to campaign, then saw a later term.
    HandedOver,
    /// It heard no majority for an election timeout.
    QuorumLost,
    /// Its own disk did not finish a write for an election timeout.
    DiskStalled,
    /// It lost its vote in a committed configuration.
    Removed,
    /// It detected a [`Fault`].
    Fault,
}

/// The state of a member, for operators, metrics and tests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Status {
    /// The member.
    pub id: NodeId,
    /// Its role, term and leader.
    pub role: RoleStatus,
    /// Its vote in this term.
    pub vote: Option<NodeId>,
    /// Its last entry.
    pub last: EntryId,
    /// The last entry that is durable on its disk.
    pub durable: LogIndex,
    /// The last entry known to be committed.
    pub commit: LogIndex,
    /// The last entry that its state machine has applied.
    pub applied: LogIndex,
    /// The last entry of the snapshot before its log. Above `applied` while that is being
    /// installed.
    pub compacted: EntryId,
}

impl Ready {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
