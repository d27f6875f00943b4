//! The layout of a batch. Its *label* is on the disk three times: as head, tail and echo. No two of
//! them share a block, and the echo lies outside the batch.
//!
//! ```text
//! write  | batch | echo | zeros up to a whole block |
//! batch  | head | body | tail | echo of the previous batch | zeros up to a whole block |
//! label  magic | sequence u64 | previous checksum u32 | batch offset u32 | directory bytes u32 |
//!        body bytes u32 | previous echo bytes u32 | directory | checksum u32
//! ```
//!
//! Each part begins at a sector. A batch overwrites the previous echo, and so carries it along.

use std::ops::Range;

use quorate_codec::Decoder;
use quorate_disk::SECTOR_BYTES;

use crate::format::{BLOCK_BYTES, ChainLink, Place, as_u32};

const MAGIC: [u8; 8] = *b"QRTMANY\x02";
/// The bytes before the directory.
const FIXED_BYTES: usize = 36;
const CHECKSUM_BYTES: usize = 4;

/// Where the parts of a batch are. All offsets are in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) link: ChainLink,
    pub(super) start: usize,
    pub(super) directory_bytes: usize,
    pub(super) body_bytes: usize,
    /// The length of the previous batch's echo; 0 in the first batch of a segment.
    pub(super) carried_bytes: usize,
}

/// A batch with an intact label.
#[derive(Clone, Copy)]
pub(super) struct Batch<'a> {
    pub(super) frame: Frame,
    /// That label, without the zeros that fill its last sector.
    pub(super) label: &'a [u8],
    /// The link of the batch after it.
    pub(super) next: ChainLink,
}

impl Frame {
    pub(super) fn head(&self) -> Range<usize> {
        self.start..self.start + FIXED_BYTES + self.directory_bytes + CHECKSUM_BYTES
    }

    pub(super) fn body(&self) -> Range<usize> {
        let start = self.head().end.next_multiple_of(SECTOR_BYTES);
        start..start + self.body_bytes
    }

    pub(super) fn tail(&self) -> Range<usize> {
        let after_head = self.head().end.next_multiple_of(BLOCK_BYTES);
        let start = self.body().end.next_multiple_of(SECTOR_BYTES).max(after_head);
        start..start + self.head().len()
    }

    /// Where the echo of the previous batch is.
    pub(super) fn carried(&self) -> Range<usize> {
        let start = self.tail().end.next_multiple_of(SECTOR_BYTES);
        start..start + self.carried_bytes
    }

    /// Where the next batch begins.
    pub(super) fn end(&self) -> usize {
        self.carried().end.next_multiple_of(BLOCK_BYTES)
    }

    /// Where the echo is while the batch is the last of its segment.
    pub(super) fn echo(&self) -> Range<usize> {
        self.end()..self.end() + self.head().len()
    }

    /// Where the write of the batch and its echo ends.
    pub(super) fn write_end(&self) -> usize {
        self.echo().end.next_multiple_of(BLOCK_BYTES)
    }

    /// Returns the label of the batch, and the link of the batch after it.
    pub(super) fn label(&self, place: &Place, directory: &[u8]) -> (Vec<u8>, ChainLink) {
        let ChainLink { sequence, previous } = self.link;
        let mut label = Vec::with_capacity(self.head().len());
        label.extend_from_slice(&MAGIC);
        label.extend_from_slice(&sequence.to_le_bytes());
        label.extend_from_slice(&previous.to_le_bytes());
        for number in [self.start, self.directory_bytes, self.body_bytes, self.carried_bytes] {
            label.extend_from_slice(&as_u32(number).to_le_bytes());
        }
        label.extend_from_slice(directory);
        let next = self.next_link(place, &label);
        label.extend_from_slice(&next.previous.to_le_bytes());
        (label, next)
    }

    /// Returns the bytes of the batch and its echo.
    pub(super) fn encode(&self, label: &[u8], body: &[u8], carried: &[u8]) -> Vec<u8> {
        let mut out = vec![0; self.write_end() - self.start];
        for (part, bytes) in [
            (self.head(), label),
            (self.body(), body),
            (self.tail(), label),
            (self.carried(), carried),
            (self.echo(), label),
        ] {
            out[part.start - self.start..part.end - self.start].copy_from_slice(bytes);
        }
        out
    }

    /// The frame that a label at `at` claims, if both fit into the segment. Verifies no checksum.
    pub(super) fn claimed(segment: &[u8], at: usize) -> Option<Self> {
        let mut input = Decoder::new(segment.get(at..)?.strip_prefix(&MAGIC)?);
        let link = ChainLink { sequence: input.u64().ok()?, previous: input.u32().ok()? };
        let mut length = || input.count().ok().filter(|&count| count <= segment.len());
        let frame = Self {
            link,
            start: length()?,
            directory_bytes: length()?,
            body_bytes: length()?,
            carried_bytes: length()?,
        };
        (frame.end().max(at + frame.head().len()) <= segment.len()).then_some(frame)
    }

    fn next_link(&self, place: &Place, checked: &[u8]) -> ChainLink {
        let previous = crc32c::crc32c_append(place.checksum(), checked);
        ChainLink { sequence: self.link.sequence.wrapping_add(1), previous }
    }
}

impl<'a> Batch<'a> {
    /// Parses the label at `at`. `None` if it is damaged or belongs to another segment.
    pub(super) fn parse(segment: &'a [u8], at: usize, place: &Place) -> Option<Self> {
        let frame = Frame::claimed(segment, at)?;
        let label = &segment[at..][..frame.head().len()];
        let (checked, checksum) = label.split_last_chunk()?;
        let next = frame.next_link(place, checked);
        (next.previous == u32::from_le_bytes(*checksum)).then_some(Self { frame, label, next })
    }

    pub(super) fn directory(&self) -> &'a [u8] {
        &self.label[FIXED_BYTES..][..self.frame.directory_bytes]
    }
}
