//! Commits in one round within a range, and in two rounds across ranges.
//!
//! One rule orders all commits: **a transaction announces every write to readers before its timestamp
//! is requested.** A reader at a later timestamp therefore finds each write, as a version, an intent or
//! a mark. So the order of timestamps is both the serial order and the order in real time, and no clock
//! affects safety.
//!
//! # One range, one round
//!
//! The coordinator sends its buffer to the leader, which announces the writes with marks, and proposes one
//! entry (`leader/write.rs`). That entry also checks the reads of SERIALIZABLE. If it cannot, because they
//! are long or meet a write intent, the transaction takes two rounds (`range-mvcc/src/apply.rs`).
//!
//! # Several ranges, two rounds
//!
//! Say that a transaction writes `a` in range 2 and `b` in range 3, and that `a` is its *home*.
//!
//! 1. `Prepare` checks the steps and writes intents, in both ranges in parallel.
//! 2. The coordinator makes readers of those intents wait, and fetches the timestamp 100.
//! 3. SERIALIZABLE repeats its reads at 100, and fails at any version after its snapshot. It does so as
//!    an ordinary reader. Failing at the intent of an older transaction would be needless, since that
//!    may commit later, or never.
//! 4. `Commit` writes the record "committed at 100" in range 2, and resolves `a`. This entry decides
//!    the transaction, and the client gets its answer. If a reader has pushed the record to 100 or
//!    beyond, the coordinator returns to step 2.
//! 5. In the background, `Resolve` turns the intent on `b` into a version (`cleanup.rs`).
//!
//! # The home usually skips its `Prepare`
//!
//! Once the other ranges have their intents, the home commits its keys and the record as in one round
//! (`CommitLast`). Its marks announce those writes. That saves an entry and the home's intents. It
//! applies if the home has a quorum, and the transaction has no reads to validate, no spill, and no
//! blind write there that could wait for a lock.
//!
//! The coordinator tries this once, and otherwise continues with the home's `Prepare`. If the attempt
//! had no answer, it may have committed at 100, while the next attempt gets 110. A reader at 105 that
//! learned of 110 would ignore intents that are committed. So the coordinator does not reveal that
//! timestamp, and readers wait or push instead.
//!
//! # Invariants
//!
//! - Only the record at the home decides the transaction, and a final record never changes. So every
//!   command may be repeated. After a split, the coordinator regroups its keys, and one round may
//!   become two. But a numbered round in doubt is aborted instead, or it could get two numbers.
//! - While an attempt to commit has no answer, the transaction is *in doubt*. The coordinator then
//!   reports a failure only after `Abort` has confirmed it. Otherwise the outcome is unknown (40003).

use bytes::Bytes;
use quorate_range_mvcc::{
    Claim, Command, CommitOne, Decision, LockMode, Outcome, Prepare, Query, Record, Refusal,
    Selection, TransactionMeta, is_single_key,
};
use quorate_range_placement::{Span, Timestamp};

use super::Transaction;
use super::buffer::Buffer;
use super::registry::Phase;
use super::transaction::{Footprint, SHRINKABLE_BYTES_MIN};
use crate::call::{Call, Keyed};
use crate::message::{Operation, Reply, Stage};
use crate::{Conflict, Error, Limit};

impl Transaction {
    /// Commits, and returns the timestamp of the transaction's versions. A transaction without locks
    /// and writes sends no message, and has no timestamp.
    ///
    /// After [`Error::UnknownOutcome`], or if the future is dropped, the transaction may have
    /// committed. After any other error it has not, and never will.
    pub async fn commit(mut self) -> Result<Option<Timestamp>, Error> {
        if !self.has_steps() {
            return Ok(None);
        }
        let mut result = self.decide().await;
        if result == Err(Error::TooOld) && !self.depends_on_start() {
            result = Box::pin(self.decide_afresh()).await;
        }
        let result = match result {
            Err(cause) if self.progress.is_in_doubt => Box::pin(self.end_doubt(cause)).await,
            result => result,
        };
        assert!(
            !self.progress.is_in_doubt || matches!(result, Err(Error::UnknownOutcome(_))),
            "a commit in doubt reports neither success nor failure"
        );
        let took_one_round =
            matches!(self.progress.footprint, Footprint::Nothing | Footprint::Locks);
        let mut stats = self.node.stats();
        match &result {
            Ok(_) if took_one_round => stats.commits_one_round += 1,
            Ok(_) => stats.commits_two_rounds += 1,
            Err(Error::UnknownOutcome(_)) => stats.commits_unknown += 1,
            Err(_) => stats.commits_failed += 1,
        }
        result.map(Some)
    }

    async fn decide(&mut self) -> Result<Timestamp, Error> {
        let meta = self.fix_meta().await?;
        let reads = self.reads_to_validate();
        let decision = match self.commit_in_one_round(&meta, &reads).await? {
            Some(decision) => decision,
            None => Box::pin(self.commit_in_two_rounds(&meta, &reads)).await?,
        };
        self.accept(decision).ok_or(Conflict::Aborted.into())
    }

    /// Repeats blind writes whose start was outdated. They need a new ID, since some ranges may have
    /// accepted intents with the old start.
    async fn decide_afresh(&mut self) -> Result<Timestamp, Error> {
        let mut fresh = Self::new(self.node.clone(), self.isolation);
        fresh.id = self.id.second_attempt();
        fresh.buffer = self.buffer.clone();
        fresh.numbering = self.numbering.clone();
        fresh.next_sequence = self.next_sequence;
        fresh.lock_timeout_ms = self.lock_timeout_ms;
        fresh.epoch = self.epoch;
        fresh.interrupt = self.interrupt.take();
        fresh.kept = self.kept.take();
        *self = fresh;
        self.renew_start().await?;
        self.decide().await
    }

    /// Notes the final record. Returns the timestamp of a commit.
    fn accept(&mut self, decision: Decision) -> Option<Timestamp> {
        self.progress.is_in_doubt = false;
        match self.progress.decision.insert(decision) {
            Decision::Committed { at, .. } => Some(*at),
            Decision::Aborted => None,
        }
    }

    /// An attempt has failed, but an earlier one has no answer. Only the record knows the outcome.
    pub(super) async fn end_doubt(&mut self, cause: Error) -> Result<Timestamp, Error> {
        let unknown = |cause| Error::UnknownOutcome(Box::new(cause));
        // The client has waited long enough. The cleanup keeps trying.
        if matches!(cause, Error::Unavailable(_)) {
            return Err(unknown(cause));
        }
        let meta = self.fix_meta().await?;
        let decision = self.node.abort(&meta).await.map_err(unknown)?;
        self.accept(decision).ok_or(cause)
    }

    /// Leaves out single keys whose lock or write is checked against the snapshot anyway.
    fn reads_to_validate(&self) -> Vec<Span> {
        let mut reads = self.reads.spans();
        reads.retain(|span| {
            let is_checked = self.buffer.lock(&span.start, LockMode::Share).is_some()
                || self.buffer.write(&span.start, self.next_sequence).is_some();
            !is_checked || !is_single_key(span)
        });
        reads
    }

    /// Whether the keys are committed after the record, a slice at a time.
    fn commits_by_spans(&self) -> bool {
        let exceeds = |keys_max| self.buffer.key_count() > keys_max;
        !self.spilled.is_empty() || self.row_sizes.keys_max().is_some_and(exceeds)
    }

    /// Returns `None` if the transaction needs two rounds.
    async fn commit_in_one_round(
        &mut self,
        meta: &TransactionMeta,
        reads: &[Span],
    ) -> Result<Option<Decision>, Error> {
        if self.commits_by_spans() || self.buffer.key_count() > self.node.config.slice_keys_max {
            return Ok(None);
        }
        let mut call = Call::locking(&self.node, self.id, self.lock_timeout_ms);
        loop {
            let route = call.route(&meta.home).await?;
            let commit = CommitOne {
                meta: meta.clone(),
                claims: self.buffer.claims(),
                snapshot: self.conflict_snapshot(),
                reads: reads.to_vec(),
            };
            if !commit.is_within(&route.descriptor.span)
                || self.node.slice_len(&commit.claims, &route) < commit.claims.len()
                || self.node.slice_len(&commit.reads, &route) < commit.reads.len()
            {
                return Ok(None);
            }
            // Set first, since the client may drop this future.
            self.progress.footprint = Footprint::Locks;
            self.progress.is_in_doubt = true;
            let operation = if self.awaits_number() {
                Operation::NumberedCommitOne
            } else {
                Operation::CommitOne
            };
            let reply = call.attempt(&route, operation(commit)).await;
            self.progress.is_in_doubt = call.is_in_doubt;
            let Some(reply) = reply? else { continue };
            if matches!(reply, Reply::Outcome(Outcome::Refused(Refusal::ReadsUnchecked))) {
                return Ok(None);
            }
            self.progress.footprint = Footprint::Nothing;
            return decision_in(reply.into_record()?).map(Some);
        }
    }

    async fn commit_in_two_rounds(
        &mut self,
        meta: &TransactionMeta,
        reads: &[Span],
    ) -> Result<Decision, Error> {
        if self.awaits_number() {
            // An attempt without an answer may have committed with the leader's number. Intents with
            // another number would then replace some of its versions. So the record must decide first.
            if self.progress.is_in_doubt {
                return Err(Conflict::Aborted.into());
            }
            self.draw_number().await?;
        }
        // A large transaction prepares its rest as a spill, so that the cleanup resolves it by spans.
        if self.buffer.is_bulk || self.commits_by_spans() {
            self.spill().await?;
        }
        let claims = self.buffer.claims();
        let slices = self.node.slices(&claims).await?;
        let keys = Vec::from_iter(self.buffer.keys().cloned());
        self.progress.footprint = Footprint::Intents(keys.clone());
        let mut fetched = None;
        let mut may_commit_earlier = false;
        let has_home = |claims: &&[Claim]| claims.iter().any(|claim| claim.key == meta.home);
        // The first round announces the writes, in one of three ways: with timed `Prepare`s for a hot
        // lock, in all ranges but the home, which then commits at once, or in all ranges.
        if reads.is_empty() && self.should_time_prepares() && self.home_has_quorum(meta).await? {
            fetched = self.prepare_timed(meta, &slices).await?;
        } else if reads.is_empty()
            && let Some(place) = slices.iter().position(has_home)
            && self.may_commit_last(meta, slices[place]).await?
        {
            let mut others = slices;
            let near = others.remove(place);
            self.lock_and_prepare(meta, &others).await?;
            if let Some(decision) = self.commit_last(meta, near).await? {
                let prepared = others.into_iter().flatten().map(|claim| claim.key.clone());
                self.progress.footprint = Footprint::Intents(prepared.collect());
                return Ok(decision);
            }
            // The shortcut has failed. If its answer was lost, it may still have committed.
            may_commit_earlier = self.progress.is_in_doubt;
            self.prepare(meta, &[near], Stage::Final).await?;
        } else {
            self.lock_and_prepare(meta, &slices).await?;
        }

        // Every write is now announced, so no reader at a later timestamp can miss it.
        let mut push_ms = Some(self.node.now_ms() + self.node.config.push_after_ms);
        for _ in 0..self.node.config.commit_attempts_max {
            // The phase changes before the timestamp is requested. A reader that has found the
            // transaction running can therefore rely on a timestamp above its own.
            let phase = |at| Phase::Committing { meta: meta.clone(), at, push_ms };
            self.node.registry().set_phase(self.id, phase(None));
            let at = match fetched.take() {
                Some(at) => at,
                None => self.node.environment.timestamp().await?,
            };
            self.check_pass()?;
            // A reader below this timestamp will ignore the intents. That is right only if no earlier
            // attempt can have committed them.
            if !may_commit_earlier {
                self.node.registry().set_phase(self.id, phase(Some(at)));
            }
            self.validate(reads, at).await?;
            match self.write_record(meta, at, &keys).await? {
                Record::Decided(decision) => return Ok(decision),
                // A reader has pushed the commit. Later readers wait, so that it cannot starve.
                Record::Pending { .. } => push_ms = None,
                Record::Forgotten => return Err(Error::TooOld),
            }
        }
        Err(Conflict::Pushed.into())
    }

    /// Whether the home's slice can skip its `Prepare`, and commit together with the record.
    async fn may_commit_last(&self, meta: &TransactionMeta, near: &[Claim]) -> Result<bool, Error> {
        // Readers of the other ranges wait for that request, so it should not wait for a lock.
        let may_wait = self.buffer.has_uncovered_writes && self.has_blind_write(near);
        if may_wait || self.progress.is_in_doubt || !self.spilled.is_empty() {
            return Ok(false);
        }
        self.home_has_quorum(meta).await
    }

    /// Without one, a shortcut would block the other ranges' keys until the home is back.
    async fn home_has_quorum(&self, meta: &TransactionMeta) -> Result<bool, Error> {
        let home = self.node.environment.locate(&meta.home).await?.descriptor;
        Ok(self.node.environment.unavailable(&home).has_quorum())
    }

    /// Tries only once, because readers could push each further attempt.
    async fn commit_last(
        &mut self,
        meta: &TransactionMeta,
        near: &[Claim],
    ) -> Result<Option<Decision>, Error> {
        assert!(self.spilled.is_empty(), "`CommitOne` cannot commit spilled steps");
        assert!(!self.progress.is_in_doubt, "no earlier attempt may have committed");
        let mut call = Call::locking(&self.node, self.id, self.lock_timeout_ms);
        let route = call.route(&meta.home).await?;
        // The home's leader fetches the timestamp, so readers must wait from now on.
        let push_ms = Some(self.node.now_ms() + self.node.config.push_after_ms);
        let phase = Phase::Committing { meta: meta.clone(), at: None, push_ms };
        self.node.registry().set_phase(self.id, phase);
        let commit = CommitOne {
            meta: meta.clone(),
            claims: near.to_vec(),
            snapshot: self.conflict_snapshot(),
            reads: Vec::new(),
        };
        self.progress.is_in_doubt = true;
        let reply = call.attempt(&route, Operation::CommitLast(commit)).await;
        self.progress.is_in_doubt = call.is_in_doubt;
        reply?.map(|reply| decision_in(reply.into_record()?)).transpose()
    }

    /// Turns the buffer into intents, and keeps only their spans. After a failure the buffer stays,
    /// and the next spill repeats its steps.
    pub(super) async fn spill(&mut self) -> Result<(), Error> {
        if self.void.intervals().len() > self.node.config.void_intervals_max {
            return Err(Limit::Rollbacks.into());
        }
        let meta = self.fix_meta().await?;
        if self.awaits_number() {
            self.draw_number().await?;
        }
        let claims = Vec::from_iter(self.buffer.claim_refs());
        let slices = self.node.slices(&claims).await?;
        // Note the spans first. Even a spill that fails or is dropped can leave intents.
        for claims in &slices {
            let end = Span::of_key(claims[claims.len() - 1].key).end;
            // A copy, since the client's key may be a slice of a large buffer.
            self.spilled.insert(Span::new(Bytes::copy_from_slice(claims[0].key), end));
        }
        self.round_trips += 1;
        self.spilled_before = self.next_sequence;
        self.prepare(&meta, &slices, Stage::Spill).await?;
        self.buffer = Buffer::default();
        self.verification.key_count = 0;
        if !self.fits_allowance() && self.spilled.bytes() >= SHRINKABLE_BYTES_MIN {
            self.spilled.join_neighbours();
        }
        Ok(())
    }

    pub(super) async fn prepare<C: Keyed + Clone + Into<Claim>>(
        &self,
        meta: &TransactionMeta,
        slices: &[&[C]],
        stage: Stage,
    ) -> Result<(), Error> {
        assert!(self.spare.is_empty(), "spare locks go back before a wait");
        let operation = |claims: &[C]| self.preparation(meta, claims, stage);
        let jobs = Vec::from_iter(slices.iter().map(|claims| async move {
            let call = Call::locking(&self.node, self.id, self.lock_timeout_ms);
            call.send_each(claims, operation).await
        }));
        self.node.in_parallel(jobs).await.map(drop)
    }

    pub(super) fn preparation(
        &self,
        meta: &TransactionMeta,
        claims: &[impl Clone + Into<Claim>],
        stage: Stage,
    ) -> Operation {
        assert!(!self.awaits_number(), "no intent has a placeholder");
        let prepare = Prepare {
            meta: meta.clone(),
            claims: claims.iter().cloned().map(Into::into).collect(),
            snapshot: self.conflict_snapshot(),
            void: self.void.clone(),
            boundaries: self.boundaries.sequences(),
            batched: self.buffer.is_bulk,
        };
        Operation::Prepare { prepare, stage }
    }

    /// Checks that the reads would return the same at the commit timestamp.
    async fn validate(&self, reads: &[Span], at: Timestamp) -> Result<(), Error> {
        let Some(snapshot) = self.snapshot else { return Ok(()) };
        let query = Query {
            own: Some(self.own_writes(self.next_sequence)),
            selection: Selection::ChangedAfter(snapshot),
            rows_max: 1,
            ..self.node.query(Some(at), self.pass())
        };
        match self.node.find_any(reads, query).await? {
            Some(changed) => Err(Conflict::Read(changed.key).into()),
            None => Ok(()),
        }
    }

    /// Sends `Commit`, which also resolves a slice of the keys in the home's range.
    async fn write_record(
        &mut self,
        meta: &TransactionMeta,
        at: Timestamp,
        keys: &[Bytes],
    ) -> Result<Record, Error> {
        let mut call = Call::new(&self.node);
        call.is_in_doubt = self.progress.is_in_doubt;
        loop {
            let route = call.route(&meta.home).await?;
            let first = keys.partition_point(|key| *key < route.descriptor.span.start);
            let (before, rest) = keys.split_at(first);
            let (near, after) = rest.split_at(self.node.slice_len(rest, &route));
            let meta = meta.clone();
            let void = self.void.clone();
            let command = Command::Commit { meta, at, void, keys: near.to_vec() };
            self.progress.is_in_doubt = true;
            let reply = call.attempt(&route, Operation::Propose(command)).await;
            self.progress.is_in_doubt = call.is_in_doubt;
            let Some(reply) = reply? else { continue };
            let record = reply.into_record()?;
            if matches!(record, Record::Decided(_)) {
                self.progress.footprint = Footprint::Intents([before, after].concat());
            }
            return Ok(record);
        }
    }
}

/// For the answer to a command that leaves no record pending.
pub(super) fn decision_in(record: Record) -> Result<Decision, Error> {
    match record {
        Record::Decided(decision) => Ok(decision),
        Record::Forgotten => Err(Error::TooOld),
        Record::Pending { .. } => Err(Error::Protocol),
    }
}
