//! Sends and receives snapshots, one block at a time.

use quorate_disk::OpenOptions;
use quorate_raft::SnapshotMeta;
use quorate_replica::repair::Mender as _;
use quorate_replica::{SnapshotReader, SnapshotSink, SnapshotSource};

use super::blocks::Blocks;
use super::kind::Received;
use super::{Latest, MachineError, Snapshots, Staged};
use crate::machine::Machine;
use crate::replicated::Replicated;

struct Sending<M: Machine> {
    snapshots: Snapshots<M>,
    blocks: Blocks,
    meta: SnapshotMeta,
    bytes: u64,
}

struct Receiving<M: Machine> {
    snapshots: Snapshots<M>,
    received: Received,
}

impl<M: Machine> SnapshotSource<Replicated<M>> for Snapshots<M> {
    fn open(&self) -> Result<Box<dyn SnapshotReader<Replicated<M>>>, MachineError> {
        // Held until the file is open, because a later snapshot removes it. A transfer that its receiver has
        // asked for reports no error to the mender, so this call does that itself.
        let latest = self.latest();
        let Latest::File { path, meta, .. } = &*latest else {
            if self.kind().is_on_disk() && matches!(*latest, Latest::None) {
                self.want();
            }
            return Err(MachineError::Missing { directory: self.0.place.directory.clone() });
        };
        let file = match self.0.place.disk.open(path, OpenOptions::ReadOnly) {
            Ok(file) => file,
            Err(error) => {
                let error = error.into();
                drop(latest);
                self.covers(&error);
                return Err(error);
            }
        };
        let blocks = Blocks { file, path: path.clone(), index: meta.last.index };
        let (snapshots, bytes) = (self.clone(), self.latest_bytes());
        Ok(Box::new(Sending { snapshots, blocks, meta: meta.clone(), bytes }))
    }

    fn receive(
        &self,
        meta: &SnapshotMeta,
    ) -> Result<Box<dyn SnapshotSink<Replicated<M>>>, MachineError> {
        let (blocks, file) = self.create(meta.last.index)?;
        let received = Received { blocks, file, meta: meta.clone() };
        Ok(Box::new(Receiving { snapshots: self.clone(), received }))
    }
}

impl<M: Machine> SnapshotReader<Replicated<M>> for Sending<M> {
    fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    fn bytes_estimate(&self) -> u64 {
        self.bytes
    }

    fn chunk(&mut self, number: u64) -> Result<Option<Vec<u8>>, MachineError> {
        self.snapshots.note_reader(self.blocks.index);
        self.blocks.read(number)
    }
}

impl<M: Machine> SnapshotSink<Replicated<M>> for Receiving<M> {
    fn write(&mut self, number: u64, bytes: &[u8]) -> Result<(), MachineError> {
        self.received.blocks.write_received(number, bytes)
    }

    fn finish(self: Box<Self>) -> Result<Staged<M>, MachineError> {
        self.snapshots.kind().stage(&self.snapshots, self.received)
    }
}
