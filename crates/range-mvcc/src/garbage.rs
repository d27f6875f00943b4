//! Finds and deletes replaced versions, old records, and keys without a row.
//!
//! Each kind has a table of its own, so a search never walks through live rows.

use std::ops::Deref;

use bytes::Bytes;
use quorate_engine::{Read, Writer};
use quorate_range_placement::{FormatLevel, Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::layout::{Table, decode, replaced_at};
use crate::store::{Slot, StoredRecord};
use crate::{LockMode, StorageError, Store};

/// A page ends once the examined rows have this size.
const PAGE_BYTES: usize = 1 << 20;

/// A key in the engine. The default is before all others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredKey(Bytes);

impl StoredKey {
    pub(crate) fn is_within(&self, span: &Span) -> bool {
        Table::of(&self.0).is_some_and(|table| span.contains(&table.user_key(&self.0)))
    }
}

/// A part of the garbage in a span.
#[derive(Debug, Default)]
pub struct GarbagePage {
    /// The rows for a `Collect` command.
    pub garbage: Vec<StoredKey>,
    /// Where the search continues, unless it is complete.
    pub resume: Option<StoredKey>,
}

impl<D: Deref<Target: Read>> Store<'_, D> {
    /// Examines up to `rows_max` stored rows of the span, beginning at `from`.
    pub fn find_garbage(
        &self,
        span: &Span,
        horizon: Timestamp,
        from: &StoredKey,
        rows_max: usize,
    ) -> Result<GarbagePage, StorageError> {
        let (mut page, mut rows, mut bytes) = (GarbagePage::default(), 0, 0);
        for table in [Table::History, Table::Records, Table::Vacant] {
            let Span { start, end } = table.span(span);
            for row in self.data.scan((&from.0).max(&start).min(&end), &end) {
                let (key, value) = row?;
                if rows >= rows_max || bytes >= PAGE_BYTES {
                    page.resume = Some(StoredKey(key));
                    return Ok(page);
                }
                rows += 1;
                bytes += key.len() + value.len();
                if self.is_garbage(&key, &value, horizon)? {
                    // A slice would keep the engine's whole block in memory.
                    page.garbage.push(StoredKey(Bytes::copy_from_slice(&key)));
                }
            }
        }
        Ok(page)
    }

    fn is_garbage(
        &self,
        key: &[u8],
        value: &[u8],
        horizon: Timestamp,
    ) -> Result<bool, StorageError> {
        Ok(match Table::of(key) {
            Some(Table::History) => replaced_at(key)? <= horizon,
            Some(Table::Records) => decode::<StoredRecord>(key, value)?.start < horizon,
            Some(Table::Vacant) => {
                let (_, head) = self.load_head(&key[1..])?;
                head.newest.value.is_some() || head.stamp(LockMode::Update) <= horizon
            }
            _ => false,
        })
    }
}

impl Store<'_, &mut Writer> {
    /// Deletes newest versions; collection removes all other rows. Returns where to continue.
    pub(crate) fn erase(
        &mut self,
        span: &Span,
        keys_max: usize,
    ) -> Result<Option<Bytes>, StorageError> {
        let Span { start, end } = Table::Heads.span(span);
        if self.state.level >= FormatLevel::TWO
            && span.covers(self.span)
            && let Some(kept_bytes) = self.bytes_beside_heads()?
        {
            self.data.delete_span(&start, &end);
            self.state.bytes = kept_bytes as u64;
            return Ok(None);
        }
        let (mut slots, mut bytes, mut resume) = (Vec::new(), 0, None);
        for row in self.data.scan(&start, &end) {
            let (key, value) = row?;
            if slots.len() >= keys_max || bytes >= PAGE_BYTES {
                resume = Some(Table::Heads.user_key(&key));
                break;
            }
            bytes += key.len() + value.len();
            slots.push(Slot::new(Bytes::copy_from_slice(&key), Some(&value)));
        }
        slots.into_iter().for_each(|slot| self.delete(slot));
        Ok(resume)
    }

    /// What the range's size would be without its newest versions; `None` if that exceeds a page.
    fn bytes_beside_heads(&self) -> Result<Option<usize>, StorageError> {
        let mut bytes = 0;
        for table in Table::ALL.into_iter().filter(|table| *table != Table::Heads) {
            let Span { start, end } = table.span(self.span);
            for row in self.data.scan(&start, &end) {
                let (key, value) = row?;
                bytes += key.len() + value.len();
                if bytes > PAGE_BYTES {
                    return Ok(None);
                }
            }
        }
        Ok(Some(bytes))
    }

    pub(crate) fn collect(
        &mut self,
        horizon: Timestamp,
        garbage: &[StoredKey],
    ) -> Result<(), StorageError> {
        let horizon = horizon.min(self.state.horizon);
        self.state.collected = self.state.collected.max(horizon);
        for StoredKey(key) in garbage {
            let Some(value) = self.data.get(key)? else { continue };
            if !self.is_garbage(key, &value, horizon)? {
                continue;
            }
            self.delete(Slot::new(key.clone(), Some(&value)));
            if Table::of(key) == Some(Table::Vacant) {
                let (slot, head) = self.load_head(&key[1..])?;
                if head.newest.value.is_none() {
                    self.delete(slot);
                }
            }
        }
        Ok(())
    }
}
