//! The ranges of records that a damaged file cannot read, and the copies of peers that stand in for
//! them until the file is rebuilt.
//!
//! A record is the same on every member. But members remove obsolete records each in its own time,
//! so their ranges differ. A range must have every record that the store can still read, and every
//! tombstone whose put is elsewhere in the file. Otherwise a deleted key would return.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use quorate_kv::{KvEvent, KvState, RecordId, Revision};

use crate::record::decode;

/// Bytes of copies in memory. A larger damage needs a whole state.
const COPIED_BYTES_MAX: usize = 128 << 20;
/// Gaps and patches of one file. More need a whole state.
const RANGES_MAX: usize = 8192;

pub(crate) type Span = Range<RecordId>;

/// The rows of records, in order.
pub(crate) type Rows = Vec<(RecordId, Vec<u8>)>;

/// What compactions may have removed from a copy of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Removed {
    /// Records that others up to this revision have replaced.
    pub(crate) replaced_through: Revision,
    /// Tombstones up to this revision.
    pub(crate) tombstones_through: Revision,
}

impl Removed {
    /// Whether a store in this state can do without those records in `span`.
    pub(crate) fn suits(self, span: &Span, state: &KvState) -> bool {
        let first = span.start.main;
        // The compact revision is -1 at first, and no record is before revision 2.
        let oldest_read = state.compact_revision.max(Revision(1));
        let is_readable = first > self.replaced_through || oldest_read >= self.replaced_through;
        // The store has removed the puts of earlier tombstones already.
        let walked = state.compacted_before.main;
        let needs_tombstones = span.end > RecordId::first_of(walked);
        let has_tombstones = self.tombstones_through < first.max(walked).max(Revision(1));
        is_readable && (has_tombstones || !needs_tombstones)
    }
}

/// All records of a range.
#[derive(Debug)]
pub(crate) struct Patch {
    pub(crate) span: Span,
    pub(crate) removed: Removed,
    pub(crate) rows: Rows,
}

impl Patch {
    /// Leaves out the tombstones that the store's compaction has passed. Its index does not know them
    /// any more, so it would never remove them.
    #[must_use]
    pub(crate) fn without_tombstones_before(mut self, walked: Revision) -> Self {
        let is_obsolete = |(id, row): &mut (RecordId, Vec<u8>)| {
            id.main < walked
                && decode(*id, row).is_ok_and(|it| matches!(it.event, KvEvent::Delete { .. }))
        };
        for (id, _) in self.rows.extract_if(.., is_obsolete) {
            self.removed.tombstones_through = self.removed.tombstones_through.max(id.main);
        }
        self
    }
}

/// Invariant: no two gaps or patches overlap.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// The ends of the unreadable ranges without a patch, by their starts.
    open: BTreeMap<RecordId, RecordId>,
    patches: BTreeMap<RecordId, Arc<Patch>>,
    /// Records from ranges that do not suit this store. They serve reads by ID.
    copies: BTreeMap<RecordId, Vec<u8>>,
    bytes: usize,
    pub(crate) was_patched: bool,
    /// The last revision whose tombstones a patch may lack. Forgotten patches count too, because a
    /// rebuild may have copied them.
    pub(crate) tombstones_removed_through: Revision,
    /// Whether only a whole state helps.
    pub(crate) is_hopeless: bool,
}

impl Gaps {
    pub(crate) fn open(&self) -> impl Iterator<Item = Span> {
        self.open.iter().map(|(&start, &end)| start..end)
    }

    pub(crate) fn patch_at(&self, id: RecordId) -> Option<Arc<Patch>> {
        let (_, patch) = self.patches.range(..=id).next_back()?;
        patch.span.contains(&id).then(|| Arc::clone(patch))
    }

    /// Whether a gap or a patch contains this ID.
    pub(crate) fn knows(&self, id: RecordId) -> bool {
        let is_open = self.open.range(..=id).next_back().is_some_and(|(_, end)| id < *end);
        is_open || self.patch_at(id).is_some()
    }

    /// The row of a record, if any peer has sent it.
    pub(crate) fn row(&self, id: RecordId) -> Option<Vec<u8>> {
        let patched = self.patch_at(id).and_then(|patch| {
            let place = patch.rows.binary_search_by_key(&id, |(id, _)| *id).ok()?;
            Some(patch.rows[place].1.clone())
        });
        patched.or_else(|| self.copies.get(&id).cloned())
    }

    /// Adds the part of an unreadable range around `id` that is not known yet.
    pub(crate) fn add(&mut self, id: RecordId, mut span: Span) {
        if self.knows(id) {
            return;
        }
        for known in self.open().chain(self.patches.values().map(|patch| patch.span.clone())) {
            if known.end <= id {
                span.start = span.start.max(known.end);
            } else {
                span.end = span.end.min(known.start);
            }
        }
        self.is_hopeless |= self.open.len() + self.patches.len() >= RANGES_MAX;
        if !self.is_hopeless {
            self.open.insert(span.start, span.end);
        }
    }

    /// Closes the gaps, or their parts, that a peer's range covers.
    pub(crate) fn patch(&mut self, Patch { span, removed, rows }: &Patch) {
        let overlaps = |gap: &Span| gap.start < span.end && span.start < gap.end;
        for gap in self.open().filter(overlaps).collect::<Vec<_>>() {
            let covered = gap.start.max(span.start)..gap.end.min(span.end);
            self.open.remove(&gap.start);
            let rests = [gap.start..covered.start, covered.end..gap.end];
            self.open.extend(rests.iter().filter(|it| !it.is_empty()).map(|it| (it.start, it.end)));
            let rows: Rows = rows.iter().filter(|(id, _)| covered.contains(id)).cloned().collect();
            self.count(rows.iter().map(|(_, row)| row.len()).sum());
            let patch = Patch { span: covered, removed: *removed, rows };
            if patch.span.start.main <= removed.replaced_through {
                let through = &mut self.tombstones_removed_through;
                *through = removed.tombstones_through.max(*through);
            }
            self.patches.insert(patch.span.start, Arc::new(patch));
            self.was_patched = true;
        }
    }

    /// Keeps the records of a range that does not suit this store.
    pub(crate) fn keep_copies(&mut self, rows: Rows) {
        for (id, row) in rows {
            if self.knows(id) && !self.is_hopeless && !self.copies.contains_key(&id) {
                self.count(row.len());
                self.copies.insert(id, row);
            }
        }
    }

    /// Forgets the patches of removed records. The file has read and replaced their pages.
    pub(crate) fn forget(&mut self, removed: &[RecordId]) {
        self.patches.retain(|_, patch| !removed.iter().any(|id| patch.span.contains(id)));
    }

    fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.is_hopeless |= self.bytes > COPIED_BYTES_MAX;
    }
}
