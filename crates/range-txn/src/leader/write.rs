//! Proposes the commands of transactions, and keeps the lock table in step with them.

use quorate_range_mvcc::{
    Claim, Command, CommitOne, Outcome, Prepare, Record, Refusal, Target, TransactionId, Verdict,
};

use super::Leader;
use crate::Urgency;
use crate::message::{Failure, Stage, Want};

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

    pub(super) async fn commit_last(&self, commit: CommitOne) -> Result<Outcome, Failure> {
        let id = commit.meta.id;
        let outcome = self.mark_and_commit(commit).await?;
        if let Outcome::Record(Record::Decided(decision)) = &outcome {
            self.node.tables().decide(id, decision);
        }
        Ok(outcome)
    }

    async fn mark_and_commit(&self, commit: CommitOne) -> Result<Outcome, Failure> {
        self.clear_way(commit.meta.id, &commit.claims).await?;

        // The mark comes before the timestamp, so every reader with a later snapshot waits for it.
        // Both happen under the mutex, so turns and timestamps have the same order.
        let written = commit.claims.iter().filter(|claim| claim.is_write());
        let keys = written.map(|claim| claim.key.clone()).collect();
        let ((mark, mut turn), timestamp) = {
            let mut tables = self.node.tables();
            (tables.marks.place(self.header.range, keys), self.node.environment.timestamp())
        };
        let timestamp = timestamp.await;
        turn.wait().await;
        let proposal =
            timestamp.map(|at| self.propose(Command::CommitOne { commit, at }, Urgency::Now));
        drop(turn);
        let result = match proposal {
            Ok(proposal) => proposal.await,
            Err(unavailable) => Err(Failure::Unavailable(unavailable)),
        };

        let mut tables = self.node.tables();
        mark.keys.iter().for_each(|key| tables.dead_spans.note_write(key));
        tables.marks.remove(mark);
        result
    }

    pub(super) async fn prepare(&self, prepare: Prepare, stage: Stage) -> Result<Outcome, Failure> {
        let id = prepare.meta.id;
        let wants = self.clear_way(id, &prepare.claims).await?;
        let steps = prepare.claims.iter().flat_map(|claim| &claim.steps);
        let last = steps.map(|step| step.sequence).max().unwrap_or_default();
        let written = prepare.claims.iter().filter(|claim| claim.is_write());
        let written = Vec::from_iter(written.map(|claim| claim.key.clone()));
        let outcome = self.propose(Command::Prepare(prepare), Urgency::Now).await?;
        let mut tables = self.node.tables();
        written.iter().for_each(|key| tables.dead_spans.note_write(key));
        if stage == Stage::Spill && outcome == Outcome::Done {
            wants.iter().for_each(|want| tables.locks.forget(&want.key, id, last));
        }
        Ok(outcome)
    }

    /// Takes the locks of claims, and resolves the decided intents on their keys. The caller's entry
    /// follows in the log, so it need not wait for that.
    async fn clear_way(&self, id: TransactionId, claims: &[Claim]) -> Result<Vec<Want>, Failure> {
        let wants = Want::of_claims(id, claims);
        for (id, intents) in self.acquire(&wants).await?.decided {
            let (verdict, target) =
                (Verdict::Decided(intents.decision), Target::Keys(intents.keys));
            drop(self.propose(Command::Resolve { id, verdict, target }, Urgency::Lazy));
        }
        Ok(wants)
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
                let (id, void) = (*id, void.clone());
                let outcome = self.propose(command, Urgency::Now).await?;
                self.node.tables().locks.undo(id, &void);
                Ok(outcome)
            }
            Command::Ban { .. } | Command::Erase { .. } => {
                self.propose(command, Urgency::Now).await
            }
            // These have operations of their own, with locks, marks or a search.
            Command::CommitOne { .. }
            | Command::Prepare(_)
            | Command::Fence(_)
            | Command::Collect { .. } => Err(Failure::Protocol),
        }
    }
}
