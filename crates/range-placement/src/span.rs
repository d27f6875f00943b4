//! Intervals of keys. The end is excluded, so `[a, m)` and `[m, z)` share no key, and leave no gap.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The end of the key space. Every key is below it, so no key begins with the byte 255.
pub const KEY_END: &[u8] = &[0xff];

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Span {
    /// The first key.
    pub start: Bytes,
    /// The first key after the span.
    pub end: Bytes,
}

impl Span {
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: end.into() }
    }

    pub fn all() -> Self {
        Self::new(Bytes::new(), KEY_END)
    }

    pub fn of_key(key: &[u8]) -> Self {
        let end = Bytes::from([key, &[0]].concat());
        Self { start: end.slice(..key.len()), end }
    }

    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && *key < *self.end
    }

    /// Whether `other` begins and ends within the span.
    pub fn covers(&self, other: &Self) -> bool {
        self.start <= other.start && other.end <= self.end
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        (&self.start).max(&other.start) < (&self.end).min(&other.end)
    }

    /// Whether it overlaps one of these ascending spans.
    pub fn overlaps_any(&self, spans: &[Self]) -> bool {
        let next = spans.get(spans.partition_point(|span| span.end <= self.start));
        next.is_some_and(|span| span.overlaps(self))
    }

    /// The keys that are in both spans, if there are any.
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        let (start, end) = ((&self.start).max(&other.start), (&self.end).min(&other.end));
        (start < end).then(|| Self::new(start.clone(), end.clone()))
    }

    /// Adds its keys to these spans, which must ascend and not overlap. Adjacent spans stay apart.
    pub fn add_to(self, spans: &mut Vec<Self>) {
        if !spans.iter().any(|listed| listed.covers(&self)) {
            self.remove_from(spans);
            spans.insert(spans.partition_point(|span| span.start < self.start), self);
        }
    }

    /// Takes its keys out of these spans, which must ascend and not overlap.
    pub fn remove_from(&self, spans: &mut Vec<Self>) {
        let first = spans.partition_point(|span| span.end <= self.start);
        let end = spans.partition_point(|span| span.start < self.end);
        if first < end && !self.is_empty() {
            let before = Self::new(spans[first].start.clone(), self.start.clone());
            let after = Self::new(self.end.clone(), spans[end - 1].end.clone());
            spans.splice(first..end, [before, after].into_iter().filter(|span| !span.is_empty()));
        }
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}, {})", self.start.escape_ascii(), self.end.escape_ascii())
    }
}
