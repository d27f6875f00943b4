//! What the connections report to their member.

use std::sync::Arc;

use bytes::Bytes;
use quorate_raft::{Configuration, Envelope, NodeId};

use super::codec::CodecError;
use super::copies::CopiesRequest;
use super::history::HistoryHost;
use super::hosted::HostedInbox;
use super::notice::Notice;
use super::peer_status::PeerStatus;
use super::request::{Answering, RequestKind};
use super::snapshot::state::{Admission, Delivery, OutgoingSnapshot, SnapshotOffer};
use crate::identity::Incarnation;

/// Receives messages and events from a member's peers.
pub trait Inbox: Send + Sync + 'static {
    /// A message from the peer that opened the connection.
    fn deliver(&self, envelope: Envelope);

    /// A notice from the peer that opened the connection. Must not block.
    ///
    /// # Errors
    /// The notice is malformed. That ends the connection.
    fn deliver_notice(&self, _from: NodeId, _notice: Notice) -> Result<(), CodecError> {
        Ok(())
    }

    /// The question of a peer's [`Request`](super::Request). `None` if there is no answer. Must not
    /// block.
    fn answer(&self, _kind: RequestKind, _question: Bytes) -> Option<Answering> {
        None
    }

    /// A peer's repair has a question. Must not block.
    fn copies_requested(&self, _request: CopiesRequest) {}

    /// A peer asks for this member's status. Must not block.
    fn status_requested(&self) -> Option<PeerStatus> {
        None
    }

    /// Asked once, at the start. Without a host, handshakes compare no histories.
    fn history_host(&self) -> Option<Arc<dyn HistoryHost>> {
        None
    }

    /// Where the traffic of hosted groups goes now. Without it, that is dropped.
    fn hosted(&self) -> Option<Arc<dyn HostedInbox>> {
        None
    }

    /// The connection to this peer broke. Messages sent to it may be lost.
    fn unreachable(&self, peer: NodeId);

    /// This peer has lost its data, knows it, and is back. Reported once for each loss while this
    /// process runs, before any later message of the peer.
    fn reborn(&self, peer: NodeId);

    /// This peer has connected, with this incarnation of its data directory.
    fn peer_connected(&self, _peer: NodeId, _incarnation: Incarnation) {}

    /// A peer has a newer committed configuration, and this member is not in it.
    fn disowned(&self) {}

    /// A peer sent its member list.
    fn configuration_received(&self, _configuration: Configuration) {}

    /// The cluster was recovered by force without this member.
    fn fenced(&self) {}

    /// A peer knows this member with another data directory: this member has lost its data without
    /// knowing it. Or it has given way to another history, which its [`HistoryHost`] has stored.
    fn forgotten(&self) {}

    /// The snapshot being sent to this peer makes progress.
    fn snapshot_advanced(&self, to: NodeId);

    /// The snapshot being sent to this peer ended.
    fn snapshot_sent(&self, to: NodeId, delivery: Delivery);

    /// A peer asks for this member's committed state, to repair its own. Must not block.
    fn state_requested(&self, _peer: NodeId) -> Option<Box<dyn OutgoingSnapshot>> {
        None
    }

    /// A peer offers a snapshot. Must not block.
    fn snapshot_offered(&self, offer: &SnapshotOffer) -> Admission;
}
