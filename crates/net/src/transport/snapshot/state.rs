//! The ends of a snapshot transfer, which the member provides.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use quorate_raft::Envelope;
use thiserror::Error;

/// A consistent state on its way out, in numbered chunks. All calls come from one thread at a time,
/// and may take as long as a disk takes.
pub trait OutgoingSnapshot: Send + 'static {
    /// Fixes which state it is. Called once, first.
    ///
    /// # Errors
    /// There is none to be had.
    fn open(&mut self) -> Result<SnapshotOffer, SnapshotFailed>;

    /// The chunk of this number, from 0 on, or `None` after the last. The same number always gives
    /// the same bytes; numbers mostly rise by one, and go back where a connection broke.
    ///
    /// # Errors
    /// It cannot be read.
    fn chunk(&mut self, number: u64) -> Result<Option<Bytes>, SnapshotFailed>;

    /// Says during the transfer whether clients wait for it. By default they never do.
    fn urgency(&self) -> Urgency {
        Urgency::default()
    }
}

/// Whether clients wait for a transfer. Its rate is limited for their sake, so then it is not. Clones
/// share the value.
#[derive(Clone, Debug, Default)]
pub struct Urgency(Arc<AtomicBool>);

impl Urgency {
    pub fn set(&self, is_urgent: bool) {
        self.0.store(is_urgent, Ordering::Relaxed);
    }

    /// Whether a transfer, or any other clone, still has it.
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// What is offered to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotOffer {
    /// The `InstallSnapshot` for the receiver's core.
    pub announcement: Envelope,
    /// About how long all chunks are together; for people to read.
    pub bytes_estimate: u64,
}

/// A state that is being taken in. Dropped without [`IncomingSnapshot::finish`] it leaves nothing
/// behind. All calls come from one thread at a time, and may take as long as a disk takes.
pub trait IncomingSnapshot: Send + 'static {
    /// Takes the next chunk. They come in order, from 0 on, each once.
    ///
    /// # Errors
    /// It makes no sense, or cannot be written. Nothing more is asked of it then.
    fn write(&mut self, number: u64, chunk: Bytes) -> Result<(), SnapshotFailed>;

    /// That was the last one: makes the state ready to be installed and tells the core of it.
    ///
    /// # Errors
    /// It is not whole, or cannot be written.
    fn finish(self: Box<Self>) -> Result<(), SnapshotFailed>;
}

/// What a member makes of an offer.
pub enum Admission {
    /// It wants the state, and this takes it.
    Wanted(Box<dyn IncomingSnapshot>),
    /// It has that much already, or the offer comes from a leader that is none any more.
    Unwanted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The peer has that state, or a later one.
    Delivered,
    /// The peer may lack it.
    Failed,
}

/// Reading or writing the state failed on this member. The host that returns this has reported why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the snapshot transfer failed")]
pub struct SnapshotFailed;
