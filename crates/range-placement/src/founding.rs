//! The first nodes and ranges of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Descriptor, NodeNumber, RangeId, ReplicaId, Span};

/// Replicas of a range.
const REPLICAS: usize = 3;
/// Replicas of the system range, in a cluster with that many nodes. All ranges depend on it.
const SYSTEM_REPLICAS: usize = 5;

/// A row of the table of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node.
    pub number: NodeNumber,
    /// A random number drawn when its data directory was created.
    pub incarnation: u64,
    /// Where other nodes reach it, as `host:port`.
    pub address: String,
    /// Nodes of one zone may fail together. Empty if the operator named none.
    pub zone: String,
}

/// What the founders of a cluster agree on. Each derives the same first ranges from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding {
    /// The ID of the cluster.
    pub cluster: u64,
    /// The founders; at least one.
    pub nodes: Vec<NodeRecord>,
}

impl Founding {
    /// The record of a founder.
    pub fn node(&self, number: NodeNumber) -> Option<&NodeRecord> {
        self.nodes.iter().find(|node| node.number == number)
    }

    /// The system range.
    pub fn system_range(&self) -> Descriptor {
        let replicas = if self.nodes.len() < SYSTEM_REPLICAS { REPLICAS } else { SYSTEM_REPLICAS };
        self.place(RangeId::SYSTEM, Span::default(), replicas)
    }

    /// The range that holds all keys at first.
    pub fn first_range(&self) -> Descriptor {
        self.place(RangeId::FIRST, Span::all(), REPLICAS)
    }

    /// Takes one node from every zone before it takes a second from any.
    fn place(&self, id: RangeId, span: Span, count: usize) -> Descriptor {
        let mut seen_in_zone = BTreeMap::<&str, usize>::new();
        let mut ranked = Vec::from_iter(self.nodes.iter().map(|node| {
            let seen = seen_in_zone.entry(&node.zone).or_default();
            *seen += 1;
            (*seen, ReplicaId { node: node.number, added: 0 })
        }));
        ranked.sort();
        let mut replicas = Vec::from_iter(ranked.into_iter().take(count).map(|(_, id)| id));
        replicas.sort();
        Descriptor { id, span, generation: 0, configuration: 0, replicas }
    }
}
