//! Visits the keys of a range in slices, for results that do not depend on the order of the keys.

use std::sync::Arc;

use super::Next;
use crate::history::{History, HistoryError};
use crate::index::KeyHistory;
use crate::kv::{EXAMINED_BYTES_MAX, Kv, read_values, visit_cost};
use crate::request::KeyRange;
use crate::response::KeyValue;
use crate::revision::{RecordId, Revision};
use crate::stride::Stride;

/// Keys that may wait for the history before a read stops to visit further ones.
pub(super) const WAITING_KEYS_MAX: usize = 4096;

/// Gets the keys of a [`Walk`].
pub(super) trait Visitor {
    /// Gets each key of the index, with its record at the walk's revision if it existed then.
    /// Returns whether [`record`](Self::record) must get that record.
    fn key(&mut self, key: &[u8], history: &KeyHistory, record: Option<RecordId>) -> bool;
    /// Gets a requested record. Returns how many bytes it has compared.
    fn record(&mut self, record: &KeyValue) -> usize;
    /// Whether further keys would change nothing.
    fn is_decided(&self) -> bool;
}

/// See the module. Its owner pins the revision.
#[derive(Debug)]
pub(super) struct Walk {
    range: KeyRange,
    at: Revision,
    after: Option<Box<[u8]>>,
    is_at_end: bool,
    /// Requested records that are not in memory.
    unread: Vec<RecordId>,
}

impl Walk {
    pub(super) fn new(range: KeyRange, at: Revision) -> Self {
        Self { range, at, after: None, is_at_end: false, unread: Vec::new() }
    }

    pub(super) fn next(&self) -> Next {
        match (self.is_at_end, self.unread.len()) {
            (true, 0) => Next::Nothing,
            (false, ..WAITING_KEYS_MAX) => Next::Store,
            _ => Next::History,
        }
    }

    /// Visits keys, and subtracts their cost from `left` until nothing is left.
    pub(super) fn step(&mut self, kv: &Kv, left: &mut usize, visitor: &mut impl Visitor) {
        for (key, history) in kv.index.range(&self.range, self.after.as_deref()) {
            let (id, mut compared_bytes) = (history.record_at(self.at), 0);
            if visitor.key(key, history, id)
                && let Some(id) = id
            {
                match in_memory(kv, history, id) {
                    Some(record) => compared_bytes = visitor.record(record),
                    None => self.unread.push(id),
                }
            }
            if visitor.is_decided() {
                self.unread.clear();
                break;
            }
            *left = left.saturating_sub(visit_cost(compared_bytes));
            if *left == 0 {
                self.after = Some(Box::from(key));
                return;
            }
        }
        self.is_at_end = true;
    }

    /// Reads requested records, up to about [`EXAMINED_BYTES_MAX`].
    pub(super) fn read(
        &mut self,
        history: &dyn History,
        visitor: &mut impl Visitor,
    ) -> Result<(), HistoryError> {
        let (mut bytes, mut stride) = (0, Stride::new());
        while !self.unread.is_empty() && bytes < EXAMINED_BYTES_MAX {
            let ids = self.unread.split_off(self.unread.len().saturating_sub(stride.records()));
            let bytes_before = bytes;
            for record in read_values(history, &ids)? {
                bytes += record.key.len() + record.value.len();
                visitor.record(&record);
            }
            stride.follow(bytes - bytes_before);
            if visitor.is_decided() {
                self.unread.clear();
                self.is_at_end = true;
            }
        }
        Ok(())
    }
}

fn in_memory<'a>(kv: &'a Kv, history: &'a KeyHistory, id: RecordId) -> Option<&'a Arc<KeyValue>> {
    let cached = (history.latest().id() == id).then(|| history.cached()).flatten();
    cached.or_else(|| kv.ring_value(id))
}
