//! Reads the whole content of a store as of one batch, for a backup.

use std::collections::VecDeque;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_kv::{KeptLease, KvEvent, KvState, LeaseId, RecordId};

use crate::engine::View;
use crate::error::{Part, StoreError};
use crate::items::{self, Item};
use crate::lease::{self, lease_at};
use crate::position::Position;
use crate::record::{Key, key_of};
use crate::sequence::Sequence;
use crate::store::{Store, Written, walk_records};

/// Bytes of rows that are read at a time: few enough to stay in the processor's cache.
const SLICE_BYTES: usize = 128 << 10;

/// The content of a store as of one batch. Later batches do not change it.
///
/// Until it is dropped, the file cannot reuse the space that compaction frees.
pub struct Export {
    view: View,
    content: Written,
}

/// The records of an [`Export`], in order.
pub struct ExportedRecords<'a> {
    view: &'a View,
    /// Checks that no record is missing; `None` after the end or an error.
    sequence: Option<Sequence>,
    from: Key,
    waiting: VecDeque<(RecordId, KvEvent)>,
}

impl Store {
    /// The current durable content.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if it is damaged, and errors of the disk.
    pub fn export(self: &Arc<Self>) -> Result<Export, StoreError> {
        let view = self.view()?;
        let content = Written::read(&view)?;
        Ok(Export { view, content })
    }
}

impl Export {
    /// The position in the log that the content reaches.
    pub fn position(&self) -> &Position {
        &self.content.row.position
    }

    /// The revision and similar values.
    pub fn state(&self) -> KvState {
        self.content.row.state
    }

    /// The host's rows.
    pub fn system(&self) -> Vec<(u64, Vec<u8>)> {
        self.content.system_content()
    }

    /// The host's items, ordered by name.
    ///
    /// # Errors
    /// As [`Store::export`].
    pub fn items(&self) -> Result<Vec<Item>, StoreError> {
        items::read(&self.view, &self.content.system)
    }

    /// All records, from the oldest that was not compacted.
    pub fn records(&self) -> ExportedRecords<'_> {
        let state = self.state();
        let first = RecordId::default();
        let sequence = Some(Sequence::new(&state, first, state.revision));
        let waiting = VecDeque::new();
        ExportedRecords { view: &self.view, sequence, from: [0; 12], waiting }
    }

    /// All leases, ordered by their IDs as unsigned numbers.
    ///
    /// # Errors
    /// As [`Store::export`].
    pub fn leases(&self) -> Result<Vec<(LeaseId, KeptLease)>, StoreError> {
        let mut leases = Vec::new();
        self.view.walk_leases(0, |number, row| {
            let id = lease_at(number);
            let kept = lease::decode(id, row)
                .map_err(|damage| self.view.engine().corrupt(Part::Lease(id), damage))?;
            leases.push((id, kept));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(leases)
    }
}

impl ExportedRecords<'_> {
    /// Reads the next slice. Removes `sequence` after the last record.
    fn read(&mut self) -> Result<(), StoreError> {
        let Some(mut sequence) = self.sequence.take() else { return Ok(()) };
        let (mut bytes, mut has_more) = (0, false);
        let (from, waiting) = (self.from, &mut self.waiting);
        let engine = self.view.engine();
        let mut next = from;
        walk_records(self.view, &from, None, |id, record, row_bytes| {
            if bytes >= SLICE_BYTES {
                (next, has_more) = (key_of(id), true);
                return Ok(ControlFlow::Break(()));
            }
            sequence.next(id, record.ends_revision).map_err(|gap| gap.error(engine))?;
            bytes += row_bytes;
            waiting.push_back((id, record.event));
            Ok(ControlFlow::Continue(()))
        })?;
        if has_more {
            (self.from, self.sequence) = (next, Some(sequence));
        } else {
            sequence.end().map_err(|gap| gap.error(engine))?;
        }
        Ok(())
    }
}

impl Iterator for ExportedRecords<'_> {
    type Item = Result<(RecordId, KvEvent), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.waiting.is_empty()
            && let Err(error) = self.read()
        {
            self.waiting.clear();
            return Some(Err(error));
        }
        self.waiting.pop_front().map(Ok)
    }
}

impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").field("position", self.position()).finish_non_exhaustive()
    }
}

impl fmt::Debug for ExportedRecords<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExportedRecords").field("from", &self.from).finish_non_exhaustive()
    }
}
