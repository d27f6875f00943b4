//! Cuts a snapshot into blocks, each followed by its checksum. A block is also a chunk on the way to
//! a peer. All blocks are full except the last, which may be empty, so a file cannot lose its end
//! unnoticed. The checksum covers the snapshot's index and the block's number too.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use quorate_disk::File;
use quorate_raft::LogIndex;

use super::MachineError;
use super::abandonable::Abandonable;

const PAYLOAD_BYTES: usize = 256 << 10;
const CHECKSUM_BYTES: usize = 4;
const BLOCK_BYTES: usize = PAYLOAD_BYTES + CHECKSUM_BYTES;
/// Blocks between two syncs. One long sync at the end would delay the writes of the log.
const BLOCKS_PER_SYNC: u64 = 16;

/// An open snapshot.
pub(crate) struct Blocks {
    pub(super) file: Box<dyn File>,
    pub(super) path: PathBuf,
    /// The last entry in the snapshot.
    pub(super) index: LogIndex,
}

impl Blocks {
    /// Returns a verified block with its checksum; `None` after the last one.
    pub(super) fn read(&self, number: u64) -> Result<Option<Vec<u8>>, MachineError> {
        let offset = number.saturating_mul(BLOCK_BYTES as u64);
        let Some(left) = self.file.length()?.checked_sub(offset) else { return Ok(None) };
        let mut block = vec![0; left.min(BLOCK_BYTES as u64) as usize];
        self.file.read_at(offset, &mut block)?;
        self.verify(number, &block)?;
        Ok(Some(block))
    }

    /// Stores a block of a peer.
    pub(super) fn write_received(&self, number: u64, block: &[u8]) -> Result<(), MachineError> {
        self.verify(number, block)?;
        self.write(number, block)
    }

    fn write(&self, number: u64, block: &[u8]) -> Result<(), MachineError> {
        self.file.write_at(number * BLOCK_BYTES as u64, block)?;
        if (number + 1).is_multiple_of(BLOCKS_PER_SYNC) {
            self.file.sync()?;
        }
        Ok(())
    }

    fn verify(&self, number: u64, block: &[u8]) -> Result<(), MachineError> {
        let is_intact = block.split_last_chunk().is_some_and(|(payload, checksum)| {
            payload.len() <= PAYLOAD_BYTES && *checksum == self.checksum(number, payload)
        });
        if is_intact { Ok(()) } else { Err(self.damaged()) }
    }

    fn checksum(&self, number: u64, payload: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let place = [self.index.0.to_le_bytes(), number.to_le_bytes()];
        crc32c::crc32c_append(crc32c::crc32c(place.as_flattened()), payload).to_le_bytes()
    }

    pub(super) fn damaged(&self) -> MachineError {
        MachineError::Damaged { file: self.path.clone() }
    }
}

/// Writes blocks.
pub(super) struct BlockWriter<'a> {
    blocks: &'a Blocks,
    number: u64,
    block: Vec<u8>,
    /// Kept here, because the program's code between us may change or ignore an error.
    pub(super) failure: Option<MachineError>,
}

impl<'a> BlockWriter<'a> {
    pub(super) fn new(blocks: &'a Blocks) -> Self {
        Self { blocks, number: 0, block: Vec::new(), failure: None }
    }

    /// Writes the last block. Does not sync.
    pub(super) fn finish(mut self) -> Result<(), MachineError> {
        self.end_block();
        self.failure.map_or(Ok(()), Err)
    }

    fn end_block(&mut self) {
        if self.failure.is_none() {
            self.block.extend(self.blocks.checksum(self.number, &self.block));
            self.failure = self.blocks.write(self.number, &self.block).err();
        }
        self.block.clear();
        self.number += 1;
    }
}

impl Write for BlockWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(PAYLOAD_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..count]);
        if self.block.len() == PAYLOAD_BYTES {
            self.end_block();
        }
        self.failure.as_ref().map_or(Ok(count), |error| Err(io::Error::other(error.to_string())))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the payload of all blocks. It returns no byte before its checksum is verified.
pub(super) struct BlockReader<'a> {
    blocks: &'a Blocks,
    number: u64,
    payload: io::Cursor<Vec<u8>>,
    /// As in [`BlockWriter`].
    pub(super) failure: Option<MachineError>,
}

impl<'a> BlockReader<'a> {
    pub(super) fn new(blocks: &'a Blocks) -> Self {
        Self { blocks, number: 0, payload: io::Cursor::default(), failure: None }
    }

    /// Lets the program read the remaining bytes.
    pub(super) fn feed(
        mut self,
        is_abandoned: &AtomicBool,
        read: impl FnOnce(&mut dyn Read) -> io::Result<()>,
    ) -> Result<(), MachineError> {
        let mut guarded = Abandonable { stream: &mut self, is_abandoned };
        // What the program leaves unread must be intact too: peers will get it.
        let restored = read(&mut guarded).and_then(|()| io::copy(&mut guarded, &mut io::sink()));
        guarded.check()?;
        self.failure.map_or(Ok(()), Err)?;
        let file = self.blocks.path.clone();
        restored.map(drop).map_err(|error| MachineError::Restore { file, error })
    }
}

impl Read for BlockReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.payload.position() == self.payload.get_ref().len() as u64 {
            let block = self.blocks.read(self.number);
            let block =
                block.map_err(|it| io::Error::other(self.failure.insert(it).to_string()))?;
            let Some(mut block) = block else { return Ok(0) };
            block.truncate(block.len() - CHECKSUM_BYTES);
            (self.payload, self.number) = (io::Cursor::new(block), self.number + 1);
        }
        self.payload.read(buffer)
    }
}
