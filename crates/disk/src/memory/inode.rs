//! The content of one file, on the disk and in the cache above it. The two share equal blocks, also
//! with forks of the disk, and blocks of zeros take no memory. Copying would otherwise take most of a
//! simulation's time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::SECTOR_BYTES;

/// Some sectors of a block, one bit each.
type Mask = u8;

const BLOCK_SECTORS: usize = Mask::BITS as usize;
const BLOCK_BYTES: usize = BLOCK_SECTORS * SECTOR_BYTES;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// The bytes of a file. After its end, the last block has zeros.
#[derive(Clone, Debug, Default)]
struct Content {
    blocks: Vec<Option<Arc<[u8]>>>,
    length: usize,
}

/// Invariants:
/// - If a sector is not in `dirty`, a crash leaves what `durable` holds, even if a failed sync made
///   the two differ.
/// - The lengths differ only while `length_dirty`.
#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    /// The content that readers see.
    current: Content,
    /// The content on the disk.
    durable: Content,
    /// By block, the sectors of which a crash may leave either version.
    dirty: BTreeMap<usize, Mask>,
    pub(super) length_dirty: bool,
    pub(super) handles: u32,
}

impl Content {
    fn block(&self, number: usize) -> &[u8] {
        self.blocks[number].as_deref().unwrap_or(&ZEROS)
    }

    fn block_mut(&mut self, number: usize) -> &mut [u8] {
        Arc::make_mut(self.blocks[number].get_or_insert_with(|| ZEROS[..].into()))
    }

    fn resize(&mut self, length: usize) {
        self.blocks.resize(length.div_ceil(BLOCK_BYTES), None);
        if length < self.length && !length.is_multiple_of(BLOCK_BYTES) {
            self.block_mut(length / BLOCK_BYTES)[length % BLOCK_BYTES..].fill(0);
        }
        self.length = length;
    }

    /// Copies these sectors of a block, as far as both files have them.
    fn copy_from(&mut self, other: &Self, block: usize, mask: Mask) {
        let common = self.length.min(other.length).saturating_sub(block * BLOCK_BYTES);
        if mask == Mask::MAX && common >= BLOCK_BYTES {
            return self.blocks[block].clone_from(&other.blocks[block]);
        }
        for start in bits(mask).map(|bit| bit * SECTOR_BYTES).filter(|&start| start < common) {
            let part = start..common.min(start + SECTOR_BYTES);
            self.block_mut(block)[part.clone()].copy_from_slice(&other.block(block)[part]);
        }
    }
}

impl Inode {
    pub(super) fn length(&self) -> u64 {
        self.current.length as u64
    }

    pub(super) fn read(&self, offset: u64, mut buffer: &mut [u8]) -> usize {
        let start = usize_of(offset.min(self.length()));
        let count = buffer.len().min(self.current.length - start);
        for (block, part) in parts(start, count) {
            let (piece, rest) = buffer.split_at_mut(part.len());
            piece.copy_from_slice(&self.current.block(block)[part]);
            buffer = rest;
        }
        count
    }

    pub(super) fn write(&mut self, offset: u64, mut bytes: &[u8]) {
        self.set_length(self.length().max(offset + bytes.len() as u64));
        for (block, part) in parts(usize_of(offset), bytes.len()) {
            *self.dirty.entry(block).or_default() |= mask_of(&part);
            let (piece, rest) = bytes.split_at(part.len());
            if piece.len() == BLOCK_BYTES {
                self.current.blocks[block] = (*piece != ZEROS).then(|| piece.into());
            } else {
                self.current.block_mut(block)[part].copy_from_slice(piece);
            }
            bytes = rest;
        }
    }

    pub(super) fn set_length(&mut self, bytes: u64) {
        let length = usize_of(bytes);
        // If the file grows again, these sectors are zeros, but until a sync a crash may bring back
        // their old content.
        for (block, part) in parts(length, self.current.length.saturating_sub(length)) {
            *self.dirty.entry(block).or_default() |= mask_of(&part);
        }
        self.length_dirty |= length != self.current.length;
        self.current.resize(length);
    }

    pub(super) fn flip_bit(&mut self, offset: usize, bit: u8) {
        for content in [&mut self.current, &mut self.durable] {
            if offset < content.length {
                content.block_mut(offset / BLOCK_BYTES)[offset % BLOCK_BYTES] ^= 1 << (bit % 8);
            }
        }
    }

    /// The unsynced sectors, in order.
    pub(super) fn dirty_sectors(&self) -> impl Iterator<Item = u64> {
        let sectors = |(&block, &mask)| bits(mask).map(move |bit| sector_at(block, bit));
        self.dirty.iter().flat_map(sectors)
    }

    pub(super) fn settle_length(&mut self) {
        self.durable.resize(self.current.length);
        self.length_dirty = false;
    }

    /// Marks a sector as clean, whether it has reached the disk or not.
    pub(super) fn settle_sector(&mut self, sector: u64, has_arrived: bool) {
        let sector = usize_of(sector);
        self.settle(sector / BLOCK_SECTORS, 1 << (sector % BLOCK_SECTORS), has_arrived);
    }

    /// Makes the length durable, and the sectors that contain these bytes.
    pub(super) fn settle_bytes(&mut self, offset: u64, count: usize) {
        self.settle_length();
        for (block, part) in parts(usize_of(offset), count) {
            self.settle(block, mask_of(&part), true);
        }
    }

    pub(super) fn settle_all(&mut self) {
        self.settle_length();
        for (block, mask) in std::mem::take(&mut self.dirty) {
            self.settle(block, mask, true);
        }
    }

    fn settle(&mut self, block: usize, mask: Mask, has_arrived: bool) {
        let left = self.dirty.remove(&block).unwrap_or(0) & !mask;
        if left != 0 {
            self.dirty.insert(block, left);
        }
        if has_arrived {
            self.durable.copy_from(&self.current, block, mask);
        }
    }

    /// Reads clean sectors from the disk again, which may have lost them in a failed write or sync.
    pub(super) fn evict(&mut self) {
        for block in 0..self.current.blocks.len() {
            self.current.copy_from(&self.durable, block, !self.dirty.get(&block).unwrap_or(&0));
        }
    }

    pub(super) fn crash(&mut self, sectors_kept: &[u64], length_kept: bool) {
        if length_kept {
            self.settle_length();
        }
        self.dirty.clear();
        for &sector in sectors_kept {
            self.settle_sector(sector, true);
        }
        self.current = self.durable.clone();
        self.length_dirty = false;
    }
}

/// Splits `count` bytes from `start` on: each block, with the range in it.
fn parts(start: usize, count: usize) -> impl Iterator<Item = (usize, Range<usize>)> {
    let end = if count == 0 { 0 } else { start + count };
    (start / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES)).map(move |block| {
        let first = block * BLOCK_BYTES;
        (block, start.saturating_sub(first)..BLOCK_BYTES.min(end - first))
    })
}

/// The sectors that contain this part of a block.
fn mask_of(part: &Range<usize>) -> Mask {
    (part.start / SECTOR_BYTES..part.end.div_ceil(SECTOR_BYTES)).map(|bit| 1 << bit).sum()
}

fn bits(mask: Mask) -> impl Iterator<Item = usize> {
    (0..BLOCK_SECTORS).filter(move |bit| mask >> bit & 1 == 1)
}

fn sector_at(block: usize, bit: usize) -> u64 {
    (block * BLOCK_SECTORS + bit) as u64
}

pub(super) fn usize_of(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a file in memory is addressable")
}
