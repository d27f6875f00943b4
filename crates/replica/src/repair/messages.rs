//! The inputs and outputs of a repair, and what its members say to each other.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_raft::{Configuration, Entry, EntryId, EntryIds, Load, LogIndex, NodeId, Term};

use super::mender::Mending;

/// Numbers the questions of one run of a member. An answer must not outlive that run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Round(pub u64);

/// A question to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Question {
    /// What does your log hold? Send your copies of these entries.
    Log {
        /// The first one.
        from: LogIndex,
        /// The last one.
        to: LogIndex,
    },
    /// A question of one [`Mender`](super::Mender) to another.
    State(Arc<[u8]>),
}

/// The outcome of a question.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// To [`Question::Log`].
    Log(Box<LogAnswer>),
    /// To [`Question::State`].
    State(Arc<[u8]>),
    /// The peer runs, but never answers such a question. If it has no mender, it may still send its
    /// whole state.
    Unsupported,
    /// The peer is unreachable, or has nothing to say now.
    None,
}

/// What a member's log holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogAnswer {
    /// The member's term.
    pub term: Term,
    /// Whether it leads that term.
    pub leads: bool,
    /// The last entry that it knows to be committed, even if it has lost it.
    pub commit: LogIndex,
    /// The entry before its log, and all entries in it, durable or not.
    pub ids: EntryIds,
    /// Its latest configuration, with all [possible members](quorate_raft::Node::possible_members).
    pub configuration: Configuration,
    /// Whether it owes entries, and may still find copies of some; or
    /// [may have an original](quorate_raft::Node::may_have_original) that knows more.
    pub is_searching: bool,
    /// The first requested entry, if the member had written it completely, and has lost it since.
    pub damaged: Option<EntryId>,
    /// Copies of some of the requested entries, in any order.
    pub entries: Vec<Entry>,
}

impl LogAnswer {
    /// The answer of a follower that knows nothing else.
    pub fn new(term: Term, ids: EntryIds) -> Self {
        Self {
            term,
            leads: false,
            commit: LogIndex(0),
            ids,
            configuration: Configuration::default(),
            is_searching: false,
            damaged: None,
            entries: Vec::new(),
        }
    }
}

/// An input of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum RepairEvent {
    /// The outcome of a [`RepairAction::Ask`]. It may be late, or never come.
    Answered { peer: NodeId, round: Round, answer: Answer },
    /// An entry of the log is unreadable. The `load` that met it gets no answer, and is requested
    /// again after the repair.
    EntryDamaged { entry: EntryId, load: Option<Load> },
    /// Copies cannot mend the log up to this index.
    EntriesUnusable { through: LogIndex },
    /// A [`RepairAction::MendEntry`] succeeded. If it fails, report `EntriesUnusable`.
    EntryMended(EntryId),
    /// The mender has found damage.
    StateDamaged,
    /// The result of a [`RepairAction::MendState`].
    StateWorked(Mending),
    /// A [`RepairAction::FetchState`] brought no state.
    FetchFailed,
    /// An operator lets a doubtful member continue without the members that do not answer.
    Vouched,
}

/// Work for the host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum RepairAction {
    /// Ask a peer, and report `Answered`.
    Ask { peer: NodeId, round: Round, question: Question },
    /// Write this copy over the damaged entry, durably.
    MendEntry(Entry),
    /// Read these entries from the log again, as for [`Effect::Load`](crate::Effect::Load).
    Load(Load),
    /// No member has a copy of the entries after `kept` up to `owed`, so they are dropped. Keep the
    /// log's remains for the operator, and warn.
    KeepRemains { kept: EntryId, owed: EntryId },
    /// The member owes nothing any more. Remove the log's remains.
    RemoveRemains,
    /// Call [`Mender::work`](super::Mender::work) with this answer of a peer, and report
    /// `StateWorked`. One call runs at a time.
    MendState { loan: Option<Arc<[u8]>> },
    /// Receive and stage the peer's state, if it reaches this index. Then call
    /// [`Host::adopt`](crate::Host::adopt), or report `FetchFailed`.
    FetchState { peer: NodeId, at_least: LogIndex },
    /// Stop the member, and start it again from its disk. The log has lost this entry.
    Restart(EntryId),
    /// Tell the operator.
    Report(Report),
}

/// News for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Report {
    /// The log is as up to date as before its loss.
    LogRestored,
    /// No member that answers has this entry. One of these, which do not answer, may have it.
    WaitsFor { index: LogIndex, members: BTreeSet<NodeId> },
    /// All voters answer, and none has this entry, although it was committed, or a quorum had written
    /// it. Only an operator's recovery gives it up.
    CommittedEntryLost(LogIndex),
    /// A copy has replaced a damaged entry.
    EntryMended(EntryId),
    /// The log was compacted up to here, because the state contains its damaged entries.
    EntriesCovered(LogIndex),
    /// No peer has sent the damaged part of the state for a while.
    StateWaits,
    /// The state is intact again.
    StateMended,
    /// A doubtful member durably remembers its promises again. The next start needs no doubt.
    Trusted,
}

/// The damage that a member knows of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairStatus {
    /// The lost end of its log.
    pub owed: Option<EntryId>,
    /// The voters that may have those entries, and do not answer.
    pub waits_for: BTreeSet<NodeId>,
    /// Whether it has reported [`Report::CommittedEntryLost`], and waits for an operator.
    pub needs_recovery: bool,
    /// Unreadable entries of its log.
    pub damaged_entries: Vec<EntryId>,
    /// The condition of its state machine.
    pub state: Condition,
    /// Whether its disk may be a copy, until [`Report::Trusted`].
    pub is_doubtful: bool,
    /// The members whose answers it needs before it takes part in its group.
    pub unheard: BTreeSet<NodeId>,
}

/// The condition of a state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// No damage is known.
    #[default]
    Intact,
    /// It works, and is being mended.
    Damaged,
    /// It could not be loaded. The member votes and appends, but applies and serves nothing.
    Missing,
}
