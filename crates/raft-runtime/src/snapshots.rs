//! Connects the transport's snapshots, which are numbered chunks of bytes, with those of the state
//! machine. The transfers run on threads of the transport.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_net::transport::{
    IncomingSnapshot, OutgoingSnapshot, SnapshotFailed, SnapshotOffer, Urgency,
};
use quorate_raft::{Envelope, GroupId, Message, Node, NodeId, SnapshotMeta, Term};
use quorate_replica::{Event, SnapshotReader, SnapshotSink};

use super::config::HostedMachine;
use super::input::{Input, StagedState};
use super::shared::{Shared, SharedSnapshotSource};

/// A snapshot being sent to a peer.
pub(super) struct Outgoing<M: HostedMachine> {
    pub(super) shared: Arc<Shared<M>>,
    pub(super) source: SharedSnapshotSource<M>,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// The leader's term. `None` for a repair, which gets the member's term once the state is fixed.
    pub(super) term: Option<Term>,
    pub(super) urgency: Urgency,
    pub(super) reader: Option<Box<dyn SnapshotReader<M>>>,
}

/// Tells the transfers of a leader whether the quorum needs their receivers.
#[derive(Default)]
pub(super) struct Urgencies(BTreeMap<NodeId, Urgency>);

impl Urgencies {
    /// A repeated request continues the transfer under way, so all transfers to a peer share it.
    pub(super) fn of(&mut self, peer: NodeId) -> Urgency {
        self.0.entry(peer).or_default().clone()
    }

    /// Call it after each batch of events.
    pub(super) fn review(&mut self, node: &Node) {
        if !self.0.is_empty() {
            self.0.retain(|&peer, urgency| {
                urgency.set(node.quorum_needs(peer));
                urgency.is_shared()
            });
        }
    }
}

/// A snapshot being received. It uses the disk from the first chunk on.
pub(super) struct Incoming<M: HostedMachine> {
    pub(super) shared: Arc<Shared<M>>,
    pub(super) source: SharedSnapshotSource<M>,
    pub(super) announcement: Envelope,
    pub(super) meta: SnapshotMeta,
    pub(super) sink: Option<Box<dyn SnapshotSink<M>>>,
}

impl<M: HostedMachine> Outgoing<M> {
    /// Stops the member, which cannot read its own state, unless it mends that.
    fn stop(&self, error: M::Error) -> SnapshotFailed {
        if self.shared.mender().is_some_and(|mender| mender.covers(&error)) {
            return SnapshotFailed;
        }
        if let Err(reason) = self.shared.store_failed(error) {
            self.shared.stop(reason);
        }
        SnapshotFailed
    }
}

impl<M: HostedMachine> OutgoingSnapshot for Outgoing<M> {
    fn open(&mut self) -> Result<SnapshotOffer, SnapshotFailed> {
        let reader = self.source.open().map_err(|error| match self.term {
            Some(_) => self.stop(error),
            // A new member has no durable state yet, and a repair may ask any member.
            None => SnapshotFailed,
        })?;
        let message = Message::InstallSnapshot { snapshot: reader.meta().clone() };
        let term = self.term.unwrap_or_else(|| Term(self.shared.term.load(Ordering::SeqCst)));
        let (group, from, to) = (GroupId(0), self.from, self.to);
        let announcement = Envelope { group, from, to, term, message };
        let bytes_estimate = reader.bytes_estimate();
        if self.term.is_some() {
            let measured = Event::SnapshotMeasured { to: self.to, bytes: bytes_estimate };
            self.shared.inputs.push(Input::Event(measured));
        }
        self.reader = Some(reader);
        Ok(SnapshotOffer { announcement, bytes_estimate })
    }

    fn urgency(&self) -> Urgency {
        self.urgency.clone()
    }

    fn chunk(&mut self, number: u64) -> Result<Option<Bytes>, SnapshotFailed> {
        let reader = self.reader.as_mut().ok_or(SnapshotFailed)?;
        match reader.chunk(number) {
            Ok(chunk) => Ok(chunk.map(Bytes::from)),
            Err(error) => Err(self.stop(error)),
        }
    }
}

impl<M: HostedMachine> Incoming<M> {
    /// Takes the sink, which is opened on first use.
    fn take_sink(&mut self) -> Result<Box<dyn SnapshotSink<M>>, SnapshotFailed> {
        self.sink.take().map_or_else(|| self.source.receive(&self.meta).map_err(failed), Ok)
    }
}

impl<M: HostedMachine> IncomingSnapshot for Incoming<M> {
    fn write(&mut self, number: u64, chunk: Bytes) -> Result<(), SnapshotFailed> {
        let sink = self.take_sink()?;
        self.sink.insert(sink).write(number, &chunk).map_err(failed)
    }

    fn finish(mut self: Box<Self>) -> Result<(), SnapshotFailed> {
        let staged = self.take_sink()?.finish().map_err(failed)?;
        let Self { shared, announcement, .. } = *self;
        let staged = StagedState::new(staged);
        shared.inputs.push(Input::Staged { announcement, staged });
        Ok(())
    }
}

/// The member continues without the snapshot, and the leader sends another.
fn failed(error: impl Error) -> SnapshotFailed {
    tracing::warn!(%error, "cannot store the received snapshot; the leader will send another");
    SnapshotFailed
}
