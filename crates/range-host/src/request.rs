//! What the tasks of a node ask of its host, and what the host reports to them.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;
use quorate_raft::EntryId;
use quorate_range_mvcc::SplitPoint;
use quorate_range_placement::recovery::Inventory;
use quorate_range_placement::system::Recovery;
use quorate_range_placement::{
    Descriptor, MergeRole, NodeNumber, RangeId, ReplicaId, Span, TermReport,
};
use quorate_replica::repair::Report;

use crate::checkpoint::Checkpoint;
use crate::command::{Outcome, Proposal};
use crate::host::{DoubtedReplica, Splits};
use crate::loan::{LoanAnswer, LoanStep};
use crate::tombstone::Proof;

/// Takes the result of a request. It is dropped without one if the node stops.
pub type Reply<T> = oneshot::Sender<Result<T, Refusal>>;

/// Work for the host. A request without a reply may have no effect, so its sender must look.
#[derive(Debug)]
pub enum Request {
    /// Replicates a command. Answers once it is applied, and visible in [`States`](crate::States).
    Propose { proposal: Proposal, reply: Reply<Outcome> },
    /// Answers once this node has proved that it still leads the term, and has applied all that was
    /// committed before.
    Barrier { range: RangeId, term: u64, reply: Reply<()> },
    /// Measures a part of a range for a split. Answers `None` if that has only one key.
    Measure { range: RangeId, part: Span, at: SplitAt, reply: Reply<Option<SplitPoint>> },
    /// Flushes all that is applied. A start then notices if the log has lost any earlier write.
    Flush(Reply<()>),
    /// Starts to transfer the leadership to this node, or else to the most advanced healthy one.
    Transfer { range: RangeId, to: Option<NodeNumber> },
    /// Changes the replicas, if their configuration has this version. Refused as busy while a learner
    /// lags, or while the new voters would lack a quorum. A leader that is to go hands over instead.
    Change { range: RangeId, configuration: u64, change: Change, reply: Reply<Outcome> },
    /// Starts the clock of a resting replica, because a request waits for its range.
    Wake(RangeId),
    /// Removes a replica, if the proof dismisses it.
    Retire { range: RangeId, proof: Proof },
    /// Lists all replicas for a recovery.
    Inventory(Reply<Inventory>),
    /// Makes the replica the only voter, and suspends it. `version` must be above every term and
    /// configuration of the range. **Acknowledged writes may be lost.** A fenced replica waits for the
    /// rows of its `learners`. Without any, it empties its lost keys.
    Force { range: RangeId, version: u64, recovery: Recovery, learners: Vec<NodeNumber> },
    /// Lets a fenced replica continue without its lost keys. **No other replica may do so too.**
    Forget { range: RangeId, recovery: Recovery },
    /// Lets a fenced replica take part in a loan. It continues once it has no gap left.
    Loan { range: RangeId, step: LoanStep, reply: Reply<LoanAnswer> },
    /// Creates an empty range. **It replaces any other range with these keys.**
    Create { descriptor: Descriptor, recovery: Recovery },
    /// Lists the replicas that may be outdated copies.
    Doubts(Reply<Vec<DoubtedReplica>>),
    /// Reports what a census has found. It must precede the releases that follow from that census.
    LearnSplits(Splits),
    /// Lets them continue without the answers of these members, which have nothing to tell.
    Waive(Vec<(RangeId, ReplicaId)>),
    /// Lets them continue with the answers of a quorum. **Acknowledged writes may be lost.**
    Vouch,
    /// Lets a held replica end its doubt. If its range has new members, it first asks the replica `later`.
    Release { range: RangeId, later: Option<ReplicaId> },
    /// Trusts all later replicas. Answers false, and does nothing, while any is doubted.
    EndDoubt(Reply<bool>),
}

/// A change of the replicas of a range.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    /// Adds a replica without a vote.
    AddLearner(NodeNumber),
    /// Gives a learner a vote, removes a replica, or does both at once.
    Swap { promote: Option<NodeNumber>, remove: Option<NodeNumber> },
}

/// Where to split a range.
#[derive(Clone, Debug)]
pub enum SplitAt {
    /// Before this key.
    Key(Bytes),
    /// After about this many bytes.
    Size(u64),
}

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The term or the generation has changed. The request had no effect.
    Moved,
    /// The node has too much to do, or is handing the range over. The request had no effect.
    Busy,
    /// The term ended. The command may still take effect.
    Unknown,
}

/// A replica on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeStatus {
    /// Its range.
    pub descriptor: Arc<Descriptor>,
    pub term: u64,
    /// The leader of that term, if it is known.
    pub leader: Option<NodeNumber>,
    /// Whether it leads, and has applied an entry of its term.
    pub serves: bool,
    /// Whether it serves, and has applied every split, merge and change of voters in its log.
    pub is_steady: bool,
    /// Its part in a merge.
    pub merge: Option<MergeRole>,
    /// Whether a recovery has forced it, and has not resumed it.
    pub is_suspended: bool,
    /// Whether it has lost rows to damage, and only votes and appends until a snapshot replaces them.
    pub is_fenced: bool,
    /// Whether it may have forgotten a later term.
    pub is_doubtful: bool,
    /// Whether it waits for an operator to give up an entry that a quorum had, and no node has any more.
    pub needs_recovery: bool,
}

impl RangeStatus {
    /// Whether it must refuse transactions, because another range may have its keys.
    pub fn is_closed(&self) -> bool {
        self.is_suspended || self.merge == Some(MergeRole::Frozen)
    }

    /// Whether this replica, on the node `own`, knows of no leader that could serve.
    pub fn lacks_leader(&self, own: NodeNumber) -> bool {
        self.leader.is_none_or(|leader| leader == own && self.is_fenced)
    }

    /// Whether a call needs no barrier at this leader, which is on the node `own`. If the caller's
    /// replica was still in the leader's term, and the two are a quorum, the call itself is a round of
    /// heartbeats.
    ///
    /// The leader may have committed more than it has applied, but no proposer knows those outcomes
    /// yet. Only a split or a merge could let another range act on them first.
    pub fn is_confirmed(&self, own: NodeNumber, report: TermReport) -> bool {
        report.range == self.descriptor.id
            && self.is_confirmed_by(own, report.term, &[report.replica])
    }

    /// The same for several replicas, which were all in this term.
    pub fn is_confirmed_by(&self, own: NodeNumber, term: u64, voters: &[ReplicaId]) -> bool {
        let range = &self.descriptor;
        let has_reported = |replica| voters.contains(&replica);
        let agrees = |&node: &_| node == own || range.replica_on(node).is_some_and(has_reported);
        self.is_steady
            && !self.is_closed()
            && term == self.term
            && 2 * range.voters().filter(agrees).count() > range.voters().count()
    }
}

/// Something that happened to a replica.
#[derive(Debug)]
pub enum Notice {
    /// It started, or its status changed.
    Changed(RangeStatus),
    /// It stopped serving this term. It has a successor if it handed the range over.
    Deposed { range: RangeId, term: u64, successor: Option<NodeNumber> },
    /// Its leader asked it to take over.
    TakingOver(RangeId),
    /// It applied a split. Comes before the first status of the right half.
    Split { left: Arc<Descriptor>, right: Arc<Descriptor> },
    /// It has moved away, or has merged into its left neighbour.
    Removed(RangeId),
    /// Its committed entries differ from those on `node`. Its rows must not be read.
    Forked { range: RangeId, node: NodeNumber },
    /// That fork has ended, or the replica is gone.
    Rejoined(RangeId),
    /// It applied a check.
    Checked(Checkpoint),
    /// Something for the operator.
    News(News),
}

/// An event that belongs in the operator's log.
#[derive(Debug)]
pub enum News {
    Installed { range: RangeId, from: NodeNumber },
    Fenced(RangeId),
    Healed { range: RangeId, from: NodeNumber },
    Filled(RangeId),
    Unfenced(RangeId),
    LogDamaged(quorate_wal::WalError),
    CopyRestored(quorate_wal::Repair),
    Repair { range: RangeId, report: Report },
    Dropped { range: RangeId, kept: EntryId, owed: EntryId, remains: PathBuf },
    Replaced { range: RangeId, file: PathBuf },
    ReplacedUnsaved { range: RangeId, error: quorate_wal::WalError },
    Forked { range: RangeId, node: NodeNumber },
}

impl News {
    /// Whether it points at a failing disk, or needs the operator.
    pub fn is_warning(&self) -> bool {
        !matches!(
            self,
            Self::Installed { .. }
                | Self::Healed { .. }
                | Self::Filled(_)
                | Self::Replaced { .. }
                | Self::Repair { report: Report::LogRestored, .. }
        )
    }
}

impl fmt::Display for News {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Installed { range, from } => {
                write!(f, "range {range}: installed a snapshot from node {from}")
            }
            Self::Fenced(range) => write!(
                f,
                "range {range}: the damaged replica waits for a copy from another node. If none has an \
                 intact one, run `quorate sql recover --damaged`"
            ),
            Self::Filled(range) => {
                write!(f, "range {range}: repaired the damaged replica with rows from other nodes")
            }
            Self::Healed { range, from } => {
                write!(f, "range {range}: replaced the damaged replica by a copy from node {from}")
            }
            Self::Unfenced(range) => write!(
                f,
                "range {range}: the recovery continues from the damaged replica, whose lost rows are now \
                 gone. Run `quorate sql check` (docs/runbooks/sql-recovery.md)"
            ),
            Self::LogDamaged(error) => write!(f, "repairing the log from other nodes: {error}"),
            Self::CopyRestored(repair) => repair.fmt(f),
            Self::Repair { range, report } => write!(f, "range {range}: {}", describe(report)),
            Self::Dropped { range, kept, owed, remains } => write!(
                f,
                "range {range}: dropped the entries after {kept} up to {owed}, because no node has \
                 an intact copy. After a power failure, they were never acknowledged; after damage \
                 to the disk, they may have been. Their remains are in {}",
                remains.display()
            ),
            Self::Replaced { range, file } => write!(
                f,
                "range {range}: the leader replaces entries from before this start. They were never \
                 committed, unless another node's disk was rolled back. A copy is in {}",
                file.display()
            ),
            Self::ReplacedUnsaved { range, error } => {
                write!(
                    f,
                    "range {range}: cannot save the entries that the leader replaces: {error}"
                )
            }
            Self::Forked { range, node } => write!(
                f,
                "range {range}: node {node} has other committed entries, because a disk was rolled \
                 back. This replica keeps its data, and takes none from that node"
            ),
        }
    }
}

fn describe(report: &Report) -> String {
    match report {
        Report::LogRestored => "the log needs no more copies".to_owned(),
        Report::EntryMended(entry) => format!("a peer's copy replaced the damaged entry {entry}"),
        Report::EntriesCovered(index) => {
            format!("the log dropped damaged entries up to {index}, which the data contains")
        }
        Report::WaitsFor { index, members } => {
            let nodes = members.iter().map(|id| ReplicaId::from(id.0).node.to_string());
            format!(
                "this node may have acknowledged entry {index}, which no running node has. Keep \
                 all data directories as they are, and start these nodes: {}. If their data is \
                 lost, run `quorate sql recover`",
                Vec::from_iter(nodes).join(", ")
            )
        }
        Report::CommittedEntryLost(index) => {
            format!(
                "no node has an intact copy of entry {index}, which may have been acknowledged, so the range \
                 stops. Restore a backup, or give the entry up with `quorate sql recover --damaged` \
                 against this node"
            )
        }
        other => format!("{other:?}"),
    }
}
