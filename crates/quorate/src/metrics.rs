//! The metrics of one run of a member. They have the names that Quorate's server uses.

use std::sync::{Mutex, PoisonError};

use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use quorate_net::metrics::PeerMetrics;
use quorate_raft::{NodeId, Status};
use quorate_raft_runtime::RuntimeMetrics;

/// A gauge that is read from the status.
struct StatusGauge {
    name: &'static str,
    help: &'static str,
    read: fn(&Status) -> u64,
}

const GAUGES: [StatusGauge; 4] = [
    StatusGauge {
        name: "etcd_server_has_leader",
        help: "Whether this member knows a leader",
        read: |status| status.role.leader.is_some().into(),
    },
    StatusGauge {
        name: "etcd_server_is_leader",
        help: "Whether this member leads",
        read: |status| (status.role.leader == Some(status.id)).into(),
    },
    StatusGauge {
        name: "etcd_server_proposals_committed_total",
        help: "The last entry known to be committed",
        read: |status| status.commit.0,
    },
    StatusGauge {
        name: "etcd_server_proposals_applied_total",
        help: "The last applied entry",
        read: |status| status.applied.0,
    },
];

pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) runtime: RuntimeMetrics,
    pub(crate) peers: PeerMetrics,
    pub(crate) lost_writes: Gauge,
    /// The members of a host share their metrics, and each sets these before it reads them.
    gauges: Mutex<[Gauge; GAUGES.len()]>,
}

impl Metrics {
    pub(crate) fn new(member: NodeId) -> Self {
        let mut registry = Registry::default();
        let runtime = RuntimeMetrics::register(&mut registry);
        let peers = PeerMetrics::register(&mut registry, member);
        let gauges = GAUGES.map(|StatusGauge { name, help, .. }| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        });
        let lost_writes = Gauge::default();
        let help = "Whether this member had to discard acknowledged commands";
        registry.register("quorate_lost_writes", help, lost_writes.clone());
        Self { registry, runtime, peers, lost_writes, gauges: Mutex::new(gauges) }
    }

    pub(crate) fn text(&self, status: &Status) -> String {
        self.text_with(status, &Registry::default())
    }

    pub(crate) fn text_with(&self, status: &Status, further: &Registry) -> String {
        let gauges = self.gauges.lock().unwrap_or_else(PoisonError::into_inner);
        for (gauge, StatusGauge { read, .. }) in gauges.iter().zip(GAUGES) {
            gauge.set(read(status).cast_signed());
        }
        let mut text = String::new();
        encode_registry(&mut text, further)
            .and_then(|()| encode(&mut text, &self.registry))
            .expect("a string takes all text");
        text
    }
}
