//! Finds and mends damage in a log that is in use. The index in memory knows the place and the
//! checksum of every entry, so a copy can be written over a damaged one.

use std::path::PathBuf;

use quorate_disk::{DiskError, OpenOptions};
use quorate_raft::{Entry, EntryId, LogIndex};

use crate::GROUP;
use crate::error::{Repair, WalError};
use crate::format::{BLOCK_BYTES, BatchDirectory, ParsedHeader, Place, SegmentHeader};
use crate::reader::WalReader;
use crate::record::{RecordKind, encode_entry, record_checksum};
use crate::recovery::{lost_directory, readable_batches};
use crate::remains;

/// Damaged entries that one inspection reports singly. Further ones count as `unusable_through`.
pub(crate) const DAMAGED_MAX: usize = 64;

/// The result of [`WalReader::inspect`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inspection {
    /// Bytes that were read.
    pub bytes: usize,
    /// Copies of headers and directories that were restored.
    pub restored: Vec<Repair>,
    /// Entries that need a [copy](WalReader::mend).
    pub damaged: Vec<EntryId>,
    /// The last entry that a start could not find, because its whole batch is lost. A copy does not
    /// help: compact the log.
    pub unusable_through: Option<LogIndex>,
}

impl WalReader {
    /// Reads a segment, checks the entries that the log still has in it, and restores damaged copies
    /// of its header and directories. If the last segment has vanished, the next write begins a new one.
    ///
    /// # Errors
    /// [`WalError::Disk`], [`WalError::Poisoned`].
    pub fn inspect(&self, segment: u32) -> Result<Inspection, WalError> {
        // Taken first, so that all of these were durable before the segment is read.
        let (entries, (last, end)) = {
            let shared = self.shared();
            (shared.index.entries_in(segment), shared.end)
        };
        let place = Place { identity: self.identity, segment };
        let mut bytes = match self.read_file(segment) {
            Err(DiskError::NotFound { .. }) => Vec::new(),
            read => read?,
        };
        if segment == last && bytes.len() < end as usize {
            self.shared_mut().lost_segment = Some(segment);
        }
        let header = SegmentHeader { place, segment_bytes: bytes.len() as u64 };
        bytes.truncate(if segment == last { end as usize } else { usize::MAX });
        let batches: Vec<BatchDirectory> = readable_batches(&bytes, &place).collect();
        let mut found = Inspection { bytes: bytes.len(), ..Inspection::default() };
        for (id, location) in entries {
            let at = location.offset as usize;
            let batch = batches.get(batches.partition_point(|batch| batch.end() <= at));
            let is_listed = batch.is_some_and(|batch| batch.batch_offset <= location.offset);
            let content = bytes.get(at..at + location.bytes as usize).unwrap_or_default();
            let is_intact =
                record_checksum(RecordKind::Entry, GROUP, id, content) == location.checksum;
            if (is_listed && is_intact) || self.shared().index.location(id.index) != Some(location)
            {
                continue;
            }
            if is_listed && found.damaged.len() < DAMAGED_MAX {
                found.damaged.push(id);
            } else {
                found.unusable_through = Some(id.index);
            }
        }
        let file = self.files().path(segment);
        let is_shortened = SegmentHeader::length_in(&bytes) > Some(header.segment_bytes);
        let blocks = (0..).step_by(BLOCK_BYTES).zip(bytes.chunks(BLOCK_BYTES)).take(2);
        for (offset, block) in blocks.filter(|_| !batches.is_empty() && !is_shortened) {
            if SegmentHeader::parse(block) != ParsedHeader::Whole(header)
                && self.overwrite(segment, offset, &header.encode_copy())?
            {
                found.restored.push(Repair::HeaderCopy { file: file.clone(), offset });
            }
        }
        for (at, copy) in batches.iter().filter_map(|batch| lost_directory(&bytes, batch, &place)) {
            if self.overwrite(segment, at as u64, &copy)? {
                found
                    .restored
                    .push(Repair::DirectoryCopy { file: file.clone(), offset: at as u64 });
            }
        }
        Ok(found)
    }

    /// Durably writes a copy over a damaged entry. Returns false if the log has no such entry.
    ///
    /// # Errors
    /// [`WalError::Disk`], [`WalError::Poisoned`].
    pub fn mend(&self, entry: &Entry) -> Result<bool, WalError> {
        let mut bytes = Vec::new();
        encode_entry(entry, &mut bytes);
        let checksum = record_checksum(RecordKind::Entry, GROUP, entry.id, &bytes);
        let location = self.shared().index.location(entry.id.index);
        match location.filter(|it| (it.checksum, it.bytes as usize) == (checksum, bytes.len())) {
            Some(it) => self.overwrite(it.segment, u64::from(it.offset), &bytes),
            None => Ok(false),
        }
    }

    /// Durably removes the remains of an earlier loss. The log must be durable, and as up to date as
    /// the member owes.
    ///
    /// # Errors
    /// [`WalError::Disk`].
    pub fn remove_remains(&self) -> Result<(), WalError> {
        let (disk, directory) = self.files().place();
        Ok(remains::remove(disk, directory)?)
    }

    /// Durably copies the remains, which end with `last`, to a file that stays for the operator.
    /// Returns its path.
    ///
    /// # Errors
    /// [`WalError::Disk`].
    pub fn keep_remains(&self, last: EntryId) -> Result<PathBuf, WalError> {
        let (disk, directory) = self.files().place();
        Ok(remains::keep(disk, directory, last)?)
    }

    fn read_file(&self, segment: u32) -> Result<Vec<u8>, DiskError> {
        // By name, because an open file outlives its removal.
        let file =
            self.files().place().0.open(&self.files().path(segment), OpenOptions::ReadOnly)?;
        let mut bytes = vec![0; file.length()?.min(u64::from(u32::MAX)) as usize];
        file.read_at(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns false if the segment is no longer in use.
    fn overwrite(&self, segment: u32, offset: u64, bytes: &[u8]) -> Result<bool, WalError> {
        // Held during the write, so that the file cannot become another segment meanwhile.
        let shared = self.shared();
        if shared.poisoned {
            return Err(WalError::Poisoned);
        }
        if segment < shared.index.oldest_segment().unwrap_or(shared.end.0) {
            return Ok(false);
        }
        let file =
            self.files().place().0.open(&self.files().path(segment), OpenOptions::ReadWrite)?;
        file.write_durable_at(offset, bytes)?;
        Ok(true)
    }
}
