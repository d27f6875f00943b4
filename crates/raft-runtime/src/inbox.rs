//! What a member does with messages and events from its peers.

use std::sync::Arc;

use bytes::Bytes;
use quorate_net::identity::Incarnation;
use quorate_net::transport::entry_bytes;
use quorate_net::transport::{
    Admission, Answering, CodecError, CopiesRequest, Delivery, HistoryHost, HostedInbox, Inbox,
    Notice, OutgoingSnapshot, PeerStatus, RequestKind, SnapshotOffer,
};
use quorate_raft::{Configuration, Envelope, Message, NodeId};
use quorate_replica::Event;

use super::config::{HostedMachine, RuntimeConfig};
use super::copies;
use super::error::StopReason;
use super::handle::Handle;
use super::input::Input;
use super::snapshots::{Incoming, Outgoing};
use super::upkeep::HistoryKeeper;

impl<M: HostedMachine> Inbox for Handle<M> {
    /// Dropped beyond the limits, as on a network.
    fn deliver(&self, envelope: Envelope) {
        let RuntimeConfig { peer_messages_waiting_max, peer_bytes_waiting_max, .. } =
            self.shared.config;
        let bytes = entry_bytes(&envelope);
        let _ = self.shared.inputs.try_push_sized(
            Input::Event(Event::Peer(envelope)),
            bytes,
            peer_messages_waiting_max,
            peer_bytes_waiting_max,
        );
    }

    fn deliver_notice(&self, from: NodeId, notice: Notice) -> Result<(), CodecError> {
        self.shared.listeners.deliver(from, notice)
    }

    fn answer(&self, kind: RequestKind, question: Bytes) -> Option<Answering> {
        self.shared.listeners.answer(kind, question)
    }

    fn copies_requested(&self, request: CopiesRequest) {
        self.shared.consensus_runtime.spawn(copies::lend(Arc::clone(&self.shared), request));
    }

    fn status_requested(&self) -> Option<PeerStatus> {
        Some(self.status().into())
    }

    fn history_host(&self) -> Option<Arc<dyn HistoryHost>> {
        let file = self.shared.history_file.get()?.clone();
        Some(Arc::new(HistoryKeeper { handle: self.clone(), file }))
    }

    fn hosted(&self) -> Option<Arc<dyn HostedInbox>> {
        self.shared.listeners.hosted()
    }

    fn unreachable(&self, peer: NodeId) {
        self.hosted().inspect(|hosted| hosted.unreachable(peer));
        self.shared.notify(Event::PeerUnreachable(peer));
    }

    /// Never dropped: the peer's later messages have another meaning.
    fn reborn(&self, peer: NodeId) {
        self.shared.inputs.push(Input::Event(Event::PeerReborn(peer)));
    }

    /// Never dropped: it is reported once for each connection.
    fn peer_connected(&self, peer: NodeId, incarnation: Incarnation) {
        self.shared.inputs.push(Input::PeerConnected { peer, incarnation });
    }

    fn disowned(&self) {
        self.shared.inputs.push(Input::Disowned);
    }

    fn configuration_received(&self, configuration: Configuration) {
        if let Some(transport) = self.transport() {
            transport.configuration_received(configuration);
        }
    }

    fn fenced(&self) {
        self.shared.stop(StopReason::Fenced);
    }

    fn forgotten(&self) {
        self.shared.stop(StopReason::Forgotten);
    }

    fn snapshot_advanced(&self, to: NodeId) {
        self.shared.notify(Event::SnapshotAdvanced(to));
    }

    fn snapshot_sent(&self, to: NodeId, delivery: Delivery) {
        let delivered = delivery == Delivery::Delivered;
        self.shared.inputs.push(Input::Event(Event::SnapshotSent { to, delivered }));
    }

    fn state_requested(&self, to: NodeId) -> Option<Box<dyn OutgoingSnapshot>> {
        let (shared, source) = (Arc::clone(&self.shared), self.shared.source().clone()?);
        Some(Box::new(Outgoing {
            shared,
            source,
            from: self.status().id,
            to,
            term: None,
            urgency: Default::default(),
            reader: None,
        }))
    }

    /// A snapshot that this member does not need is refused, but its announcement is delivered: the
    /// replica's answer tells the leader how far this member is.
    fn snapshot_offered(&self, offer: &SnapshotOffer) -> Admission {
        let announcement = offer.announcement.clone();
        let (Some(source), Message::InstallSnapshot { snapshot: meta }) =
            (self.shared.source().clone(), &announcement.message)
        else {
            return Admission::Unwanted;
        };
        let status = self.status();
        if announcement.term < status.role.term || meta.last.index <= status.commit {
            self.deliver(announcement);
            return Admission::Unwanted;
        }
        let (shared, meta) = (Arc::clone(&self.shared), meta.clone());
        Admission::Wanted(Box::new(Incoming { shared, source, announcement, meta, sink: None }))
    }
}
