//! The side of a range's leader: it grants locks, serves reads, and proposes commands.
//!
//! A leader can be deposed at any moment without knowing it, and its memory is lost in a failover. So
//! no result may rest on that memory alone. Each result is protected in one of two ways:
//!
//! - A write is checked by the state machine, in log order, against what the writer has seen
//!   (`range-mvcc/src/apply.rs`). Locks only make it likely that this check succeeds.
//! - A read passes a *barrier*, which proves that the leader was current and has all earlier commits.
//!
//! Read the modules in this order:
//!
//! | module | subject |
//! |---|---|
//! | `marks` | how a commit is announced before it has a timestamp |
//! | `read` | the barrier, and reads with and without a timestamp |
//! | `lock_table`, `acquire` | queues, grants, and why a lost lock is harmless |
//! | `write` | commits in one round, `Prepare`, and the commands that end a transaction |
//! | `lone` | changes of one row that overlap their commits |
//! | `recovery`, `sweep` | the locks and intents of slow or dead coordinators |
//! | `collect` | when old versions and records may be deleted |
//!
//! The other modules save time, and explain why their shortcuts change no result.

mod acquire;
mod collect;
pub(crate) mod dead_spans;
mod deletions;
mod handover;
mod load;
mod lock_table;
mod lone;
mod marks;
mod read;
mod recovery;
mod resolutions;
mod skip;
mod sweep;
mod tables;
mod write;

use std::sync::{Arc, OnceLock};

pub use lock_table::{LockTable, MovedLock, Ticket};
use quorate_range_mvcc::{Command, Outcome, Pass, Refusal, StorageError};
use quorate_range_placement::{Redirect, ReplicaId};
pub(crate) use sweep::start_sweepers;
pub(crate) use tables::Tables;

use self::acquire::{FilteredKey, PendingVersions};
use crate::message::{Failure, Header, Operation, ReadTerms, Reply};
use crate::node::Node;
use crate::{Extension, Leadership, ProposeError, RangeView, Urgency};

/// Serves one request, within one term and one generation of its range.
///
/// Invariant: all its views and entries belong to that term and generation. `view` fails once either
/// has changed, and the host refuses an entry in any other. So the request's keys stay within the
/// range, and no other leader's write can fall between two of its views.
pub(crate) struct Leader<'a> {
    node: &'a Node,
    leadership: Leadership,
    header: Header,
    /// Whether the caller will confirm the term of the grants.
    relies_on_poll: bool,
    /// The key that a lock's filter has read. The grant need not read it again.
    filtered: OnceLock<Box<FilteredKey>>,
    /// Present if the commit has placeholders for its number, which this extension replaces.
    numbering: Option<Arc<dyn Extension>>,
}

impl<'a> Leader<'a> {
    fn new(node: &'a Node, leadership: Leadership, header: Header) -> Self {
        Self {
            node,
            leadership,
            header,
            relies_on_poll: false,
            filtered: OnceLock::new(),
            numbering: None,
        }
    }

    /// For the node's own work in the background.
    pub(crate) fn unasked(node: &'a Node, leadership: Leadership) -> Self {
        let header = Header { range: leadership.descriptor.id, term_report: None, wait_ms: 0 };
        Self::new(node, leadership, header)
    }

    fn of(node: &'a Node, header: Header, operation: &Operation) -> Result<Self, Failure> {
        let leadership = node.environment.leadership(header.range);
        let Some(leadership) = leadership.filter(|led| operation.is_within(&led.descriptor.span))
        else {
            return Err(Failure::Redirect(node.environment.redirect(header.range)));
        };
        if !matches!(operation, Operation::Load(_)) {
            node.activity.note();
        }
        Ok(Self::new(node, leadership, header))
    }

    pub(crate) async fn serve_read(
        node: &'a Node,
        header: Header,
        operation: &Operation,
        terms: &ReadTerms,
    ) -> Result<Reply, Failure> {
        let (query, program) = match operation {
            Operation::Read(query) => (query, None),
            Operation::Reduce { query, program } => (query, Some(&program[..])),
            _ => return Err(Failure::Protocol),
        };
        Self::of(node, header, operation)?.read_with_receipt(query, program, terms).await
    }

    pub(crate) async fn serve_polled_lock(
        node: &'a Node,
        header: Header,
        operation: &Operation,
        voters: &[ReplicaId],
    ) -> Result<Reply, Failure> {
        let mut leader = Self::of(node, header, operation)?;
        leader.relies_on_poll = node.environment.would_confirm(&leader.leadership, voters);
        let result = match operation {
            Operation::Lock(request) => leader.lock(request).await,
            Operation::LockAll(request) => {
                let grants = leader.lock_all(&request.wants, &request.terms).await;
                grants.map(|grants| Reply::Grants { grants, busy: Vec::new() })
            }
            _ => Err(Failure::Protocol),
        };
        let term = leader.leadership.term;
        match result {
            _ if !leader.relies_on_poll => result,
            Ok(Reply::Grant(grant)) => Ok(Reply::Unconfirmed { term, grants: vec![grant] }),
            Ok(Reply::Grants { grants, .. }) => Ok(Reply::Unconfirmed { term, grants }),
            // The client may learn of this refusal, and a failure carries no term that the caller could
            // confirm. So the leader passes the barrier itself.
            Err(failure) if header.wait_ms == 0 => leader.barrier(&[]).await.and(Err(failure)),
            other => other,
        }
    }

    pub(crate) async fn serve(
        node: &'a Node,
        header: Header,
        operation: Operation,
    ) -> Result<Reply, Failure> {
        let mut leader = Self::of(node, header, &operation)?;
        if matches!(operation, Operation::NumberedCommitOne(_) | Operation::NumberedChange(_)) {
            // A node that is just starting has no extension yet.
            leader.numbering = Some(node.extension().ok_or(Failure::Retry)?);
        }
        match operation {
            Operation::Read(query) => leader.read(&query, None).await,
            Operation::Changes(query) => Box::pin(leader.read_changes(&query)).await,
            Operation::Barrier { range, span } => leader.read_index(range, span).await,
            Operation::Record(meta) => leader.read_record(&meta).await,
            Operation::Lock(request) => leader.lock(&request).await,
            Operation::LockAll(request) => {
                let grants = leader.lock_all(&request.wants, &request.terms).await?;
                Ok(Reply::Grants { grants, busy: Vec::new() })
            }
            Operation::LockFree { request, around, quota } => {
                Box::pin(leader.lock_free(&request, &around, quota)).await
            }
            Operation::LockBeside { request, around } => {
                Box::pin(leader.lock_beside(&request, &around)).await
            }
            Operation::Reduce { query, program } => leader.read(&query, Some(&program)).await,
            Operation::Reserve(wants) => {
                leader.acquire_with(&wants, PendingVersions::Ignore).await.map(|_| Reply::DONE)
            }
            Operation::Change(request) | Operation::NumberedChange(request) => {
                Box::pin(leader.change_alone(&request)).await
            }
            Operation::Release { id, verdict, keys } => {
                node.tables().learn(id, &verdict, &keys);
                Ok(Reply::DONE)
            }
            Operation::CommitOne(commit) | Operation::NumberedCommitOne(commit) => {
                leader.commit_one(commit).await.map(Reply::Outcome)
            }
            Operation::CommitLast(commit) => leader.commit_last(commit).await.map(Reply::Outcome),
            Operation::Prepare { prepare, stage } => leader.prepare(prepare, stage).await,
            Operation::Resolve(part) => leader.resolve_shared(part).await.map(Reply::Outcome),
            Operation::Load(load) => Box::pin(leader.load(load)).await,
            Operation::Propose(command) => leader.conclude(command).await.map(Reply::Outcome),
            Operation::Collection { span, horizon, phase } => {
                Box::pin(leader.serve_collection(&span, horizon, phase)).await
            }
        }
    }

    fn redirect(&self) -> Redirect {
        self.node.environment.redirect(self.header.range)
    }

    fn moved(&self) -> Failure {
        Failure::Redirect(self.redirect())
    }

    fn check_leadership(&self) -> Result<(), Failure> {
        let epoch = |led: &Leadership| (led.term, led.descriptor.generation);
        match self.node.environment.leadership(self.header.range) {
            Some(now) if epoch(&now) == epoch(&self.leadership) => Ok(()),
            _ => Err(self.moved()),
        }
    }

    /// A view from the request's term and generation.
    fn view(&self) -> Result<RangeView, Failure> {
        // The check follows the view. A term ends on this node before a view shows an entry of a later
        // term, so a view that passes the check has no such entry.
        let view = self.node.environment.view(self.header.range);
        self.check_leadership()?;
        let generation = self.leadership.descriptor.generation;
        view.filter(|view| view.descriptor.generation == generation).ok_or_else(|| self.moved())
    }

    /// A view for a transaction with this pass.
    fn view_for(&self, pass: Option<Pass>) -> Result<RangeView, Failure> {
        let view = self.view()?;
        if view.state.is_banned(pass) { Err(Failure::Banned) } else { Ok(view) }
    }

    fn stored<T>(&self, result: Result<T, StorageError>) -> Result<T, Failure> {
        self.node.stored(result)
    }

    /// Appends the entry at once, even if the future is dropped.
    fn propose(
        &self,
        command: Command,
        urgency: Urgency,
    ) -> impl Future<Output = Result<Outcome, Failure>> {
        let proposal = self.node.environment.propose(&self.leadership, command, urgency);
        async move {
            match proposal.await {
                Ok(Outcome::Refused(Refusal::OutsideRange)) | Err(ProposeError::Moved) => {
                    Err(self.moved())
                }
                Ok(Outcome::Refused(Refusal::Blocked(_) | Refusal::OutOfOrder))
                | Err(ProposeError::Busy) => Err(Failure::Retry),
                Ok(outcome) => Ok(outcome),
                Err(ProposeError::DiskFull { node }) => Err(Failure::DiskFull(node)),
                Err(ProposeError::Unknown) => Err(Failure::Interrupted(self.redirect())),
            }
        }
    }
}
