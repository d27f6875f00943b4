//! Finds the batches of one segment, and the damage that another copy can repair.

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
        let mut batches: Vec<Batch<'_>> = Vec::new();
        let mut end = SEGMENT_HEADER_BYTES;
        while let Some(batch) = next_batch(bytes, end, place) {
            let is_linked = batches.last().is_none_or(|before| {
                before.next == batch.frame.link && before.label.len() == batch.frame.carried_bytes
            });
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

    /// Erases all that follows the last echo. Part of a torn batch could otherwise complete a later
    /// one.
    pub(super) fn erasure(&self) -> Option<Patch> {
        let offset = self.last().frame.echo().end.next_multiple_of(SECTOR_BYTES);
        let end = self.dirty_end();
        (end > offset).then(|| Patch { offset, bytes: vec![0; end - offset] })
    }

    /// Whether the bytes after the batches may be a batch that was complete once. A power failure
    /// leaves each sector either as it was written or as it was before.
    pub(super) fn hides_batch(&self) -> bool {
        let (end, dirty_end, next) = (self.end(), self.dirty_end(), self.last().next);
        let lacks_sector = |range| self.lacks_sector(range, Some(self.last()));
        let first = Frame::claimed(self.bytes, end);
        let proves_batch = |at| {
            Frame::claimed(self.bytes, at).is_some_and(|frame| {
                let has_arrived = frame.link == next && !lacks_sector(at..at + frame.head().len());
                // The writer begins a batch only once the previous one is durable. A torn write
                // always leaves `first`, so bytes in its body cannot pass for a successor.
                let is_successor = frame.start == at
                    && frame.link.sequence == next.sequence.wrapping_add(1)
                    && first.is_none_or(|first| first.end() == at);
                has_arrived || is_successor
            })
        };
        // A batch has at least two blocks, so damage to a single block hides none.
        let is_overwritten = dirty_end > end + BLOCK_BYTES
            && first.is_none_or(|frame| frame.link != next)
            && !lacks_sector(end..end + 1);
        is_overwritten || (end..dirty_end).step_by(SECTOR_BYTES).any(proves_batch)
    }

    /// Whether a power failure explains damage in this range of the log's last segment.
    pub(super) fn is_torn(&self, range: Range<usize>) -> bool {
        // An interrupted batch may have left any bytes in place of the last echo.
        range.start >= self.end()
            || (range.start >= self.last().frame.start
                && self.lacks_sector(range, self.batches.iter().nth_back(1)))
    }

    /// The repairs for damaged copies of the header and of labels, in whole sectors.
    pub(super) fn patches(&self) -> Vec<Patch> {
        let header = self.header.encode_as(FORMAT_VERSION);
        let headers = [0, BLOCK_BYTES].map(|offset| (offset, &header[..SECTOR_BYTES]));
        let carried = self.batches[1..].iter().map(|next| next.frame.carried());
        let echoes = carried.chain([self.last().frame.echo()]);
        let labels = self.batches.iter().zip(echoes).flat_map(|(batch, echo)| {
            [batch.frame.head(), batch.frame.tail(), echo].map(|part| (part.start, batch.label))
        });
        let patch = |(offset, content): (usize, &[u8])| {
            // The last echo may lie beyond the limit of the scan.
            let found =
                self.bytes.get(offset..offset + content.len().next_multiple_of(SECTOR_BYTES))?;
            (!holds_only(found, content)).then(|| {
                let mut bytes = content.to_vec();
                bytes.resize(found.len(), 0);
                Patch { offset, bytes }
            })
        };
        headers.into_iter().chain(labels).filter_map(patch).collect()
    }

    /// The end of the last sector that has changed since the last batch; at least that batch's end.
    fn dirty_end(&self) -> usize {
        let mut sectors = (self.end()..self.bytes.len()).step_by(SECTOR_BYTES);
        let last = sectors.rfind(|&at| !self.is_unwritten(at, Some(self.last())));
        last.map_or(self.end(), |at| self.bytes.len().min(at + SECTOR_BYTES))
    }

    /// Whether the write that follows `previous` seems to have missed a sector of this range.
    fn lacks_sector(&self, range: Range<usize>, previous: Option<&Batch<'_>>) -> bool {
        let mut sectors = range.start / SECTOR_BYTES..range.end.div_ceil(SECTOR_BYTES);
        sectors.any(|sector| self.is_unwritten(sector * SECTOR_BYTES, previous))
    }

    /// Whether the sector at `at` holds zeros, or still its part of the echo of `previous`.
    fn is_unwritten(&self, at: usize, previous: Option<&Batch<'_>>) -> bool {
        let sector = &self.bytes[at..self.bytes.len().min(at + SECTOR_BYTES)];
        let is_echo = |batch: &Batch<'_>| {
            let part =
                batch.label.chunks(SECTOR_BYTES).nth((at - batch.frame.end()) / SECTOR_BYTES);
            part.is_some_and(|part| holds_only(sector, part))
        };
        is_zeros(sector) || previous.is_some_and(is_echo)
    }
}

/// The batch that begins at `start`, from any of its labels. Otherwise a later batch, if any.
fn next_batch<'a>(bytes: &'a [u8], start: usize, place: &Place) -> Option<Batch<'a>> {
    let sectors = (start..bytes.len()).step_by(SECTOR_BYTES);
    let labels = sectors.filter_map(|at| Batch::parse(bytes, at, place));
    let mut batches = labels.filter(|batch| batch.frame.start >= start).peekable();
    let first = batches.peek().copied();
    // A carried echo lies after the head and the tail of the next batch.
    batches.find(|batch| batch.frame.start == start).or(first)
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

/// Whether the sectors hold `content`, and zeros in the rest of the last one.
fn holds_only(sectors: &[u8], content: &[u8]) -> bool {
    sectors.strip_prefix(content).is_some_and(is_zeros)
}

fn is_zeros(sector: &[u8]) -> bool {
    *sector == [0; SECTOR_BYTES][..sector.len()]
}
