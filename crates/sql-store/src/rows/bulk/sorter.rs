//! Sorts encoded rows and entries by key, in bounded memory.
//!
//! A full buffer becomes a sorted *run* in a temporary file. Runs are merged only once, while they are
//! read. A sorter that can take no further run is *full*, and its caller must empty it. So bulk work of
//! any size succeeds, also without room for a file.
//!
//! Work is worth a load from 2,048 keys or 1 MiB on. Concurrent index builds and the full backup of
//! a restore always load. A statement with triggers, routines, RETURNING, ON CONFLICT or a second
//! change gathers nothing, because it may look for its rows before it ends.

use bytes::{Bytes, BytesMut};
use quorate_range_txn::{Error, LoadRow};
use quorate_sql_resources::{Merge, Need, Reservation, RunFile, Share, SpillReader};
use quorate_sql_types::{Result, SqlError, work};

use crate::errors::Attempt;

/// The memory of a buffer.
const BUFFER_BYTES_MAX: usize = 16 << 20;
/// The runs in the file, which thus has at most about 1 GiB.
const RUNS_MAX: usize = 64;
/// The rows of a [`Chunk`].
const CHUNK_ROWS_MAX: usize = 8192;
/// Small rows of a chunk share an allocation of this size.
const COPIES_BYTES: usize = 16 << 10;
/// The items of a sorted buffer that are loaded into the processor's cache together.
const PREFETCHED_ITEMS: usize = 32;
/// About the steps of work that sorting takes for each item.
const SORT_STEPS: usize = 3;

/// A row of a table, or an entry of an index.
#[derive(Clone, Copy)]
pub(crate) struct Item<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// Whether a second item with this key violates a constraint.
    pub(crate) is_unique: bool,
    /// The key of an entry's row, if the caller needs it again.
    pub(crate) row_key: &'a [u8],
}

impl<'a> Item<'a> {
    /// The *body* is all but the key.
    fn write_body(self, out: &mut Vec<u8>) {
        let [low, high] = (self.row_key.len() as u16).to_le_bytes();
        out.extend_from_slice(&[self.is_unique.into(), low, high]);
        out.extend_from_slice(self.row_key);
        out.extend_from_slice(self.value);
    }

    fn read(key: &'a [u8], body: &'a [u8]) -> Option<Self> {
        let (&[unique, low, high], rest) = body.split_first_chunk()?;
        let (row_key, value) = rest.split_at_checked(u16::from_le_bytes([low, high]).into())?;
        Some(Self { key, value, is_unique: unique != 0, row_key })
    }
}

#[derive(Default)]
pub(crate) struct Sorter {
    buffer: Buffer,
    file: RunFile,
    readers_memory: Reservation,
    pub(super) count: usize,
    pub(super) bytes: usize,
    is_full: bool,
}

#[derive(Default)]
struct Buffer {
    /// Keys and bodies.
    bytes: Vec<u8>,
    places: Vec<Place>,
    memory: Reservation,
}

#[derive(Clone, Copy)]
struct Place {
    /// The start of the key, which decides most comparisons.
    prefix: u128,
    start: usize,
    key_bytes: u32,
    body_bytes: u32,
}

impl Place {
    fn key(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start..][..self.key_bytes as usize]
    }

    fn body(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start + self.key_bytes as usize..][..self.body_bytes as usize]
    }
}

impl Buffer {
    fn is_sorted(&self) -> bool {
        self.places.is_sorted_by_key(|place| place.key(&self.bytes))
    }

    fn shrink(&mut self, share: &Share) {
        self.bytes.shrink_to_fit();
        self.places.shrink_to_fit();
        self.memory.record(self.bytes.len() + size_of_val(&self.places[..]), share);
    }

    fn sort(&mut self) {
        work::spend(self.places.len() * SORT_STEPS);
        let bytes = &self.bytes;
        self.places.sort_unstable_by(|one, other| {
            one.prefix.cmp(&other.prefix).then_with(|| one.key(bytes).cmp(other.key(bytes)))
        });
    }
}

impl Sorter {
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(crate) fn push(&mut self, item: Item<'_>, share: &Share) {
        let Buffer { bytes, places, memory } = &mut self.buffer;
        let (start, mut prefix) = (bytes.len(), [0; size_of::<u128>()]);
        let shared = item.key.len().min(prefix.len());
        prefix[..shared].copy_from_slice(&item.key[..shared]);
        bytes.extend_from_slice(item.key);
        item.write_body(bytes);
        let length = bytes.len() - start;
        let key_bytes = item.key.len() as u32;
        let body_bytes = (length - item.key.len()) as u32;
        places.push(Place { prefix: u128::from_be_bytes(prefix), start, key_bytes, body_bytes });
        work::read(length);
        (self.count, self.bytes) = (self.count + 1, self.bytes + length);

        // Both lists grow by doubling.
        let used = bytes.len() + size_of_val(&places[..]);
        memory.record(2 * used, share);
        if !self.is_full && (used >= BUFFER_BYTES_MAX || memory.should_shrink(share)) {
            self.is_full = !self.try_spill(share);
        }
    }

    fn try_spill(&mut self, share: &Share) -> bool {
        // Input that is in order gains nothing from a file.
        let runs = self.file.run_count();
        if runs == RUNS_MAX || (runs == 0 && self.buffer.is_sorted()) {
            return false;
        }
        // The file needs memory too, and the buffer may have taken all of it.
        self.buffer.shrink(share);
        let readers_bytes = (runs + 1) * SpillReader::BYTES;
        if !self.readers_memory.try_resize(readers_bytes, Need::Keep, share) {
            return false;
        }
        self.buffer.sort();
        let Buffer { bytes, places, .. } = &self.buffer;
        for place in places {
            let write_body = |out: &mut Vec<u8>| out.extend_from_slice(place.body(bytes));
            // The buffer and the earlier runs stay complete.
            if self.file.push(place.key(bytes), share, write_body).is_err() {
                return false;
            }
        }
        self.file.end_run();
        self.buffer = Buffer::default();
        true
    }

    pub(crate) fn finish(self) -> Result<Sorted> {
        let Self { mut buffer, file, readers_memory, .. } = self;
        buffer.sort();
        buffer.places.reverse();
        let mut runs = Merge::default();
        runs.add(file)?;
        Ok(Sorted { buffer, runs, _readers_memory: readers_memory, last_key: Bytes::new() })
    }
}

pub(crate) struct Sorted {
    /// Descending.
    buffer: Buffer,
    runs: Merge,
    _readers_memory: Reservation,
    /// That of the previous chunk.
    last_key: Bytes,
}

impl Sorted {
    /// Fails at a duplicate.
    pub(crate) fn next_chunk(&mut self, share: &Share) -> Attempt<Option<Chunk>> {
        let Buffer { bytes, places, .. } = &mut self.buffer;
        let mut chunk = Chunk { key_before: self.last_key.clone(), ..Chunk::default() };
        while chunk.rows.len() < CHUNK_ROWS_MAX && !chunk.memory.is_full_batch(share) {
            let in_file = self.runs.peek();
            let is_least = |place: &mut Place| in_file.is_none_or(|key| place.key(bytes) < key);
            if let Some(place) = places.pop_if(is_least) {
                chunk.add(place.key(bytes), place.body(bytes), share)?;
                if places.len().is_multiple_of(PREFETCHED_ITEMS) {
                    // They lie far apart. These loads overlap, whereas each copy would wait for its own.
                    let next = places.iter().rev().take(PREFETCHED_ITEMS);
                    std::hint::black_box(next.fold(0, |sum, place| sum ^ bytes[place.start]));
                }
            } else if self.runs.pop(|key, body| chunk.add(key, body, share))?.is_none() {
                break;
            }
        }
        let Some(last) = chunk.rows.last() else { return Ok(None) };
        self.last_key = last.key.clone();
        Ok(Some(chunk))
    }
}

/// The next items, strictly ascending.
#[derive(Default)]
pub(crate) struct Chunk {
    pub(crate) rows: Vec<LoadRow>,
    /// One for each row.
    pub(crate) details: Vec<Details>,
    key_before: Bytes,
    copies: BytesMut,
    memory: Reservation,
}

/// The other fields of an [`Item`].
pub(crate) struct Details {
    pub(crate) is_unique: bool,
    pub(crate) row_key: Bytes,
}

impl Chunk {
    /// The place of one of its keys.
    pub(crate) fn place_of(&self, key: &Bytes) -> Attempt<usize> {
        Ok(self.rows.binary_search_by(|row| row.key.cmp(key)).map_err(|_| Error::Protocol)?)
    }

    fn add(&mut self, key: &[u8], body: &[u8], share: &Share) -> Attempt {
        let item = Item::read(key, body).ok_or_else(|| SqlError::corrupt("temporary file"))?;
        let previous = self.rows.last().map_or(&self.key_before, |row| &row.key);
        if previous == key {
            // Other entries repeat only together with their primary key, which reports that.
            return if item.is_unique {
                Err(Error::Duplicate(previous.clone()).into())
            } else {
                Ok(())
            };
        }
        let bytes = key.len() + body.len();
        if self.copies.capacity() < bytes {
            self.copies = BytesMut::with_capacity(bytes.max(COPIES_BYTES));
        }
        let [key, value, row_key] = [key, item.value, item.row_key].map(|part| {
            if part.is_empty() {
                return Bytes::new();
            }
            self.copies.extend_from_slice(part);
            self.copies.split().freeze()
        });
        self.rows.push(LoadRow { key, value });
        self.details.push(Details { is_unique: item.is_unique, row_key });
        work::read(bytes);
        self.memory.record(self.memory.bytes() + bytes + size_of::<(LoadRow, Details)>(), share);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_sql_resources::{Account, Budget, FilesInMemory};

    use super::*;

    const COUNT: usize = 5003;

    /// Returns how often the sorter had to be emptied.
    fn sort_in_rounds(files_max: usize) -> usize {
        let budget = Budget { sessions_max: 1, share_bytes: 512 << 10, common_bytes: 0, files_max };
        let share = Account::new(budget, Arc::new(FilesInMemory)).open_share();
        let mut keys = (0..COUNT).map(|step| format!("{:018}", step * 1237 % COUNT).into_bytes());
        let mut rounds = 0;
        while keys.len() > 0 {
            let mut sorter = Sorter::default();
            let mut expected = Vec::new();
            while !sorter.is_full()
                && let Some(key) = keys.next()
            {
                let value = key.repeat(5);
                sorter.push(
                    Item { key: &key, value: &value, is_unique: true, row_key: &key },
                    &share,
                );
                expected.push(LoadRow { key: key.into(), value: value.into() });
            }
            expected.sort_by_key(|row| row.key.clone());
            let mut sorted = sorter.finish().unwrap();
            let mut found = Vec::new();
            while let Some(chunk) = sorted.next_chunk(&share).unwrap() {
                assert_eq!(chunk.details[0].row_key, chunk.rows[0].key);
                found.extend(chunk.rows);
            }
            assert!(found == expected);
            rounds += 1;
        }
        rounds
    }

    #[test]
    fn a_file_sorts_more_than_the_memory_holds() {
        assert_eq!(sort_in_rounds(8), 1);
    }

    #[test]
    fn without_a_file_all_items_arrive_in_several_rounds() {
        assert!(sort_in_rounds(0) > 1);
    }
}
