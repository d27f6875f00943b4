//! Decides how to recover from the loss of most replicas of some ranges.
//!
//! Nodes 1 and 2 are gone for good. Node 3 has range 5 as `[a, z)`, because it has missed a split at
//! `m`. The right half, range 9, has since moved to nodes 4 to 6, and has taken writes. Range 5 can
//! only continue from node 3. But if it served at once, two ranges would own `[m, z)`. So a recovery
//! has three steps:
//!
//! 1. *Force* the survivor with the latest log to be the only voter. It applies all that its log has,
//!    which may split or merge it, and is then *suspended*.
//! 2. Once no range lacks a quorum, *resume* the suspended ranges. A survivor may have missed a split,
//!    so it ends where the next range begins.
//! 3. *Create* empty ranges for the keys that no replica has.
//!
//! If the survivor with the latest log is damaged, the intact ones stay as its learners. They get its
//! entries, and it gets their rows, so the damage costs nothing. In a range without any intact copy, one
//! replica must *forget* its lost keys. If the range has a quorum, the others then fetch its rows.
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
    pub replicas: Vec<Survivor>,
    /// The last replica of each range that it has removed.
    pub removed: BTreeMap<RangeId, ReplicaId>,
    /// Its replicas that have lost rows. It travels in a message of its own.
    #[serde(skip)]
    pub damaged: BTreeMap<RangeId, Damage>,
    /// Whether a copy from another node is replacing a damaged replica. It travels apart too.
    #[serde(skip)]
    pub is_repairing: bool,
}

impl Inventory {
    /// Its replicas that are merging with a damaged right neighbour.
    pub fn absorbing_damage(&self) -> impl Iterator<Item = RangeId> {
        let is_damaged = |right| self.damaged.contains_key(&right);
        let lefts = self.replicas.iter().filter(move |left| left.absorbs().is_some_and(is_damaged));
        lefts.map(|left| left.descriptor.id)
    }
}

/// What a damaged replica lacks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Damage {
    /// The keys whose present values it has lost.
    pub keys: Vec<Span>,
    /// The other keys whose intents it has lost, and so perhaps their last commit.
    pub outdated: Vec<Span>,
    /// Whether it has been told to forget its lost keys, and is about to do so.
    pub is_accepted: bool,
    /// The index of the last entry that its log has discarded.
    pub discarded: u64,
}

/// The latest copy of a range is damaged, and the intact one is too old to repair it. Only the operator
/// can weigh old rows against recent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "range {range}: the copy on node {damaged} is damaged, and the intact copy on node {outdated} is \
     {}. Stop one of the two nodes, and name it as lost too. Without node {damaged} \
     you lose the later writes, and without node {outdated} the damaged rows",
    Self::REASON
)]
pub struct Conflict {
    pub range: RangeId,
    pub damaged: NodeNumber,
    pub outdated: NodeNumber,
}

impl Conflict {
    /// The part of the message by which a command knows it. Refusals travel as text.
    pub const REASON: &str = "too old to repair it";
}

/// A replica, with the end of its log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Survivor {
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
    /// Only a node that does not answer may have them, or no node has them although a quorum had them.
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
    /// What becomes of damage in that copy.
    pub condition: Condition,
    /// If that copy stays incomplete, the keys that may miss their last commits.
    pub outdated: Vec<Span>,
    /// The keys, in any range, with write intents whose transactions have their records here.
    pub unresolved: Vec<Span>,
}

/// The state of the copy from which a range continues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// No damage is known.
    #[default]
    Intact,
    /// It is damaged, and gets its rows from these nodes.
    Repaired(Vec<NodeNumber>),
    /// No intact copy exists, so these keys become empty. None, if only old versions are damaged.
    Incomplete(Vec<Span>),
}

impl Loss {
    fn of_all_keys(range: Option<RangeId>, span: Span) -> Self {
        let (outdated, unresolved) = Default::default();
        Self { range, span, survivor: None, condition: Condition::Intact, outdated, unresolved }
    }
}

/// A step of a recovery. The [module](self) describes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    Force { range: RangeId, node: NodeNumber, learners: Vec<NodeNumber> },
    Forget { range: RangeId, node: NodeNumber },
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
    /// While there is one, no step may be taken.
    pub conflict: Option<Conflict>,
}

/// Judges the inventories of all nodes that are not lost.
pub fn assess(nodes: &BTreeMap<NodeNumber, Inventory>) -> Assessment {
    let mut all = Vec::from_iter(nodes.values().flat_map(|it| &it.replicas));
    all.sort_by_key(|it| (it.last_term, it.last_index, it.applied, Reverse(it.node)));
    let mut best = BTreeMap::new();
    best.extend(all.iter().map(|&it| (it.descriptor.id, it)));
    let logs = BTreeMap::from_iter(all.iter().map(|it| ((it.descriptor.id, it.node), it.log)));
    let merging = undecided_merges(nodes);
    let mut ranges = all.clone();
    keep_latest(&mut ranges, |it| &it.descriptor, |it| it.applied);

    let (mut losses, mut forced, mut resumed) = (Vec::new(), Vec::new(), Vec::new());
    if !best.contains_key(&RangeId::SYSTEM) {
        losses.push(Loss::of_all_keys(Some(RangeId::SYSTEM), Span::default()));
        forced.push(Remedy::CreateSystem);
    }
    let (mut spans, mut is_settled, mut conflict) = (Vec::new(), true, None);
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
        let keeps_quorum = has_quorum(LogState::Repairing);
        let kept = if keeps_quorum { best.voter_to_keep(&all, nodes) } else { best };
        let condition = kept.condition(nodes);
        conflict = conflict.or(condition.as_ref().err().copied());
        if !keeps_quorum {
            let learners = match &condition {
                Ok(Condition::Repaired(intact)) => intact.clone(),
                _ => Vec::new(),
            };
            forced.push(Remedy::Force { range, node: best.node, learners });
        } else if matches!(condition, Ok(Condition::Incomplete(_))) {
            if kept.must_catch_up(best, nodes) {
                is_settled = false;
            } else if !nodes[&kept.node].replicas.iter().any(|left| left.absorbs() == Some(range)) {
                // The merge comes first. It may take this copy's rows, or those of another.
                forced.push(Remedy::Forget { range, node: kept.node });
            }
        } else if best.is_being_forced() {
            is_settled = false;
        } else if latest.is_suspended || is_abandoned {
            let range = Arc::clone(&latest.descriptor);
            resumed.push(Remedy::Resume { range, end: span.end.clone() });
        } else if has_quorum(LogState::Whole) && !merging.contains(&range) {
            // Otherwise a later round shows how the repairs have ended.
            continue;
        }
        let condition = condition.unwrap_or_default();
        let survivor = Some(if condition == Condition::Intact { best.node } else { kept.node });
        let outdated = kept.outdated_keys(&condition, nodes);
        losses.push(Loss {
            range: Some(range),
            span,
            survivor,
            condition,
            outdated,
            unresolved: Vec::new(),
        });
    }
    fill_gaps(&spans, &all, &mut losses, &mut resumed);
    if forced.first().is_some_and(Remedy::is_for_system) {
        forced.truncate(1);
    }
    let remedies = if forced.is_empty() && is_settled { resumed } else { forced };
    assert!(remedies.is_empty() || !losses.is_empty(), "the operator sees what a step costs");
    assert!(remedies.len() == 1 || !remedies.iter().any(Remedy::is_for_system), "it comes alone");
    Assessment { losses, remedies, conflict }
}

/// The left halves that run again, and have yet to take or leave the rows of a damaged right half. A
/// start would fence them again.
fn undecided_merges(nodes: &BTreeMap<NodeNumber, Inventory>) -> Vec<RangeId> {
    let undecided = nodes.values().flat_map(|inventory| {
        inventory.absorbing_damage().filter(|left| !inventory.damaged.contains_key(left))
    });
    undecided.collect()
}

/// Adds the keys outside these spans.
fn fill_gaps(
    spans: &[Span],
    all: &[&Survivor],
    losses: &mut Vec<Loss>,
    remedies: &mut Vec<Remedy>,
) {
    for span in gaps(spans.iter()) {
        // A replica that lags may still produce these keys' range by a split.
        if !all.iter().any(|survivor| survivor.descriptor.span.overlaps(&span)) {
            remedies.push(Remedy::Create(span.clone()));
        }
        losses.push(Loss::of_all_keys(None, span));
    }
}

impl Remedy {
    /// Whether it concerns the system range.
    pub fn is_for_system(&self) -> bool {
        matches!(
            self,
            Self::CreateSystem
                | Self::Force { range: RangeId::SYSTEM, .. }
                | Self::Forget { range: RangeId::SYSTEM, .. }
        )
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

    /// What would become of its damage, if its range continued from it.
    fn condition(&self, nodes: &BTreeMap<NodeNumber, Inventory>) -> Result<Condition, Conflict> {
        let range = self.descriptor.id;
        let Some(damage) = nodes[&self.node].damaged.get(&range) else {
            return Ok(Condition::Intact);
        };
        // A node that has missed a split or a merge has the keys under another ID.
        let has_keys = |other: &Self| {
            let overlaps = damage.keys.iter().any(|keys| other.descriptor.span.overlaps(keys));
            // The right half of a pending merge is no older form of this range.
            other.descriptor.id == range || (overlaps && !self.looks_after(other.descriptor.id))
        };
        let intact = Vec::from_iter(nodes.values().flat_map(|inventory| {
            let is_intact = |other: &Self| !inventory.damaged.contains_key(&other.descriptor.id);
            inventory.replicas.iter().filter(move |other| is_intact(other) && has_keys(other))
        }));
        let can_catch_up = |other: &&&Self| {
            let replica = self.descriptor.replica_on(other.node);
            other.descriptor.id == range
                && other.last_index >= damage.discarded
                && replica == other.descriptor.replica_on(other.node)
        };
        let sources = Vec::from_iter(intact.iter().filter(can_catch_up).map(|other| other.node));
        match intact.first() {
            None => Ok(Condition::Incomplete(damage.keys.clone())),
            Some(_) if !sources.is_empty() => Ok(Condition::Repaired(sources)),
            Some(other) => Err(Conflict { range, damaged: self.node, outdated: other.node }),
        }
    }

    /// The voter of its range whose rows the others should get. Two replicas that forget different keys
    /// would differ, so each round must choose the same.
    fn voter_to_keep<'a>(
        &'a self,
        all: &[&'a Self],
        nodes: &BTreeMap<NodeNumber, Inventory>,
    ) -> &'a Self {
        let range = self.descriptor.id;
        if nodes.values().all(|inventory| !inventory.damaged.contains_key(&range)) {
            return self;
        }
        let is_voter = |copy: &&Self| {
            let replica = copy.descriptor.replica_on(copy.node);
            copy.descriptor.id == range
                && self.electorates.iter().flatten().any(|voter| Some(*voter) == replica)
        };
        let damage = |copy: &Self| nodes[&copy.node].damaged.get(&range);
        let discarded = damage(self).map_or(0, |latest| latest.discarded);
        let rank = |copy: &&Self| {
            // Such a replica would need a snapshot, which no damaged one gives.
            let is_too_old = copy.last_index < discarded;
            // Its entries could give it another right half than the other nodes have.
            let has_missed_split = all.iter().any(|other| {
                other.descriptor.id == range
                    && other.applied > copy.applied
                    && other.descriptor.span.end < copy.descriptor.span.end
            });
            let cost = damage(copy).map(|Damage { keys, outdated, .. }| {
                let takes_damage = nodes[&copy.node].absorbing_damage().any(|left| left == range);
                // Entries that it applies without the lost rows can have other outcomes.
                (
                    has_missed_split,
                    !keys.is_empty(),
                    takes_damage,
                    !outdated.is_empty(),
                    Reverse(copy.applied),
                )
            });
            (!damage(copy).is_some_and(|damage| damage.is_accepted), is_too_old, cost, copy.node)
        };
        all.iter().copied().filter(is_voter).min_by_key(rank).unwrap_or(self)
    }

    /// Before it forgets its keys, it needs all entries, to tell which of them depend on its lost rows.
    fn must_catch_up(&self, latest: &Self, nodes: &BTreeMap<NodeNumber, Inventory>) -> bool {
        let damage = nodes[&self.node].damaged.get(&self.descriptor.id);
        !damage.is_some_and(|damage| damage.is_accepted)
            && (self.last_term, self.last_index) < (latest.last_term, latest.last_index)
    }

    fn outdated_keys(
        &self,
        condition: &Condition,
        nodes: &BTreeMap<NodeNumber, Inventory>,
    ) -> Vec<Span> {
        match (condition, nodes[&self.node].damaged.get(&self.descriptor.id)) {
            (Condition::Incomplete(_), Some(damage)) => damage.outdated.clone(),
            _ => Vec::new(),
        }
    }

    fn absorbs(&self) -> Option<RangeId> {
        match &self.merge {
            Some(MergeRole::Absorbing(right)) => Some(right.id),
            _ => None,
        }
    }

    fn is_being_forced(&self) -> bool {
        self.configuration > self.descriptor.configuration && self.electorates.concat().len() == 1
    }

    fn looks_after(&self, frozen: RangeId) -> bool {
        self.merge.as_ref().and_then(MergeRole::right).is_some_and(|right| right.id == frozen)
    }
}
