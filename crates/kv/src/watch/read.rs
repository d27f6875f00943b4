//! Reads the changes since a revision, for watchers. As for a range, the steps that need the store
//! are fast, and the steps that may wait for the disk do not need the store. They can alternate,
//! because the records determine which previous values to read.
//!
//! ```text
//!   step (store) --> read (history) --> step (store) --> read (history) --> the slice
//!   recent records   older records      IDs of previous  previous values
//!                                       values
//! ```
//!
//! Most reads end after the first step, because recent records are in memory.
//!
//! The same step checks that the start was not compacted and pins the revision. So compaction
//! cannot remove a record unnoticed in between.

use std::sync::Arc;

use crate::history::{History, HistoryError};
use crate::kv::{EXAMINED_BYTES_MAX, EXAMINED_RECORDS_MAX, Kv, Reads, read_values};
use crate::pins::Pin;
use crate::response::{KeyValue, KvEvent};
use crate::revision::{RecordId, Revision};
use crate::ring::weight_bytes;
use crate::stride::Stride;

use super::pulls::{NotPulled, Pull, PullId};

/// Previous values that are read at once.
const READ_PREVIOUS_MAX: usize = EXAMINED_RECORDS_MAX;

/// Bytes of unwanted records that end a slice. The reads of other clients wait for that slice.
const SKIPPED_BYTES_MAX: usize = EXAMINED_BYTES_MAX;

/// A change with the previous value.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) event: KvEvent,
    pub(crate) previous: Option<Arc<KeyValue>>,
}

/// The result of a read.
#[derive(Debug)]
pub(crate) enum Found {
    /// The start was compacted.
    Compacted(Revision),
    Slice(Slice),
}

/// All watched changes from the start up to, but not including, `next`.
#[derive(Debug)]
pub(crate) struct Slice {
    pub(crate) changes: Vec<Change>,
    pub(crate) next: Revision,
    /// The store's revision.
    pub(crate) revision: Revision,
    pub(crate) with_previous: bool,
    /// The size of the previous values.
    previous_bytes: usize,
}

/// A read in progress. See the module.
#[derive(Debug)]
pub struct WatchRead {
    pull: Pull,
    progress: Progress,
    /// Protects the records after the slice, for the next pull.
    next_hold: Option<Pin>,
}

#[derive(Debug)]
enum Progress {
    Start,
    /// Older records must be read, up to and including revision `through`.
    Cold {
        through: Revision,
        revision: Revision,
    },
    /// The records were read. The IDs of their previous values are next.
    Read(Slice),
    /// Previous values must be read: for each, the position of its change, and its ID.
    ColdPrevious {
        slice: Slice,
        wanted: Vec<(usize, RecordId)>,
    },
    Done(Found),
}

/// A finished read, for [`WatchHub::pulled`](super::WatchHub::pulled).
#[derive(Debug)]
pub struct Pulled {
    pub(crate) id: PullId,
    pub(crate) found: Found,
    pub(crate) hold: Option<Pin>,
}

impl Reads<'_> {
    /// As [`WatchRead::step`].
    pub fn step_watch(self, read: &mut WatchRead) {
        read.advance(self.0);
    }
}

impl WatchRead {
    /// Creates a read for a pull.
    pub fn new(pull: Pull) -> WatchRead {
        WatchRead { pull, progress: Progress::Start, next_hold: None }
    }

    /// Starts again, after the store was replaced.
    pub fn restart(&mut self) {
        self.progress = Progress::Start;
        self.pull.hold = None;
        self.next_hold = None;
    }

    /// Runs the next step that needs the store. It is fast.
    pub fn step(&mut self, kv: &mut Kv) {
        self.advance(kv);
    }

    fn advance(&mut self, kv: &Kv) {
        self.progress = match std::mem::replace(&mut self.progress, Progress::Start) {
            Progress::Start => self.begin(kv),
            Progress::Read(slice) => self.find_previous(kv, slice),
            waiting => waiting,
        };
        if self.is_done() {
            // Not later, because the host may continue a compaction right after this.
            self.pull.hold = None;
        }
    }

    /// Whether [`read`](Self::read) is next, which may wait for the disk.
    pub fn needs_history(&self) -> bool {
        matches!(self.progress, Progress::Cold { .. } | Progress::ColdPrevious { .. })
    }

    /// Whether the read has finished.
    pub fn is_done(&self) -> bool {
        matches!(self.progress, Progress::Done(_))
    }

    /// Runs the next step that needs the history.
    ///
    /// # Errors
    /// A record could not be read; the member must stop.
    pub fn read(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        self.progress = match std::mem::replace(&mut self.progress, Progress::Start) {
            Progress::Cold { through, revision } => {
                Progress::Read(self.read_records(history, through, revision)?)
            }
            Progress::ColdPrevious { slice, wanted } => {
                let (slice, whole) = self.read_previous(history, slice, &wanted)?;
                if !whole {
                    // This read's pin still protects the part that was cut off.
                    self.next_hold = self.pull.hold.take();
                }
                self.pull.hold = None;
                Progress::Done(Found::Slice(slice))
            }
            other => other,
        };
        Ok(())
    }

    /// Identifies the pull, to return it if the read is abandoned.
    pub fn ticket(&self) -> NotPulled {
        self.pull.ticket()
    }

    /// Returns the result.
    ///
    /// # Panics
    /// If the read has not finished.
    pub fn into_pulled(self) -> Pulled {
        let Progress::Done(found) = self.progress else { panic!("a read is used once it is done") };
        Pulled { id: self.pull.id, found, hold: self.next_hold }
    }

    /// Protects the records from compaction. An existing pin is replaced, because it may belong to
    /// a store that was replaced since.
    fn pin(&mut self, kv: &Kv) {
        self.pull.hold = Some(kv.pins.pin(Revision(self.pull.from.0 - 1)));
    }

    fn begin(&mut self, kv: &Kv) -> Progress {
        let from = self.pull.from;
        // Synced watchers get all records that still exist, even if they were compacted just now.
        let readable = if self.pull.is_tail() {
            kv.compaction.walked_through()
        } else {
            kv.compact_revision()
        };
        if from < readable {
            return Progress::Done(Found::Compacted(kv.compact_revision()));
        }
        self.pin(kv);
        let revision = kv.revision();
        let ring_start = kv.ring.starts_at();
        if RecordId::first_of(from) < ring_start && from <= revision {
            // If the ring starts within a revision, the history has all of it.
            let before = Revision(ring_start.main.0 - i64::from(ring_start.sub == 0));
            return Progress::Cold { through: before.min(revision), revision };
        }
        let mut gathering = Gathering::new(&self.pull);
        for (_, event) in kv.ring.slice(RecordId::first_of(from), revision, usize::MAX) {
            if !gathering.push(event) {
                break;
            }
        }
        let slice = gathering.into_slice(from, revision, revision);
        self.find_previous(kv, slice)
    }

    fn read_records(
        &self,
        history: &dyn History,
        through: Revision,
        revision: Revision,
    ) -> Result<Slice, HistoryError> {
        let mut gathering = Gathering::new(&self.pull);
        let mut next = RecordId::first_of(self.pull.from);
        let mut stride = Stride::new();
        'slice: loop {
            let records = history.slice(next, through, stride.records())?;
            let is_last = records.len() < stride.records();
            stride.follow(records.iter().map(|(_, event)| weight_bytes(event)).sum());
            for (id, event) in records {
                next = id.next();
                if !gathering.push(event) {
                    break 'slice;
                }
            }
            if is_last {
                break;
            }
        }
        Ok(gathering.into_slice(self.pull.from, through, revision))
    }

    /// Finds the previous value of each change: in memory, or its ID.
    fn find_previous(&mut self, kv: &Kv, mut slice: Slice) -> Progress {
        let mut wanted = Vec::new();
        self.pin(kv);
        if slice.with_previous {
            let compact_revision = kv.compact_revision();
            let (mut last, mut next) = (None, None);
            for (place, change) in slice.changes.iter_mut().enumerate() {
                let revision = change.event.mod_revision();
                let is_full = slice.previous_bytes >= self.pull.limits.slice_bytes_max;
                if is_full && last != Some(revision) {
                    next = Some(revision);
                    break;
                }
                last = Some(revision);
                let before = Revision(revision.0 - 1);
                if before < compact_revision || change.event.is_create() {
                    continue;
                }
                let history = kv.index.get(change.event.key());
                let Some(id) = history.and_then(|history| history.record_at(before)) else {
                    continue;
                };
                match kv.ring_value(id) {
                    Some(record) => {
                        slice.previous_bytes += record.key.len() + record.value.len();
                        change.previous = Some(Arc::clone(record));
                    }
                    None => wanted.push((place, id)),
                }
            }
            if let Some(next) = next {
                slice.cut_before(next);
            }
        }
        if self.pull.is_tail() {
            self.next_hold = Some(kv.pins.pin(Revision(slice.next.0 - 1)));
        }
        if wanted.is_empty() {
            Progress::Done(Found::Slice(slice))
        } else {
            Progress::ColdPrevious { slice, wanted }
        }
    }

    /// Returns the slice, and false if it had to be cut.
    fn read_previous(
        &self,
        history: &dyn History,
        mut slice: Slice,
        wanted: &[(usize, RecordId)],
    ) -> Result<(Slice, bool), HistoryError> {
        for wanted in wanted.chunks(READ_PREVIOUS_MAX) {
            let first = slice.changes[wanted[0].0].event.mod_revision();
            let begins = slice.changes[0].event.mod_revision();
            if slice.previous_bytes >= self.pull.limits.slice_bytes_max && first > begins {
                slice.cut_before(first);
                return Ok((slice, false));
            }
            let ids: Vec<RecordId> = wanted.iter().map(|(_, id)| *id).collect();
            for ((place, _), record) in wanted.iter().zip(read_values(history, &ids)?) {
                slice.previous_bytes += record.key.len() + record.value.len();
                slice.changes[*place].previous = Some(record);
            }
        }
        Ok((slice, true))
    }
}

impl Slice {
    /// Removes all changes from a revision on.
    fn cut_before(&mut self, revision: Revision) {
        let kept = self.changes.partition_point(|change| change.event.mod_revision() < revision);
        self.changes.truncate(kept);
        self.next = revision;
    }
}

/// Collects the changes of a slice. A revision is never split, so the last one may exceed the
/// limits.
struct Gathering<'a> {
    pull: &'a Pull,
    changes: Vec<Change>,
    revisions: usize,
    records: usize,
    bytes: usize,
    /// The size of the scanned records that no watcher wants.
    skipped_bytes: usize,
    /// The revision of the last scanned record.
    last: Option<Revision>,
    /// The first revision that did not fit.
    refused: Option<Revision>,
}

impl<'a> Gathering<'a> {
    fn new(pull: &'a Pull) -> Gathering<'a> {
        let (revisions, records, bytes, skipped_bytes) = (0, 0, 0, 0);
        let (changes, last, refused) = (Vec::new(), None, None);
        Gathering { pull, changes, revisions, records, bytes, skipped_bytes, last, refused }
    }

    /// Adds the next record. Returns false if the slice is full and the record begins a revision.
    fn push(&mut self, event: KvEvent) -> bool {
        let revision = event.mod_revision();
        if self.last != Some(revision) {
            if self.is_full() {
                self.refused = Some(revision);
                return false;
            }
            self.last = Some(revision);
        }
        self.records += 1;
        if self.pull.interest.as_ref().is_none_or(|interest| interest.contains(event.key())) {
            let is_next =
                self.changes.last().is_none_or(|last| last.event.mod_revision() != revision);
            self.revisions += usize::from(is_next);
            self.bytes += weight_bytes(&event);
            self.changes.push(Change { event, previous: None });
        } else {
            self.skipped_bytes += weight_bytes(&event);
        }
        true
    }

    fn is_full(&self) -> bool {
        let limits = &self.pull.limits;
        self.records >= limits.slice_records_max
            || self.revisions >= limits.slice_revisions_max
            || self.bytes >= limits.slice_bytes_max
            || self.skipped_bytes >= SKIPPED_BYTES_MAX
    }

    /// Returns the slice, which covers the revisions from `from` to `through`, or until it was
    /// full.
    fn into_slice(self, from: Revision, through: Revision, revision: Revision) -> Slice {
        let next = self.refused.unwrap_or(through.next()).max(from);
        let (changes, with_previous) = (self.changes, self.pull.previous);
        Slice { changes, next, revision, with_previous, previous_bytes: 0 }
    }
}
