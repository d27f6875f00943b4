//! A running member in memory, for tests.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_net::identity::{ClusterId, Incarnation};
use quorate_net::transport::Transport;
use quorate_raft::{Config, Configuration, Envelope, Member, NodeId, Recovered, SnapshotMeta};
use quorate_raft_runtime::{MemoryLog, Parts, Running, RuntimeConfig, RuntimeMetrics};
use quorate_replica::ReplicaConfig;
use quorate_store::Identity;
use quorate_store_group::runtime::start;

use crate::info::{ApiLimits, ClusterInfo, EMULATED_VERSION};
use crate::machine::{DatabaseConfig, KvMachine};

pub const OWN: u64 = 1;
/// The ID of a learner, for which a test can speak.
pub const OTHER: u64 = 2;

/// Sends nothing.
struct Alone;

impl Transport for Alone {
    fn send(&self, _messages: Vec<Envelope>) {}
}

/// The only voter, and a learner that the test speaks for.
pub fn start_member() -> Running<KvMachine> {
    let mut configuration = Configuration::of_voters([NodeId(OWN)]);
    configuration.learners.insert(NodeId(OTHER));
    configuration.members.insert(NodeId(OTHER), Member::default());
    let snapshot = SnapshotMeta { configuration, ..SnapshotMeta::default() };
    let recovered = Recovered { snapshot, ..Recovered::default() };
    let (disk, identity) = (Arc::new(MemoryDisk::new(1)), Identity { cluster: 1, member: OWN });
    let config = DatabaseConfig::default();
    let (machine, ..) =
        KvMachine::open(disk, Path::new("/s"), identity, &recovered, config).expect("a new store");
    let parts = Parts {
        replica: ReplicaConfig::new(Config::new(NodeId(OWN), 1), 1),
        recovered,
        committed: machine.configuration().clone(),
        incarnation: Incarnation::default(),
        machine,
        writer: MemoryLog::new(),
        reader: MemoryLog::new(),
        config: RuntimeConfig::default(),
        metrics: RuntimeMetrics::default(),
    };
    start(parts, |_| Arc::new(Alone)).expect("threads are to be had")
}

/// What the services know about that member.
pub fn cluster_info() -> Arc<ClusterInfo> {
    Arc::new(ClusterInfo {
        cluster_id: ClusterId(1),
        member_id: NodeId(OWN),
        lost_writes: Default::default(),
        emulated_version: EMULATED_VERSION.to_owned(),
        limits: ApiLimits::default(),
    })
}
