//! Reads ranges of keys, at the latest or an older revision.
//!
//! A large read, or a read of values outside memory, must not delay commands. So it has two parts.
//! The first scans the index in slices, between commands: it counts keys, takes values from memory,
//! and collects the IDs of the other records. The second reads those from the history, then sorts
//! and limits the result. It does not need the store, so it can run on any thread. The revision
//! stays pinned until the read has finished, so compaction removes none of its records.
//!
//! ```text
//! begin_range -> range_slice, range_slice ... -> finish -> the response
//! ```

use std::cmp::Ordering;
use std::sync::Arc;

use crate::error::{KvError, ReadError};
use crate::history::{History, HistoryError};
use crate::index::KeyHistory;
use crate::kv::{Kv, read_values};
use crate::pins::Pin;
use crate::request::{RangeRequest, SortOrder, SortTarget};
use crate::response::{KeyValue, RangeResponse};
use crate::revision::{LeaseId, RecordId, Revision};

/// Records that are read from the history at once.
const READ_RECORDS_MAX: usize = 1024;

/// A read in progress. It returns the state at the revision at which it began. Until it is dropped,
/// the records that it may need are not removed. (Compaction still takes effect at once for reads
/// that begin later.)
#[derive(Debug)]
pub struct RangeCursor {
    scan: Scan,
    progress: Progress,
    _pin: Pin,
}

/// Progress in the index.
#[derive(Debug)]
enum Progress {
    Start,
    After(Box<[u8]>),
    End,
}

/// The request, and the keys found so far.
#[derive(Debug)]
struct Scan {
    request: RangeRequest,
    /// The revision to read.
    at: Revision,
    /// The store's revision when the read began, or the new revision of a transaction.
    now: Revision,
    found_max: usize,
    found: Vec<Found>,
    count: i64,
    /// Continue after the limit, to count all keys.
    counts_all: bool,
    /// Number of found records that must be read from the history.
    cold: usize,
}

/// A key in the range.
#[derive(Debug)]
enum Found {
    /// The record is in memory.
    Record(Arc<KeyValue>),
    /// The index has everything that the response contains.
    Key(KeyValue),
    /// The record must be read from the history. Its numbers are known if it is the latest.
    Cold(RecordId, Option<KeyValue>),
}

impl Kv {
    /// Reads a range in one step.
    ///
    /// # Errors
    /// `EmptyKey`; `FutureRevision`; `Compacted` for revisions before the compact revision;
    /// `History` if a record could not be read.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, ReadError> {
        request.validate()?;
        self.range_at(self.revision, request)
    }

    /// As [`range`](Self::range), but returns `None` instead of reading from the history.
    ///
    /// # Errors
    /// As there, except `History`.
    pub fn range_from_memory(
        &self,
        request: &RangeRequest,
    ) -> Result<Option<RangeResponse>, KvError> {
        request.validate()?;
        let scan = self.scan_all(self.revision, request)?;
        Ok(if scan.cold == 0 { scan.finish(&*self.history).ok() } else { None })
    }

    /// Begins a read at the requested revision, or at the latest, and pins that revision.
    ///
    /// # Errors
    /// As [`range`](Self::range), except `History`.
    pub fn begin_range(&mut self, request: &RangeRequest) -> Result<RangeCursor, KvError> {
        request.validate()?;
        let scan = self.scan(self.revision, request)?;
        let _pin = self.pins.pin(scan.at);
        Ok(RangeCursor { scan, progress: Progress::Start, _pin })
    }

    /// As [`begin_range`](Self::begin_range), for a read that ends at its limit. The response's
    /// `count` is then only the number of visited keys. Useful to read a range in pieces, each of
    /// which would otherwise count the rest again.
    ///
    /// # Errors
    /// As there.
    pub fn begin_range_uncounted(
        &mut self,
        request: &RangeRequest,
    ) -> Result<RangeCursor, KvError> {
        let mut cursor = self.begin_range(request)?;
        cursor.scan.counts_all = false;
        Ok(cursor)
    }

    /// Visits up to `keys_max` more keys of the index. Returns whether there are more.
    ///
    /// # Panics
    /// If `keys_max` is 0.
    pub fn range_slice(&self, cursor: &mut RangeCursor, keys_max: usize) -> bool {
        assert!(keys_max > 0, "a slice of a range is at least one key");
        let RangeCursor { scan, progress, .. } = cursor;
        let after = match progress {
            Progress::Start => None,
            Progress::After(key) => Some(&**key),
            Progress::End => return false,
        };
        let mut left = keys_max;
        for (key, history) in self.index.range(&scan.request.range, after) {
            self.visit(scan, key, history);
            left -= 1;
            if !scan.counts_all && scan.found.len() >= scan.found_max {
                break;
            }
            if left == 0 {
                *progress = Progress::After(Box::from(key));
                return true;
            }
        }
        *progress = Progress::End;
        false
    }

    /// Reads a range while the store is at `now`. In a transaction that has changed something,
    /// `now` is its new revision.
    pub(crate) fn range_at(
        &self,
        now: Revision,
        request: &RangeRequest,
    ) -> Result<RangeResponse, ReadError> {
        Ok(self.scan_all(now, request)?.finish(&*self.history)?)
    }

    fn scan_all(&self, now: Revision, request: &RangeRequest) -> Result<Scan, KvError> {
        let mut scan = self.scan(now, request)?;
        for (key, history) in self.index.range(&request.range, None) {
            self.visit(&mut scan, key, history);
        }
        Ok(scan)
    }

    fn scan(&self, now: Revision, request: &RangeRequest) -> Result<Scan, KvError> {
        if request.revision > now {
            return Err(KvError::FutureRevision);
        }
        let at = if request.revision.0 <= 0 { now } else { request.revision };
        if at < self.compact_revision() {
            return Err(KvError::Compacted);
        }
        let found_max = found_max(request);
        let (request, found) = (request.clone(), Vec::new());
        Ok(Scan { request, at, now, found_max, found, count: 0, counts_all: true, cold: 0 })
    }

    /// Counts a key if it existed at the scan's revision. Up to the limit, also collects what
    /// memory has of it.
    fn visit(&self, scan: &mut Scan, key: &[u8], history: &KeyHistory) {
        let Some(id) = history.record_at(scan.at) else { return };
        scan.count += 1;
        if scan.found.len() >= scan.found_max {
            return;
        }
        // The index has the numbers of the latest record only.
        let numbers = history.live().filter(|_| history.latest().id() == id);
        let numbers = numbers.map(|numbers| KeyValue {
            create_revision: numbers.create_revision,
            mod_revision: id.main,
            version: numbers.version,
            ..KeyValue::default()
        });
        if numbers.as_ref().is_some_and(|numbers| !passes_filters(&scan.request, numbers)) {
            return;
        }
        let cached = numbers.as_ref().and_then(|_| history.cached());
        let found = match numbers {
            Some(numbers) if answers_from_index(&scan.request) => {
                Found::Key(KeyValue { key: key.to_vec(), ..numbers })
            }
            numbers => match cached.or_else(|| self.ring_value(id)) {
                Some(record) => Found::Record(Arc::clone(record)),
                None => Found::Cold(id, numbers),
            },
        };
        scan.cold += usize::from(matches!(found, Found::Cold(..)));
        scan.found.push(found);
    }
}

impl RangeCursor {
    /// The revision that is read.
    pub fn revision(&self) -> Revision {
        self.scan.at
    }

    /// The number of records that [`finish`](Self::finish) may have to read from the history. If it
    /// is 0, `finish` is fast.
    pub fn cold_count(&self) -> usize {
        self.scan.cold
    }

    /// Reads the records that were not in memory, and returns the response.
    ///
    /// # Errors
    /// A record could not be read; the member must stop.
    ///
    /// # Panics
    /// If [`Kv::range_slice`] has not reached the end.
    pub fn finish(self, history: &dyn History) -> Result<RangeResponse, HistoryError> {
        assert!(matches!(self.progress, Progress::End), "a read is finished after its last slice");
        self.scan.finish(history)
    }
}

impl Scan {
    fn finish(mut self, history: &dyn History) -> Result<RangeResponse, HistoryError> {
        // If sorting and filtering need no cold record, only those in the response are read.
        let by_value = self.request.sort_target == SortTarget::Value;
        if by_value || self.found.iter().any(|found| matches!(found, Found::Cold(_, None))) {
            self.read_cold(history)?;
        }
        self.found.retain(|found| passes_filters(&self.request, found.numbers()));
        sort(&mut self.found, &self.request);
        let limit = limit(&self.request);
        let more = limit.is_some_and(|limit| self.found.len() > limit);
        self.found.truncate(limit.unwrap_or(usize::MAX));
        self.read_cold(history)?;
        let request = &self.request;
        let kvs = self.found.into_iter().map(|found| found.answer(request)).collect();
        Ok(RangeResponse { revision: self.now, kvs, more, count: self.count })
    }

    fn read_cold(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        if self.cold == 0 {
            return Ok(());
        }
        let cold = self.found.iter_mut().filter_map(|found| match found {
            Found::Cold(id, _) => Some((*id, found)),
            Found::Record(_) | Found::Key(_) => None,
        });
        let (ids, mut cold): (Vec<RecordId>, Vec<&mut Found>) = cold.unzip();
        for (ids, found) in ids.chunks(READ_RECORDS_MAX).zip(cold.chunks_mut(READ_RECORDS_MAX)) {
            for (found, record) in found.iter_mut().zip(read_values(history, ids)?) {
                **found = Found::Record(record);
            }
        }
        self.cold = 0;
        Ok(())
    }
}

impl Found {
    /// The key's numbers; its other fields may be empty.
    fn numbers(&self) -> &KeyValue {
        match self {
            Found::Record(record) => record,
            Found::Key(numbers) | Found::Cold(_, Some(numbers)) => numbers,
            Found::Cold(id, None) => panic!("records without numbers are read first: {id}"),
        }
    }

    /// The key in the form of the response.
    fn answer(self, request: &RangeRequest) -> KeyValue {
        match self {
            Found::Record(record) if !request.keys_only => Arc::unwrap_or_clone(record),
            Found::Record(record) => {
                // For keys without values etcd uses its index, which has no leases. To sort by
                // value it reads the records after all.
                let lease = if answers_from_index(request) { LeaseId(0) } else { record.lease };
                KeyValue { key: record.key.clone(), value: Vec::new(), lease, ..*record }
            }
            Found::Key(key) => key,
            Found::Cold(id, _) => panic!("all records of the response were read: {id}"),
        }
    }
}

/// Whether the index has everything that the response contains.
fn answers_from_index(request: &RangeRequest) -> bool {
    request.keys_only && request.sort_target != SortTarget::Value
}

fn limit(request: &RangeRequest) -> Option<usize> {
    if request.limit <= 0 { None } else { usize::try_from(request.limit).ok() }
}

/// The number of keys to collect: one more than the limit, to know whether there are more.
///
/// Sorting and filtering need all keys, with an exception from etcd: without an order
/// (`SortOrder::None`) the limit selects the first keys in key order, and only these are sorted by
/// the target.
fn found_max(request: &RangeRequest) -> usize {
    if request.count_only {
        return 0;
    }
    let in_key_order = match request.sort_order {
        SortOrder::None => true,
        SortOrder::Ascend => request.sort_target == SortTarget::Key,
        SortOrder::Descend => false,
    };
    match limit(request) {
        Some(limit) if in_key_order && !request.has_filters() => limit.saturating_add(1),
        _ => usize::MAX,
    }
}

impl RangeRequest {
    /// Whether the request limits the revisions at which its keys were created or changed.
    pub fn has_filters(&self) -> bool {
        let bounds = [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ];
        bounds != [Revision(0); 4]
    }
}

fn passes_filters(request: &RangeRequest, key: &KeyValue) -> bool {
    let within = |revision: Revision, min: Revision, max: Revision| {
        (min.0 == 0 || revision >= min) && (max.0 == 0 || revision <= max)
    };
    within(key.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(key.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Sorts keys that are in key order. Equal ones stay in key order, also in descending order.
fn sort(found: &mut [Found], request: &RangeRequest) {
    let descending = request.sort_order == SortOrder::Descend;
    let compare: fn(&KeyValue, &KeyValue) -> Ordering = match request.sort_target {
        SortTarget::Key if descending => return found.reverse(),
        SortTarget::Key => return,
        SortTarget::Version => |a, b| a.version.cmp(&b.version),
        SortTarget::Create => |a, b| a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => |a, b| a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => |a, b| a.value.cmp(&b.value),
    };
    found.sort_by(|a, b| {
        let (a, b) = (a.numbers(), b.numbers());
        if descending { compare(b, a) } else { compare(a, b) }
    });
}
