//! A file that is filled in one go, and synced once at the end.
//!
//! The engine writes the pages of a commit one by one, in no order, and then waits for the disk. A
//! file without its final name is never opened after a crash, so these waits protect nothing. Here,
//! neighbouring pages become one write, and the disk works while the next commit is prepared.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use quorate_disk::{DiskError, File};

use crate::lock;

/// Gathered bytes after which they are written, even within a commit.
const GATHERED_BYTES_MAX: usize = 8 << 20;
/// Written bytes after which the disk is asked to begin with them.
const WRITEBACK_BYTES: usize = 8 << 20;

/// A file that only [`finish`](Self::finish) makes durable. Writes must be within its length, as
/// the engine's are. Their errors can surface in later calls.
#[derive(Clone)]
pub(super) struct BulkFile(Arc<Mutex<Gathered>>);

struct Gathered {
    file: Box<dyn File>,
    /// The offset of each waiting write, and its place in `bytes`. No two overlap.
    writes: BTreeMap<u64, Range<usize>>,
    bytes: Vec<u8>,
    /// Room for joining neighbours.
    run: Vec<u8>,
    bytes_since_writeback: usize,
}

impl BulkFile {
    pub(super) fn new(file: Box<dyn File>) -> Self {
        Self(Arc::new(Mutex::new(Gathered {
            file,
            writes: BTreeMap::new(),
            bytes: Vec::new(),
            run: Vec::new(),
            bytes_since_writeback: 0,
        })))
    }

    /// Makes all writes durable.
    pub(super) fn finish(&self) -> Result<(), DiskError> {
        let mut gathered = lock(&self.0);
        gathered.write_out()?;
        gathered.file.sync()
    }
}

impl Gathered {
    fn overlaps(&self, offset: u64, bytes: usize) -> bool {
        let nearest = self.writes.range(..offset + bytes as u64).next_back();
        nearest.is_some_and(|(start, place)| start + place.len() as u64 > offset)
    }

    fn write_out(&mut self) -> Result<(), DiskError> {
        let mut writes = std::mem::take(&mut self.writes).into_iter().peekable();
        while let Some(&(start, _)) = writes.peek() {
            self.run.clear();
            while let Some((_, place)) =
                writes.next_if(|(offset, _)| *offset == start + self.run.len() as u64)
            {
                self.run.extend_from_slice(&self.bytes[place]);
            }
            self.file.write_at(start, &self.run)?;
        }
        self.bytes_since_writeback += self.bytes.len();
        self.bytes.clear();
        if self.bytes_since_writeback >= WRITEBACK_BYTES {
            self.bytes_since_writeback = 0;
            self.file.begin_writeback()?;
        }
        Ok(())
    }
}

impl File for BulkFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let mut gathered = lock(&self.0);
        if gathered.overlaps(offset, buffer.len()) {
            gathered.write_out()?;
        }
        gathered.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let mut gathered = lock(&self.0);
        if gathered.bytes.len() >= GATHERED_BYTES_MAX
            || gathered.overlaps(offset, bytes.len().max(1))
        {
            gathered.write_out()?;
        }
        let start = gathered.bytes.len();
        gathered.bytes.extend_from_slice(bytes);
        gathered.writes.insert(offset, start..start + bytes.len());
        Ok(())
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write_at(offset, bytes)?;
        self.sync()
    }

    fn sync(&self) -> Result<(), DiskError> {
        lock(&self.0).write_out()
    }

    fn set_length(&self, bytes: u64) -> Result<(), DiskError> {
        let mut gathered = lock(&self.0);
        gathered.write_out()?;
        gathered.file.set_length(bytes)
    }

    fn length(&self) -> Result<u64, DiskError> {
        lock(&self.0).file.length()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_disk::{Disk, MemoryDisk, OpenOptions};

    use super::*;

    fn file(disk: &MemoryDisk) -> BulkFile {
        let file = BulkFile::new(disk.open(Path::new("file"), OpenOptions::Create).unwrap());
        file.set_length(8).unwrap();
        file
    }

    #[test]
    fn a_read_sees_overlapping_writes_in_their_order() {
        let file = file(&MemoryDisk::new(1));
        for (offset, bytes) in [(2, "aaa"), (7, "b"), (0, "ccc"), (4, "d"), (4, "e")] {
            file.write_at(offset, bytes.as_bytes()).unwrap();
        }
        let mut bytes = [1; 8];
        file.read_at(0, &mut bytes).unwrap();
        assert_eq!(&bytes, b"cccae\0\0b");
    }

    #[test]
    fn neighbours_become_one_write() {
        let disk = MemoryDisk::new(1);
        let file = file(&disk);
        let before = disk.operations();
        for offset in [4, 0, 6, 2] {
            file.write_at(offset, b"ab").unwrap();
        }
        file.sync().unwrap();
        assert_eq!(disk.operations() - before, 1);
    }
}
