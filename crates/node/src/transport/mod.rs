//! The connections between members, each opened by the sender. A member sends its messages to a peer
//! on two of them: those with entries and proposals, which can be large, and all others. So a
//! heartbeat never waits behind a large request. Messages may be lost or overtake each other, and the
//! layers above expect that, so a slow peer costs messages but never memory or time. Snapshots use
//! connections of their own (`snapshot`).
//!
//! ```text
//!   sender  -- Hello ------> receiver      cluster, member, incarnation, version, purpose
//!           <- Answer ------               accepted, or refused with the reason
//!           -- frame frame ->              length, checksum, protobuf
//! ```
//!
//! A damaged, oversized or malformed frame ends the connection, and so does any other protocol.
//!
//! A member that lost its data may have voted and forgotten it:
//!
//! - If it knows of the loss, which its incarnation shows, it is admitted. The core learns of the
//!   loss before any later message of the member arrives, and receives no earlier one after that.
//! - If it does not, it is refused. The configuration records the incarnation of every member;
//!   until it does, the peers remember the first one that connected.
//!
//! The members are those of the configuration in force. A new member that does not know them
//! requests the list (`roster`). A member that missed changes receives it (`known`). A restored
//! cluster keeps the members of its predecessor out (`history`).
//!
//! If a peer's URL is `https`, all of this runs over TLS. The certificate only permits a Hello, and
//! the Hello identifies the peer. With [`TlsServer::verifying_identity`], the certificate must also be
//! valid for one of that peer's URLs.

mod checksums;
mod codec;
mod copies;
mod dial;
mod exchange;
mod frame;
mod handshake;
mod history;
mod inbound;
mod known;
mod newcomer;
mod off_runtime;
mod outbound;
mod peer_status;
mod peers;
mod queue;
mod records;
mod roster;
mod senders;
mod snapshot;
#[cfg(test)]
mod tests;

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_raft::{Configuration, Envelope, NodeId};
use quorate_replica::repair::Answer;
use tokio::sync::oneshot;

use crate::identity::Incarnation;
use crate::metrics::PeerMetrics;
use crate::socket::Listener;
use crate::tls::{TlsClient, TlsServer};
pub use checksums::{ChecksumQuestion, ChecksumRequest, Checksums, StateDigestRequest};
pub use copies::CopiesRequest;
pub use history::RESTORED_VERSION;
use inbound::Inbound;
use known::Known;
pub use newcomer::{Caller, answer_during, wait_for_caller};
pub use peer_status::PeerStatus;
use peers::Peers;
pub(crate) use queue::entry_bytes;
// Requests to the leader about leases share the connections of Raft's messages.
pub use quorate_kv::{LeaseAnswer, LeaseMessage, LeaseRefusal, LeaseRequest};
pub use records::RecordsRequest;
pub use roster::{Roster, RosterError, ask_roster};
pub use snapshot::{
    Admission, IncomingSnapshot, OutgoingSnapshot, PeerState, SnapshotFailed, SnapshotOffer,
    StateError,
};
use snapshot::{SnapshotSender, WireLimits};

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
    fn configuration_received(&self, configuration: Configuration) {
        #[expect(deprecated, reason = "implementations written before the new name")]
        self.told(configuration);
    }

    /// The earlier name of [`Transport::configuration_received`].
    #[deprecated(note = "renamed to `configuration_received`")]
    fn told(&self, _configuration: Configuration) {}

    /// The members with an open connection.
    fn connected(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Whether the connected members know that a member which lost its data can regain its vote.
    fn peers_know_reinstatement(&self) -> bool {
        false
    }

    /// Starts to send a snapshot to this member, unless one is being sent already. Returns whether
    /// snapshots can be sent to it at all. [`Inbox::snapshot_sent`] reports the outcome.
    fn send_snapshot(&self, _to: NodeId, _snapshot: Box<dyn OutgoingSnapshot>) -> bool {
        false
    }

    /// Sends a lease message. Returns whether there was a connection and room for it. It may still
    /// be lost.
    fn send_lease_message(&self, _to: NodeId, _message: LeaseMessage) -> bool {
        false
    }

    /// Asks a peer for its checksums. Drops the request if the peer is not connected, or runs a
    /// version without such requests.
    fn ask_checksums(&self, _peer: NodeId, _request: ChecksumRequest) {}

    /// Asks a peer for the checksum of its registry, users and leases. Drops the request as
    /// [`Transport::ask_checksums`] does.
    fn ask_state_digest(&self, _peer: NodeId, _request: StateDigestRequest) {}

    /// Asks a peer for its status. Drops the request as [`Transport::ask_checksums`] does.
    fn ask_status(&self, _peer: NodeId, _respond: oneshot::Sender<PeerStatus>) {}

    /// Asks a peer for records. Drops the request as [`Transport::ask_checksums`] does.
    fn ask_records(&self, _peer: NodeId, _request: RecordsRequest) {}

    /// Passes a question of a repair to a peer. Drops the request if the peer is not connected.
    fn ask_copies(&self, _peer: NodeId, _request: CopiesRequest) {}

    /// Asks a peer for the offer of its committed state. `None` if the peer is unknown.
    fn ask_state(&self, _peer: NodeId) -> Option<AskedState> {
        None
    }

    /// Cancels all snapshots being sent, without reporting their outcome.
    fn stop_snapshots(&self) {}
}

/// The result of [`Transport::ask_state`]. It must run within a tokio runtime.
pub type AskedState = Pin<Box<dyn Future<Output = Result<PeerState, StateError>> + Send>>;

/// Receives messages and events from a member's peers.
pub trait Inbox: Send + Sync + 'static {
    /// A message from the peer that opened the connection.
    fn deliver(&self, envelope: Envelope);

    /// A lease message from the peer that opened the connection.
    fn deliver_lease_message(&self, _from: NodeId, _message: LeaseMessage) {}

    /// A peer asks for the checksums of this member's data. Must not block.
    fn checksums_requested(&self, _request: ChecksumRequest) {}

    /// A peer asks for the checksum of this member's registry, users and leases. Must not block.
    fn state_digest_requested(&self, _request: StateDigestRequest) {}

    /// A peer asks for records of this member's store. Must not block.
    fn records_requested(&self, _request: RecordsRequest) {}

    /// A peer's repair has a question. Must not block.
    fn copies_requested(&self, _request: CopiesRequest) {}

    /// A peer asks for this member's status. Must not block.
    fn status_requested(&self) -> Option<PeerStatus> {
        None
    }

    /// The connection to this peer broke. Messages sent to it may be lost.
    fn unreachable(&self, peer: NodeId);

    /// This peer has lost its data, knows it, and is back. Reported once for each loss while this
    /// process runs, before any later message of the peer.
    fn reborn(&self, peer: NodeId);

    /// This peer has connected, with this incarnation of its data directory.
    fn peer_connected(&self, peer: NodeId, incarnation: Incarnation) {
        #[expect(deprecated, reason = "implementations written before the new name")]
        self.heard(peer, incarnation);
    }

    /// A peer has a newer committed configuration, and this member is not in it.
    fn disowned(&self) {
        #[expect(deprecated, reason = "implementations written before the new name")]
        self.expelled();
    }

    /// A peer sent its member list.
    fn configuration_received(&self, configuration: Configuration) {
        #[expect(deprecated, reason = "implementations written before the new name")]
        self.told(configuration);
    }

    /// The earlier name of [`Inbox::peer_connected`].
    #[deprecated(note = "renamed to `peer_connected`")]
    fn heard(&self, _peer: NodeId, _incarnation: Incarnation) {}

    /// The earlier name of [`Inbox::disowned`].
    #[deprecated(note = "renamed to `disowned`")]
    fn expelled(&self) {}

    /// The earlier name of [`Inbox::configuration_received`].
    #[deprecated(note = "renamed to `configuration_received`")]
    fn told(&self, _configuration: Configuration) {}

    /// The cluster was recovered by force without this member.
    fn fenced(&self) {}

    /// A peer knows this member with another data directory: this member has lost its data without
    /// knowing it.
    fn forgotten(&self) {}

    /// The snapshot being sent to this peer makes progress.
    fn snapshot_advanced(&self, to: NodeId);

    /// The snapshot being sent to this peer ended. `delivered` says whether the peer now has that
    /// state or a later one.
    fn snapshot_sent(&self, to: NodeId, delivered: bool);

    /// A peer asks for this member's committed state, to repair its own. Must not block.
    fn state_requested(&self, _peer: NodeId) -> Option<Box<dyn OutgoingSnapshot>> {
        None
    }

    /// A peer offers a snapshot. Must not block.
    fn snapshot_offered(&self, offer: &SnapshotOffer) -> Admission;
}

/// How a member identifies itself to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The cluster's ID.
    pub cluster: u64,
    /// The member's ID.
    pub member: NodeId,
    /// The incarnation of its data directory.
    pub incarnation: Incarnation,
}

/// The transport's limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransportConfig {
    /// Maximum bytes of a frame; a longer one ends the connection. Must be equal on all members, or
    /// one could send what another never accepts.
    pub frame_bytes_max: usize,
    /// Maximum entries, proposals, refused requests or leases in a message; more end the
    /// connection. An empty entry takes a few bytes in a frame, but a hundred in memory.
    pub message_items_max: usize,
    /// Maximum messages with entries or proposals waiting for one peer, and maximum other ones;
    /// further ones displace the oldest heartbeats and answers, and are dropped if they have entries.
    pub queue_messages_max: usize,
    /// Maximum bytes of entries and proposals waiting for one peer or being sent to it; further
    /// messages with such are dropped. One message may always wait.
    pub queue_bytes_max: usize,
    /// Maximum lease messages waiting for one peer; further ones are refused.
    pub queue_lease_messages_max: usize,
    /// Milliseconds for each of connecting, the TLS handshake and the Hello.
    pub handshake_timeout_ms: u64,
    /// Milliseconds after which a connection breaks if the peer's system acknowledges nothing.
    /// Without this limit only a retransmission would reveal a partition, perhaps as long after its
    /// end as it lasted.
    pub unacknowledged_ms_max: u32,
    /// Maximum members in a list from a peer; a longer one is ignored.
    pub told_members_max: usize,
    /// Milliseconds for which a removed member stays connected, so that it learns of its removal.
    pub leaving_ms_max: u64,
    /// Maximum simultaneous connections from others; further ones are closed.
    pub inbound_connections_max: usize,
    /// Maximum snapshot bytes per second to one peer, so that writes continue meanwhile.
    pub snapshot_bytes_per_second_max: u64,
    /// Maximum bytes of a snapshot chunk. Must be equal on all members.
    pub snapshot_chunk_bytes_max: usize,
    /// Maximum snapshot chunks waiting to be sent or written.
    pub snapshot_chunks_waiting_max: usize,
    /// Milliseconds that one chunk may take before its connection counts as broken.
    pub snapshot_stall_ms_max: u32,
    /// Milliseconds that the receiver may take to prepare the state after the last chunk.
    pub snapshot_finish_ms_max: u32,
    /// Milliseconds that an interrupted snapshot waits for its next connection.
    pub snapshot_resume_ms_max: u64,
    /// Consecutive connections without a chunk sent after which a snapshot is cancelled.
    pub snapshot_attempts_max: u32,
    /// Milliseconds before the first attempt to reconnect. Doubled for each further one, with
    /// jitter.
    pub reconnect_ms_min: u64,
    /// Maximum milliseconds between two attempts to reconnect, without the jitter.
    pub reconnect_ms_max: u64,
}

impl Default for TransportConfig {
    fn default() -> Self {
        Self {
            // Messages have at most 1 MiB (`append_bytes_max`), except for a single longer command:
            // at most 48 MiB (`--max-request-bytes`) and its framing. Commit a857804 accepts 12 MiB,
            // and receives no longer command (`quorate_database::LEVEL_0_COMMAND_BYTES_MAX`).
            frame_bytes_max: 50 << 20,
            // The core counts at least 64 bytes for each entry, so 1 MiB holds at most 16,384. No
            // member has more proposals in progress (`proposals_max`). Doubled for later versions.
            message_items_max: 32_768,
            queue_messages_max: 4096,
            // A member forwards up to 128 MiB of large requests, and a leader sends up to 64 MiB of
            // entries before it waits for an answer.
            queue_bytes_max: 192 << 20,
            queue_lease_messages_max: 1024,
            handshake_timeout_ms: 3000,
            unacknowledged_ms_max: 3000,
            told_members_max: 64,
            leaving_ms_max: 10_000,
            // Three for each member of the largest cluster, and some that reconnect.
            inbound_connections_max: 256,
            snapshot_bytes_per_second_max: 32 << 20,
            // The longest record, with a value of 48 MiB, is a chunk of its own.
            snapshot_chunk_bytes_max: 50 << 20,
            snapshot_chunks_waiting_max: 4,
            snapshot_stall_ms_max: 30_000,
            snapshot_finish_ms_max: 300_000,
            snapshot_resume_ms_max: 60_000,
            snapshot_attempts_max: 10,
            reconnect_ms_min: 20,
            reconnect_ms_max: 500,
        }
    }
}

impl TransportConfig {
    fn snapshot_wire_limits(&self) -> WireLimits {
        WireLimits {
            chunk_bytes_max: self.snapshot_chunk_bytes_max,
            stall_ms_max: self.snapshot_stall_ms_max,
        }
    }
}

/// The metrics and certificates of all connections to peers.
#[derive(Clone, Default)]
pub struct Links {
    /// Counts bytes, connections and failures.
    pub metrics: PeerMetrics,
    /// Connects to `https` peers. Without it they are unreachable.
    pub tls: Option<TlsClient>,
}

/// A port for connections from peers.
pub struct PeerListener {
    /// The port.
    pub listener: Listener,
    /// Its certificates; plaintext without.
    pub tls: Option<TlsServer>,
}

/// The connections of one member to its peers.
pub struct PeerTransport {
    peers: Peers,
    inbound: Arc<Inbound>,
    snapshots: SnapshotSender,
    known: Mutex<Known>,
}

impl PeerTransport {
    /// Starts to listen, and to connect to the members of `configuration`, which is used until the
    /// log has a later one. Must be called within a tokio runtime. All connections end with it.
    pub fn start(
        config: &TransportConfig,
        links: &Links,
        identity: PeerIdentity,
        configuration: &Configuration,
        listeners: Vec<PeerListener>,
        inbox: &Arc<dyn Inbox>,
    ) -> Self {
        let inbound = Inbound::new(config.clone(), links.clone(), identity, Arc::clone(inbox));
        inbound.history.learn(identity, configuration);
        let transport = Self {
            peers: Peers::new(Arc::clone(&inbound)),
            inbound,
            snapshots: SnapshotSender::new(Arc::clone(inbox)),
            known: Mutex::new(Known::new(identity, config.told_members_max, configuration)),
        };
        transport.apply(&transport.lock_known());
        for listener in listeners {
            tokio::spawn(Arc::clone(&transport.inbound).listen(listener));
        }
        transport
    }

    fn lock_known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn apply(&self, known: &Known) {
        let members = known.combined();
        self.inbound.configure(members.clone(), known);
        self.peers.configure(known, &members);
    }
}

impl Transport for PeerTransport {
    fn send(&self, messages: Vec<Envelope>) {
        self.peers.send(messages);
    }

    fn configure(&self, configuration: &Configuration) {
        let mut known = self.lock_known();
        known.set_logged(configuration.clone());
        self.inbound.history.learn(self.inbound.identity, configuration);
        self.apply(&known);
    }

    fn committed(&self, version: u64) {
        self.inbound.committed(version);
    }

    fn configuration_received(&self, configuration: Configuration) {
        let mut known = self.lock_known();
        let version = configuration.version;
        if known.receive(configuration) {
            tracing::info!(version, "received a newer member list from a peer");
            self.apply(&known);
        }
    }

    fn connected(&self) -> Vec<NodeId> {
        self.peers.connected()
    }

    fn peers_know_reinstatement(&self) -> bool {
        // No release has one without the other.
        self.peers.connected_support(handshake::Purpose::Repair)
    }

    fn send_snapshot(&self, to: NodeId, snapshot: Box<dyn OutgoingSnapshot>) -> bool {
        self.peers.dialer(to).is_some_and(|dialer| {
            self.snapshots.send(dialer, snapshot);
            true
        })
    }

    fn send_lease_message(&self, to: NodeId, message: LeaseMessage) -> bool {
        self.peers.send_lease_message(to, message)
    }

    fn ask_checksums(&self, peer: NodeId, request: ChecksumRequest) {
        self.peers
            .ask(peer, handshake::Purpose::Checksums, |dialer| checksums::ask(dialer, request));
    }

    fn ask_state_digest(&self, peer: NodeId, request: StateDigestRequest) {
        let ask = |dialer| checksums::ask_state(dialer, request);
        self.peers.ask(peer, handshake::Purpose::Checksums, ask);
    }

    fn ask_status(&self, peer: NodeId, respond: oneshot::Sender<PeerStatus>) {
        self.peers
            .ask(peer, handshake::Purpose::Status, |dialer| peer_status::ask(dialer, respond));
    }

    fn ask_records(&self, peer: NodeId, request: RecordsRequest) {
        self.peers.ask(peer, handshake::Purpose::Records, |dialer| records::ask(dialer, request));
    }

    fn ask_copies(&self, peer: NodeId, request: CopiesRequest) {
        let purpose = handshake::Purpose::Copies;
        if self.peers.is_known_to_lack(peer, purpose) {
            let _ = request.respond.send(Answer::Unsupported);
        } else {
            self.peers.ask(peer, purpose, |dialer| copies::ask(dialer, request));
        }
    }

    fn ask_state(&self, peer: NodeId) -> Option<AskedState> {
        Some(Box::pin(PeerState::ask_with(self.peers.dialer(peer)?)))
    }

    fn stop_snapshots(&self) {
        self.snapshots.stop_all();
    }
}
