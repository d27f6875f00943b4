//! Decides how to recover from the loss of most replicas of some ranges.
//!
//! 1. *Force* the survivor with the latest log to be the only voter. It applies all that its log has,
//!    which may split or merge it, and is then *suspended*.
//! 2. Once no range lacks a quorum, *resume* the suspended ranges. A survivor may have missed a split,
//!    so it ends where the next range begins.
//! 3. *Create* empty ranges for the keys that no replica has.
//!
//! Each round starts from new inventories, so a recovery can be interrupted and repeated.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::survey::{gaps, keep_latest};
use crate::{Descriptor, MergeRole, NodeNumber, RangeId, ReplicaId, Span};

/// All that one node has, and has had.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// Its replicas.
    pub replicas: Vec<Survivor>,
    /// The last replica of each range that it has removed.
    pub removed: BTreeMap<RangeId, ReplicaId>,
}

/// A replica, with the end of its log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Survivor {
    /// Its node.
    pub node: NodeNumber,
    /// As of the last applied entry.
    pub descriptor: Arc<Descriptor>,
    /// Its part in a merge.
    pub merge: Option<MergeRole>,
    /// Whether it was forced, and has not resumed.
    pub is_suspended: bool,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The term of the last entry in its log.
    pub last_term: u64,
    /// The index of that entry.
    pub last_index: u64,
    /// The version of the last configuration in its log.
    pub configuration: u64,
    /// A decision needs a majority of each. There are two during a swap.
    pub electorates: Vec<Vec<ReplicaId>>,
    /// Whether its log has lost its end.
    pub log: LogState,
}

/// A replica that has lost entries votes only for a log that has them. After a power failure, it cannot
/// tell whether it has acknowledged a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LogState {
    /// Nothing is missing.
    Whole,
    /// It is asking its peers for the entries.
    Repairing,
    /// Only a node that does not answer may have them.
    Blocked,
}

/// Keys that may lose acknowledged writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Their range, if a survivor knows it.
    pub range: Option<RangeId>,
    /// The keys; empty for the system range.
    pub span: Span,
    /// The node whose copy stays. Without one, the keys become empty.
    pub survivor: Option<NodeNumber>,
}

/// A step of a recovery. The [module](self) describes them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the module describes them")]
pub enum Remedy {
    Force { range: RangeId, node: NodeNumber },
    Resume { range: Arc<Descriptor>, end: Bytes },
    Create(Span),
    CreateSystem,
}

/// What remains to do.
#[derive(Debug, Default)]
pub struct Assessment {
    /// Empty once the recovery is complete.
    pub losses: Vec<Loss>,
    /// The steps that are possible now. Those of the system range come alone.
    pub remedies: Vec<Remedy>,
}

/// Judges the inventories of all nodes that are not lost.
pub fn assess(nodes: &BTreeMap<NodeNumber, Inventory>) -> Assessment {
    let mut all = Vec::from_iter(nodes.values().flat_map(|it| &it.replicas));
    all.sort_by_key(|it| (it.last_term, it.last_index, it.applied, Reverse(it.node)));
    let mut best = BTreeMap::new();
    best.extend(all.iter().map(|&it| (it.descriptor.id, it)));
    let logs = BTreeMap::from_iter(all.iter().map(|it| ((it.descriptor.id, it.node), it.log)));
    let mut ranges = all.clone();
    keep_latest(&mut ranges, |it| &it.descriptor, |it| it.applied);

    let (mut losses, mut forced, mut resumed) = (Vec::new(), Vec::new(), Vec::new());
    if !best.contains_key(&RangeId::SYSTEM) {
        losses.push(Loss { range: Some(RangeId::SYSTEM), span: Span::default(), survivor: None });
        forced.push(Remedy::CreateSystem);
    }
    let (mut spans, mut is_settled) = (Vec::new(), true);
    for (at, latest) in ranges.iter().enumerate() {
        let (range, mut span) = (latest.descriptor.id, latest.descriptor.span.clone());
        if let Some(next) = ranges.get(at + 1) {
            span.end = span.end.min(next.descriptor.span.start.clone());
        }
        spans.push(span.clone());
        let best = best[&range];
        // Only its left neighbour would thaw a frozen range.
        let is_abandoned = latest.merge == Some(MergeRole::Frozen)
            && ranges[..at].last().is_none_or(|left| !left.looks_after(range));
        let has_quorum =
            |worst| best.has_quorum(nodes, |node| logs.get(&(range, node)) <= Some(&worst));
        if !has_quorum(LogState::Repairing) {
            forced.push(Remedy::Force { range, node: best.node });
        } else if best.is_being_forced() {
            is_settled = false;
        } else if latest.is_suspended || is_abandoned {
            let range = Arc::clone(&latest.descriptor);
            resumed.push(Remedy::Resume { range, end: span.end.clone() });
        } else if has_quorum(LogState::Whole) {
            // Otherwise a later round shows how the repairs have ended.
            continue;
        }
        losses.push(Loss { range: Some(range), span, survivor: Some(best.node) });
    }
    for span in gaps(spans.iter()) {
        // A replica that lags may still produce these keys' range by a split.
        if !all.iter().any(|it| it.descriptor.span.overlaps(&span)) {
            resumed.push(Remedy::Create(span.clone()));
        }
        losses.push(Loss { range: None, span, survivor: None });
    }
    if forced.first().is_some_and(Remedy::is_for_system) {
        forced.truncate(1);
    }
    Assessment { losses, remedies: if forced.is_empty() && is_settled { resumed } else { forced } }
}

impl Remedy {
    /// Whether it concerns the system range.
    pub fn is_for_system(&self) -> bool {
        matches!(self, Self::CreateSystem | Self::Force { range: RangeId::SYSTEM, .. })
    }
}

impl Survivor {
    /// A voter counts even if its node lacks the replica, as long as it may still fetch it.
    fn has_quorum(
        &self,
        nodes: &BTreeMap<NodeNumber, Inventory>,
        can_vote: impl Fn(NodeNumber) -> bool,
    ) -> bool {
        let survives = |voter: &&ReplicaId| {
            nodes
                .get(&voter.node)
                .is_some_and(|it| it.removed.get(&self.descriptor.id) < Some(voter))
                && can_vote(voter.node)
        };
        self.electorates.iter().all(|it| 2 * it.iter().filter(survives).count() > it.len())
    }

    fn is_being_forced(&self) -> bool {
        self.configuration > self.descriptor.configuration && self.electorates.concat().len() == 1
    }

    fn looks_after(&self, frozen: RangeId) -> bool {
        self.merge.as_ref().and_then(MergeRole::right).is_some_and(|right| right.id == frozen)
    }
}
