//! Turns intents into versions and stamps, or removes them.

use std::sync::Arc;

use bytes::Bytes;
use quorate_engine::Writer;
use quorate_range_placement::Span;

use crate::layout::Table;
use crate::scan::{Keys, join};
use crate::store::{Batch, add_batched};
use crate::{
    Claim, Decision, Direction, Intent, StorageError, Store, Target, TransactionId, Verdict,
};

/// A slice of a span ends once its intents have this size.
const SLICE_BYTES: usize = 256 << 10;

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
                let slice = self.first_slice(span, *keys_max)?;
                self.resolve_keys(id, verdict, &slice.keys)?;
                Ok(slice.resume)
            }
        }
    }

    fn first_slice(&self, span: &Span, keys_max: usize) -> Result<Slice, StorageError> {
        // A batch is stored under its last key, and that key stands for it without decoding.
        let sizes =
            |table: Table| -> Keys<'_, usize> {
                let rows = self.scan_rows(table, span, Direction::Forward);
                Box::new(rows.map(move |row| {
                    Ok(row.map(|(key, value)| (table.user_key(&key), value.len()))?)
                }))
            };
        let sum = |left: Option<_>, right: Option<_>| left.unwrap_or(0) + right.unwrap_or(0);
        let (mut slice, mut bytes) = (Slice::default(), 0);
        for entry in join(sizes(Table::Intents), sizes(Table::Batches), Direction::Forward, sum) {
            let (key, size) = entry?;
            if slice.keys.len() >= keys_max || bytes >= SLICE_BYTES {
                return Ok(Slice { resume: Some(key), ..slice });
            }
            bytes += key.len() + size;
            slice.keys.push(key);
        }
        let overhanging = self.search_batch(&span.end)?.filter(|it| *it.first_key() < *span.end);
        slice.keys.extend(overhanging.map(|batch| Bytes::copy_from_slice(batch.last_key())));
        Ok(slice)
    }

    /// A key within a batch resolves the whole batch.
    pub(crate) fn resolve_keys(
        &mut self,
        id: TransactionId,
        verdict: &Verdict,
        keys: &[Bytes],
    ) -> Result<(), StorageError> {
        let mut removed: Option<Arc<Batch>> = None;
        for key in keys {
            // A sweep names all keys of a batch.
            if removed.as_ref().is_some_and(|batch| batch.claim(key).is_some()) {
                continue;
            }
            if let Some(batch) = self.batch_from(key)?
                && batch.owner.id == id
                && batch.first_key() <= &key[..]
                && changes_batch(verdict, &batch)
            {
                self.resolve_batch(verdict, &batch)?;
                removed = Some(batch);
            }
            self.resolve_key(id, verdict, key, None)?;
        }
        if removed.is_some() { self.recheck_batches() } else { Ok(()) }
    }

    fn resolve_batch(&mut self, verdict: &Verdict, batch: &Batch) -> Result<(), StorageError> {
        self.delete_batch(batch)?;
        for (index, claim @ Claim { key, steps }) in batch.claims.iter().enumerate() {
            self.look_ahead(index, key, batch.claims.len())?;
            match verdict {
                Verdict::Decided(Decision::Committed { at, void }) if self.gap.contains(key) => {
                    self.commit_steps(key, self.load_head(key)?, steps, *at, void)?;
                }
                _ => self.resolve_key(batch.owner.id, verdict, key, Some(batch.intent(claim)))?,
            }
        }
        self.gap = Span::default();
        Ok(())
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
