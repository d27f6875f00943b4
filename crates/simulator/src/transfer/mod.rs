//! Simulates snapshots between members, as the server sends them: on connections of their own,
//! chunk by chunk, resumed after a connection breaks. `SnapshotIntake` decides for the receiver,
//! here as in the server.
//!
//! Connections break, either side dies, the sender loses leadership, another leader's snapshot
//! replaces the first, and the receiver no longer needs what it has staged.

mod receiving;
mod sending;

use std::sync::Arc;

use quorate_raft::{Envelope, Message, SnapshotMeta};
use quorate_replica::StateMachine;

pub(crate) use receiving::Receiving;
pub(crate) use sending::Sending;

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
