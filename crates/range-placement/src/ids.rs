//! The names of nodes, ranges and replicas. None of them is ever used twice.
//!
//! Range 5 leaves node 2, and returns later. The new replica lacks the votes of the old one, so late
//! messages for the old one must not reach it. Its [`ReplicaId`] therefore differs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Names a node within its cluster. Counts from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeNumber(pub u32);

/// One run of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Process {
    pub node: NodeNumber,
    /// A random number drawn at its start.
    pub boot: u64,
}

/// Names a range and its Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RangeId(pub u64);

impl RangeId {
    /// The system range. It has no span, and never splits.
    pub const SYSTEM: Self = Self(1);
    /// The range that holds all keys of a new cluster.
    pub const FIRST: Self = Self(2);
}

/// Names a replica within its range. A node that gets the range again gets a new ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReplicaId {
    pub node: NodeNumber,
    /// The version of the range's configuration that added it.
    pub added: u32,
}

impl From<ReplicaId> for u64 {
    fn from(replica: ReplicaId) -> Self {
        Self::from(replica.added) << 32 | Self::from(replica.node.0)
    }
}

impl From<u64> for ReplicaId {
    fn from(id: u64) -> Self {
        Self { node: NodeNumber(id as u32), added: (id >> 32) as u32 }
    }
}

impl fmt::Display for NodeNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for RangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
