//! What a member is made of.

use quorate_net::identity::Incarnation;
use quorate_raft::{Configuration, Recovered};
use quorate_replica::{ReplicaConfig, StateMachine};

use super::metrics::RuntimeMetrics;

/// A state machine that a member can run: it and its responses can move to another thread.
pub trait HostedMachine: StateMachine<Response: Send + 'static> + Send + 'static {}

impl<M: StateMachine<Response: Send + 'static> + Send + 'static> HostedMachine for M {}

#[derive(Debug)]
pub struct Parts<M, W, R> {
    pub replica: ReplicaConfig,
    /// The state found on disk.
    pub recovered: Recovered,
    /// The state machine, as of `recovered.applied`.
    pub machine: M,
    /// Writes the log.
    pub writer: W,
    /// Reads the same log.
    pub reader: R,
    /// The configuration as of `recovered.applied`, which is committed. Without members if unknown.
    pub committed: Configuration,
    /// The incarnation of the data directory. 0 if the configuration should not record it.
    pub incarnation: Incarnation,
    pub config: RuntimeConfig,
    /// Use the default if nothing reads them.
    pub metrics: RuntimeMetrics,
}

/// The limits of a member's mailboxes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeConfig {
    /// Maximum client requests waiting for a thread; further ones are refused as overload.
    pub requests_waiting_max: usize,
    /// Maximum inputs waiting when a peer's message arrives; beyond it the message is dropped.
    pub peer_messages_waiting_max: usize,
    /// Maximum bytes of entries and proposals in waiting messages from peers; further messages with
    /// such are dropped. One message may always wait.
    pub peer_bytes_waiting_max: usize,
    /// Maximum writes waiting for the log. Beyond it proposals are refused as overload, and entries
    /// from peers are dropped.
    pub log_writes_waiting_max: usize,
    /// Maximum reads in steps at a time; further ones are refused as overload.
    pub queries_max: usize,
    /// Milliseconds after which a request is answered as timed out, whatever its outcome. `None` if
    /// callers wait without limit.
    pub request_timeout_ms: Option<u64>,
    /// Milliseconds for which a follower gathers committed entries that no caller waits for. It may
    /// apply them twice this time later.
    pub apply_pause_ms: u64,
}

impl Default for RuntimeConfig {
    /// etcd's request timeout with its default timers, and room for a burst.
    fn default() -> Self {
        Self {
            // Fewer than messages: a burst of requests must not displace votes and heartbeats.
            requests_waiting_max: 8192,
            peer_messages_waiting_max: 16_384,
            // As much as one peer may send at once.
            peer_bytes_waiting_max: 192 << 20,
            log_writes_waiting_max: 1024,
            queries_max: 1024,
            request_timeout_ms: Some(7000),
            // Watchers wait for all entries.
            apply_pause_ms: 0,
        }
    }
}
