//! What a range is, and how a request finds it.
//!
//! Every node caches descriptors, so most copies may be outdated. Two counters order them without a
//! clock. Range 5 has `[a, z)` in generation 3, and splits at `m`. Ranges 5 and 9 then both have
//! generation 4. A request for `p` in generation 3 gets a [`Redirect`] with both descriptors. If
//! range 5 later absorbs range 9, it has `[a, z)` in generation 5. That descriptor contains the first
//! key of range 9 in a higher generation, which proves to any node that range 9 is gone.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{NodeNumber, RangeId, ReplicaId, Span};

/// The keys and replicas of a range. The copy in the range itself is the authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Descriptor {
    pub id: RangeId,
    /// Its keys; empty for the system range.
    pub span: Span,
    /// Rises with each split, on both sides, and with a merge beyond both. So of two descriptors that
    /// share a key, the one with the higher generation is later.
    pub generation: u64,
    /// Rises with each change of `replicas`.
    pub configuration: u64,
    /// Its replicas, at most one on each node.
    pub replicas: Vec<ReplicaId>,
    /// The nodes among them that are still catching up, and do not vote.
    pub learners: Vec<NodeNumber>,
}

impl Descriptor {
    /// Whether it is later than `other`, which must have the same ID or share a key with it.
    pub fn supersedes(&self, other: &Self) -> bool {
        (self.generation, self.configuration) > (other.generation, other.configuration)
    }

    /// Whether it proves that `other` no longer exists. A range keeps its first key for life.
    pub fn has_absorbed(&self, other: &Self) -> bool {
        other.id != self.id
            && other.id != RangeId::SYSTEM
            && self.span.contains(&other.span.start)
            && self.generation > other.generation
    }

    /// Whether it proves that the replica of `local` on this node no longer exists.
    pub fn dismisses(&self, local: &Self, node: NodeNumber) -> bool {
        let is_later = self.id == local.id && self.configuration > local.configuration;
        self.has_absorbed(local) || is_later && self.replica_on(node) != local.replica_on(node)
    }

    /// Whether `right` is its neighbour, on the same nodes.
    pub fn can_absorb(&self, right: &Self) -> bool {
        !self.span.is_empty() && self.span.end == right.span.start && self.nodes().eq(right.nodes())
    }

    /// The nodes whose replicas vote. During a swap, both the old and the new one do.
    pub fn voters(&self) -> impl Iterator<Item = NodeNumber> + Clone {
        self.nodes().filter(|node| !self.learners.contains(node))
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeNumber> + Clone {
        self.replicas.iter().map(|replica| replica.node)
    }

    pub fn replica_on(&self, node: NodeNumber) -> Option<ReplicaId> {
        self.replicas.iter().copied().find(|replica| replica.node == node)
    }

    /// Gives the keys from `key` on to the new range `right`, and returns its descriptor. Returns
    /// `None`, and changes nothing, if one side would have no keys.
    pub fn split_off(&mut self, key: Bytes, right: RangeId) -> Option<Self> {
        if key == self.span.start || !self.span.contains(&key) {
            return None;
        }
        self.generation += 1;
        let end = std::mem::replace(&mut self.span.end, key.clone());
        Some(Self { id: right, span: Span::new(key, end), ..self.clone() })
    }
}

/// The part of a range in a merge. The left range decides the merge, and names the right one as it
/// was before it froze.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MergeRole {
    /// The left range. It serves, but neither splits nor moves.
    Absorbing(Arc<Descriptor>),
    /// The left range has given up, and must still thaw the right one.
    Cancelled(Arc<Descriptor>),
    /// The right range. It serves nothing.
    Frozen,
}

impl MergeRole {
    /// The right range, for the left one.
    pub fn right(&self) -> Option<&Arc<Descriptor>> {
        match self {
            Self::Absorbing(right) | Self::Cancelled(right) => Some(right),
            Self::Frozen => None,
        }
    }
}

/// Where to send a request, as far as a node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub descriptor: Arc<Descriptor>,
    /// The node that probably leads it.
    pub leader: NodeNumber,
}

/// The answer of a node that does not lead a range in the expected generation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    /// The node's descriptors of the range and of its right neighbour, if it has them.
    pub descriptors: Vec<Arc<Descriptor>>,
    /// The leader that the node knows.
    pub leader: Option<NodeNumber>,
}

/// The term of a replica, read after a caller needed a barrier. It proves that this replica
/// had not voted in a later term by then, just as an answer to a heartbeat would.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermReport {
    pub range: RangeId,
    /// The caller's own replica, or a voter that has reported its term.
    pub replica: ReplicaId,
    pub term: u64,
}

/// A range did not answer in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub struct Unavailable {
    pub range: RangeId,
    /// The nodes of its voters.
    pub nodes: Vec<NodeNumber>,
    /// The nodes among them that do not answer.
    pub missing: Vec<NodeNumber>,
    /// The stall for which the asking node counts as down. The other nodes are then not at fault.
    #[serde(skip)]
    pub own_sickness: Option<&'static str>,
    /// Whether all its voters have just said that their copies are damaged.
    #[serde(skip)]
    pub is_damaged: bool,
    /// Whether the asking node has moved, and chooses not to call one of the missing nodes.
    #[serde(skip)]
    pub is_withheld: bool,
}

impl Unavailable {
    /// While most nodes of a range answer, it is probably only slow. A request then extends its
    /// deadline by these milliseconds, so that overload delays a transaction and does not fail it.
    pub const EXTENSION_MS: u64 = 1000;
    /// The number of such extensions.
    pub const EXTENSIONS_MAX: u32 = 26;

    /// Whether most of its nodes answer.
    pub fn has_quorum(&self) -> bool {
        self.missing.len() * 2 < self.nodes.len()
    }

    /// Whether waiting may help.
    pub fn may_be_slow(&self) -> bool {
        self.has_quorum() && !self.is_damaged
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(symptom) = self.own_sickness {
            return write!(
                f,
                "this node is sick ({symptom}), and counts as down: use another node"
            );
        }
        let list = |nodes: &[NodeNumber]| {
            let numbers = Vec::from_iter(nodes.iter().map(NodeNumber::to_string)).join(", ");
            format!("{} {numbers}", if nodes.len() == 1 { "node" } else { "nodes" })
        };
        let kind = if self.range == RangeId::SYSTEM { " (the system range)" } else { "" };
        write!(f, "range {}{kind} on {} ", self.range, list(&self.nodes))?;
        if self.is_damaged {
            return write!(
                f,
                "has no intact copy: run `quorate sql recover --damaged` (docs/runbooks/sql-recovery.md)"
            );
        }
        if self.has_quorum() {
            let share = if self.missing.is_empty() { "its nodes" } else { "most of its nodes" };
            return write!(f, "does not answer, although {share} do: check their disks and logs");
        }
        if self.is_withheld {
            return f.write_str(
                "has no quorum: this node has a new address, and does not call its former peers, because \
                 --join leads to none of them. Name one in --join, or start all moved nodes",
            );
        }
        write!(f, "has no quorum: cannot reach {}", list(&self.missing))
    }
}
