//! Remembers where a node has written lately, so that a reader of changes need not scan.
//!
//! A feed asks every moment which keys have changed, and the answer is usually a few keys among millions.
//! So each command appends *notes*, such as "`k` got a version at 20", or "the keys from `a` to `f` got
//! intents". The journal has a fixed size, and forgets its oldest notes. It then tells a reader of older
//! changes that it cannot answer, and that reader searches the engine.
//!
//! A note names keys, not a range, so splits and merges do not affect it. It is only a hint where to
//! look: the rows decide. So an answer may cover too many keys, but never too few.
//!
//! The journal gets 1/64 of `--memory`, which is about 300,000 notes by default. It knows nothing
//! from before a start or a snapshot.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_range_placement::{Span, Timestamp};

use crate::RangeState;

/// The journal forgets one part at a time, and a reader makes the writer copy at most one.
const PART_BYTES: usize = 16 << 10;
/// With more matching notes, a scan of a range costs about as much as their lookups.
const MATCHES_MAX: usize = 1 << 15;

/// The latest writes of all replicas of a node, in memory. Clones share it.
#[derive(Clone)]
pub struct Journal(Arc<Mutex<Parts>>);

/// Counts the notes of a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalPosition(u64);

impl JournalPosition {
    /// The notes before it.
    pub fn count(self) -> u64 {
        self.0
    }
}

/// Invariants:
///
/// - `kept` has exactly the notes from `first` to `next`, and `bytes` is their size.
/// - `published` is at most `next`.
/// - No forgotten note has a version after `forgotten`.
#[derive(Default)]
struct Parts {
    /// Oldest first.
    kept: VecDeque<Arc<Notes>>,
    bytes: usize,
    bytes_max: usize,
    /// The position of the first kept note.
    first: JournalPosition,
    next: JournalPosition,
    published: JournalPosition,
    /// The newest version among the forgotten notes.
    forgotten: Timestamp,
}

impl Parts {
    fn has_exact_counts(&self) -> bool {
        let notes: usize = self.kept.iter().map(|part| part.notes.len()).sum();
        let bytes: usize = self.kept.iter().map(|part| part.bytes()).sum();
        self.first.0 + notes as u64 == self.next.0 && bytes == self.bytes
    }
}

/// What some keys may have received.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Written {
    Intents,
    Versions(Timestamp),
    /// Any intents, and any versions up to this one.
    Replica(Timestamp),
}

/// Notes with their keys in one buffer, so that a write needs no allocation for each key.
#[derive(Clone, Default)]
pub(crate) struct Notes {
    notes: Vec<Note>,
    /// The start and the end of each note's span.
    borders: Vec<u8>,
    pub(crate) newest: Timestamp,
}

#[derive(Clone, Copy)]
struct Note {
    written: Written,
    start_bytes: u32,
    end_bytes: u32,
}

impl Notes {
    /// Ascending keys share a note while they lie in `gap`, which has no other stored key.
    pub(crate) fn add_key(&mut self, key: &[u8], written: Written, gap: &Span) {
        if let Some(last) = self.notes.last_mut().filter(|note| note.written == written) {
            let end = self.borders.len() - last.end_bytes as usize;
            let start = &self.borders[end - last.start_bytes as usize..end];
            if gap.contains(key) && gap.contains(start) && self.borders[end..] <= *key {
                self.borders.truncate(end);
                self.borders.extend(key.iter().chain(&[0]));
                last.end_bytes = key.len() as u32 + 1;
                return;
            }
        }
        self.add(key, [key, &[0]], written);
    }

    fn add(&mut self, start: &[u8], end: [&[u8]; 2], written: Written) {
        let start_bytes = start.len() as u32;
        let end_bytes = (end[0].len() + end[1].len()) as u32;
        self.notes.push(Note { written, start_bytes, end_bytes });
        [start, end[0], end[1]].into_iter().for_each(|part| self.borders.extend(part));
        if let Written::Versions(at) | Written::Replica(at) = written {
            self.newest = self.newest.max(at);
        }
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.notes[..]) + self.borders.len()
    }

    fn iter(&self) -> impl Iterator<Item = (Written, Borders<'_>)> {
        self.notes.iter().scan(&self.borders[..], |rest, note| {
            let start = rest.split_off(..note.start_bytes as usize)?;
            Some((note.written, start..rest.split_off(..note.end_bytes as usize)?))
        })
    }
}

type Borders<'a> = std::ops::Range<&'a [u8]>;

impl Journal {
    /// An empty journal that forgets its oldest notes beyond this size.
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Parts { bytes_max, ..Parts::default() })))
    }

    /// Notes rows that have come from the disk or from a snapshot, before readers can see them.
    pub fn add_replica(&self, span: &Span, state: &RangeState) {
        let mut notes = Notes::default();
        notes.add(&span.start, [&span.end, &[]], Written::Replica(state.newest_version));
        self.append(&notes);
    }

    /// Reports that views show all noted writes.
    pub fn publish(&self) {
        let mut parts = self.parts();
        parts.published = parts.next;
    }

    /// Every later view shows the writes before this position.
    pub fn published(&self) -> JournalPosition {
        self.parts().published
    }

    pub(crate) fn append(&self, new: &Notes) {
        if new.notes.is_empty() {
            return;
        }
        let parts = &mut *self.parts();
        if parts.kept.back().is_none_or(|last| last.bytes() >= PART_BYTES) {
            debug_assert!(parts.has_exact_counts(), "positions must match the kept notes");
            parts.kept.push_back(Arc::default());
        }
        let last = Arc::make_mut(parts.kept.back_mut().expect("a part is open"));
        last.notes.extend(&new.notes);
        last.borders.extend(&new.borders);
        last.newest = last.newest.max(new.newest);
        if last.bytes() >= PART_BYTES {
            last.notes.shrink_to_fit();
            last.borders.shrink_to_fit();
        }
        parts.bytes += new.bytes();
        parts.next.0 += new.notes.len() as u64;
        while let Some(oldest) = parts.kept.pop_front_if(|_| parts.bytes > parts.bytes_max) {
            parts.bytes -= oldest.bytes();
            parts.first.0 += oldest.notes.len() as u64;
            parts.forgotten = parts.forgotten.max(oldest.newest);
        }
    }

    /// Covers the keys of ascending spans that have a version between two timestamps. `None` if the
    /// journal has not seen all those writes.
    pub(crate) fn versions(
        &self,
        spans: &[Span],
        after: Timestamp,
        until: Timestamp,
    ) -> Option<Vec<Span>> {
        let parts = self.parts();
        if after < parts.forgotten {
            return None;
        }
        let recent = Vec::from_iter(parts.kept.iter().filter(|part| part.newest > after).cloned());
        drop(parts);
        let mut is_complete = true;
        let notes = recent.iter().flat_map(|part| part.iter());
        let matches = notes.filter(|(written, keys)| match *written {
            Written::Intents => false,
            Written::Versions(at) => after < at && at <= until,
            Written::Replica(newest) => {
                // These rows came without notes of their own.
                is_complete &= newest <= after || overlapping(spans, keys.clone()).next().is_none();
                false
            }
        });
        let found = union_within(spans, matches.map(|(_, keys)| keys));
        is_complete.then_some(found)
    }

    /// Covers the keys of a span that have received a write intent since a position.
    pub(crate) fn intents(&self, span: &Span, since: JournalPosition) -> Vec<Span> {
        let parts = self.parts();
        if since < parts.first {
            return vec![span.clone()];
        }
        // Go back to the part with that position, and read the notes outside the lock.
        let mut older = parts.kept.iter();
        let mut from = parts.next;
        let mut recent = Vec::new();
        while let Some(part) = older.next_back().filter(|_| from > since) {
            from.0 -= part.notes.len() as u64;
            recent.push(Arc::clone(part));
        }
        drop(parts);
        let seen = (since.0 - from.0) as usize;
        let notes = recent.iter().rev().flat_map(|part| part.iter()).skip(seen);
        let matches = notes.filter(|(written, _)| !matches!(written, Written::Versions(_)));
        union_within(std::slice::from_ref(span), matches.map(|(_, keys)| keys))
    }

    fn parts(&self) -> MutexGuard<'_, Parts> {
        self.0.lock().expect("no holder panics")
    }
}

/// The parts of these keys that lie in ascending spans.
fn overlapping<'a>(
    spans: &'a [Span],
    Borders { start, end }: Borders<'a>,
) -> impl Iterator<Item = Borders<'a>> {
    let following = &spans[spans.partition_point(|span| *span.end <= *start)..];
    let overlapping = following.iter().take_while(move |span| *span.start < *end);
    overlapping.map(move |span| start.max(&span.start)..end.min(&span.end))
}

/// Disjoint, ascending spans within `spans` that cover these keys.
pub(crate) fn union_within<'a>(
    spans: &'a [Span],
    keys: impl Iterator<Item = Borders<'a>>,
) -> Vec<Span> {
    let clipped = keys.flat_map(|keys| overlapping(spans, keys));
    let mut found = Vec::from_iter(clipped.take(MATCHES_MAX + 1));
    if found.len() > MATCHES_MAX {
        return spans.to_vec();
    }
    found.sort_by_key(|keys| keys.start);
    found.dedup_by(|later, earlier| {
        let overlaps = later.start < earlier.end;
        if overlaps {
            earlier.end = earlier.end.max(later.end);
        }
        overlaps
    });
    let copy = Bytes::copy_from_slice;
    found.into_iter().map(|keys| Span::new(copy(keys.start), copy(keys.end))).collect()
}
