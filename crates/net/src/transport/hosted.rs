//! Carries the traffic of *hosted* groups: further Raft groups whose replicas live in the processes of this
//! group's members.
//!
//! They use the members' connections, and so share their admission. Their messages have a group other than
//! 0, and name replicas instead of members. Only the receiving host can check those names.

use std::sync::Arc;

use bytes::Bytes;
use quorate_raft::{Envelope, NodeId};

use super::copies::{self, CopiesRequest};
use super::dial::Dialer;
use super::outbox::AskedState;
use super::queue::SendQueue;
use super::snapshot::PeerState;
use super::snapshot::state::OutgoingSnapshot;

/// Receives what peers send to the hosted groups. No call may block.
pub trait HostedInbox: Send + Sync + 'static {
    /// A message from a replica in the process of this member.
    fn deliver(&self, peer: NodeId, envelope: Envelope);

    /// What the peer has passed to [`HostedPeer::send_notice`].
    fn deliver_notice(&self, peer: NodeId, body: &[u8]);

    /// The question of a repair.
    fn copies_requested(&self, replica: NodeId, request: CopiesRequest);

    /// A peer asks for the committed state of a replica.
    fn state_requested(&self, replica: NodeId) -> Option<Box<dyn OutgoingSnapshot>>;

    /// The connection to this member broke.
    fn unreachable(&self, peer: NodeId);
}

/// A connected member, as the hosted groups use it.
pub struct HostedPeer {
    pub(super) dialer: Arc<Dialer>,
    pub(super) queue: Arc<SendQueue>,
}

impl HostedPeer {
    /// Never waits; drops what exceeds the limits of the connection.
    pub fn send(&self, messages: impl IntoIterator<Item = Envelope>) {
        self.queue.push(messages);
    }

    /// Sends a few bytes that follow all earlier heartbeats. They may be lost.
    pub fn send_notice(&self, body: Bytes) {
        self.queue.push_hosted_notice(body);
    }

    /// Passes the question of a repair to a replica. It must run within a tokio runtime.
    pub async fn ask_copies(self, replica: NodeId, request: CopiesRequest) {
        copies::ask(Dialer::clone(&self.dialer), Some(replica), request).await;
    }

    /// Asks a replica for the offer of its committed state.
    pub fn ask_state(self, replica: NodeId) -> AskedState {
        Box::pin(PeerState::ask_replica(self.dialer, replica))
    }
}
