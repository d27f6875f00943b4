//! Checks and applies commands. All checks come before the first write.

use bytes::Bytes;
use quorate_engine::Writer;
use quorate_range_placement::{Span, Timestamp};

use crate::journal::Written;
use crate::key_state::new_steps;
use crate::store::{Batch, Slot};
use crate::{
    COMMAND_BYTES_MAX, Claim, Command, CommitOne, Decision, Direction, Expect, Intent, Journal,
    KeyState, Outcome, Prepare, RangeState, Record, Refusal, Step, StorageError, Store,
    TransactionMeta, Verdict, Void, prune,
};

// These limits decide outcomes, so all replicas must agree on them.

/// The keys that a `CommitOne` examines to check its reads.
const CHECKED_KEYS_MAX: usize = 1024;
/// The size of their values.
const CHECKED_BYTES_MAX: usize = 4 << 20;
/// A lookup decodes a whole batch, so a batch ends once it has this size.
const BATCH_BYTES: usize = 16 << 10;
/// The steps of one transaction on one key.
const INTENT_BYTES_MAX: usize = COMMAND_BYTES_MAX - (1 << 20);

/// Applies a committed command to the range that has this span and state.
///
/// The host must already have refused an entry whose term or generation is not that of its proposal.
/// After an error, the writer may hold a part of the command, and must not be published.
pub fn apply(
    writer: &mut Writer,
    span: &Span,
    state: &mut RangeState,
    journal: &Journal,
    command: &Command,
) -> Result<Outcome, StorageError> {
    if !command.is_within(span) {
        return Ok(Outcome::Refused(Refusal::OutsideRange));
    }
    let mut store = Store::new(writer, span, state);
    let outcome = match store.execute(command) {
        Ok(outcome) => outcome,
        Err(Stop::Refused(refusal)) => Outcome::Refused(refusal),
        Err(Stop::Storage(error)) => return Err(error),
    };
    journal.append(&store.notes);
    store.state.newest_version = store.state.newest_version.max(store.notes.newest);
    *state = store.state;
    Ok(outcome)
}

enum Stop {
    Refused(Refusal),
    Storage(StorageError),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<StorageError> for Stop {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// An intent that has passed its checks.
struct Staged {
    slot: Slot,
    others: Vec<Intent>,
    /// All steps of the transaction on this key.
    claim: Claim,
    /// Whether the transaction had no intent on this key.
    is_first: bool,
}

impl Store<'_, &mut Writer> {
    fn execute(&mut self, command: &Command) -> Result<Outcome, Stop> {
        Ok(match command {
            Command::CommitOne { commit, at } => Outcome::Record(self.commit_one(commit, *at)?),
            Command::Prepare(prepare) => {
                self.prepare(prepare)?;
                Outcome::Done
            }
            Command::Commit { meta, at, void, keys } => {
                let record = self.commit(meta, *at, void)?;
                if let Record::Decided(decision) = &record {
                    self.resolve_keys(meta.id, &Verdict::Decided(decision.clone()), keys)?;
                }
                Outcome::Record(record)
            }
            Command::Abort(meta) => {
                Outcome::Record(self.change_pending(meta, |_| Record::Decided(Decision::Aborted))?)
            }
            Command::Push { meta, after } => Outcome::Record(
                self.change_pending(meta, |old| Record::Pending { after: old.max(*after) })?,
            ),
            Command::Resolve { id, verdict, target } => {
                self.resolve(*id, verdict, target)?.map_or(Outcome::Done, Outcome::Resume)
            }
            Command::ResolveAll(parts) => {
                for part in parts {
                    self.resolve_keys(
                        part.id,
                        &Verdict::Decided(part.decision.clone()),
                        &part.keys,
                    )?;
                }
                Outcome::Done
            }
            Command::Fence(horizon) => {
                self.state.horizon = self.state.horizon.max(*horizon);
                Outcome::Done
            }
            Command::Collect { horizon, garbage } => {
                self.collect(*horizon, garbage)?;
                Outcome::Done
            }
            Command::Ban { passes, .. } => {
                passes.iter().for_each(|pass| self.state.ban(*pass));
                Outcome::Done
            }
            Command::Load(load) => self.load_rows(load)?,
            Command::Erase { span, keys_max } => {
                self.erase(span, *keys_max)?.map_or(Outcome::Done, Outcome::Resume)
            }
        })
    }

    /// Replaces a pending record, given its lower bound. Any other record is final.
    fn change_pending(
        &mut self,
        meta: &TransactionMeta,
        change: impl FnOnce(Timestamp) -> Record,
    ) -> Result<Record, Stop> {
        let (slot, mut record) = self.load_record(meta)?;
        if let Record::Pending { after } = record {
            record = change(after);
            self.put_record(slot, meta, &record);
        }
        Ok(record)
    }

    fn commit(
        &mut self,
        meta: &TransactionMeta,
        at: Timestamp,
        void: &Void,
    ) -> Result<Record, Stop> {
        let is_refused = self.check_start(meta).is_err();
        self.change_pending(meta, |after| {
            if is_refused {
                Record::Decided(Decision::Aborted)
            } else if at <= after {
                Record::Pending { after }
            } else {
                Record::Decided(Decision::Committed { at, void: void.clone() })
            }
        })
    }

    fn commit_one(&mut self, commit: &CommitOne, at: Timestamp) -> Result<Record, Stop> {
        // The record comes first: a repeated commit would fail the checks against its own writes.
        let (record_slot, record) = self.load_record(&commit.meta)?;
        let Record::Pending { after } = record else { return Ok(record) };
        self.check_start(&commit.meta)?;
        // An earlier entry has checked its reads, and must not have missed a write below it.
        if at <= after || at <= self.state.last_commit_one {
            return Err(Refusal::OutOfOrder.into());
        }
        let mut heads = Vec::with_capacity(commit.claims.len());
        for (index, claim) in commit.claims.iter().enumerate() {
            self.look_ahead(index, &claim.key, commit.claims.len())?;
            let (slot, head) = self.load_head(&claim.key)?;
            let state = KeyState { head, intents: self.intents(&claim.key)? };
            state.check(commit.meta.id, claim, &[], commit.snapshot)?;
            if claim.steps.iter().any(|step| state.head.stamp(step.mode) >= at) {
                return Err(Refusal::OutOfOrder.into());
            }
            heads.push((slot, state.head));
        }
        self.check_reads(commit)?;

        let void = Void::default();
        for (claim, head) in commit.claims.iter().zip(heads) {
            self.commit_steps(&claim.key, head, &claim.steps, at, &void)?;
        }
        self.state.last_commit_one = at;
        let record = Record::Decided(Decision::Committed { at, void });
        self.put_record(record_slot, &commit.meta, &record);
        Ok(record)
    }

    fn check_start(&self, meta: &TransactionMeta) -> Result<(), Refusal> {
        if self.state.is_banned(meta.pass()) {
            return Err(Refusal::Banned);
        }
        if meta.start < self.state.horizon { Err(Refusal::TooOld) } else { Ok(()) }
    }

    fn check_reads(&mut self, commit: &CommitOne) -> Result<(), Stop> {
        let Some(snapshot) = commit.snapshot else { return Ok(()) };
        let (mut keys, mut bytes) = (0, 0);
        for span in &commit.reads {
            let refusal = self.visit(span, Direction::Forward, |_, key, state| {
                let Some(state) = state else { return Ok(None) };
                if state.newest().at > snapshot {
                    return Ok(Some(Refusal::ReadConflict(key)));
                }
                keys += 1;
                bytes += state.newest().value.as_ref().map_or(0, |value| value.len());
                let is_costly = keys > CHECKED_KEYS_MAX || bytes > CHECKED_BYTES_MAX;
                let may_have_changed = state.intents.iter().any(Intent::is_write);
                Ok((is_costly || may_have_changed).then_some(Refusal::ReadsUnchecked))
            })?;
            refusal.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    fn prepare(&mut self, prepare: &Prepare) -> Result<(), Stop> {
        self.check_start(&prepare.meta)?;
        let mut staged = Vec::with_capacity(prepare.claims.len());
        for (index, claim) in prepare.claims.iter().enumerate() {
            self.look_ahead(index, &claim.key, prepare.claims.len())?;
            staged.extend(self.stage(prepare, claim)?);
        }

        let (mut run, mut run_bytes) = (Vec::new(), 0);
        for intent in staged {
            if intent.claim.is_write() {
                self.notes.add_key(&intent.claim.key, Written::Intents, &self.gap);
            }
            if !prepare.batched || !intent.is_first {
                self.store_separately(&prepare.meta, intent);
                continue;
            }
            run_bytes += intent.claim.bytes();
            run.push(intent);
            if run_bytes >= BATCH_BYTES {
                self.store_together(&prepare.meta, std::mem::take(&mut run))?;
                run_bytes = 0;
            }
        }
        self.store_together(&prepare.meta, run)
    }

    /// Checks a claim, and joins it with the stored steps. Returns `None` if it adds nothing.
    fn stage(&mut self, prepare: &Prepare, claim: &Claim) -> Result<Option<Staged>, Stop> {
        let id = prepare.meta.id;
        let (slot, mut intents) = self.load_intents(&claim.key)?;
        let own = intents.extract_if(.., |intent| intent.owner.id == id).next();
        let mut steps = own.map_or_else(Vec::new, |intent| intent.steps);
        let is_first = steps.is_empty();
        steps.retain(|step| !prepare.void.contains(step.sequence));
        let added = new_steps(claim, &steps);
        if added.is_empty() {
            return Ok(None);
        }
        let state = KeyState { head: self.load_head(&claim.key)?.1, intents };
        state.check(id, claim, &steps, prepare.snapshot)?;

        steps.reserve_exact(added.len());
        steps.extend(added.iter().map(|step| Step { expect: Expect::Nothing, ..step.clone() }));
        prune(&mut steps, &prepare.boundaries);
        let claim = Claim { key: claim.key.clone(), steps };
        if claim.bytes() > INTENT_BYTES_MAX {
            return Err(Refusal::IntentTooLarge(claim.key).into());
        }
        Ok(Some(Staged { slot, others: state.intents, claim, is_first }))
    }

    fn store_separately(&mut self, owner: &TransactionMeta, staged: Staged) {
        let mut intents = staged.others;
        intents.push(Intent { owner: owner.clone(), steps: staged.claim.steps });
        self.put_intents(staged.slot, &intents);
    }

    /// Returns whether a batch can have these first and last keys. The last batch of a load often also
    /// has keys of another table or index. It then surrounds all further rows, unless it is cut.
    fn make_room(&mut self, first: &Bytes, last: &Bytes) -> Result<bool, StorageError> {
        let Some(next) = self.batch_from(first)? else { return Ok(true) };
        let below = next.claims.partition_point(|claim| claim.key < first);
        let has_room = next.claims.get(below).is_some_and(|claim| claim.key > last);
        if has_room && below > 0 {
            self.cut_batch(&next, first)?;
        }
        Ok(has_room)
    }

    /// Stores a batch, unless it would overlap another.
    fn store_together(&mut self, owner: &TransactionMeta, run: Vec<Staged>) -> Result<(), Stop> {
        if let [first, .., last] = &run[..]
            && self.make_room(&first.claim.key, &last.claim.key)?
        {
            let claims = run.into_iter().map(|staged| staged.claim).collect();
            self.put_batch(&Batch { owner: owner.clone(), claims });
        } else {
            run.into_iter().for_each(|staged| self.store_separately(owner, staged));
        }
        Ok(())
    }
}
