//! One node: plain Raft with exact timers, and a map as its state machine.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_net::identity::Incarnation;
use quorate_net::random_u64;
use quorate_net::transport::{Inbox, Transport};
use quorate_raft::{Config, Configuration, NodeId, Recovered, SnapshotMeta};
use quorate_raft_runtime::{
    LogReader, LogWriter, MemoryLog, Parts, Running, RuntimeConfig, RuntimeMetrics,
};
use quorate_replica::ReplicaConfig;
use quorate_store_group::runtime::start;
use tonic::codegen::http::Uri;
use tonic::service::Routes;

use crate::{RaftNodeLimits, RaftNodeMachine, RaftNodeTransport, routes};

/// The host of all nodes.
const HOST: &str = "127.0.0.1";

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftNodeConfig {
    /// The port of each node, or of a proxy in front of it. A node's ID is its position here.
    pub ports: Vec<u16>,
    /// The position of this node, from 0.
    pub node: usize,
    /// Milliseconds between heartbeats.
    pub heartbeat_ms: u64,
    /// Milliseconds without a leader before an election.
    pub election_timeout_ms: u64,
}

impl RaftNodeConfig {
    /// This node's ID.
    pub fn id(&self) -> NodeId {
        node_id(self.node)
    }

    /// The configuration, in which all nodes are voters.
    pub fn configuration(&self) -> Configuration {
        Configuration::of_voters((0..self.ports.len()).map(node_id))
    }

    fn peers(&self) -> io::Result<BTreeMap<NodeId, Uri>> {
        let others = self.ports.iter().enumerate().filter(|&(place, _)| place != self.node);
        others
            .map(|(place, port)| {
                let uri = format!("http://{HOST}:{port}").parse().map_err(io::Error::other)?;
                Ok((node_id(place), uri))
            })
            .collect()
    }
}

fn node_id(place: usize) -> NodeId {
    NodeId(place as u64)
}

/// A running node.
pub struct RaftNode {
    id: NodeId,
    running: Running<RaftNodeMachine>,
    /// Returns answers to the waiting calls.
    transport: Arc<RaftNodeTransport>,
}

impl RaftNode {
    /// Starts a node with an empty log in memory. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start_in_memory(config: &RaftNodeConfig) -> io::Result<Self> {
        let snapshot =
            SnapshotMeta { configuration: config.configuration(), ..SnapshotMeta::default() };
        let recovered = Recovered { snapshot, ..Recovered::default() };
        let log = MemoryLog::new();
        Self::start(config, recovered, log.clone(), log)
    }

    /// Starts a node with this log. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(
        config: &RaftNodeConfig,
        recovered: Recovered,
        writer: impl LogWriter,
        reader: impl LogReader,
    ) -> io::Result<Self> {
        let id = config.id();
        let raft = Config::plain(id, config.heartbeat_ms, config.election_timeout_ms);
        let parts = Parts {
            replica: ReplicaConfig::new(raft, random_u64()),
            recovered,
            machine: RaftNodeMachine::default(),
            writer,
            reader,
            committed: Configuration::default(),
            incarnation: Incarnation::default(),
            // A proposal waits for its commit without a limit.
            config: RuntimeConfig { request_timeout_ms: None, ..RuntimeConfig::default() },
            metrics: RuntimeMetrics::default(),
        };
        let peers = config.peers()?;
        let mut made = None;
        let running = start(parts, |handle| {
            let inbox: Arc<dyn Inbox> = Arc::new(handle.clone());
            let transport = RaftNodeTransport::new(RaftNodeLimits::default(), peers, inbox);
            let transport = made.insert(Arc::new(transport));
            Arc::clone(transport) as Arc<dyn Transport>
        })?;
        let transport = made.ok_or_else(|| io::Error::other("the node has no transport"))?;
        Ok(Self { id, running, transport })
    }

    /// The node's gRPC service.
    pub fn routes(&self) -> Routes {
        routes(self.id, self.running.handle().clone(), &self.transport)
    }

    /// The running member behind the node.
    pub fn running(&self) -> &Running<RaftNodeMachine> {
        &self.running
    }

    /// Stops the node. Returns why it had stopped, if it had already.
    pub fn stop(self) -> quorate_raft_runtime::StopReason {
        self.running.stop()
    }
}
