//! The layout of a batch. Head and tail are equal, and never share a block.
//!
//! ```text
//! batch       | head | body: entries back to back | tail | zeros up to a whole block |
//! head, tail  magic | sequence u64 | previous checksum u32 | batch offset u32 |
//!             directory bytes u32 | body bytes u32 | directory | checksum u32
//! ```
//!
//! Each part begins at a sector.

use std::ops::Range;

use quorate_codec::Decoder;
use quorate_disk::SECTOR_BYTES;

use crate::format::{BLOCK_BYTES, ChainLink, Place, as_u32};

const MAGIC: [u8; 8] = *b"QRTMANY\x02";
/// The bytes before the directory.
const FIXED_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;

/// Where the parts of a batch are. All offsets are in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) link: ChainLink,
    pub(super) start: usize,
    pub(super) directory_bytes: usize,
    pub(super) body_bytes: usize,
}

/// A batch with an intact head or tail.
#[derive(Clone, Copy)]
pub(super) struct Batch<'a> {
    pub(super) frame: Frame,
    /// That head or tail.
    pub(super) copy: &'a [u8],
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

    pub(super) fn end(&self) -> usize {
        self.tail().end.next_multiple_of(BLOCK_BYTES)
    }

    /// Returns the bytes of the batch, and the link of the batch after it.
    pub(super) fn encode(
        &self,
        place: &Place,
        directory: &[u8],
        body: &[u8],
    ) -> (Vec<u8>, ChainLink) {
        let ChainLink { sequence, previous } = self.link;
        let mut copy = [&MAGIC[..], &sequence.to_le_bytes(), &previous.to_le_bytes()].concat();
        for number in [self.start, self.directory_bytes, self.body_bytes] {
            copy.extend_from_slice(&as_u32(number).to_le_bytes());
        }
        copy.extend_from_slice(directory);
        let next = self.next_link(place, &copy);
        copy.extend_from_slice(&next.previous.to_le_bytes());
        let mut out = vec![0; self.end() - self.start];
        for (part, bytes) in [(self.head(), &copy[..]), (self.body(), body), (self.tail(), &copy)] {
            out[part.start - self.start..part.end - self.start].copy_from_slice(bytes);
        }
        (out, next)
    }

    /// The frame that a head or tail at `at` claims, if it fits there. Verifies no checksum.
    pub(super) fn claimed(segment: &[u8], at: usize) -> Option<Self> {
        let mut input = Decoder::new(segment.get(at..)?.strip_prefix(&MAGIC)?);
        let link = ChainLink { sequence: input.u64().ok()?, previous: input.u32().ok()? };
        let mut length = || input.count().ok().filter(|&count| count <= segment.len());
        let frame =
            Self { link, start: length()?, directory_bytes: length()?, body_bytes: length()? };
        let is_in_place = at == frame.start || at == frame.tail().start;
        (is_in_place && frame.end() <= segment.len()).then_some(frame)
    }

    fn next_link(&self, place: &Place, checked: &[u8]) -> ChainLink {
        let previous = crc32c::crc32c_append(place.checksum(), checked);
        ChainLink { sequence: self.link.sequence.wrapping_add(1), previous }
    }
}

impl<'a> Batch<'a> {
    /// Parses the head or tail at `at`. `None` if it is damaged or belongs elsewhere.
    pub(super) fn parse(segment: &'a [u8], at: usize, place: &Place) -> Option<Self> {
        let frame = Frame::claimed(segment, at)?;
        let copy = &segment[at..][..frame.head().len()];
        let (checked, checksum) = copy.split_last_chunk()?;
        let next = frame.next_link(place, checked);
        (next.previous == u32::from_le_bytes(*checksum)).then_some(Self { frame, copy, next })
    }

    pub(super) fn directory(&self) -> &'a [u8] {
        &self.copy[FIXED_BYTES..][..self.frame.directory_bytes]
    }
}
