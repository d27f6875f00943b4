//! Blocks with checksums below the engine. redb verifies its own checksums only when it repairs a
//! file. Otherwise a flipped bit can make it return wrong data, loop or panic. So every block is
//! verified here before redb reads it.
//!
//! ```text
//! stripe   sums | block | block | ... | block         1024 blocks of 4096 bytes
//!
//! sums     "QRTP" | checksum of the second block u32 | ... | of the last
//! ```
//!
//! The checksum of a block covers its number u64, as the engine counts it, and its bytes. A
//! checksum of 0 becomes 1, because 0 means that the block was never written.
//!
//! A block of sums is written separately, just before the sync that makes its blocks durable. That
//! is safe because redb never overwrites blocks that its last commit refers to. So a crash leaves
//! wrong sums only for unused blocks, and the other sums in the same sector are rewritten
//! unchanged.
//!
//! The engine's header, in its first block, is overwritten in place. It fits a sector with its
//! checksum, and a sector is written wholly or not at all:
//!
//! ```text
//! header   320 bytes of redb's | zeros | at 508: checksum u32, of the 508 bytes before it
//! ```

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_disk::{DiskError, File, SECTOR_BYTES};

use super::backend::Failure;
use crate::checksum::checksum;
use crate::error::{Damage, Part};
use crate::lock;
use crate::stripes::{BLOCK_BYTES, STRIPE_BLOCKS, STRIPE_DATA_BLOCKS, place};

const SUMS_MAGIC: [u8; 4] = *b"QRTP";
/// The offset of the header's checksum.
const HEADER_SUM_AT: usize = SECTOR_BYTES - 4;

/// Written bytes after which the file is synced, even within a commit. The log shares the disk, and
/// its next write waits for all that one sync sends there.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

/// A file of verified blocks.
pub(crate) struct Pages {
    file: Arc<dyn File>,
    sums: Mutex<Sums>,
    /// Locked while a block and its sum differ, so that scrubbing does not see that.
    writing: Mutex<()>,
    unsynced_bytes: AtomicUsize,
}

/// The sums that were read or changed so far, at most a thousandth of the file.
#[derive(Default)]
struct Sums {
    stripes: BTreeMap<u64, Box<[u8; BLOCK_BYTES]>>,
    /// Stripes whose sums changed since they were last written.
    changed: BTreeSet<u64>,
    /// By block, whether it was read or written since the file was opened. Other blocks may be unused
    /// and have wrong sums after a crash.
    known: Vec<bool>,
}

impl Sums {
    fn know(&mut self, block: u64) {
        let block = block as usize;
        self.known.resize(self.known.len().max(block + 1), false);
        self.known[block] = true;
    }
}

impl Pages {
    pub(crate) fn new(file: Box<dyn File>) -> Self {
        Self {
            file: Arc::from(file),
            sums: Mutex::default(),
            writing: Mutex::default(),
            unsynced_bytes: AtomicUsize::new(0),
        }
    }

    /// The length that the engine set.
    pub(crate) fn length(&self) -> Result<u64, Failure> {
        let blocks = whole_blocks(self.file.length()?)?;
        Ok((blocks - blocks.div_ceil(STRIPE_BLOCKS)) * BLOCK_BYTES as u64)
    }

    pub(crate) fn occupied(&self) -> Result<u64, DiskError> {
        self.file.occupied()
    }

    /// The length of the file itself.
    pub(crate) fn file_bytes(&self) -> Result<u64, DiskError> {
        self.file.length()
    }

    pub(crate) fn set_length(&self, bytes: u64) -> Result<(), Failure> {
        let blocks = whole_blocks(bytes)?;
        let stripes = blocks.div_ceil(STRIPE_DATA_BLOCKS);
        let _writing = lock(&self.writing);
        let mut sums = self.sums();
        sums.known.truncate(blocks as usize);
        sums.stripes.retain(|stripe, _| *stripe < stripes);
        sums.changed.retain(|stripe| *stripe < stripes);
        Ok(self.file.set_length((blocks + stripes) * BLOCK_BYTES as u64)?)
    }

    pub(crate) fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), Failure> {
        if is_header(offset, out.len()) {
            return self.read_header(out);
        }
        let first = whole_blocks(offset)?;
        let count = whole_blocks(out.len() as u64)?;
        for (block, run) in runs(first, count) {
            let start = bytes_of(block - first);
            let part = &mut out[start..start + bytes_of(run)];
            let read = self.file.read_at(place(block), part)?;
            if read < part.len() {
                return Err(damaged(block + (read / BLOCK_BYTES) as u64, Damage::Short));
            }
            for (number, content) in (block..).zip(part.as_chunks::<BLOCK_BYTES>().0) {
                if self.stored_sum(number)? != sum_of(number, content) {
                    return Err(damaged(number, Damage::Checksum));
                }
                self.sums().know(number);
            }
        }
        Ok(())
    }

    pub(crate) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), Failure> {
        let _writing = lock(&self.writing);
        if is_header(offset, bytes.len()) {
            return self.write_header(bytes);
        }
        let first = whole_blocks(offset)?;
        let count = whole_blocks(bytes.len() as u64)?;
        for (block, run) in runs(first, count) {
            let start = bytes_of(block - first);
            let part = &bytes[start..start + bytes_of(run)];
            if self.unsynced_bytes.fetch_add(part.len(), Ordering::Relaxed) >= UNSYNCED_BYTES_MAX {
                self.unsynced_bytes.store(part.len(), Ordering::Relaxed);
                self.file.sync()?;
            }
            self.file.write_at(place(block), part)?;
            let mut sums = self.sums();
            for (number, content) in (block..).zip(part.as_chunks::<BLOCK_BYTES>().0) {
                let (stripe, at) = sum_place(number);
                let stored = self.stripe(&mut sums, stripe)?;
                stored[at..at + 4].copy_from_slice(&sum_of(number, content).to_le_bytes());
                sums.changed.insert(stripe);
                sums.know(number);
            }
        }
        Ok(())
    }

    /// Writes the changed sums, and then makes everything durable.
    pub(crate) fn sync(&self) -> Result<(), Failure> {
        let mut sums = self.sums();
        let changed = std::mem::take(&mut sums.changed);
        for stripe in changed {
            let block = &sums.stripes[&stripe][..];
            self.file.write_at(stripe * STRIPE_BLOCKS * BLOCK_BYTES as u64, block)?;
        }
        drop(sums);
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        Ok(self.file.sync()?)
    }

    /// Reads a known block and its sum from the file again, since the engine and this type cache them.
    /// Returns the bytes read; `None` after the last known block.
    pub(crate) fn scrub(&self, block: u64) -> Result<Option<usize>, Failure> {
        let _writing = lock(&self.writing);
        if block == 0 {
            return self.read_header(&mut []).map(|()| Some(SECTOR_BYTES));
        }
        let (stripe, at) = sum_place(block);
        let (known, is_written) = {
            let sums = self.sums();
            (sums.known.get(block as usize).copied(), !sums.changed.contains(&stripe))
        };
        if known != Some(true) {
            return Ok(known.map(|_| 0));
        }
        self.read(block * BLOCK_BYTES as u64, &mut [0; BLOCK_BYTES])?;
        let mut sum = [0; 4];
        self.file.read_at(stripe * STRIPE_BLOCKS * BLOCK_BYTES as u64 + at as u64, &mut sum)?;
        if is_written && u32::from_le_bytes(sum) != self.stored_sum(block)? {
            return Err(damaged(block, Damage::Checksum));
        }
        Ok(Some(BLOCK_BYTES))
    }

    fn read_header(&self, out: &mut [u8]) -> Result<(), Failure> {
        let mut sector = [0; SECTOR_BYTES];
        if self.file.read_at(place(0), &mut sector)? < SECTOR_BYTES {
            return Err(damaged(0, Damage::Short));
        }
        let (content, sum) = sector.split_at(HEADER_SUM_AT);
        // Before the first write the header is all zeros, which the engine recognises.
        if sum != checksum(&[content]).to_le_bytes() && sector != [0; SECTOR_BYTES] {
            return Err(damaged(0, Damage::Checksum));
        }
        out.copy_from_slice(&content[..out.len()]);
        Ok(())
    }

    fn write_header(&self, bytes: &[u8]) -> Result<(), Failure> {
        let mut sector = [0; SECTOR_BYTES];
        sector[..bytes.len()].copy_from_slice(bytes);
        let sum = checksum(&[&sector[..HEADER_SUM_AT]]);
        sector[HEADER_SUM_AT..].copy_from_slice(&sum.to_le_bytes());
        Ok(self.file.write_at(place(0), &sector)?)
    }

    fn stored_sum(&self, block: u64) -> Result<u32, Failure> {
        let (stripe, at) = sum_place(block);
        let mut sums = self.sums();
        let stored = self.stripe(&mut sums, stripe)?;
        Ok(u32::from_le_bytes([stored[at], stored[at + 1], stored[at + 2], stored[at + 3]]))
    }

    fn stripe<'s>(
        &self,
        sums: &'s mut Sums,
        stripe: u64,
    ) -> Result<&'s mut [u8; BLOCK_BYTES], DiskError> {
        match sums.stripes.entry(stripe) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => {
                let mut block = Box::new([0; BLOCK_BYTES]);
                // After the end of the file, all sums are 0: never written.
                self.file.read_at(stripe * STRIPE_BLOCKS * BLOCK_BYTES as u64, &mut block[..])?;
                block[..SUMS_MAGIC.len()].copy_from_slice(&SUMS_MAGIC);
                Ok(entry.insert(block))
            }
        }
    }

    fn sums(&self) -> MutexGuard<'_, Sums> {
        lock(&self.sums)
    }
}

fn damaged(block: u64, damage: Damage) -> Failure {
    Failure::Damage(Part::Page(block), damage)
}

/// Whether an access is to the engine's header, not to blocks.
fn is_header(offset: u64, length: usize) -> bool {
    offset == 0 && length <= HEADER_SUM_AT
}

/// The number of blocks in `bytes`. The engine never uses parts of blocks.
fn whole_blocks(bytes: u64) -> Result<u64, Failure> {
    if !bytes.is_multiple_of(BLOCK_BYTES as u64) {
        return Err(Failure::Damage(Part::File, Damage::Field));
    }
    Ok(bytes / BLOCK_BYTES as u64)
}

fn bytes_of(blocks: u64) -> usize {
    usize::try_from(blocks).expect("a buffer in memory is addressable") * BLOCK_BYTES
}

/// The stripe of a block, and the offset of its checksum in the sums.
fn sum_place(block: u64) -> (u64, usize) {
    let within = usize::try_from(block % STRIPE_DATA_BLOCKS).expect("a stripe is short");
    (block / STRIPE_DATA_BLOCKS, (within + 1) * 4)
}

/// Splits a range of blocks at the ends of stripes, so that each run is contiguous in the file.
fn runs(first: u64, count: u64) -> impl Iterator<Item = (u64, u64)> {
    let end = first + count;
    let mut block = first;
    std::iter::from_fn(move || {
        let stripe_end = (block / STRIPE_DATA_BLOCKS + 1) * STRIPE_DATA_BLOCKS;
        let run = (block, stripe_end.min(end) - block);
        block = stripe_end.min(end);
        (run.1 > 0).then_some(run)
    })
}

fn sum_of(block: u64, content: &[u8]) -> u32 {
    checksum(&[&block.to_le_bytes(), content]).max(1)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_disk::{Disk, MemoryDisk, OpenOptions};

    use super::*;

    const BLOCK: u64 = BLOCK_BYTES as u64;

    fn pages(disk: &MemoryDisk) -> Pages {
        Pages::new(disk.open(Path::new("pages"), OpenOptions::Create).unwrap())
    }

    fn content(seed: u8, blocks: usize) -> Vec<u8> {
        (0..blocks * BLOCK_BYTES).map(|at| (at % 251) as u8 ^ seed).collect()
    }

    #[test]
    fn blocks_come_back_across_stripes_and_starts() {
        let disk = MemoryDisk::new(1);
        let file = pages(&disk);
        for length in [1, 1023, 1024, 2046, 2047, 5000] {
            file.set_length(length * BLOCK).unwrap();
            assert_eq!(file.length().unwrap(), length * BLOCK);
        }
        file.write(1020 * BLOCK, &content(3, 8)).unwrap();
        file.write(0, &[7; 320]).unwrap();
        file.sync().unwrap();
        for file in [file, pages(&disk)] {
            let mut bytes = vec![0; 8 * BLOCK_BYTES];
            file.read(1020 * BLOCK, &mut bytes).unwrap();
            assert_eq!(bytes, content(3, 8));
            let mut header = [0; 320];
            file.read(0, &mut header).unwrap();
            assert_eq!(header, [7; 320]);
            for (at, part, damage) in [
                (4 * BLOCK, Part::Page(4), Damage::Checksum),
                (5000 * BLOCK, Part::Page(5000), Damage::Short),
                (BLOCK + 1, Part::File, Damage::Field),
            ] {
                let Err(Failure::Damage(found, why)) = file.read(at, &mut bytes) else {
                    panic!("{at} can be read")
                };
                assert_eq!((found, why.to_string()), (part, damage.to_string()));
            }
        }
    }

    #[test]
    fn a_large_commit_reaches_the_disk_in_pieces() {
        let disk = MemoryDisk::new(1);
        let (file, mebibyte) = (pages(&disk), content(1, 256));
        file.set_length(11 << 20).unwrap();
        file.sync().unwrap();
        disk.fail_sync(0);
        let fails = |number: &u64| file.write(number << 20, &mebibyte).is_err();
        assert_eq!((1..10).find(fails), Some(5));
    }

    #[test]
    fn a_flipped_bit_is_noticed_in_block_sum_and_header_alike() {
        let disk = MemoryDisk::new(1);
        let file = pages(&disk);
        file.set_length(3 * BLOCK).unwrap();
        file.write(0, &[7; 320]).unwrap();
        file.write(BLOCK, &content(1, 2)).unwrap();
        file.sync().unwrap();
        let good = disk.fork();
        for at in (4..8).chain(BLOCK..BLOCK + 512).chain(2 * BLOCK..4 * BLOCK).chain(8..16) {
            let disk = good.fork();
            disk.flip_bit(Path::new("pages"), at, 3).unwrap();
            let file = pages(&disk);
            let (mut header, mut blocks) = ([0; 320], vec![0; 2 * BLOCK_BYTES]);
            let read = file.read(0, &mut header).and_then(|()| file.read(BLOCK, &mut blocks));
            // The sum for the header's block is not used.
            assert_eq!(read.is_err(), at >= 8, "byte {at}");
        }
    }

    #[test]
    fn the_bytes_of_sums_and_header() {
        let disk = MemoryDisk::new(1);
        let file = pages(&disk);
        file.set_length(2 * BLOCK).unwrap();
        file.write(0, &[7; 320]).unwrap();
        file.write(BLOCK, &content(1, 1)).unwrap();
        file.sync().unwrap();
        let raw = disk.open(Path::new("pages"), OpenOptions::ReadOnly).unwrap();
        let mut bytes = vec![0; 3 * BLOCK_BYTES];
        assert_eq!(raw.read_at(0, &mut bytes).unwrap(), bytes.len());
        assert_eq!(&bytes[..4], b"QRTP");
        let number = 1_u64.to_le_bytes();
        let sum = checksum(&[&number, &content(1, 1)]);
        assert_eq!(bytes[4..8], [0; 4]);
        assert_eq!(bytes[8..12], sum.to_le_bytes());
        assert_eq!(bytes[12..BLOCK_BYTES], [0; BLOCK_BYTES - 12]);
        assert_eq!(bytes[BLOCK_BYTES..][..320], [7; 320]);
        let header = &bytes[BLOCK_BYTES..][..508];
        assert_eq!(bytes[BLOCK_BYTES + 508..][..4], checksum(&[header]).to_le_bytes());
        assert_eq!(bytes[2 * BLOCK_BYTES..], content(1, 1));
    }

    #[test]
    fn a_crash_while_others_are_rewritten_leaves_synced_blocks_readable() {
        for seed in 0..32 {
            let disk = MemoryDisk::new(seed);
            let file = pages(&disk);
            disk.sync_directory(Path::new("")).unwrap();
            file.set_length(40 * BLOCK).unwrap();
            file.write(BLOCK, &content(1, 30)).unwrap();
            file.sync().unwrap();
            file.write(11 * BLOCK, &content(2, 10)).unwrap();
            if seed % 2 == 0 {
                disk.fail_sync(0);
                assert!(file.sync().is_err());
            }
            disk.crash();
            let file = pages(&disk);
            let mut bytes = vec![0; 10 * BLOCK_BYTES];
            for first in [1, 21] {
                file.read(first * BLOCK, &mut bytes).unwrap();
                assert_eq!(bytes, content(1, 30)[bytes_of(first - 1)..][..bytes.len()]);
            }
        }
    }
}
