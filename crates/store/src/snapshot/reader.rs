//! Sends a snapshot: the state as of one batch, split into chunks.

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_kv::Revision;

use super::chunk::{ChunkWriter, Kind, SnapshotId, encode_announcement};
use crate::checksum::verified;
use crate::engine::View;
use crate::error::{Part, StoreError};
use crate::items;
use crate::lease::{self, lease_at};
use crate::position::Position;
use crate::record::{Key, decode, key_of};
use crate::store::{Store, Written};

/// Reads a snapshot chunk by chunk.
///
/// A reader always returns the same chunks, so while it is kept, an interrupted transfer can
/// continue. But until it is dropped, the file cannot reuse the space that compaction frees.
pub struct SnapshotReader {
    view: View,
    /// The state, except for records and leases.
    content: Written,
    snapshot: SnapshotId,
    first_chunk: Vec<u8>,
    chunk_bytes_max: usize,
    /// The start of each chunk reached so far, from chunk 1 on.
    starts: Vec<Start>,
    /// The number of the next chunk.
    next: u64,
    /// The number of chunks, once the last was reached.
    count: Option<u64>,
}

/// The first item, lease or record of a chunk, or a key before it.
#[derive(Debug)]
enum Start {
    Item(Vec<u8>),
    Lease(u64),
    Record(Key),
}

impl Start {
    fn after_items(content: &Written) -> Self {
        if content.row.leases.count > 0 { Self::Lease(0) } else { Self::Record([0; 12]) }
    }
}

/// A chunk to be sent.
#[derive(Clone, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// Its number, from 0.
    pub number: u64,
    /// Whether this is the last chunk.
    pub last: bool,
    /// The encoded chunk with its checksum.
    pub bytes: Vec<u8>,
}

impl SnapshotReader {
    /// The state of `store` at its current position.
    pub(crate) fn new(store: &Arc<Store>, chunk_bytes_max: usize) -> Result<Self, StoreError> {
        let view = store.view()?;
        let content = Written::read(&view)?;
        let (snapshot, first_chunk) = encode_announcement(&content);
        let has_items = items::tally(&content.system).count > 0;
        let start = if has_items { Start::Item(Vec::new()) } else { Start::after_items(&content) };
        Ok(Self {
            view,
            content,
            snapshot,
            first_chunk,
            chunk_bytes_max,
            starts: vec![start],
            next: 0,
            count: None,
        })
    }

    /// The position in the log that the snapshot reaches.
    pub fn position(&self) -> &Position {
        &self.content.row.position
    }

    /// The revision that the snapshot reaches.
    pub fn revision(&self) -> Revision {
        self.content.row.state.revision
    }

    /// Bytes of the records, which are nearly all that is sent.
    pub fn record_bytes(&self) -> u64 {
        self.content.row.records.bytes
    }

    /// The number of the next chunk.
    pub fn next_chunk(&self) -> u64 {
        self.next
    }

    /// Makes `chunk` the next one. If it was not reached before, reads all chunks up to it.
    ///
    /// # Errors
    /// As [`read`](Self::read); [`StoreError::ChunkOutOfOrder`] if the snapshot has no such chunk.
    pub fn seek(&mut self, chunk: u64) -> Result<(), StoreError> {
        let reached = self.starts.len() as u64;
        self.next = chunk.min(reached);
        while self.next < chunk {
            if self.read()?.is_none() {
                return Err(StoreError::ChunkOutOfOrder { expected: self.next, found: chunk });
            }
        }
        Ok(())
    }

    /// Returns the next chunk, or `None` after the last. A chunk has at most `chunk_bytes_max`
    /// bytes, or one larger record.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if a record is damaged, and errors of the disk.
    pub fn read(&mut self) -> Result<Option<SnapshotChunk>, StoreError> {
        if self.count.is_some_and(|count| self.next >= count) {
            return Ok(None);
        }
        let number = self.next;
        self.next += 1;
        if number == 0 {
            let bytes = self.first_chunk.clone();
            return Ok(Some(SnapshotChunk { number, last: false, bytes }));
        }
        let place = usize::try_from(number - 1).expect("chunks that were reached fit in memory");
        let mut writer = ChunkWriter::new(self.chunk_bytes_max);
        let (kind, end) = match self.starts[place] {
            Start::Item(ref from) => (Kind::Items, Some(self.fill_items(from, &mut writer)?)),
            Start::Lease(from) => (Kind::Leases, Some(self.fill_leases(from, &mut writer)?)),
            Start::Record(from) => match self.fill_records(&from, &mut writer)? {
                Some(end) => (Kind::Records, Some(end)),
                None => (Kind::LastRecords, None),
            },
        };
        let last = end.is_none();
        match end {
            Some(end) if self.starts.len() == place + 1 => self.starts.push(end),
            Some(_) => {}
            None => self.count = Some(number + 1),
        }
        let bytes = writer.finish(self.snapshot, number, kind);
        Ok(Some(SnapshotChunk { number, last, bytes }))
    }

    /// Fills a chunk with items. Returns the start of the next one.
    fn fill_items(&self, from: &[u8], writer: &mut ChunkWriter) -> Result<Start, StoreError> {
        let mut end = Start::after_items(&self.content);
        self.view.walk_items(from, |name, row| {
            if !writer.has_room(name.len() + row.len(), self.chunk_bytes_max) {
                end = Start::Item(name.to_vec());
                return Ok(ControlFlow::Break(()));
            }
            verified(name, row)
                .map_err(|damage| self.view.engine().corrupt(Part::Items, damage))?;
            writer.push_item(name, row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(end)
    }

    /// Fills a chunk with leases. Returns the start of the next one.
    fn fill_leases(&self, from: u64, writer: &mut ChunkWriter) -> Result<Start, StoreError> {
        let mut end = Start::Record([0; 12]);
        self.view.walk_leases(from, |number, row| {
            if !writer.has_room(row.len(), self.chunk_bytes_max) {
                end = Start::Lease(number);
                return Ok(ControlFlow::Break(()));
            }
            let id = lease_at(number);
            lease::decode(id, row)
                .map_err(|damage| self.view.engine().corrupt(Part::Lease(id), damage))?;
            writer.push(&number.to_le_bytes(), row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(end)
    }

    /// Fills a chunk with records. Returns the start of the next one, if there is another.
    fn fill_records(
        &self,
        from: &Key,
        writer: &mut ChunkWriter,
    ) -> Result<Option<Start>, StoreError> {
        let mut end = None;
        self.view.walk(from, None, |id, row| {
            let key = key_of(id);
            if !writer.has_room(row.len(), self.chunk_bytes_max) {
                end = Some(Start::Record(key));
                return Ok(ControlFlow::Break(()));
            }
            // The receiver verifies records too, but damage must be reported where it is.
            decode(id, row)
                .map_err(|damage| self.view.engine().corrupt(Part::Record(id), damage))?;
            writer.push(&key, row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(end)
    }
}

impl fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReader")
            .field("snapshot", &self.snapshot)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for SnapshotChunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotChunk")
            .field("number", &self.number)
            .field("last", &self.last)
            .field("bytes", &self.bytes.len())
            .finish()
    }
}
