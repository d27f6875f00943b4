//! Finds out how much a transaction that writes would read. Every member applies it in one step and
//! builds its whole response, so a few bytes in the log could otherwise stall the cluster, or use up
//! its memory at every start.
//!
//! The result is an upper bound for the present state: both branches count, and a range also counts
//! the puts of the transaction that fall into it. Deletes count only where they overlap, because a
//! delete changes the keys that it visits.

use super::Next;
use super::walk::{Visitor, Walk};
use crate::error::KvError;
use crate::history::{History, HistoryError};
use crate::index::KeyHistory;
use crate::kv::Kv;
use crate::pins::Pin;
use crate::range::{answers_from_index, found_max};
use crate::request::{CompareTarget, KeyRange, PutRequest, RequestOp, TxnRequest};
use crate::response::KeyValue;
use crate::revision::{RecordId, Revision};

/// Keys that a transaction may visit, deleted ones included until they are compacted.
const VISITED_KEYS_MAX: usize = 200_000;
/// Single values that a transaction may read without being weighed.
const UNWEIGHED_VALUES_MAX: usize = 16;

/// What an operation reads of the keys that it collects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reads {
    Keys,
    Values,
}

/// The keys that a comparison or an operation visits.
#[derive(Clone, Copy, Debug)]
struct Visit<'a> {
    range: &'a KeyRange,
    /// 0 for the latest.
    revision: Revision,
    reads: Reads,
    /// It reads only so many of the first keys, and counts the others.
    collected_max: usize,
}

impl<'a> Visit<'a> {
    fn of_index(range: &'a KeyRange) -> Self {
        Self { range, revision: Revision(0), reads: Reads::Keys, collected_max: 0 }
    }
}

/// The parts of a transaction and of all nested ones.
#[derive(Default)]
struct Parts<'a> {
    visits: Vec<Visit<'a>>,
    deletes: Vec<&'a KeyRange>,
    puts: Vec<&'a PutRequest>,
}

impl<'a> Parts<'a> {
    fn of(request: &'a TxnRequest) -> Self {
        let mut parts = Self::default();
        parts.add(request);
        parts
    }

    fn add(&mut self, request: &'a TxnRequest) {
        for compare in &request.compare {
            let visit = Visit::of_index(&compare.range);
            self.visits.push(match compare.target {
                CompareTarget::Value(_) => {
                    Visit { reads: Reads::Values, collected_max: usize::MAX, ..visit }
                }
                _ => visit,
            });
        }
        for operation in request.success.iter().chain(&request.failure) {
            match operation {
                RequestOp::Range(range) => {
                    let is_indexed = answers_from_index(range) && range.revision.0 <= 0;
                    self.visits.push(Visit {
                        range: &range.range,
                        revision: range.revision,
                        reads: if is_indexed { Reads::Keys } else { Reads::Values },
                        collected_max: found_max(range),
                    });
                }
                RequestOp::Put(put) => self.puts.push(put),
                RequestOp::DeleteRange(delete) => self.deletes.push(&delete.range),
                RequestOp::Txn(inner) => self.add(inner),
            }
        }
    }

    /// The keys of the puts that read the previous value.
    fn reading_puts(&self) -> impl Iterator<Item = &[u8]> {
        self.puts.iter().filter(|put| put.previous || put.ignore_value).map(|put| &put.key[..])
    }

    /// The deletes that begin within an earlier one, in key order.
    fn overlapping_deletes(&mut self) -> Vec<Visit<'a>> {
        self.deletes.retain(|range| !range.range_end.is_empty());
        self.deletes.sort();
        let (mut furthest, mut overlapping) = (None::<&KeyRange>, Vec::new());
        for &range in &self.deletes {
            if furthest.is_some_and(|furthest| furthest.contains(&range.key)) {
                overlapping.push(Visit::of_index(range));
            }
            let reach = |range: &'a KeyRange| (range.range_end == [0], &range.range_end);
            if furthest.is_none_or(|furthest| reach(range) > reach(furthest)) {
                furthest = Some(range);
            }
        }
        overlapping
    }
}

impl TxnRequest {
    /// Whether the transaction reads little whatever the store contains: it names only single keys,
    /// except for one delete, and needs few values. Others should be
    /// [weighed](crate::LongRequest::Weigh) before they are proposed.
    pub fn is_light(&self) -> bool {
        let parts = Parts::of(self);
        let is_range = |range: &KeyRange| !range.range_end.is_empty();
        let values = parts.visits.iter().filter(|visit| visit.reads == Reads::Values).count();
        !parts.visits.iter().any(|visit| is_range(visit.range))
            && parts.deletes.iter().filter(|range| is_range(range)).count() <= 1
            && values + parts.reading_puts().count() <= UNWEIGHED_VALUES_MAX
    }
}

#[derive(Debug)]
pub(super) struct Weighing {
    /// The walks that are left, with what each reads of how many keys.
    walks: Vec<(Walk, Reads, usize)>,
    scale: Scale,
    _pin: Pin,
}

#[derive(Debug)]
struct Scale {
    keys: usize,
    bytes: usize,
    bytes_max: usize,
}

/// Puts the keys of one walk on the scale.
struct Loading<'a> {
    scale: &'a mut Scale,
    reads: Reads,
    collected_left: &'a mut usize,
}

impl Weighing {
    pub(super) fn begin(kv: &Kv, request: &TxnRequest, bytes_max: usize) -> Self {
        let mut parts = Parts::of(request);
        let overlapping = parts.overlapping_deletes();
        parts.visits.extend(overlapping);
        parts.puts.sort_by_key(|put| &put.key);
        let mut scale = Scale { keys: 0, bytes: 0, bytes_max };
        let (mut walks, mut oldest) = (Vec::new(), kv.revision);
        for visit in &parts.visits {
            scale.add_puts(&parts.puts, visit);
            // Any other revision is the latest, or makes the transaction fail.
            let is_past =
                (kv.compact_revision().max(Revision(1))..kv.revision).contains(&visit.revision);
            let at = if is_past { visit.revision } else { kv.revision };
            oldest = oldest.min(at);
            walks.push((Walk::new(visit.range.clone(), at), visit.reads, visit.collected_max));
        }
        for key in parts.reading_puts() {
            let range = KeyRange { key: key.to_vec(), range_end: Vec::new() };
            walks.push((Walk::new(range, kv.revision), Reads::Values, 1));
        }
        Self { walks, scale, _pin: kv.pins.pin(oldest) }
    }

    pub(super) fn next(&self) -> Next {
        match self.walks.last().filter(|_| !self.scale.is_exceeded()) {
            None => Next::Nothing,
            Some((walk, ..)) if walk.next() == Next::History => Next::History,
            Some(_) => Next::Store,
        }
    }

    pub(super) fn step(&mut self, kv: &Kv, left: &mut usize) {
        let Some((walk, reads, collected_left)) = self.walks.last_mut() else { return };
        if walk.next() == Next::Nothing {
            self.walks.pop();
            return;
        }
        walk.step(kv, left, &mut Loading { scale: &mut self.scale, reads: *reads, collected_left });
    }

    pub(super) fn read(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        let Some((walk, reads, collected_left)) = self.walks.last_mut() else { return Ok(()) };
        walk.read(history, &mut Loading { scale: &mut self.scale, reads: *reads, collected_left })
    }

    pub(super) fn verdict(&self) -> Result<(), KvError> {
        if self.scale.is_exceeded() { Err(KvError::ReadsTooMuch) } else { Ok(()) }
    }
}

impl Scale {
    fn is_exceeded(&self) -> bool {
        self.keys > VISITED_KEYS_MAX || self.bytes > self.bytes_max
    }

    /// Adds the puts that a visit may see. They are in key order.
    fn add_puts(&mut self, puts: &[&PutRequest], visit: &Visit<'_>) {
        let first = puts.partition_point(|put| put.key < visit.range.key);
        for put in puts[first..].iter().take_while(|put| visit.range.contains(&put.key)) {
            if self.is_exceeded() {
                return;
            }
            self.keys += 1;
            if visit.collected_max > 0 {
                let value_bytes = if visit.reads == Reads::Values { put.value.len() } else { 0 };
                self.bytes += put.key.len() + value_bytes;
            }
        }
    }
}

impl Visitor for Loading<'_> {
    fn key(&mut self, key: &[u8], _history: &KeyHistory, record: Option<RecordId>) -> bool {
        self.scale.keys += 1;
        if record.is_none() || *self.collected_left == 0 {
            return false;
        }
        *self.collected_left -= 1;
        self.scale.bytes += key.len();
        self.reads == Reads::Values
    }

    fn record(&mut self, record: &KeyValue) -> usize {
        self.scale.bytes += record.value.len();
        0
    }

    fn is_decided(&self) -> bool {
        self.scale.is_exceeded()
    }
}
