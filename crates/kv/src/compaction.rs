//! Removes old revisions. The command makes them unreadable at once. Their records are removed
//! later in slices, so that a compaction does not delay writes.
//!
//! For each key, the last record up to the compact revision stays, unless it is a tombstone before
//! that revision. A tombstone *at* the compact revision stays, because a watcher may start there
//! and must see it. The next compaction removes it.
//!
//! A record becomes obsolete only through a later record of its key, or as an old tombstone. So it
//! is enough to walk the records from the previous compact revision to the new one, and to remove
//! what each of them has replaced. The cost depends on the number of changes since then, not on the
//! number of keys.
//!
//! The walk stops at the oldest revision that is being read ([pinned](crate::RangeCursor)), and
//! continues after that read.

use crate::apply::Done;
use crate::error::{KvError, ReadError};
use crate::history::HistoryError;
use crate::kv::{EXAMINED_BYTES_MAX, Kv};
use crate::response::{KvEvent, Response};
use crate::revision::{RecordId, Revision};
use crate::ring::weight_bytes;
use crate::stride::Stride;

type Records = Vec<(RecordId, KvEvent)>;

/// Records that the walk visits for each change, on average. Each change adds one record, so the
/// walk ends however busy the store is.
const WALKED_PER_CHANGE: usize = 8;

/// The compact revision, and the progress of the walk.
#[derive(Debug)]
pub(crate) struct Compaction {
    revision: Revision,
    /// The end of the current or last walk.
    through: Revision,
    /// The next record to visit; `None` if the walk has ended.
    next: Option<RecordId>,
    /// The number of records to visit for the changes since the last slice.
    earned: usize,
    stride: Stride,
}

impl Compaction {
    /// Continues the walk of a compaction at `revision` (-1 if there was none, as in etcd).
    pub(crate) fn resumed(revision: Revision, walked_before: RecordId) -> Compaction {
        let next = (revision >= Revision(0)).then_some(walked_before);
        Compaction { revision, through: revision, next, earned: 0, stride: Stride::new() }
    }

    /// The oldest readable revision.
    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    /// No record after this revision was removed.
    pub(crate) fn walked_through(&self) -> Revision {
        self.through
    }

    /// Before this record, each key has at most one record, and no old tombstone.
    pub(crate) fn walked_before(&self) -> RecordId {
        self.next.unwrap_or(self.kept_from())
    }

    /// Moves the end of the walk. The walk visits the tombstones again that the previous one had to
    /// keep, so it may have to go back.
    fn walk_through(&mut self, through: Revision) {
        if through > self.through {
            let kept_from = self.kept_from();
            self.next = Some(self.next.map_or(kept_from, |next| next.min(kept_from)));
            self.through = through;
        }
    }

    fn kept_from(&self) -> RecordId {
        RecordId::first_of(self.through.max(Revision(0)))
    }
}

impl Kv {
    /// Makes all revisions before `revision` unreadable.
    pub(crate) fn apply_compaction(&mut self, revision: Revision) -> Result<Done, ReadError> {
        if revision <= self.compaction.revision {
            return Err(KvError::Compacted.into());
        }
        if revision > self.revision {
            return Err(KvError::FutureRevision.into());
        }
        self.compaction.revision = revision;
        self.digest.compaction(revision);
        Ok((Response::Compact(self.revision), Vec::new()))
    }

    /// Whether all obsolete records were removed from the store. The next flush removes them from
    /// the history.
    pub fn compaction_is_done(&self) -> bool {
        self.compaction.next.is_none() && self.compaction.through == self.compaction.revision
    }

    /// Removes the obsolete records of one slice
    /// ([`compaction_slice_records`](crate::KvConfig::compaction_slice_records)). Returns whether
    /// another slice can follow now. It cannot if a read pins the revision, or if
    /// [`forgotten_records_max`](crate::KvConfig::forgotten_records_max) records wait for a flush.
    /// Commands run slices too. Call this when idle, or to finish a physical compaction
    /// ([`compaction_is_done`](Self::compaction_is_done)).
    ///
    /// # Errors
    /// Records could not be read, and none was removed. Commands still work, but the member must
    /// stop soon.
    pub fn compact_step(&mut self) -> Result<bool, HistoryError> {
        let revision = self.compaction.revision;
        if !self.compaction_is_done() {
            let through = self.pins.lowest().map_or(revision, |pinned| pinned.min(revision));
            self.compaction.walk_through(through);
        }
        let Some(from) = self.compaction.next else { return Ok(false) };
        if self.handover.forgotten.len() >= self.config.forgotten_records_max {
            return Ok(false);
        }
        let through = self.compaction.through;
        let (slice, next) = self.compaction_slice(from, through)?;
        let mut forgotten = Vec::new();
        for (id, event) in &slice {
            let and_tombstone = id.main < through;
            self.index.forget(event.key(), *id, and_tombstone, &mut forgotten);
            for entry in forgotten.drain(..) {
                // An earlier tombstone was replaced by the record at `id`, which stays for now.
                match entry.id() == *id {
                    true => self.forget_tombstone(entry.id()),
                    false => self.forget(entry.id()),
                }
            }
        }
        self.compaction.next = next;
        Ok(next.is_some())
    }

    /// The records of a slice, and where the next slice begins. Large records end a slice early.
    fn compaction_slice(
        &mut self,
        mut from: RecordId,
        through: Revision,
    ) -> Result<(Records, Option<RecordId>), HistoryError> {
        let (mut slice, mut bytes) = (Records::new(), 0);
        while slice.len() < self.config.compaction_slice_records && bytes < EXAMINED_BYTES_MAX {
            let left = self.config.compaction_slice_records - slice.len();
            let count = left.min(self.compaction.stride.records());
            let records = self.records_from(from, through, count)?;
            let batch_bytes = records.iter().map(|(_, event)| weight_bytes(event)).sum();
            self.compaction.stride.follow(batch_bytes);
            bytes += batch_bytes;
            let next = records.get(count - 1).map(|(last, _)| last.next());
            slice.extend(records);
            let Some(next) = next else { return Ok((slice, None)) };
            from = next;
        }
        Ok((slice, Some(from)))
    }

    /// Runs a slice if there were enough changes since the last one.
    pub(crate) fn compact_in_passing(&mut self, changes: usize) {
        if self.compaction_is_done() {
            return;
        }
        self.compaction.earned += changes.max(1) * WALKED_PER_CHANGE;
        if self.compaction.earned >= self.config.compaction_slice_records {
            self.compaction.earned = 0;
            // The command is complete, and needs no slice. The host's own step reports the failure.
            let _ = self.compact_step();
        }
    }
}
