//! Typed access to the stored rows of one range.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use quorate_engine::{Read, Writer};
use quorate_range_placement::{Span, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::journal::{Notes, Written};
use crate::key_state::Head;
use crate::layout::{Table, decode, encode, history_key, record_key};
use crate::{
    Claim, Direction, Intent, KeyState, RangeState, Record, Step, StorageError, TransactionMeta,
    Version, Void,
};

/// Lookups for each search of a gap, which costs as much as a few of them.
const LOOK_AHEAD_KEYS: usize = 32;

/// The rows of a range, in a view of the engine or in its writer. Keys must lie in the range.
pub struct Store<'a, D> {
    pub(crate) data: D,
    pub(crate) span: &'a Span,
    pub(crate) state: RangeState,
    /// The last search for a batch. Keys come in order, so it usually answers the next one too.
    search: Option<BatchSearch>,
    /// Keys that are known to have no head and no separate intent. It must not outlast a loop
    /// that writes such keys.
    pub(crate) gap: Span,
    /// Where a command has written.
    pub(crate) notes: Notes,
}

struct BatchSearch {
    from: Bytes,
    found: Option<Arc<Batch>>,
}

/// The intents of one transaction on neighbouring keys, stored as one row.
///
/// - A batch lies in one range, and overlaps no other batch.
/// - If a key also has a separate intent of the same transaction, that intent holds.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(crate) owner: TransactionMeta,
    /// Ascending by key, and never empty.
    pub(crate) claims: Vec<Claim>,
}

impl Batch {
    pub(crate) fn first_key(&self) -> &[u8] {
        self.claims.first().map_or(&[], |claim| &claim.key)
    }

    pub(crate) fn last_key(&self) -> &[u8] {
        self.claims.last().map_or(&[], |claim| &claim.key)
    }

    pub(crate) fn claim(&self, key: &Bytes) -> Option<&Claim> {
        self.claims.get(self.claims.binary_search_by(|claim| claim.key.cmp(key)).ok()?)
    }

    pub(crate) fn intent(&self, claim: &Claim) -> Intent {
        Intent { owner: self.owner.clone(), steps: claim.steps.clone() }
    }
}

/// Adds the intent from a batch to the separate intents of its key.
pub(crate) fn add_batched(intents: &mut Vec<Intent>, batched: Intent) {
    if intents.iter().all(|intent| intent.owner.id != batched.owner.id) {
        intents.push(batched);
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredRecord {
    pub(crate) start: Timestamp,
    record: Record,
}

/// The place of a row that was looked up. It saves a second lookup when the row is replaced.
pub(crate) struct Slot {
    key: Bytes,
    /// The size of key and value; zero if the row is absent.
    bytes: usize,
}

impl Slot {
    pub(crate) fn new(key: impl Into<Bytes>, value: Option<&[u8]>) -> Self {
        let key = key.into();
        Self { bytes: value.map_or(0, |value| key.len() + value.len()), key }
    }
}

impl<'a, D: Deref<Target: Read>> Store<'a, D> {
    /// The three arguments must describe the same moment.
    pub fn new(data: D, span: &'a Span, state: &RangeState) -> Self {
        Self {
            data,
            span,
            state: state.clone(),
            search: None,
            gap: Span::default(),
            notes: Notes::default(),
        }
    }

    /// Speeds up the lookups of many ascending keys, of which this is the one at `index`. A bulk load
    /// usually fills a gap between stored keys, and then needs no lookups in the engine.
    pub fn look_ahead(
        &mut self,
        index: usize,
        key: &Bytes,
        count: usize,
    ) -> Result<(), StorageError> {
        let is_due = index.is_multiple_of(LOOK_AHEAD_KEYS) && index + LOOK_AHEAD_KEYS <= count;
        if !is_due || self.gap.contains(key) {
            return Ok(());
        }
        let mut gap = Span::new(key.clone(), self.span.end.clone());
        for table in [Table::Heads, Table::Intents] {
            if let Some(entry) =
                self.scan_rows(table, &gap, Direction::Forward).with_tombstones().next()
            {
                gap.end = table.user_key(&entry?.key);
            }
        }
        self.gap = gap;
        Ok(())
    }

    /// The current state of a key.
    pub fn key_state(&mut self, key: &Bytes) -> Result<KeyState, StorageError> {
        Ok(KeyState { head: self.load_head(key)?.1, intents: self.intents(key)? })
    }

    /// The intents on a key.
    pub fn intents(&mut self, key: &Bytes) -> Result<Vec<Intent>, StorageError> {
        Ok(self.load_intents(key)?.1)
    }

    /// The record of a transaction whose home is in this range.
    pub fn record(&self, meta: &TransactionMeta) -> Result<Record, StorageError> {
        Ok(self.load_record(meta)?.1)
    }

    pub(crate) fn load<T: DeserializeOwned>(
        &self,
        key: Vec<u8>,
    ) -> Result<(Slot, Option<T>), StorageError> {
        let value = self.data.get(&key)?;
        let row = value.as_ref().map(|value| decode(&key, value)).transpose()?;
        Ok((Slot::new(key, value.as_deref()), row))
    }

    pub(crate) fn load_head(&self, key: &[u8]) -> Result<(Slot, Head), StorageError> {
        self.load_unless_in_gap(Table::Heads, key)
    }

    pub(crate) fn load_separate(&self, key: &[u8]) -> Result<(Slot, Vec<Intent>), StorageError> {
        self.load_unless_in_gap(Table::Intents, key)
    }

    fn load_unless_in_gap<T: DeserializeOwned + Default>(
        &self,
        table: Table,
        key: &[u8],
    ) -> Result<(Slot, T), StorageError> {
        if self.gap.contains(key) {
            return Ok((Slot::new(table.key(key), None), T::default()));
        }
        self.load(table.key(key)).map(|(slot, row)| (slot, row.unwrap_or_default()))
    }

    pub(crate) fn load_intents(
        &mut self,
        key: &Bytes,
    ) -> Result<(Slot, Vec<Intent>), StorageError> {
        let (slot, mut intents) = self.load_separate(key)?;
        if let Some(batch) = self.batch_from(key)?
            && let Some(claim) = batch.claim(key)
        {
            add_batched(&mut intents, batch.intent(claim));
        }
        Ok((slot, intents))
    }

    pub(crate) fn load_record(
        &self,
        meta: &TransactionMeta,
    ) -> Result<(Slot, Record), StorageError> {
        let (slot, stored) = self.load::<StoredRecord>(record_key(meta))?;
        let record = match stored {
            Some(stored) => stored.record,
            None if meta.start < self.state.collected => Record::Forgotten,
            None => Record::Pending { after: Timestamp::ZERO },
        };
        Ok((slot, record))
    }

    /// The resolved version that a read at this timestamp sees.
    pub(crate) fn version_at(
        &self,
        key: &[u8],
        newest: Version,
        at: Timestamp,
    ) -> Result<Version, StorageError> {
        if newest.at <= at {
            return Ok(newest);
        }
        let start = history_key(key, Timestamp(at.0 + 1));
        let end = history_key(key, Timestamp(u64::MAX));
        let row = self.data.scan(&start, &end).next().transpose()?;
        let version = row.map(|(key, value)| decode::<Version>(&key, &value)).transpose()?;
        Ok(version.filter(|version| version.at <= at).unwrap_or_default())
    }

    /// The first batch that ends at this key or later.
    pub(crate) fn batch_from(&mut self, key: &Bytes) -> Result<Option<Arc<Batch>>, StorageError> {
        if !self.state.has_batches {
            return Ok(None);
        }
        if let Some(BatchSearch { from, found }) = &self.search
            && from <= key
            && found.as_ref().is_none_or(|batch| **key <= *batch.last_key())
        {
            return Ok(found.clone());
        }
        let found = self.search_batch(key)?.map(Arc::new);
        self.search = Some(BatchSearch { from: key.clone(), found: found.clone() });
        Ok(found)
    }

    pub(crate) fn search_batch(&self, from: &[u8]) -> Result<Option<Batch>, StorageError> {
        let (start, end) = (Table::Batches.key(from), Table::Batches.key(&self.span.end));
        let row = self.data.scan(&start, &end).next().transpose()?;
        row.map(|(key, value)| decode(&key, &value)).transpose()
    }
}

impl Store<'_, &mut Writer> {
    pub(crate) fn put(&mut self, slot: Slot, row: &impl Serialize) {
        let value = encode(row);
        self.state.bytes += (slot.key.len() + value.len()) as u64;
        self.state.bytes = self.state.bytes.saturating_sub(slot.bytes as u64);
        self.data.put(slot.key, value);
    }

    pub(crate) fn delete(&mut self, slot: Slot) {
        if slot.bytes > 0 {
            self.state.bytes = self.state.bytes.saturating_sub(slot.bytes as u64);
            self.data.delete(slot.key);
        }
    }

    pub(crate) fn put_intents(&mut self, slot: Slot, intents: &[Intent]) {
        if intents.is_empty() { self.delete(slot) } else { self.put(slot, &intents) }
    }

    pub(crate) fn put_record(&mut self, slot: Slot, meta: &TransactionMeta, record: &Record) {
        self.put(slot, &StoredRecord { start: meta.start, record: record.clone() });
    }

    pub(crate) fn put_batch(&mut self, batch: &Batch) {
        self.put(Slot::new(Table::Batches.key(batch.last_key()), None), batch);
        self.state.has_batches = true;
        self.search = None;
    }

    pub(crate) fn delete_batch(&mut self, batch: &Batch) -> Result<(), StorageError> {
        let key = Table::Batches.key(batch.last_key());
        let value = self.data.get(&key)?;
        self.delete(Slot::new(key, value.as_deref()));
        self.search = None;
        Ok(())
    }

    /// Divides a batch into its keys below `key`, and the others.
    pub(crate) fn cut_batch(&mut self, batch: &Batch, key: &Bytes) -> Result<(), StorageError> {
        self.delete_batch(batch)?;
        for claims in batch.claims.chunk_by(|one, next| (one.key < key) == (next.key < key)) {
            self.put_batch(&Batch { owner: batch.owner.clone(), claims: claims.to_vec() });
        }
        Ok(())
    }

    /// Notices that the range's last batch is gone.
    pub(crate) fn recheck_batches(&mut self) -> Result<(), StorageError> {
        self.state.has_batches = self.batch_from(&self.span.start)?.is_some();
        Ok(())
    }

    /// Stores the version or stamp of committed steps.
    pub(crate) fn commit_steps(
        &mut self,
        key: &[u8],
        (slot, mut head): (Slot, Head),
        steps: &[Step],
        at: Timestamp,
        void: &Void,
    ) -> Result<(), StorageError> {
        if let Some(replaced) = head.commit(steps, at, void) {
            self.put(Slot::new(history_key(key, at), None), &replaced);
        }
        if head.newest.at == at {
            self.notes.add_key(key, Written::Versions(at), &self.gap);
        }
        if head.newest.value.is_none() {
            let (vacant, _) = self.load::<()>(Table::Vacant.key(key))?;
            self.put(vacant, &());
        }
        self.put(slot, &head);
        Ok(())
    }
}
