//! The settings of a member's connections to its peers.

use std::io;

use quorate_raft::NodeId;

use crate::audience::Audience;
use crate::identity::Incarnation;
use crate::metrics::PeerMetrics;
use crate::socket::{Connector, Listener, Socket};
use crate::tls::{TlsClient, TlsServer};
use crate::url::Url;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    pub cluster: u64,
    pub member: NodeId,
    pub incarnation: Incarnation,
}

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
    /// Maximum notices, such as those about leases, waiting for one peer; further ones are refused.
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
            // at most 48 MiB (`--max-request-bytes`) and its framing.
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

/// What all connections to peers share.
#[derive(Clone, Default)]
pub struct Links {
    /// Counts bytes, connections and failures.
    pub metrics: PeerMetrics,
    /// Connects to `https` peers. Without it they are unreachable.
    pub tls: Option<TlsClient>,
    /// Who reads their logs and errors.
    pub audience: Audience,
    /// Opens their sockets, in place of the system.
    pub connector: Option<Connector>,
}

impl Links {
    /// Opens a socket to a peer, without TLS.
    ///
    /// # Errors
    /// There is no listener, or it cannot be reached.
    pub async fn connect(&self, url: &Url) -> io::Result<Socket> {
        match &self.connector {
            Some(connect) => connect(url).await?.adopt(),
            None => Socket::connect(url).await,
        }
    }

    pub(super) fn reword(&self, message: &impl std::fmt::Display) -> String {
        self.audience.reword(message)
    }
}

/// A port for connections from peers.
pub struct PeerListener {
    pub listener: Listener,
    /// Its certificates; plaintext without.
    pub tls: Option<TlsServer>,
}
