//! What a member does with messages and events from its peers.

use std::sync::Arc;

use quorate_net::transport::entry_bytes;
use quorate_raft::{Configuration, Envelope, Message, NodeId};
use quorate_replica::Event;

use super::input::Input;
use super::snapshots::{Incoming, Outgoing};
use super::{Handle, HostedMachine, RuntimeConfig, StopReason, copies};
use crate::identity::Incarnation;
use crate::transport::{
    Admission, ChecksumRequest, CopiesRequest, Inbox, LeaseMessage, OutgoingSnapshot, PeerStatus,
    RecordsRequest, SnapshotOffer, StateDigestRequest,
};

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

    /// Dropped beyond the limit, and if [`Handle::lease_messages`] was not called.
    fn deliver_lease_message(&self, from: NodeId, message: LeaseMessage) {
        if let Some(inbox) = self.shared.lease_messages.get() {
            let _ = inbox.try_send((from, message));
        }
    }

    /// Dropped beyond the limit, and if [`Handle::checksum_requests`] was not called.
    fn checksums_requested(&self, request: ChecksumRequest) {
        if let Some(inbox) = self.shared.checksum_requests.get() {
            let _ = inbox.try_send(request);
        }
    }

    /// Dropped beyond the limit, and if [`Handle::state_digest_requests`] was not called.
    fn state_digest_requested(&self, request: StateDigestRequest) {
        if let Some(inbox) = self.shared.state_digest_requests.get() {
            let _ = inbox.try_send(request);
        }
    }

    /// Dropped beyond the limit, and if [`Handle::record_requests`] was not called.
    fn records_requested(&self, request: RecordsRequest) {
        if let Some(inbox) = self.shared.record_requests.get() {
            let _ = inbox.try_send(request);
        }
    }

    fn copies_requested(&self, request: CopiesRequest) {
        self.shared.consensus_runtime.spawn(copies::lend(Arc::clone(&self.shared), request));
    }

    fn status_requested(&self) -> Option<PeerStatus> {
        Some(self.status().into())
    }

    fn unreachable(&self, peer: NodeId) {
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

    fn snapshot_sent(&self, to: NodeId, delivered: bool) {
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

/// Keeps the names that these methods had before [`Inbox`].
macro_rules! earlier_names {
    ($($old:ident => $new:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        impl<M: HostedMachine> Handle<M> {
            $(
                #[doc = concat!("The earlier name of [`Inbox::", stringify!($new), "`].")]
                #[deprecated(note = "use the method of `Inbox`")]
                pub fn $old(&self, $($argument: $type),*) $(-> $result)? {
                    self.$new($($argument),*)
                }
            )*
        }
    };
}

earlier_names! {
    peer_message => deliver(envelope: Envelope);
    peer_lease_message => deliver_lease_message(from: NodeId, message: LeaseMessage);
    peer_unreachable => unreachable(peer: NodeId);
    peer_reborn => reborn(peer: NodeId);
    peer_heard => peer_connected(peer: NodeId, incarnation: Incarnation);
    peer_expelled => disowned();
    peer_told => configuration_received(configuration: Configuration);
    stop_as_fenced => fenced();
    stop_as_forgotten => forgotten();
    peer_snapshot_advanced => snapshot_advanced(to: NodeId);
    peer_snapshot_sent => snapshot_sent(to: NodeId, delivered: bool);
    peer_snapshot_offered => snapshot_offered(offer: &SnapshotOffer) -> Admission;
}
