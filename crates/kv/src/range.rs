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
//!
//! A read that sorts or filters keeps only the keys that can still be in its response. So its memory
//! depends on its limit, and not on the values that it examines.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use crate::error::{KvError, ReadError};
use crate::history::{History, HistoryError};
use crate::index::KeyHistory;
use crate::kv::{EXAMINED_BYTES_MAX, Kv, Reads, read_values, visit_cost};
use crate::pins::Pin;
use crate::request::{RangeRequest, SortOrder, SortTarget};
use crate::response::{KeyValue, RangeResponse};
use crate::revision::{LeaseId, RecordId, Revision};
use crate::stride::Stride;

/// Records that are read from the history at once.
const READ_RECORDS_MAX: usize = 1024;
/// Keys beyond twice the limit that a read collects before it drops those that are out of the race.
const SPARE_KEYS: usize = 1024;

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
    /// Keys that pass the filters. Keys that compare equal are in key order.
    found: Vec<Found>,
    /// Bytes of the keys in `found`, and of the values that they are sorted by.
    found_bytes: usize,
    /// `found_bytes` when keys were last dropped.
    kept_bytes: usize,
    /// Later keys in key order, from the first one whose record decides whether it is returned.
    undecided: VecDeque<Found>,
    /// The response ends after the key with which it reaches this size.
    response_bytes_max: usize,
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
        self.reads().begin_range(request)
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
        self.reads().begin_range_uncounted(request)
    }

    /// Visits up to `keys_max` more keys of the index. Returns whether there are more.
    ///
    /// # Panics
    /// If `keys_max` is 0.
    pub fn range_slice(&self, cursor: &mut RangeCursor, keys_max: usize) -> bool {
        assert!(keys_max > 0, "a slice of a range is at least one key");
        self.range_steps(cursor, &mut { keys_max })
    }

    /// As [`range_slice`](Self::range_slice). Subtracts the cost of its visits from `left`.
    pub(crate) fn range_steps(&self, cursor: &mut RangeCursor, left: &mut usize) -> bool {
        let RangeCursor { scan, progress, .. } = cursor;
        let after = match progress {
            Progress::Start => None,
            Progress::After(key) => Some(&**key),
            Progress::End => return false,
        };
        for (key, history) in self.index.range(&scan.request.range, after) {
            self.visit(scan, key, history);
            *left = left.saturating_sub(visit_cost(key.len()));
            if !scan.counts_all && scan.is_full() {
                break;
            }
            if *left == 0 {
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
        Ok(Scan {
            request: request.clone(),
            at,
            now,
            found_max: found_max(request),
            found: Vec::new(),
            found_bytes: 0,
            kept_bytes: 0,
            undecided: VecDeque::new(),
            response_bytes_max: usize::MAX,
            count: 0,
            counts_all: true,
            cold: 0,
        })
    }

    /// Counts a key if it existed at the scan's revision. Up to the limit, also collects what
    /// memory has of it.
    fn visit(&self, scan: &mut Scan, key: &[u8], history: &KeyHistory) {
        let Some(id) = history.record_at(scan.at) else { return };
        scan.count += 1;
        if scan.is_full() {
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
        let needs_record = matches!(found, Found::Cold(_, None)) && scan.request.is_selective();
        if needs_record || scan.request.sorts_by_value() || !scan.undecided.is_empty() {
            scan.undecided.push_back(found);
        } else {
            scan.keep(found);
        }
    }
}

impl Reads<'_> {
    /// As [`Kv::begin_range`].
    ///
    /// # Errors
    /// As there.
    pub fn begin_range(self, request: &RangeRequest) -> Result<RangeCursor, KvError> {
        request.validate()?;
        let scan = self.0.scan(self.0.revision, request)?;
        let _pin = self.0.pins.pin(scan.at);
        Ok(RangeCursor { scan, progress: Progress::Start, _pin })
    }

    /// As [`Kv::begin_range_uncounted`].
    ///
    /// # Errors
    /// As there.
    pub fn begin_range_uncounted(self, request: &RangeRequest) -> Result<RangeCursor, KvError> {
        let mut cursor = self.begin_range(request)?;
        cursor.scan.counts_all = false;
        Ok(cursor)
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

    /// Ends the response after the key with which its keys and values reach `bytes_max` bytes, and
    /// sets `more` then. For a range in key order that is read in pieces.
    pub fn limit_bytes(&mut self, bytes_max: usize) {
        self.scan.response_bytes_max = bytes_max;
    }

    pub(crate) fn is_at_end(&self) -> bool {
        matches!(self.progress, Progress::End)
    }

    /// The number of keys that wait for [`decide`](Self::decide).
    pub(crate) fn undecided_count(&self) -> usize {
        self.scan.undecided.len()
    }

    /// Whether `finish` neither reads nor sorts much.
    pub(crate) fn is_quick(&self) -> bool {
        self.scan.cold == 0 && self.scan.undecided.is_empty() && self.scan.found.len() <= SPARE_KEYS
    }

    /// Bytes that the read holds only to sort by them.
    pub(crate) fn sorted_only_bytes(&self) -> usize {
        let Scan { request, found_bytes, .. } = &self.scan;
        if request.keys_only && request.sorts_by_value() { *found_bytes } else { 0 }
    }

    /// Examines the records of undecided keys, up to about [`EXAMINED_BYTES_MAX`].
    pub(crate) fn decide(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        self.scan.decide(history)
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
    fn is_full(&self) -> bool {
        self.found.len() + self.undecided.len() >= self.found_max
    }

    /// Adds a key after all others, and drops the keys that can no longer be within the limit.
    fn keep(&mut self, found: Found) {
        let is_known = !matches!(found, Found::Cold(_, None));
        if is_known && !passes_filters(&self.request, found.numbers()) {
            return;
        }
        self.found_bytes += found.held_bytes(&self.request);
        self.found.push(found);
        let Some(limit) = limit(&self.request).filter(|_| self.found_max == usize::MAX) else {
            return;
        };
        // One more than the limit tells that there are more.
        let kept = limit.saturating_add(1);
        let is_long = self.found.len() > kept.saturating_mul(2).saturating_add(SPARE_KEYS);
        let is_large = self.found_bytes > 2 * self.kept_bytes + EXAMINED_BYTES_MAX;
        if self.found.len() > kept && (is_long || is_large) {
            if (self.request.sort_target, self.request.sort_order)
                == (SortTarget::Key, SortOrder::Descend)
            {
                self.found.drain(..self.found.len() - kept);
            } else {
                sort(&mut self.found, &self.request);
                self.found.truncate(kept);
            }
            self.found_bytes = self.found.iter().map(|kept| kept.held_bytes(&self.request)).sum();
            self.kept_bytes = self.found_bytes;
        }
    }

    fn decide(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        let by_value = self.request.sorts_by_value();
        let (mut examined_bytes, mut stride) = (0, Stride::new());
        while !self.undecided.is_empty() && examined_bytes < EXAMINED_BYTES_MAX {
            let count = self.undecided.len().min(stride.records());
            let bytes_before = examined_bytes;
            let mut next: Vec<Found> = self.undecided.drain(..count).collect();
            let needed =
                next.iter_mut().filter(|found| by_value || matches!(found, Found::Cold(_, None)));
            read_cold(needed, history)?;
            for found in next {
                let found = match found {
                    Found::Record(record) => {
                        examined_bytes += record.key.len() + record.value.len();
                        self.smallest_form(record)
                    }
                    other => other,
                };
                self.keep(found);
            }
            stride.follow(examined_bytes - bytes_before);
        }
        Ok(())
    }

    /// Drops the value of a record, unless the response or its order needs it.
    fn smallest_form(&self, record: Arc<KeyValue>) -> Found {
        match answers_from_index(&self.request) {
            true => Found::Key(Found::Record(record).answer(&self.request)),
            false => Found::Record(record),
        }
    }

    fn finish(mut self, history: &dyn History) -> Result<RangeResponse, HistoryError> {
        while !self.undecided.is_empty() {
            self.decide(history)?;
        }
        // If sorting needs no cold record, only those in the response are read.
        let is_unknown = |found: &Found| matches!(found, Found::Cold(_, None));
        if self.request.sort_target != SortTarget::Key && self.found.iter().any(is_unknown) {
            read_cold(self.found.iter_mut(), history)?;
        }
        sort(&mut self.found, &self.request);
        let count = self.found.len();
        self.found.truncate(limit(&self.request).unwrap_or(usize::MAX));
        if self.response_bytes_max < usize::MAX {
            self.cut_to_size(history)?;
        } else if self.cold > 0 {
            read_cold(self.found.iter_mut(), history)?;
        }
        let (request, more) = (&self.request, self.found.len() < count);
        let kvs = self.found.into_iter().map(|found| found.answer(request)).collect();
        Ok(RangeResponse { revision: self.now, kvs, more, count: self.count })
    }

    /// Reads the first records until they have `response_bytes_max`, and drops the other keys.
    fn cut_to_size(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        let (mut count, mut bytes, mut stride) = (0, 0, Stride::new());
        'full: while count < self.found.len() {
            let (end, bytes_before) = (self.found.len().min(count + stride.records()), bytes);
            let next = &mut self.found[count..end];
            read_cold(next.iter_mut(), history)?;
            for found in next {
                count += 1;
                bytes += found.numbers().key.len() + found.numbers().value.len();
                if bytes >= self.response_bytes_max {
                    break 'full;
                }
            }
            stride.follow(bytes - bytes_before);
        }
        self.found.truncate(count);
        Ok(())
    }
}

/// Replaces the cold ones of these keys with their records.
fn read_cold<'a>(
    found: impl Iterator<Item = &'a mut Found>,
    history: &dyn History,
) -> Result<(), HistoryError> {
    let mut cold = found.filter_map(|found| match found {
        Found::Cold(id, _) => Some((*id, found)),
        Found::Record(_) | Found::Key(_) => None,
    });
    loop {
        let (ids, next): (Vec<RecordId>, Vec<_>) = cold.by_ref().take(READ_RECORDS_MAX).unzip();
        if ids.is_empty() {
            return Ok(());
        }
        for (found, record) in next.into_iter().zip(read_values(history, &ids)?) {
            *found = Found::Record(record);
        }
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

    /// The bytes that a read may keep in memory for this key. A record of the latest revision that
    /// decides nothing is shared with the cache.
    fn held_bytes(&self, request: &RangeRequest) -> usize {
        match self {
            Found::Record(record) if request.sorts_by_value() || request.revision.0 > 0 => {
                record.key.len() + record.value.len()
            }
            Found::Key(key) => key.key.len(),
            Found::Record(_) | Found::Cold(..) => 0,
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
pub(crate) fn answers_from_index(request: &RangeRequest) -> bool {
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
pub(crate) fn found_max(request: &RangeRequest) -> usize {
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

    /// Whether the read may need any number of values that it does not return. Run it as a
    /// [`LongRead`](crate::LongRead) then.
    pub fn examines_values(&self) -> bool {
        self.sorts_by_value() || (self.revision.0 > 0 && self.is_selective())
    }

    fn sorts_by_value(&self) -> bool {
        self.sort_target == SortTarget::Value
    }

    /// Whether a collected record may be missing from the response, or its value.
    fn is_selective(&self) -> bool {
        let drops_keys = limit(self).is_some() || self.has_filters();
        self.keys_only || (drops_keys && found_max(self) == usize::MAX)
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
