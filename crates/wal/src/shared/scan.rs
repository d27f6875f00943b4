//! Finds the batches of one segment, and the damage that a second copy can repair.

use std::ops::Range;
use std::path::Path;

use quorate_disk::{DiskError, File, SECTOR_BYTES};

use super::FORMAT_VERSION;
use super::frame::{Batch, Frame};
use crate::error::{Damage, WalError};
use crate::format::{BLOCK_BYTES, ParsedHeader, Place, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::recovery::check_identity;

/// A segment with an unbroken chain of at least one batch.
pub(super) struct Scan<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) batches: Vec<Batch<'a>>,
    header: SegmentHeader,
}

/// Bytes that belong at an offset of a segment, in place of damaged ones.
pub(super) struct Patch {
    pub(super) offset: usize,
    pub(super) bytes: Vec<u8>,
}

impl<'a> Scan<'a> {
    /// Finds the batches in the first `limit` bytes of a segment's file.
    pub(super) fn new(
        file: &'a [u8],
        limit: usize,
        place: &Place,
        path: &Path,
    ) -> Result<Self, WalError> {
        let header = choose_header(file, place, path)?;
        let (expected, found) = (header.segment_bytes, file.len() as u64);
        if found < expected {
            return Err(corrupt(path, file.len(), Damage::Shortened { expected, found }));
        }
        let bytes = &file[..limit.min(expected as usize)];
        let next_from = |end| {
            (end..bytes.len()).step_by(SECTOR_BYTES).find_map(|at| Batch::parse(bytes, at, place))
        };
        let mut batches: Vec<Batch<'_>> = Vec::new();
        let mut end = SEGMENT_HEADER_BYTES;
        while let Some(batch) = next_from(end) {
            let is_linked = batches.last().is_none_or(|before| before.next == batch.frame.link);
            if batch.frame.start != end || !is_linked {
                return Err(corrupt(path, end, Damage::BatchLost));
            }
            end = batch.frame.end();
            batches.push(batch);
        }
        if batches.is_empty() {
            // The first batch was durable before the segment got its name.
            return Err(corrupt(path, end, Damage::Directories));
        }
        Ok(Self { bytes, batches, header })
    }

    pub(super) fn last(&self) -> &Batch<'a> {
        self.batches.last().expect("a segment has a batch")
    }

    /// Where the batches end.
    pub(super) fn end(&self) -> usize {
        self.last().frame.end()
    }

    /// The end of the last sector after the batches that is not zeros; at least their end.
    pub(super) fn dirty_end(&self) -> usize {
        let last = self.bytes[self.end()..].chunks(SECTOR_BYTES).rposition(|it| !is_zeros(it));
        self.bytes.len().min(self.end() + last.map_or(0, |sector| (sector + 1) * SECTOR_BYTES))
    }

    /// Whether the bytes after the batches may be a batch that was complete once. A power failure
    /// leaves each sector either as it was written or as zeros.
    pub(super) fn hides_batch(&self) -> bool {
        let (end, dirty_end) = (self.end(), self.dirty_end());
        let claimed = |at| Frame::claimed(self.bytes, at).filter(|it| it.link == self.last().next);
        let has_arrived =
            |at| claimed(at).is_some_and(|frame| !self.lacks_sector(at..at + frame.head().len()));
        // A batch has at least two blocks, so damage to a single block is in unused space.
        let is_overwritten = dirty_end > end + BLOCK_BYTES
            && claimed(end).is_none()
            && !self.lacks_sector(end..end + 1);
        is_overwritten || (end..dirty_end).step_by(SECTOR_BYTES).any(has_arrived)
    }

    /// Whether a power failure during the segment's last batch explains damage in this range.
    pub(super) fn is_torn(&self, range: Range<usize>) -> bool {
        range.start >= self.last().frame.start && self.lacks_sector(range)
    }

    /// The repairs for damaged copies of the header and of directories.
    pub(super) fn patches(&self) -> Vec<Patch> {
        let header = self.header.encode_as(FORMAT_VERSION);
        let headers = [0, BLOCK_BYTES].map(|offset| (offset, &header[..SECTOR_BYTES]));
        let directories = self.batches.iter().flat_map(|batch| {
            [batch.frame.head(), batch.frame.tail()].map(|part| (part.start, batch.copy))
        });
        (headers.into_iter().chain(directories))
            .filter(|&(offset, bytes)| !self.bytes[offset..].starts_with(bytes))
            .map(|(offset, bytes)| Patch { offset, bytes: bytes.to_vec() })
            .collect()
    }

    fn lacks_sector(&self, range: Range<usize>) -> bool {
        let sectors = self.bytes.chunks(SECTOR_BYTES).take(range.end.div_ceil(SECTOR_BYTES));
        sectors.skip(range.start / SECTOR_BYTES).any(is_zeros)
    }
}

/// The first copy of the header that names this place and this format.
fn choose_header(bytes: &[u8], place: &Place, path: &Path) -> Result<SegmentHeader, WalError> {
    let mut error = corrupt(path, 0, Damage::Header);
    let mut newer = None;
    for block in bytes.chunks(BLOCK_BYTES).take(2) {
        let is_single = matches!(SegmentHeader::parse(block), ParsedHeader::Whole(_));
        error = match SegmentHeader::parse_up_to(block, FORMAT_VERSION) {
            ParsedHeader::Whole(_) if is_single => {
                WalError::SingleGroupFormat { file: path.into() }
            }
            ParsedHeader::Whole(header) if header.place == *place => return Ok(header),
            ParsedHeader::Whole(header) => {
                let (found, own) = (header.place.identity, place.identity);
                let foreign = check_identity(found, path, own.cluster, own.member).err();
                foreign.unwrap_or_else(|| corrupt(path, 0, Damage::Misplaced))
            }
            // No checksum vouches for the version of another format, so the copies must agree.
            ParsedHeader::Newer(found) if newer.replace(found) == Some(found) => {
                WalError::NewerFormat { file: path.into(), found, supported: FORMAT_VERSION }
            }
            ParsedHeader::Newer(_) | ParsedHeader::Damaged => error,
        };
    }
    Err(error)
}

pub(super) fn read_whole(file: &dyn File) -> Result<Vec<u8>, DiskError> {
    let mut bytes = vec![0; file.length()?.min(u64::from(u32::MAX)) as usize];
    file.read_at(0, &mut bytes)?;
    Ok(bytes)
}

pub(super) fn corrupt(path: &Path, offset: usize, why: Damage) -> WalError {
    WalError::Corrupt { file: path.into(), offset: offset as u64, why }
}

fn is_zeros(sector: &[u8]) -> bool {
    *sector == [0; SECTOR_BYTES][..sector.len()]
}
