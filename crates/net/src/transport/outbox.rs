//! What a member asks of its connections.

use std::pin::Pin;

use quorate_raft::{Configuration, Envelope, NodeId};
use tokio::sync::oneshot;

use super::copies::CopiesRequest;
use super::hosted::HostedPeer;
use super::notice::Notice;
use super::peer_status::PeerStatus;
use super::request::{Answering, Request};
use super::snapshot::state::OutgoingSnapshot;
use super::snapshot::{PeerState, StateError};
use crate::url::Url;

/// Sends a member's messages to its peers.
pub trait Transport: Send + Sync + 'static {
    /// Sends the messages, in order for each receiver. Never waits; drops what exceeds its limits.
    fn send(&self, messages: Vec<Envelope>);

    /// Sets the members to connect to and to admit, by the configuration in force, committed or
    /// not. One without members changes nothing.
    fn configure(&self, _configuration: &Configuration) {}

    /// The configuration of this version is committed.
    fn committed(&self, _version: u64) {}

    /// A peer sent its member list, which may be newer than the log's.
    fn configuration_received(&self, _configuration: Configuration) {}

    /// Also seeks a member at this URL, after those of the configuration. Has no effect while the
    /// member is connected, and admits no caller. The URL must come from an authenticated peer.
    fn seek_at(&self, _peer: NodeId, _url: Url) {}

    /// The connected members that have answered at the URL of [`Transport::seek_at`], and not at one
    /// of the configuration.
    fn found_elsewhere(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// The members with an open connection.
    fn connected(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Starts to send a snapshot to this member, unless one is being sent already. Returns whether
    /// snapshots can be sent to it at all. The inbox receives the outcome.
    fn send_snapshot(&self, _to: NodeId, _snapshot: Box<dyn OutgoingSnapshot>) -> bool {
        false
    }

    /// Sends a notice. Returns whether there was a connection and room for it. It may still be lost.
    fn send_notice(&self, _to: NodeId, _notice: Notice) -> bool {
        false
    }

    /// Returns an exchange with a peer, which yields the frames of its answer, if it gives one. The
    /// exchange must run within a tokio runtime, and has no timeout; dropping it cancels the question.
    /// `None` if the peer is not connected.
    fn ask(&self, _peer: NodeId, _request: Request) -> Option<Answering> {
        None
    }

    /// Asks a peer for its status. Drops `respond` if the peer is not connected.
    fn ask_status(&self, _peer: NodeId, _respond: oneshot::Sender<PeerStatus>) {}

    /// Passes a question of a repair to a peer. Drops the request if the peer is not connected.
    fn ask_copies(&self, _peer: NodeId, _request: CopiesRequest) {}

    /// Asks a peer for the offer of its committed state. `None` if the peer is unknown.
    fn ask_state(&self, _peer: NodeId) -> Option<AskedState> {
        None
    }

    /// The way for hosted groups to this member. `None` if it is not connected.
    fn hosted_peer(&self, _peer: NodeId) -> Option<HostedPeer> {
        None
    }

    /// Cancels all snapshots being sent, without reporting their outcome.
    fn stop_snapshots(&self) {}
}

/// The result of [`Transport::ask_state`]. It must run within a tokio runtime.
pub type AskedState = Pin<Box<dyn Future<Output = Result<PeerState, StateError>> + Send>>;
