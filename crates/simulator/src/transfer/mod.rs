//! Simulates snapshots between members, as the server sends them: on connections of their own,
//! chunk by chunk, resumed after a connection breaks. `SnapshotIntake` decides for the receiver,
//! here as in the server.
//!
//! Connections break, either side dies, the sender loses leadership, another leader's snapshot
//! replaces the first, and the receiver no longer needs what it has staged.

mod receiving;
mod sending;

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_raft::{Envelope, Message, SnapshotMeta};
use quorate_replica::{SnapshotReader, SnapshotSink, StateMachine, TransferId};

use crate::member::StagedOf;
use crate::schedule::Place;
use crate::workload::Workload;

/// A part that a sender transmits.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    /// Names the snapshot and the transfer.
    Offer { transfer: u64, announcement: Envelope },
    /// A chunk of the snapshot.
    Chunk { number: u64, bytes: Arc<[u8]> },
    /// Ends the snapshot, which has this many chunks.
    End { chunks: u64 },
}

/// A receiver's answer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reply {
    /// Send this chunk next.
    Wants(u64),
    /// The snapshot is not needed, or another one is being received.
    Refused,
    /// The transfer has ended, and the snapshot was staged or not.
    Done { delivered: bool },
}

/// A whole snapshot.
#[derive(PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) meta: SnapshotMeta,
    pub(crate) chunks: Vec<Vec<u8>>,
}

impl State {
    /// Reads a machine's durable state. `None` if it has no snapshots, or this one is not wanted.
    pub(crate) fn of<M: StateMachine>(
        machine: &M,
        is_wanted: impl FnOnce(&SnapshotMeta) -> bool,
    ) -> Result<Option<Self>, M::Error> {
        let Some(source) = machine.snapshot_source() else { return Ok(None) };
        let mut reader = source.open()?;
        if !is_wanted(reader.meta()) {
            return Ok(None);
        }
        let chunks = (0..).map_while(|number| reader.chunk(number).transpose());
        let chunks = chunks.collect::<Result<_, _>>()?;
        Ok(Some(Self { meta: reader.meta().clone(), chunks }))
    }
}

/// The snapshot that a message announces.
pub(crate) fn snapshot_of(announcement: &Envelope) -> &SnapshotMeta {
    match &announcement.message {
        Message::InstallSnapshot { snapshot } => snapshot,
        other => panic!("{other:?} announces no snapshot"),
    }
}

/// A snapshot that a member sends.
pub(crate) struct Sending<W: Workload> {
    transfer: u64,
    reader: Option<Box<dyn SnapshotReader<W::Machine>>>,
    /// The latest connection, or 0. Replies on others are late.
    connection: u64,
    /// Connections since the last progress.
    connections: u32,
    announcement: Option<Envelope>,
}

/// A snapshot that a member receives.
pub(crate) struct Receiving<W: Workload> {
    from: Place,
    id: TransferId,
    announcement: Envelope,
    sink: Option<Box<dyn SnapshotSink<W::Machine>>>,
    /// Parts that have arrived and were not written yet.
    waiting: VecDeque<Part>,
    /// The snapshot, if it was staged while the process died, and therefore not reported.
    finished: Option<StagedOf<W>>,
}

impl<W: Workload> Receiving<W> {
    /// Writes the part that a crash is about to interrupt.
    pub(crate) fn write_interrupted(&mut self) {
        match (self.waiting.pop_front(), self.sink.take()) {
            (Some(Part::Chunk { number, bytes }), Some(mut sink)) => {
                drop(sink.write(number, &bytes));
                self.sink = Some(sink);
            }
            // Kept, because dropping it would remove it from the disk.
            (Some(Part::End { .. }), Some(sink)) => self.finished = sink.finish().ok(),
            (_, sink) => self.sink = sink,
        }
    }
}
