//! Proposes the commands of transactions, and keeps the lock table in step with them.
//!
//! A commit in one round takes these steps:
//!
//! 1. Take the locks. Blind writes have none yet, and a failover may have lost the others.
//! 2. Mark the written keys, take a turn, and request a timestamp (`marks.rs`).
//! 3. In that turn, propose `CommitOne`. The host refuses the entry in another term or generation. The
//!    state machine checks the rest (`range-mvcc/src/apply.rs`).
//! 4. Once the entry has an outcome, end the mark, and free the locks.
//!
//! A `Prepare` takes its locks in the same way. It usually needs no mark, because its coordinator
//! requests the timestamp only after the intents are visible.
//!
//! A lock can be granted while the key still has an intent of an ended transaction, and the state
//! machine would refuse a write there. So the leader proposes that intent's `Resolve` just ahead of the
//! new writer's entry.
//!
//! Invariants:
//!
//! - A mark is placed before its timestamp is requested, and ends on every path.
//! - A written key is cut out of the dead spans before its mark ends, or its `Prepare` is answered.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_mvcc::{
    Command, CommitOne, Outcome, Pass, Prepare, Record, Refusal, Target, TransactionId, Verdict,
};
use quorate_range_placement::{NumberedTimestamp, Timestamp, Unavailable};

use super::acquire::DecidedIntents;
use super::marks::{Mark, Turn};
use super::{Leader, Tables};
use crate::extension::Numberer;
use crate::message::{Failure, Reply, Stage, Want};
use crate::node::Node;
use crate::{Extension, Task, Urgency};

/// A commit in one round that readers wait for.
pub(super) struct Announced {
    pub(super) mark: Mark,
    turn: Turn,
    timestamp: RequestedTimestamp,
}

enum RequestedTimestamp {
    Plain(Task<Result<Timestamp, Unavailable>>),
    Numbered(Task<Result<NumberedTimestamp, Unavailable>>, Arc<dyn Extension>),
}

/// A group of locks ends with its request.
struct OfferedGroup<'a> {
    node: &'a Node,
    wants: &'a Arc<[Want]>,
}

impl Drop for OfferedGroup<'_> {
    fn drop(&mut self) {
        self.node.tables().locks.end_group(self.wants);
    }
}

impl Leader<'_> {
    pub(super) async fn commit_one(&self, commit: CommitOne) -> Result<Outcome, Failure> {
        let id = commit.meta.id;
        let result = self.mark_and_commit(commit).await;
        // A transaction that tries again keeps its locks.
        if !matches!(result, Err(_) | Ok(Outcome::Refused(Refusal::ReadsUnchecked))) {
            self.node.tables().locks.release(id);
        }
        result
    }

    /// Commits the home's keys and the record, after the other ranges have their intents. It remembers
    /// the decision, since readers of those intents will ask for it.
    pub(super) async fn commit_last(&self, commit: CommitOne) -> Result<Outcome, Failure> {
        let id = commit.meta.id;
        let outcome = self.mark_and_commit(commit).await?;
        if let Outcome::Record(Record::Decided(decision)) = &outcome {
            self.node.tables().decide(id, decision);
        }
        Ok(outcome)
    }

    async fn mark_and_commit(&self, commit: CommitOne) -> Result<Outcome, Failure> {
        self.clear_way(&Want::of_claims(commit.meta.id, &commit.claims)).await?;
        let written = commit.claims.iter().filter(|claim| claim.is_write());
        let keys = written.map(|claim| claim.key.clone()).collect();
        let announced = self.announce(&mut self.node.tables(), keys);
        self.commit_in_turn(announced, |_| commit).await
    }

    /// The mark comes before the timestamp, so every reader with a later snapshot waits for it.
    /// Both happen under the mutex, so turns and timestamps have the same order.
    pub(super) fn announce(&self, tables: &mut Tables, keys: Vec<Bytes>) -> Announced {
        let mark = tables.marks.place(self.header.range, keys);
        let turn = tables.marks.take_turn(&mark);
        let environment = &self.node.environment;
        let timestamp = match &self.numbering {
            None => RequestedTimestamp::Plain(environment.timestamp()),
            Some(extension) => {
                RequestedTimestamp::Numbered(environment.numbered_timestamp(), extension.clone())
            }
        };
        Announced { mark, turn, timestamp }
    }

    /// Waits for the timestamp and the turn, proposes the entry that `commit` builds, and ends the
    /// mark.
    pub(super) async fn commit_in_turn(
        &self,
        Announced { mark, mut turn, timestamp }: Announced,
        commit: impl FnOnce(Timestamp) -> CommitOne,
    ) -> Result<Outcome, Failure> {
        let mut numberer = None;
        let timestamp = match timestamp {
            RequestedTimestamp::Plain(request) => request.await,
            RequestedTimestamp::Numbered(request, extension) => {
                request.await.map(|NumberedTimestamp { at, number }| {
                    numberer = Some(Numberer { extension, number });
                    at
                })
            }
        };
        // Wait even without a timestamp. Otherwise the next commit could overtake the previous one.
        turn.wait().await;
        let proposal = timestamp.map_err(Failure::Unavailable).and_then(|at| {
            let mut commit = commit(at);
            if let Some(numberer) = numberer {
                for claim in &mut commit.claims {
                    numberer.fill_in(&claim.key, &mut claim.steps);
                }
            }
            if self.node.is_banned(commit.meta.pass()) {
                return Err(Failure::Banned);
            }
            Ok(self.propose(Command::CommitOne { commit, at }, Urgency::Now))
        });
        // The entry has its place in the log, so the next commit need not wait for its outcome.
        drop(turn);
        let result = match proposal {
            Ok(proposal) => proposal.await,
            Err(failure) => Err(failure),
        };
        self.unmark(mark);
        result
    }

    fn unmark(&self, mark: Mark) {
        let mut tables = self.node.tables();
        tables.dead_spans.note_writes(&mark.keys);
        tables.marks.remove(mark);
    }

    pub(super) async fn prepare(&self, prepare: Prepare, stage: Stage) -> Result<Reply, Failure> {
        let id = prepare.meta.id;
        let wants: Arc<[Want]> = Want::of_claims(id, &prepare.claims).into();
        let _group = (stage == Stage::Spill).then(|| self.offer_group(&wants));
        self.clear_way(&wants).await?;
        let steps = prepare.claims.iter().flat_map(|claim| &claim.steps);
        let last = steps.map(|step| step.sequence).max().unwrap_or_default();
        let written = prepare.claims.iter().filter(|claim| claim.is_write());
        let written = Vec::from_iter(written.map(|claim| claim.key.clone()));
        if stage == Stage::Timed {
            return self.prepare_timed(prepare, written).await;
        }
        let outcome = self.propose(Command::Prepare(prepare), Urgency::Now).await?;
        let mut tables = self.node.tables();
        tables.dead_spans.note_writes(&written);
        // The intents now count as the locks, so a large transaction needs no memory here.
        if stage == Stage::Spill && outcome == Outcome::Done {
            wants.iter().for_each(|want| tables.locks.forget(&want.key, id, last));
        }
        Ok(Reply::Outcome(outcome))
    }

    /// A mark announces the writes until their intents do. The timestamp comes after the proposal, so
    /// it is also above each commit that precedes the intents in the log.
    async fn prepare_timed(&self, prepare: Prepare, written: Vec<Bytes>) -> Result<Reply, Failure> {
        let pass = prepare.meta.pass();
        let mark = self.node.tables().marks.place(self.header.range, written);
        let proposal = self.propose(Command::Prepare(prepare), Urgency::Now);
        let timestamp = self.node.environment.timestamp();
        let result = proposal.await;
        self.unmark(mark);
        match result? {
            Outcome::Done => {
                let at = timestamp.await.map_err(Failure::Unavailable)?;
                if self.node.is_banned(pass) {
                    Err(Failure::Banned)
                } else {
                    Ok(Reply::Prepared(at))
                }
            }
            refused => Ok(Reply::Outcome(refused)),
        }
    }

    fn offer_group<'a>(&'a self, wants: &'a Arc<[Want]>) -> OfferedGroup<'a> {
        let mut tables = self.node.tables();
        if self.check_leadership().is_ok()
            && !tables.is_gated(&self.leadership.descriptor.span, self.node.now_ms())
        {
            tables.locks.offer_group(wants);
        }
        OfferedGroup { node: self.node, wants }
    }

    /// Takes the locks of claims, and resolves the decided intents on their keys.
    async fn clear_way(&self, wants: &[Want]) -> Result<(), Failure> {
        let mut decided = self.acquire(wants).await?.decided;
        for (&id, DecidedIntents { decision, keys }) in &mut decided {
            // Wide rows take turns, so that a full write buffer can hold the next ones back.
            while let count = self.count_for_one_entry(decision, keys)?
                && count < keys.len()
            {
                let verdict = Verdict::Decided(decision.clone());
                let target = Target::Keys(keys.drain(..count).collect());
                self.propose(Command::Resolve { id, verdict, target }, Urgency::Lazy).await?;
            }
        }
        self.resolve_ahead(decided);
        Ok(())
    }

    /// The caller's entry follows in the log, so it need not wait for these entries. The rows of each
    /// transaction must fit into one.
    pub(super) fn resolve_ahead(&self, decided: BTreeMap<TransactionId, DecidedIntents>) {
        for (id, intents) in decided {
            let verdict = Verdict::Decided(intents.decision);
            let target = Target::Keys(intents.keys);
            drop(self.propose(Command::Resolve { id, verdict, target }, Urgency::Lazy));
        }
    }

    fn has_banned(&self, passes: &[Pass]) -> Result<bool, Failure> {
        let state = self.view()?.state;
        Ok(passes.iter().all(|pass| state.is_banned(Some(*pass))))
    }

    /// Proposes a command that can end a transaction or some of its steps, and frees their locks.
    pub(super) async fn conclude(&self, command: Command) -> Result<Outcome, Failure> {
        match &command {
            Command::Commit { meta, .. } | Command::Abort(meta) | Command::Push { meta, .. } => {
                let id = meta.id;
                let outcome = self.propose(command, Urgency::Now).await?;
                if let Outcome::Record(Record::Decided(decision)) = &outcome {
                    self.node.tables().decide(id, decision);
                }
                Ok(outcome)
            }
            Command::Resolve { id, verdict: Verdict::Decided(decision), target } => {
                self.node.tables().decide(*id, decision);
                // Only the next slice of a span waits for this entry.
                let urgency = match target {
                    Target::Keys(_) => Urgency::Lazy,
                    Target::Span { .. } => Urgency::Now,
                };
                self.propose(command, urgency).await
            }
            Command::Resolve { id, verdict: Verdict::Undone(void), .. } => {
                // Void intents block until the entry is applied, so waiters wake only then.
                let id = *id;
                let void = void.clone();
                let outcome = self.propose(command, Urgency::Now).await?;
                self.node.tables().locks.undo(id, &void);
                Ok(outcome)
            }
            // Each DDL on a table repeats its ban. Splits and merges keep it, so any view can show it.
            Command::Ban { passes, .. } if self.has_banned(passes)? => Ok(Outcome::Done),
            Command::Ban { .. } | Command::Erase { .. } => {
                self.propose(command, Urgency::Now).await
            }
            // These have operations of their own, with locks, marks or a search.
            Command::CommitOne { .. }
            | Command::Prepare(_)
            | Command::ResolveAll(_)
            | Command::Load(_)
            | Command::MoveDeletions { .. }
            | Command::Fence(_)
            | Command::Collect { .. } => Err(Failure::Protocol),
        }
    }
}
