//! Sends and receives snapshots, one block at a time.

use quorate_disk::OpenOptions;
use quorate_raft::SnapshotMeta;
use quorate_replica::{SnapshotReader, SnapshotSink, SnapshotSource};

use super::blocks::{BlockReader, Blocks};
use super::{Disposable, Latest, MachineError, RECEIVED, Snapshots, Staged};
use crate::machine::StateMachine;
use crate::replicated::Replicated;

struct Sending {
    blocks: Blocks,
    meta: SnapshotMeta,
    bytes: u64,
}

struct Receiving<M> {
    snapshots: Snapshots<M>,
    blocks: Blocks,
    file: Disposable,
    meta: SnapshotMeta,
}

impl<M: StateMachine> SnapshotSource<Replicated<M>> for Snapshots<M> {
    fn open(&self) -> Result<Box<dyn SnapshotReader<Replicated<M>>>, MachineError> {
        // Held until the file is open, because a later snapshot removes it.
        let latest = self.latest();
        let Latest::File { path, meta, .. } = &*latest else {
            return Err(MachineError::Missing { directory: self.0.place.directory.clone() });
        };
        let file = self.0.place.disk.open(path, OpenOptions::ReadOnly)?;
        let blocks = Blocks { file, path: path.clone(), index: meta.last.index };
        Ok(Box::new(Sending { blocks, meta: meta.clone(), bytes: self.latest_bytes() }))
    }

    fn receive(
        &self,
        meta: &SnapshotMeta,
    ) -> Result<Box<dyn SnapshotSink<Replicated<M>>>, MachineError> {
        let (blocks, file) = self.create(meta.last.index)?;
        Ok(Box::new(Receiving { snapshots: self.clone(), blocks, file, meta: meta.clone() }))
    }
}

impl<M: StateMachine> SnapshotReader<Replicated<M>> for Sending {
    fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    fn bytes_estimate(&self) -> u64 {
        self.bytes
    }

    fn chunk(&mut self, number: u64) -> Result<Option<Vec<u8>>, MachineError> {
        self.blocks.read(number)
    }
}

impl<M: StateMachine> SnapshotSink<Replicated<M>> for Receiving<M> {
    fn write(&mut self, number: u64, bytes: &[u8]) -> Result<(), MachineError> {
        self.blocks.write_received(number, bytes)
    }

    fn finish(self: Box<Self>) -> Result<Staged<M>, MachineError> {
        let Self { snapshots, mut blocks, mut file, meta } = *self;
        let mut input = BlockReader::new(&blocks);
        let header = snapshots.read_header(&blocks, &mut input)?;
        if header.meta != meta {
            return Err(blocks.damaged());
        }
        let state = snapshots.restore(&blocks, input, header, &snapshots.0.is_abandoned)?;
        snapshots.publish(&mut blocks, &mut file, RECEIVED)?;
        Ok(Staged { state, meta, file })
    }
}
