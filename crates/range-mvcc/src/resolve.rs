//! Turns intents into versions and stamps, or removes them.

use bytes::Bytes;
use quorate_engine::Writer;
use quorate_range_placement::Span;

use crate::store::{Batch, add_batched};
use crate::{
    Decision, Direction, Intent, Step, StorageError, Store, Target, TransactionId, Verdict,
};

/// A slice of a span ends once its intents have this size.
const SLICE_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Slice {
    keys: Vec<Bytes>,
    resume: Option<Bytes>,
}

impl Store<'_, &mut Writer> {
    /// Returns the first key of a span that still needs resolving.
    pub(crate) fn resolve(
        &mut self,
        id: TransactionId,
        verdict: &Verdict,
        target: &Target,
    ) -> Result<Option<Bytes>, StorageError> {
        match target {
            Target::Keys(keys) => self.resolve_keys(id, verdict, keys).map(|()| None),
            Target::Span { span, keys_max } => {
                let slice = self.first_slice(id, span, *keys_max)?;
                self.resolve_keys(id, verdict, &slice.keys)?;
                Ok(slice.resume)
            }
        }
    }

    fn first_slice(
        &self,
        id: TransactionId,
        span: &Span,
        keys_max: usize,
    ) -> Result<Slice, StorageError> {
        let (mut slice, mut bytes) = (Slice::default(), 0);
        for (examined, entry) in self.scan_intents(span, Direction::Forward)?.enumerate() {
            let (key, intents) = entry?;
            if examined >= keys_max || bytes >= SLICE_BYTES {
                slice.resume = Some(key);
                break;
            }
            let steps = intents.iter().flat_map(|intent| &intent.steps);
            bytes += key.len() + steps.map(Step::bytes).sum::<usize>();
            if intents.iter().any(|intent| intent.owner.id == id) {
                slice.keys.push(key);
            }
        }
        Ok(slice)
    }

    /// A key within a batch resolves the whole batch.
    pub(crate) fn resolve_keys(
        &mut self,
        id: TransactionId,
        verdict: &Verdict,
        keys: &[Bytes],
    ) -> Result<(), StorageError> {
        let mut has_removed_batch = false;
        for key in keys {
            if let Some(batch) = self.batch_from(key)?
                && batch.owner.id == id
                && batch.first_key() <= &key[..]
                && changes_batch(verdict, &batch)
            {
                self.delete_batch(&batch)?;
                for claim in &batch.claims {
                    self.resolve_key(id, verdict, &claim.key, Some(batch.intent(claim)))?;
                }
                has_removed_batch = true;
            }
            self.resolve_key(id, verdict, key, None)?;
        }
        if has_removed_batch { self.recheck_batches() } else { Ok(()) }
    }

    fn resolve_key(
        &mut self,
        id: TransactionId,
        verdict: &Verdict,
        key: &[u8],
        batched: Option<Intent>,
    ) -> Result<(), StorageError> {
        let (slot, mut intents) = self.load_separate(key)?;
        if let Some(batched) = batched {
            add_batched(&mut intents, batched);
        }
        let Some(mut intent) = intents.extract_if(.., |intent| intent.owner.id == id).next() else {
            return Ok(());
        };
        match verdict {
            Verdict::Decided(Decision::Committed { at, void }) => {
                self.commit_steps(key, self.load_head(key)?, &intent.steps, *at, void)?;
            }
            Verdict::Decided(Decision::Aborted) => {}
            Verdict::Undone(void) => {
                intent.steps.retain(|step| !void.contains(step.sequence));
                if !intent.steps.is_empty() {
                    intents.push(intent);
                }
            }
        }
        self.put_intents(slot, &intents);
        Ok(())
    }
}

fn changes_batch(verdict: &Verdict, batch: &Batch) -> bool {
    let Verdict::Undone(void) = verdict else { return true };
    batch.claims.iter().flat_map(|claim| &claim.steps).any(|step| void.contains(step.sequence))
}
