//! The whole cluster, as its answering nodes report it. A survey needs no quorum, and is not of one
//! moment. So each step that follows from it names what it expects.
//!
//! Node 1 reports range 5 as `[a, z)`. Node 2 has already applied a split, and reports `[a, m)`. The
//! survey keeps the later descriptor. If no node has reported the right half yet, `[m, z)` is a *gap*:
//! the planner then neither merges ranges nor forgets a node, which might hold those keys.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Descriptor, KEY_END, NodeNumber, Policy, Processors, RangeId, RangeUsage, Release, Roster,
    Span, Unavailable,
};

/// The input of the planner, and of all pages about the cluster.
#[derive(Clone, Debug)]
pub struct Survey {
    pub roster: Arc<Roster>,
    /// The latest that a replica of the system range has reported, or else the default.
    pub policy: Arc<Policy>,
    /// One entry for each node of the roster.
    pub nodes: BTreeMap<NodeNumber, Presence>,
    /// The system range, and then the others by their first keys. Shortly after a split, neighbours
    /// may overlap.
    pub ranges: Vec<RangeReport>,
    /// The keys of which no answering node has a current replica.
    pub gaps: Vec<Span>,
    /// The steps that are under way.
    pub steps: Vec<Step>,
    /// Bytes above which a range splits.
    pub range_bytes_max: u64,
}

/// Whether a node has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It has.
    Answers(NodeReport),
    /// The asking node has not heard it for these milliseconds, counted from its own start at most.
    Silent(u64),
}

/// What a node says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Its program and its format levels.
    #[serde(rename = "version")]
    pub release: Release,
    /// Milliseconds since it opened its data.
    pub uptime_ms: u64,
    /// Its wall clock, in milliseconds since 1970.
    pub unix_ms: u64,
    /// Its replicas, also the outdated ones that it has not removed yet.
    pub replicas: usize,
    /// The size of its engine's files and its log.
    pub stored_bytes: u64,
    /// Bytes that its disk can take before the reserve begins, if that is known.
    pub room_bytes: Option<u64>,
    pub is_disk_full: bool,
    /// Whether it is sick or about to stop, and so must not lead.
    pub is_draining: bool,
    /// Whether some of its voters lack committed entries.
    pub is_catching_up: bool,
    /// Known from format level 3 on, while a range is busy. It travels apart from the other fields.
    #[serde(skip)]
    pub processors: Option<Processors>,
}

/// A range, as one replica knows it. Only a leader fills the fields after `is_merging`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeReport {
    pub descriptor: Arc<Descriptor>,
    pub term: u64,
    /// The size of one replica, with old versions.
    pub bytes: u64,
    /// Whether it takes part in a merge, or has not finished a cancelled one.
    pub is_merging: bool,
    /// The node that serves it.
    pub leader: Option<NodeNumber>,
    /// Its recent load, from a sample.
    pub requests_per_second: u64,
    /// Milliseconds since it last split, or had an eighth of the load of a hot range.
    pub calm_ms: u64,
    /// Whether the last comparison found replicas that differ, and could not remove them.
    pub is_divergent: bool,
    /// Like [`NodeReport::processors`].
    #[serde(skip)]
    pub usage: RangeUsage,
}

/// One change of the placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The range, as the planner saw it.
    pub range: Arc<Descriptor>,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Adds a voter, removes a replica, or does both in one change. A leader hands over first.
    Move {
        /// This node becomes a learner, unless it is one, and votes once it has caught up.
        add: Option<NodeNumber>,
        /// This voter or learner goes.
        remove: Option<NodeNumber>,
    },
    /// Transfers the leadership to this voter.
    Lead(NodeNumber),
    /// Splits before this key.
    Split(Bytes),
    /// Absorbs this right neighbour. Both must have the same voters, and no learners.
    Merge(Arc<Descriptor>),
}

impl Survey {
    /// The report of a node, if it has answered.
    pub fn report(&self, node: NodeNumber) -> Option<&NodeReport> {
        match self.nodes.get(&node)? {
            Presence::Answers(report) => Some(report),
            Presence::Silent(_) => None,
        }
    }

    /// The voters of a range, and which of them have not answered.
    pub fn availability(&self, range: &Descriptor) -> Unavailable {
        let missing = range.voters().filter(|&node| self.report(node).is_none()).collect();
        Unavailable {
            range: range.id,
            nodes: range.voters().collect(),
            missing,
            own_sickness: None,
            is_withheld: false,
            is_damaged: false,
        }
    }

    /// Whether a leader has reported every range.
    pub fn is_complete(&self) -> bool {
        self.gaps.is_empty() && self.leaderless().next().is_none()
    }

    /// The ranges that no leader has reported, apart from the unknown ranges in `gaps`.
    pub fn leaderless(&self) -> impl Iterator<Item = &Descriptor> {
        let has_system = self.ranges.first().is_some_and(|it| it.descriptor.id == RangeId::SYSTEM);
        let reported = self.ranges.iter().filter(|range| range.leader.is_none());
        let unreported = (!has_system).then_some(&*self.roster.system);
        unreported.into_iter().chain(reported.map(|range| &*range.descriptor))
    }

    /// Sets `ranges` and `gaps` from the reports of all replicas.
    pub fn set_ranges(&mut self, mut replicas: Vec<RangeReport>) {
        keep_latest(&mut replicas, |it| &it.descriptor, |it| (it.term, it.leader));
        self.gaps = gaps(replicas.iter().map(|it| &it.descriptor.span));
        self.ranges = replicas;
    }
}

/// Keeps the latest replica of each range, with `rank` as the tie-break, and drops the ranges that have
/// merged into another. Leaves the system range first, and the others in the order of their keys.
pub(crate) fn keep_latest<T, R: Ord>(
    replicas: &mut Vec<T>,
    descriptor: impl Fn(&T) -> &Arc<Descriptor>,
    rank: impl Fn(&T) -> R,
) {
    replicas.sort_unstable_by(|a, b| {
        let order = |replica| {
            let it = descriptor(replica);
            let currency = Reverse((it.generation, it.configuration, rank(replica)));
            (it.id != RangeId::SYSTEM, &it.span.start, currency)
        };
        order(a).cmp(&order(b))
    });
    replicas.dedup_by(|next, kept| {
        let (next, kept) = (descriptor(next), descriptor(kept));
        next.id == kept.id || kept.has_absorbed(next)
    });
}

/// The keys outside these spans, which are ordered by their starts.
pub(crate) fn gaps<'a>(spans: impl Iterator<Item = &'a Span>) -> Vec<Span> {
    let (mut gaps, mut covered) = (Vec::new(), &Bytes::new());
    for span in spans {
        if *covered < span.start {
            gaps.push(Span::new(covered.clone(), span.start.clone()));
        }
        covered = covered.max(&span.end);
    }
    gaps.extend((**covered < *KEY_END).then(|| Span::new(covered.clone(), KEY_END)));
    gaps
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Move { add: Some(to), remove: Some(from) } => {
                write!(f, "move a replica from node {from} to node {to}")
            }
            Self::Move { add: Some(to), .. } => write!(f, "add a replica on node {to}"),
            Self::Move { remove: Some(from), .. } => write!(f, "remove the replica on node {from}"),
            Self::Move { .. } => write!(f, "keep its replicas"),
            Self::Lead(node) => write!(f, "let node {node} lead"),
            Self::Split(_) => write!(f, "split"),
            Self::Merge(right) => write!(f, "absorb range {}", right.id),
        }
    }
}
