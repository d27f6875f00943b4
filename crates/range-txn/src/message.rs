//! The requests between coordinators and leaders. Each may be lost, come late, or be sent again.

use bytes::Bytes;
use quorate_range_mvcc::{
    ChangePage, ChangeQuery, Command, CommitOne, Decision, Fate, Filter, Load, Outcome, OwnWrites,
    Page, Pass, Prepare, Query, Record, Resolution, Row, Seen, Sequence, StoredKey, TransactionId,
    TransactionMeta, Verdict, Void,
};
use quorate_range_placement::{
    NodeNumber, RangeId, Redirect, ReplicaId, Span, TermReport, Timestamp, Unavailable,
};
use serde::{Deserialize, Serialize};

use crate::quiet::QuietPage;
use crate::receipts::{Proof, Receipted};
use crate::{Edges, Error, LoneOutcome, MovedLock, Ticket};

/// A request to a node. The host only carries it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request(pub(crate) Question);

impl Request {
    /// The range that the receiver must lead.
    pub fn led_range(&self) -> Option<RangeId> {
        match &self.0 {
            Question::Range { header, .. }
            | Question::Read { header, .. }
            | Question::Lock { header, .. } => Some(header.range),
            _ => None,
        }
    }

    /// Whether it takes only microseconds unless it must wait: a lock, or a read of a few rows.
    pub fn is_brief(&self) -> bool {
        /// A longer read gains from running beside its caller.
        const ROWS_MAX: usize = 128;
        let (Question::Range { operation, .. }
        | Question::Read { operation, .. }
        | Question::Lock { operation, .. }) = &self.0
        else {
            return false;
        };
        match operation {
            Operation::Lock(_) => true,
            Operation::LockAll(request) => request.wants.len() <= ROWS_MAX,
            Operation::Read(query) => {
                query.spans.len() <= ROWS_MAX
                    && (query.rows_max <= ROWS_MAX
                        || query.spans.iter().all(quorate_range_mvcc::is_single_key))
            }
            _ => false,
        }
    }

    /// Whether its work is small, unlike that of a scan for one row: it looks up a few single keys, and
    /// runs no program. The receiver may also drop it at any moment, and begin it again.
    pub fn is_tiny(&self) -> bool {
        const KEYS_MAX: usize = 16;
        let (Question::Range { operation, .. }
        | Question::Read { operation, .. }
        | Question::Lock { operation, .. }) = &self.0
        else {
            return matches!(self.0, Question::Term(_));
        };
        match operation {
            Operation::Lock(_) => true,
            Operation::LockAll(request) => request.wants.len() <= KEYS_MAX,
            Operation::Read(Query { spans, .. }) => {
                spans.len() <= KEYS_MAX && spans.iter().all(quorate_range_mvcc::is_single_key)
            }
            _ => false,
        }
    }

    /// The range and the first key or span, if it is a client's read or write.
    pub fn target(&self) -> Option<(RangeId, Span)> {
        let (Question::Range { header, operation }
        | Question::Read { header, operation, .. }
        | Question::Lock { header, operation, .. }) = &self.0
        else {
            return None;
        };
        let key = match operation {
            Operation::Read(query) | Operation::Reduce { query, .. } => {
                return Some((header.range, query.spans.first()?.clone()));
            }
            Operation::Change(request) | Operation::NumberedChange(request) => &request.meta.home,
            Operation::Lock(request) => &request.want.key,
            Operation::LockAll(request)
            | Operation::LockFree { request, .. }
            | Operation::LockBeside { request, .. } => &request.wants.first()?.key,
            Operation::CommitOne(CommitOne { claims, .. })
            | Operation::CommitLast(CommitOne { claims, .. })
            | Operation::NumberedCommitOne(CommitOne { claims, .. })
            | Operation::Prepare { prepare: Prepare { claims, .. }, .. } => &claims.first()?.key,
            _ => return None,
        };
        Some((header.range, Span::of_key(key)))
    }

    /// Whether it is a part of a commit in several ranges.
    pub fn is_divided_commit(&self) -> bool {
        let Question::Range { operation, .. } = &self.0 else { return false };
        matches!(
            operation,
            Operation::CommitLast(_)
                | Operation::Prepare { stage: Stage::Final | Stage::Timed, .. }
        )
    }

    /// Whether it is a part of a commit, which a split at this key would divide.
    pub fn commits_across(&self, key: &[u8]) -> bool {
        let Question::Range { operation, .. } = &self.0 else { return false };
        match operation {
            Operation::CommitOne(CommitOne { claims, .. })
            | Operation::CommitLast(CommitOne { claims, .. })
            | Operation::NumberedCommitOne(CommitOne { claims, .. })
            | Operation::Prepare { prepare: Prepare { claims, .. }, .. } => {
                matches!(&claims[..], [first, .., last] if first.key < key && last.key >= key)
            }
            _ => false,
        }
    }
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Response(pub(crate) Result<Reply, Failure>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// To the leader of a range.
    Range { header: Header, operation: Operation },
    /// From a waiter to a holder's coordinator.
    Status(TransactionId),
    /// From a reader to the coordinator of a write intent.
    Advice { id: TransactionId, snapshot: Timestamp },
    /// From a deadlock probe to the node where this transaction waits.
    Blockers { id: TransactionId, key: Bytes, edges: Edges },
    /// From a former leader to its successor. The last part names the range that can now grant locks.
    Handover { locks: Vec<MovedLock>, completes: Option<RangeId> },
    /// To the node's extension.
    Extension(Bytes),
    /// A read of the past, to any replica of a range.
    Replica { range: RangeId, query: Query, program: Option<Bytes> },
    /// `Read` or `Reduce`, to the leader of a range, which adds a receipt. Needs format level 2.
    Read { header: Header, operation: Operation, terms: Box<ReadTerms> },
    /// Asks a replica for its term. Needs format level 2.
    Term(RangeId),
    /// `Lock` or `LockAll`, whose caller asks these replicas for their terms. Needs format level 2.
    Lock { header: Header, operation: Operation, voters: Vec<ReplicaId> },
    /// Asks a node about its replicas in these ascending spans, from an ID on. Needs format level 3.
    Quiet { spans: Vec<Span>, from: RangeId, pass: Option<Pass> },
    /// Lets a node collect the garbage of the ranges that it leads. Needs format level 3.
    Collect { horizon: Timestamp },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReadTerms {
    pub(crate) proof: Proof,
    /// The memory that the page may take. Without it, a page has at least one row of any size.
    pub(crate) room_bytes: Option<usize>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) range: RangeId,
    pub(crate) term_report: Option<TermReport>,
    /// How long to wait for a lock before answering. Only zero gives up the place in the queue.
    pub(crate) wait_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Operation {
    Read(Query),
    /// Reads a record without changing it.
    Record(TransactionMeta),
    Lock(LockRequest),
    /// Takes the locks of blind writes ahead of their `Prepare`, or of a lone change.
    Reserve(Vec<Want>),
    /// Frees locks that have no intents.
    Release {
        id: TransactionId,
        verdict: Verdict,
        /// Where the undone steps are. Empty for a decided transaction, which frees all its locks.
        keys: Vec<Bytes>,
    },
    CommitOne(CommitOne),
    /// The same for the home's claims, after all other ranges have prepared theirs.
    CommitLast(CommitOne),
    Prepare {
        prepare: Prepare,
        stage: Stage,
    },
    /// Proposes a command that needs no lock.
    Propose(Command),
    /// Takes one step of collection.
    Collection {
        span: Span,
        horizon: Timestamp,
        phase: CollectionPhase,
    },
    /// Reads a page, and passes it through a program of the extension.
    Reduce {
        query: Query,
        program: Bytes,
    },
    /// Takes locks in order.
    LockAll(LockAllRequest),
    /// Takes the locks that need no wait, and reports the busy keys of a span.
    LockFree {
        request: LockAllRequest,
        around: Span,
        quota: Option<Quota>,
    },
    Changes(ChangeQuery),
    /// From a replica of this range that closes a timestamp.
    Barrier {
        range: RangeId,
        span: Span,
    },
    /// Locks, changes and commits one row. Never sent again after a lost answer. Since level 2.
    Change(LoneRequest),
    /// Resolves the intents of a small transaction, in an entry that others may share. Since level 2.
    Resolve(Resolution),
    Load(Load),
    /// Like `LockFree`, but always reports the keys of the span that others hold for a change. Since
    /// level 3.
    LockBeside {
        request: LockAllRequest,
        around: Span,
    },
    /// Like `CommitOne`, and the leader fills in the transaction's number. Since level 4.
    NumberedCommitOne(CommitOne),
    /// The same for `Change`.
    NumberedChange(LoneRequest),
}

impl Operation {
    pub(crate) fn is_within(&self, range: &Span) -> bool {
        match self {
            Self::Read(query) | Self::Reduce { query, .. } => {
                query.spans.iter().all(|span| range.covers(span))
            }
            Self::Record(meta)
            | Self::Change(LoneRequest { meta, .. })
            | Self::NumberedChange(LoneRequest { meta, .. }) => range.contains(&meta.home),
            Self::Lock(request) => range.contains(&request.want.key),
            Self::Reserve(wants)
            | Self::LockAll(LockAllRequest { wants, .. })
            | Self::LockBeside { request: LockAllRequest { wants, .. }, .. }
            | Self::LockFree { request: LockAllRequest { wants, .. }, .. } => {
                wants.iter().all(|want| range.contains(&want.key))
            }
            Self::Release { keys, .. } | Self::Resolve(Resolution { keys, .. }) => {
                keys.iter().all(|key| range.contains(key))
            }
            Self::CommitOne(commit)
            | Self::CommitLast(commit)
            | Self::NumberedCommitOne(commit) => commit.is_within(range),
            Self::Prepare { prepare, .. } => {
                prepare.claims.iter().all(|claim| range.contains(&claim.key))
            }
            Self::Load(load) => load.is_within(range),
            Self::Propose(command) => command.is_within(range),
            Self::Collection { span, .. } | Self::Barrier { span, .. } => range.covers(span),
            Self::Changes(query) => query.spans.iter().all(|span| range.covers(span)),
        }
    }

    pub(crate) fn may_need_barrier(&self) -> bool {
        matches!(
            self,
            Self::Read(_)
                | Self::Record(_)
                | Self::Lock(_)
                | Self::Change(_)
                | Self::NumberedChange(_)
                | Self::Reduce { .. }
                | Self::LockAll(_)
                | Self::LockFree { .. }
                | Self::LockBeside { .. }
                | Self::Changes(_)
                | Self::Barrier { .. }
                | Self::Collection { phase: CollectionPhase::Settle, .. }
        )
    }
}

/// A lock that a request needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Want {
    pub(crate) key: Bytes,
    pub(crate) ticket: Ticket,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LockRequest {
    pub(crate) want: Want,
    pub(crate) terms: Terms,
    /// If present, a key without a matching row stays unlocked, and the reply is that of a read.
    pub(crate) filter: Option<Filter>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LockAllRequest {
    pub(crate) wants: Vec<Want>,
    pub(crate) terms: Terms,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LoneRequest {
    /// Its home is the row's key.
    pub(crate) meta: TransactionMeta,
    pub(crate) ticket: Ticket,
    pub(crate) program: Bytes,
    pub(crate) returns_old: bool,
}

/// Limits `LockFree` to the first keys that are free and unchanged. Changed ones count as busy.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub(crate) keys: usize,
    pub(crate) snapshot: Timestamp,
}

/// What a leader must know about a transaction to grant its locks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Terms {
    pub(crate) start: Timestamp,
    pub(crate) pass: Option<Pass>,
    /// Present if the transaction may have an intent on a key.
    pub(crate) own: Option<OwnWrites>,
    pub(crate) confirm: Confirm,
}

/// When a grant needs a barrier: whenever no commit checks its result before the client learns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Confirm {
    Always,
    IfAbsent,
    IfPresent,
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The transaction is large. Its intents replace its locks in the leader's memory.
    Spill,
    /// The commit follows at once. The locks stay, so waiters need not ask the coordinator.
    Final,
    /// The same, and the leader fetches a timestamp meanwhile. Since level 2.
    Timed,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CollectionPhase {
    /// Looks for any garbage. Only before level 3.
    Survey,
    /// Raises the horizon, and resolves the intents from before it.
    Fence,
    /// Only before level 3.
    Delete { from: StoredKey },
    /// Resolves those intents after a barrier, and leaves the horizon as it is. Since level 3.
    Settle,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Outcome(Outcome),
    Page(Page),
    /// A read without a timestamp met a commit in progress.
    NeedsTimestamp,
    Grant(Grant),
    Status(Status),
    Advice(Advice),
    Blockers(Vec<TransactionId>),
    /// The span may have garbage from this key on.
    Garbage(StoredKey),
    Grants {
        /// For the first wanted keys that are not busy: about a page of rows at most.
        grants: Vec<Grant>,
        /// Ascending. Only `LockFree` and `LockBeside` have such keys.
        busy: Vec<Bytes>,
    },
    Reduced {
        output: Bytes,
        stopped_at: Option<Bytes>,
    },
    Extension(Bytes),
    Changes(ChangePage),
    /// An index of the range's log.
    Applied(u64),
    Lone(LoneOutcome),
    /// The intents are written, and were announced before this timestamp.
    Prepared(Timestamp),
    Receipted(Box<Receipted>),
    /// The first row, or the output of the program, exceeds the reader's room.
    NoRoom,
    Term(Option<TermReport>),
    Loaded {
        skipped: Vec<Bytes>,
        /// Whether the leader's node also serves statements.
        is_busy: bool,
    },
    /// Grants that count only if the voters that the caller has polled were in this term.
    Unconfirmed {
        term: u64,
        grants: Vec<Grant>,
    },
    Quiet(Box<QuietPage>),
}

impl Reply {
    pub(crate) const DONE: Self = Self::Outcome(Outcome::Done);

    pub(crate) fn into_done(self) -> Result<(), Error> {
        match self {
            Self::Outcome(Outcome::Done) => Ok(()),
            other => Err(other.into_error()),
        }
    }

    pub(crate) fn into_record(self) -> Result<Record, Error> {
        match self {
            Self::Outcome(Outcome::Record(record)) => Ok(record),
            other => Err(other.into_error()),
        }
    }

    /// Where the work continues, after a request for a span with this end.
    pub(crate) fn into_resume(self, end: Bytes) -> Result<Bytes, Error> {
        match self {
            Self::Outcome(Outcome::Resume(key)) => Ok(key),
            other => other.into_done().map(|()| end),
        }
    }

    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::Outcome(Outcome::Refused(refusal)) => refusal.into(),
            _ => Error::Protocol,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) row: Option<Row>,
    pub(crate) seen: Seen,
    /// The last version that conflicts with the lock.
    pub(crate) changed: Timestamp,
    /// The sequence of the transaction's last write among the key's intents.
    pub(crate) written: Option<Sequence>,
    pub(crate) was_contended: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Status {
    Active {
        start: Timestamp,
        undone: Void,
        waits: Vec<WaitSite>,
        /// Present if its commit is slow. Its home may have no quorum.
        stalled: Option<TransactionMeta>,
    },
    Decided(Decision),
    /// The coordinator is dead, or no longer runs the transaction. Only the record knows more.
    Gone,
}

/// Where a transaction waits for a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitSite {
    pub(crate) node: NodeNumber,
    pub(crate) key: Bytes,
}

/// What a reader should do about a write intent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Advice {
    Known(Fate),
    /// The commit is slow.
    Push,
    /// The commit was pushed before, and further pushes could starve it.
    Wait,
    /// The coordinator no longer runs the transaction.
    Abort,
}

/// Why a request has no reply. Only `Interrupted` may have changed the transaction's stored state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    Redirect(Redirect),
    /// The term ended with the entry in flight.
    Interrupted(Redirect),
    /// The same leader can succeed a little later.
    Retry,
    /// The lock on this key is not granted yet.
    Queued(Bytes),
    /// The read still waits for a commit.
    Delayed,
    /// The transaction is already decided, or the barrier's range has merged away.
    Ended,
    TooOld,
    /// The leader needs another range.
    Unavailable(Unavailable),
    DiskFull(NodeNumber),
    /// No correct node sends this request.
    Protocol,
    Banned,
    /// Like `Queued`, but all earlier blockers have left, so no search is due. Since level 2.
    Advanced(Bytes),
}
