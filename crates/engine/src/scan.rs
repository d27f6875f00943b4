//! The iterator over a span of keys.

use std::marker::PhantomData;

use bytes::Bytes;

use crate::cursor::{Cursor, Direction, Entry, Merge};
use crate::error::EngineError;

/// The keys and values of a span, in order. It ends after its first error.
pub struct Scan<'a> {
    merge: Merge,
    limit: Vec<u8>,
    /// Keeps the writer from writing during its own scan, which would miss those writes.
    source: PhantomData<&'a ()>,
}

impl Scan<'_> {
    pub(crate) fn new(
        cursors: Vec<Box<dyn Cursor>>,
        direction: Direction,
        start: &[u8],
        end: &[u8],
    ) -> Self {
        let (from, limit) = match direction {
            Direction::Ascending => (start, end),
            Direction::Descending => (end, start),
        };
        Self {
            merge: Merge::new(cursors, direction, from),
            limit: limit.to_vec(),
            source: PhantomData,
        }
    }

    /// Skips ahead, so that the next key is at least `key`; in a descending scan, at most `key`.
    /// Does nothing if the scan has passed `key`.
    pub fn seek(&mut self, key: &[u8]) {
        self.merge.seek(key);
    }

    /// Also yields the deletions that no compaction has removed yet, so that each step is short.
    /// Engines with the same content differ in these.
    pub fn with_tombstones(mut self) -> impl Iterator<Item = Result<Entry, EngineError>> {
        std::iter::from_fn(move || self.merge.next(Some(&self.limit)).transpose())
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.merge.next(Some(&self.limit)).transpose()? {
                Ok(Entry { key, value: Some(value) }) => return Some(Ok((key, value))),
                Ok(Entry { value: None, .. }) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
