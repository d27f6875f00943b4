//! Metrics of the connections between members.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use quorate_raft::NodeId;

type Labels = Vec<(&'static str, String)>;

/// Counts connections, bytes and failures for each peer. Clones share their values. The default is
/// not registered.
#[derive(Clone, Debug)]
pub struct PeerMetrics {
    local: String,
    sent: Family<Labels, Counter>,
    received: Family<Labels, Counter>,
    sent_failures: Family<Labels, Counter>,
    received_failures: Family<Labels, Counter>,
    round_trips: Family<Labels, Histogram, fn() -> Histogram>,
    known: Family<Labels, Gauge>,
    active: Family<Labels, Gauge>,
    disconnected: Family<Labels, Counter>,
    pub(crate) of_other_history: Gauge,
    pub(crate) other_history_meetings: Counter,
}

impl Default for PeerMetrics {
    fn default() -> Self {
        // etcd's buckets: from 0.1 ms to 3.3 s.
        let buckets = || Histogram::new(exponential_buckets(0.0001, 2.0, 16));
        Self {
            local: String::new(),
            sent: Family::default(),
            received: Family::default(),
            sent_failures: Family::default(),
            received_failures: Family::default(),
            round_trips: Family::new_with_constructor(buckets),
            known: Family::default(),
            active: Family::default(),
            disconnected: Family::default(),
            of_other_history: Gauge::default(),
            other_history_meetings: Counter::default(),
        }
    }
}

impl PeerMetrics {
    pub fn register(registry: &mut Registry, own: NodeId) -> Self {
        let metrics = Self { local: format!("{:x}", own.0), ..Self::default() };
        let help = "Bytes sent to each peer";
        registry.register("etcd_network_peer_sent_bytes", help, metrics.sent.clone());
        let help = "Bytes received from each peer";
        registry.register("etcd_network_peer_received_bytes", help, metrics.received.clone());
        let help = "Failures to connect or send to each peer";
        registry.register("etcd_network_peer_sent_failures", help, metrics.sent_failures.clone());
        let help = "Connections from each peer that ended in an error";
        let name = "etcd_network_peer_received_failures";
        registry.register(name, help, metrics.received_failures.clone());
        let help = "Round-trip time to each peer, in seconds";
        let name = "etcd_network_peer_round_trip_time_seconds";
        registry.register(name, help, metrics.round_trips.clone());
        let help = "Known peers (1 for each)";
        registry.register("etcd_network_known_peers", help, metrics.known.clone());
        let help = "Whether this member is connected to each peer (1) or not (0)";
        registry.register("etcd_network_active_peers", help, metrics.active.clone());
        let help = "Lost connections to each peer";
        let name = "etcd_network_disconnected_peers";
        registry.register(name, help, metrics.disconnected.clone());
        let help = "Members of a second cluster that this member has met in the last 10 minutes";
        registry.register("quorate_second_cluster_peers", help, metrics.of_other_history.clone());
        let help = "Handshakes with members of a second cluster";
        let name = "quorate_second_cluster_meetings";
        registry.register(name, help, metrics.other_history_meetings.clone());
        metrics
    }

    /// Adds a peer, so that all its metrics exist from the start.
    pub fn know(&self, peer: NodeId) {
        self.known.get_or_create(&self.pair(peer)).set(1);
        self.active.get_or_create(&self.pair(peer)).set(0);
        let _ = (self.sent_to(peer), self.received_from(peer));
        drop(self.sent_failures.get_or_create(&to(peer)));
        drop(self.round_trips.get_or_create(&to(peer)));
        drop(self.disconnected.get_or_create(&self.pair(peer)));
    }

    /// Removes a peer that has left the cluster.
    pub fn forget(&self, peer: NodeId) {
        self.known.remove(&self.pair(peer));
        self.active.remove(&self.pair(peer));
    }

    /// Records a new connection to this peer, and the time that the handshake took.
    pub fn connected(&self, peer: NodeId, round_trip: Duration) {
        self.round_trips.get_or_create(&to(peer)).observe(round_trip.as_secs_f64());
        self.active.get_or_create(&self.pair(peer)).set(1);
    }

    /// Records the end of the connection to this peer.
    pub fn disconnected(&self, peer: NodeId) {
        self.active.get_or_create(&self.pair(peer)).set(0);
        self.disconnected.get_or_create(&self.pair(peer)).inc();
    }

    /// Records a failure to connect or send to this peer.
    pub fn sending_failed(&self, peer: NodeId) {
        self.sent_failures.get_or_create(&to(peer)).inc();
    }

    /// Records that a connection from this peer ended in an error.
    pub fn receiving_failed(&self, peer: NodeId) {
        self.received_failures.get_or_create(&from(peer)).inc();
    }

    pub fn sent_to(&self, peer: NodeId) -> Counter {
        self.sent.get_or_create_owned(&to(peer))
    }

    pub fn received_from(&self, peer: NodeId) -> Counter {
        self.received.get_or_create_owned(&from(peer))
    }

    fn pair(&self, peer: NodeId) -> Labels {
        vec![("Local", self.local.clone()), ("Remote", format!("{:x}", peer.0))]
    }
}

fn to(peer: NodeId) -> Labels {
    vec![("To", format!("{:x}", peer.0))]
}

fn from(peer: NodeId) -> Labels {
    vec![("From", format!("{:x}", peer.0))]
}
