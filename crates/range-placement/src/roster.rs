//! What every node must know without a quorum: the nodes, and where the system range is.
//!
//! The system range stores the nodes, but a node needs their addresses to reach the system range. So
//! each node keeps a copy, and two nodes merge their copies whenever they connect. Node 2 may know
//! that node 6 has joined, while node 3 knows that the system range has moved to node 5. These two
//! facts have separate counters, and [`Roster::updated_by`] takes the later value of each.

mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Descriptor, FormatLevel, NodeNumber, RangeId, ReplicaId, Rule, Settings, Span};

pub const NODES_MAX: usize = 512;
/// Replicas of the system range, in a cluster with that many nodes. All ranges depend on it.
pub const SYSTEM_REPLICAS: usize = 5;

/// A row of the table of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub number: NodeNumber,
    /// A random number drawn when its data directory was created.
    pub incarnation: u64,
    /// Where other nodes reach it, as `host:port`.
    pub address: String,
    /// Nodes of one zone may fail together. Empty if the operator named none.
    pub zone: String,
    pub state: NodeState,
}

/// Whether a node stays in its cluster. The roster drops a leaving node once no range names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// It gets its share of the replicas.
    #[default]
    Active,
    /// It serves until its replicas have moved away.
    Decommissioning,
    /// Its data is gone for good, and no node talks to it again.
    Lost,
}

/// A data directory that wants to be a node, or a node with a new address or zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applicant {
    /// The random number of its data directory.
    pub incarnation: u64,
    /// Where other nodes reach it, as `host:port`.
    pub address: String,
    /// Its zone, or nothing.
    pub zone: String,
}

/// Orders the rosters of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RosterVersion {
    /// The forced recoveries that have begun. They come first, because the abandoned nodes may go on
    /// changing their own roster.
    pub recoveries: u32,
    /// The changes since the founding.
    pub changes: u64,
}

/// The system range decides it. Nodes pass it on to each other, and store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "stored::Roster", into = "stored::Roster")]
pub struct Roster {
    pub cluster: u64,
    /// Covers all fields except `system`.
    pub version: RosterVersion,
    /// The last forced recovery that is complete. A node must then forget all that it has cached.
    pub recovered: u32,
    /// Every member reads the formats of this level, and cannot go back. It never falls.
    pub level: FormatLevel,
    /// Ordered by their numbers; at least one.
    pub nodes: Vec<NodeRecord>,
    /// The highest number that a node has ever had.
    pub last_node: NodeNumber,
    /// Those of the latest [`Policy`](crate::Policy).
    pub settings: Settings,
    /// The system range, as far as the holder knows.
    pub system: Arc<Descriptor>,
}

impl Roster {
    /// What the founders of a cluster agree on. Each derives the same first ranges from it.
    ///
    /// # Panics
    /// Without nodes, or if their numbers do not ascend.
    pub fn of_founders(cluster: u64, nodes: Vec<NodeRecord>) -> Self {
        assert!(nodes.is_sorted_by(|a, b| a.number < b.number), "`node` searches by number");
        let is_large = nodes.len() >= SYSTEM_REPLICAS;
        let replicas = if is_large { SYSTEM_REPLICAS } else { Rule::default().replicas };
        Self {
            cluster,
            version: RosterVersion::default(),
            recovered: 0,
            level: FormatLevel::ONE,
            last_node: nodes.last().expect("a cluster has a founder").number,
            settings: Settings::default(),
            system: place(&nodes, RangeId::SYSTEM, Span::default(), replicas).into(),
            nodes,
        }
    }

    /// Whether nothing has changed since the founding.
    pub fn is_first(&self) -> bool {
        self.version == RosterVersion::default() && self.system.configuration == 0
    }

    /// The range that holds all keys of a new cluster.
    pub fn first_range(&self) -> Descriptor {
        place(&self.nodes, RangeId::FIRST, Span::all(), Rule::default().replicas)
    }

    /// The record of a node, unless it was removed.
    pub fn node(&self, number: NodeNumber) -> Option<&NodeRecord> {
        self.nodes.binary_search_by_key(&number, |node| node.number).ok().map(|at| &self.nodes[at])
    }

    /// The nodes that may talk to each other: all except the lost ones.
    pub fn members(&self) -> impl Iterator<Item = &NodeRecord> + Clone {
        self.nodes.iter().filter(|node| node.state != NodeState::Lost)
    }

    /// Whether this node was removed or is lost. It can never serve again.
    pub fn excludes(&self, number: NodeNumber) -> bool {
        number <= self.last_node && self.node(number).is_none_or(|it| it.state == NodeState::Lost)
    }

    /// The later parts of two rosters; `None` if `other` adds nothing, or is of another cluster.
    pub fn updated_by(&self, other: &Self) -> Option<Self> {
        let location = |it: &Self| (it.version.recoveries, it.system.configuration);
        let (is_later, has_moved) =
            (other.version > self.version, location(other) > location(self));
        // Former members get rosters without the level, and may pass them on.
        let has_risen = other.version >= self.version && other.level > self.level;
        (other.cluster == self.cluster && (is_later || has_moved || has_risen)).then(|| Self {
            system: Arc::clone(if has_moved { &other.system } else { &self.system }),
            level: if has_risen { other.level } else { self.level },
            ..if is_later { other.clone() } else { self.clone() }
        })
    }
}

/// Takes one node from every zone before it takes a second from any.
fn place(nodes: &[NodeRecord], id: RangeId, span: Span, count: usize) -> Descriptor {
    let mut seen_in_zone = BTreeMap::<&str, usize>::new();
    let mut ranked = Vec::from_iter(nodes.iter().map(|node| {
        let seen = seen_in_zone.entry(&node.zone).or_default();
        *seen += 1;
        (*seen, ReplicaId { node: node.number, added: 0 })
    }));
    ranked.sort();
    let mut replicas = Vec::from_iter(ranked.into_iter().take(count).map(|(_, id)| id));
    replicas.sort();
    Descriptor { id, span, generation: 0, configuration: 0, replicas, learners: Vec::new() }
}
