//! Cursors over sorted layers, and their merge.

use bytes::Bytes;

use crate::error::EngineError;

/// A layer's last write to a key.
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    /// `None` is a tombstone: it hides the values in older layers.
    pub(crate) value: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

impl Direction {
    /// Whether a walk meets `key` before it crosses `bound`. A bound lies just below the key with
    /// the same bytes, so both directions split the keys at the same place.
    pub(crate) fn is_before(self, key: &[u8], bound: &[u8]) -> bool {
        (key < bound) == (self == Self::Ascending)
    }

    /// Where a walk over `count` items begins.
    pub(crate) fn first(self, count: usize) -> usize {
        match self {
            Self::Ascending => 0,
            Self::Descending => count - 1,
        }
    }

    /// The item after `at`, in a walk over `count` items.
    pub(crate) fn step(self, at: usize, count: usize) -> Option<usize> {
        match self {
            Self::Ascending => Some(at + 1).filter(|next| *next < count),
            Self::Descending => at.checked_sub(1),
        }
    }
}

/// Walks one layer in one direction. It must not be used after an error.
pub(crate) trait Cursor: Send + Sync {
    /// Moves to the first key at or above `bound`; if descending, to the last key below it.
    fn seek(&mut self, bound: &[u8]) -> Result<(), EngineError>;

    /// Leaves the current key, which must exist.
    fn advance(&mut self) -> Result<(), EngineError>;

    /// `None` before the first seek, and at the end.
    fn key(&self) -> Option<&[u8]>;

    /// Reads the entry of the current key, which must exist.
    fn entry(&self) -> Result<Entry, EngineError>;
}

/// Yields the newest entry of each key. Cursors move only when the next entry is requested, so a
/// scan for one key reads no further.
pub(crate) struct Merge {
    /// The newest layer first. They are few, so a linear search replaces a heap.
    cursors: Vec<Box<dyn Cursor>>,
    direction: Direction,
    /// The bound of a seek that the cursors have yet to make.
    skip_to: Option<Vec<u8>>,
    /// The key of the last entry. Cursors may still be at it.
    yielded: Option<Bytes>,
}

impl Merge {
    pub(crate) fn new(cursors: Vec<Box<dyn Cursor>>, direction: Direction, from: &[u8]) -> Self {
        Self { cursors, direction, skip_to: Some(from.to_vec()), yielded: None }
    }

    /// Skips the keys that the walk meets before `key`. Never moves back.
    pub(crate) fn seek(&mut self, key: &[u8]) {
        let bound = match self.direction {
            Direction::Ascending => key.to_vec(),
            Direction::Descending => [key, &[0]].concat(),
        };
        if self.skip_to.as_ref().is_none_or(|pending| self.direction.is_before(pending, &bound)) {
            self.skip_to = Some(bound);
        }
    }

    /// The next entry, unless it lies beyond the bound `limit`.
    pub(crate) fn next(&mut self, limit: Option<&[u8]>) -> Result<Option<Entry>, EngineError> {
        // An error ends the merge: without the failed layer, hidden values would show.
        self.find_next(limit).inspect_err(|_| self.cursors.clear())
    }

    fn find_next(&mut self, limit: Option<&[u8]>) -> Result<Option<Entry>, EngineError> {
        self.move_cursors()?;
        let heads = self.cursors.iter().filter_map(|cursor| Some((cursor.key()?, cursor)));
        // Among equal keys, `min_by` returns the first, which is the newest.
        let next = heads.min_by(|(left, _), (right, _)| match self.direction {
            Direction::Ascending => left.cmp(right),
            Direction::Descending => right.cmp(left),
        });
        let Some((key, cursor)) = next else { return Ok(None) };
        if limit.is_some_and(|limit| !self.direction.is_before(key, limit)) {
            return Ok(None);
        }
        let entry = cursor.entry()?;
        self.yielded = Some(entry.key.clone());
        Ok(Some(entry))
    }

    fn move_cursors(&mut self) -> Result<(), EngineError> {
        let (skip_to, yielded) = (self.skip_to.take(), self.yielded.take());
        let mut any_ended = false;
        for cursor in &mut self.cursors {
            let key = cursor.key();
            if let Some(bound) = &skip_to
                && key.is_none_or(|key| self.direction.is_before(key, bound))
            {
                cursor.seek(bound)?;
            } else if key == yielded.as_deref() {
                cursor.advance()?;
            } else {
                continue;
            }
            any_ended |= cursor.key().is_none();
        }
        // A later seek would mistake an ended cursor for a new one.
        if any_ended {
            self.cursors.retain(|cursor| cursor.key().is_some());
        }
        Ok(())
    }
}
