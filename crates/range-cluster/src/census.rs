//! Judges what the other nodes have, for a node whose disk may be an outdated copy.
//!
//! Nodes 1, 2 and 3 are copied while they have range 5. The range then moves to nodes 4, 5 and 6, and
//! takes writes. If the three copies asked only each other, they would serve range 5 a second time. So
//! each replica of a copy is *held* until one of two things shows that its peers know enough:
//!
//! - *Witnesses.* Every quorum of the range has a voter that is not doubted. Then no change has passed
//!   them all by. That is the usual case of one restored node, and it needs no node outside the range.
//! - [Enough](Coverage) nodes have answered, which is usually all. If one has a later configuration, the
//!   replica asks that node first.
//!
//! A census also answers these questions:
//!
//! - Has this node forgotten a replica, or its tombstone? Until no other replica names such a one, a
//!   snapshot could create it again without its votes.
//! - Does a replica wait for a member that has no data, and so never answers?
//! - Which ranges of other nodes were split off from the local replicas?

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_host::{DoubtedReplica, RangeStatus, Request, Splits};
use quorate_range_placement::recovery::{LogState, Survivor};
use quorate_range_placement::{Descriptor, NodeNumber, RangeId, ReplicaId};

/// The replicas of one other node.
pub(crate) struct Holder {
    replicas: BTreeMap<RangeId, Survivor>,
    /// By their first keys.
    spans: BTreeMap<Bytes, Arc<Descriptor>>,
}

/// The answers of the other nodes.
pub(crate) struct Census {
    pub(crate) holders: BTreeMap<NodeNumber, Holder>,
    /// The nodes that are out of reach, or have failed to answer several times.
    pub(crate) silent: Vec<NodeNumber>,
    pub(crate) coverage: Coverage,
}

/// Which nodes have answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// All that an operator has not given up.
    Whole,
    /// All but one node, which has no replica as far as any answer shows, as if it had never run. It
    /// may have got some since the copies were made, as may a node that has joined since then. But alone
    /// it is no majority of a range with several voters.
    WithoutUnusedNode,
    Partial,
}

/// The members of its applied configuration, and the voters of its latest.
fn members_of(replica: &Survivor) -> impl Iterator<Item = &ReplicaId> {
    replica.descriptor.replicas.iter().chain(replica.electorates.iter().flatten())
}

impl Holder {
    pub(crate) fn new(replicas: Vec<Survivor>) -> Self {
        let ranges = replicas.iter().map(|replica| Arc::clone(&replica.descriptor));
        let with_keys = ranges.filter(|range| range.id != RangeId::SYSTEM);
        Self {
            spans: with_keys.map(|range| (range.span.start.clone(), range)).collect(),
            replicas: replicas
                .into_iter()
                .map(|replica| (replica.descriptor.id, replica))
                .collect(),
        }
    }

    /// Its range with the first key of this one.
    fn at_start_of(&self, range: &Descriptor) -> Option<&Arc<Descriptor>> {
        let (_, found) = self.spans.range(..=range.span.start.clone()).next_back()?;
        (range.id != RangeId::SYSTEM && found.span.contains(&range.span.start)).then_some(found)
    }

    /// Whether it has the range, or may get it from a split whose votes are in its log already.
    fn may_know(&self, range: &Descriptor) -> bool {
        self.replicas.contains_key(&range.id) || self.at_start_of(range).is_some()
    }

    /// Its later ranges that begin inside this one.
    fn split_from(&self, range: &Descriptor) -> impl Iterator<Item = &Arc<Descriptor>> {
        let after_start = self.spans.range::<Bytes, _>((Excluded(&range.span.start), Unbounded));
        let inside = after_start.take_while(|(start, _)| range.span.contains(start));
        inside.map(|(_, other)| other).filter(|other| other.generation > range.generation)
    }

    fn has_absorbed(&self, range: &Descriptor) -> bool {
        self.at_start_of(range).is_some_and(|other| other.has_absorbed(range))
    }
}

impl Census {
    fn replicas_of(&self, range: RangeId) -> impl Iterator<Item = &Survivor> {
        self.holders.values().filter_map(move |holder| holder.replicas.get(&range))
    }

    fn latest(&self, range: RangeId) -> Option<&Survivor> {
        self.replicas_of(range).max_by_key(|replica| replica.configuration)
    }

    fn is_absorbed(&self, range: &Descriptor) -> bool {
        self.holders.values().any(|holder| holder.has_absorbed(range))
    }

    /// The state of this voter's log, if its node has answered and has it.
    fn log_of(&self, range: RangeId, voter: ReplicaId) -> Option<LogState> {
        let replica = self.holders.get(&voter.node)?.replicas.get(&range)?;
        (replica.descriptor.replica_on(voter.node) == Some(voter)).then_some(replica.log)
    }

    /// Whether no replica has a member on this node.
    pub(crate) fn is_unused(&self, node: NodeNumber, local: &[Arc<Descriptor>]) -> bool {
        let others = self.holders.values().flat_map(|holder| holder.replicas.values());
        let named = others.flat_map(members_of);
        named.chain(local.iter().flat_map(|range| &range.replicas)).all(|id| id.node != node)
    }

    /// The awaited members without data. They may have passed it on, so no node must know more.
    pub(crate) fn empty_members(&self, doubted: &DoubtedReplica) -> Vec<(RangeId, ReplicaId)> {
        let range = &doubted.descriptor;
        let latest = self.latest(range.id);
        let is_behind = latest.is_some_and(|it| it.configuration > doubted.configuration);
        if self.coverage != Coverage::Whole || is_behind || self.is_absorbed(range) {
            return Vec::new();
        }
        let is_empty = |member: &&ReplicaId| match self.holders.get(&member.node) {
            Some(holder) => !holder.may_know(range),
            None => !self.silent.contains(&member.node),
        };
        doubted.unheard.iter().filter(is_empty).map(|&member| (range.id, member)).collect()
    }

    /// Whether every quorum of the latest known configurations has a voter that is not doubted.
    pub(crate) fn has_witnesses(&self, held: &DoubtedReplica) -> bool {
        let range = held.descriptor.id;
        let latest = self.latest(range).filter(|it| it.configuration >= held.logged_configuration);
        let Some(Survivor { descriptor, electorates, .. }) = latest else { return false };
        let is_witness = |voter: &&ReplicaId| self.log_of(range, **voter) == Some(LogState::Whole);
        // The latest configuration may be uncommitted, and the end of a joint one needs only one half.
        let applied =
            Vec::from_iter(descriptor.voters().filter_map(|it| descriptor.replica_on(it)));
        let mut all = electorates.iter().chain([&applied]);
        all.all(|voters| 2 * voters.iter().filter(is_witness).count() >= voters.len())
    }

    /// Whether enough nodes have answered for a replica without witnesses.
    pub(crate) fn may_release(&self, held: &DoubtedReplica) -> bool {
        match self.coverage {
            Coverage::Whole => true,
            Coverage::WithoutUnusedNode => held.descriptor.voters().count() > 1,
            Coverage::Partial => false,
        }
    }

    /// `None` if its range was merged away. It then waits for its removal.
    pub(crate) fn release(&self, held: &DoubtedReplica) -> Option<Request> {
        let range = held.descriptor.id;
        if self.is_absorbed(&held.descriptor) {
            return None;
        }
        let later = match self.latest(range) {
            Some(peer) if peer.configuration > held.logged_configuration => {
                Some(peer.descriptor.replica_on(peer.node)?)
            }
            _ => None,
        };
        Some(Request::Release { range, later })
    }

    fn split_from(&self, range: &Descriptor) -> impl Iterator<Item = &Arc<Descriptor>> {
        self.holders.values().flat_map(move |holder| holder.split_from(range))
    }

    pub(crate) fn splits(&self, local: &[Arc<Descriptor>], doubted: &[DoubtedReplica]) -> Splits {
        let unaware = doubted.iter().flat_map(|replica| self.unaware_voters(replica));
        Splits {
            ranges: local.iter().flat_map(|range| self.split_from(range)).cloned().collect(),
            unaware: unaware.collect(),
            are_all: self.coverage == Coverage::Whole && self.silent.is_empty(),
        }
    }

    /// The replicas that are no copies, if the range may have lost a split, and its copies are a quorum.
    fn unaware_voters(&self, doubted: &DoubtedReplica) -> Vec<(RangeId, NodeNumber)> {
        let (own, range) = (&doubted.descriptor, doubted.descriptor.id);
        let others = Vec::from_iter(self.replicas_of(range));
        let is_missed_by_all = |later: &Arc<Descriptor>| {
            others
                .iter()
                .all(|it| !it.is_suspended && it.descriptor.span.contains(&later.span.start))
        };
        let (trusted, copies): (Vec<&Survivor>, Vec<_>) =
            others.iter().partition(|other| other.log == LogState::Whole);
        let voting_copies = copies.iter().filter(|it| own.voters().any(|node| node == it.node));
        let are_copies_quorum = 2 * (1 + voting_copies.count()) > own.voters().count();
        if !are_copies_quorum || !self.split_from(own).any(is_missed_by_all) {
            return Vec::new();
        }
        trusted.iter().map(|other| (range, other.node)).collect()
    }

    /// The replicas that expect one of this node which it lacks. A replica of another generation
    /// may stand for further ones, by its splits.
    pub(crate) fn unmatched(
        &self,
        own: NodeNumber,
        local: &BTreeMap<RangeId, RangeStatus>,
    ) -> Vec<Arc<Descriptor>> {
        let is_matched = |other: &Survivor| {
            let range = &other.descriptor;
            let held = local.get(&range.id).map(|status| &status.descriptor);
            let held = held.filter(|held| held.generation == range.generation);
            members_of(other)
                .filter(|id| id.node == own)
                .all(|id| held.is_some_and(|held| held.replicas.contains(id)))
        };
        let all = self.holders.values().flat_map(|holder| holder.replicas.values());
        all.filter(|other| !is_matched(other)).map(|other| Arc::clone(&other.descriptor)).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::Span;

    use super::*;

    fn ids(nodes: &[u32]) -> Vec<ReplicaId> {
        nodes.iter().map(|&node| ReplicaId { node: NodeNumber(node), added: 0 }).collect()
    }

    fn range(voters: &[u32]) -> Descriptor {
        let (span, replicas) = (Span::new("m", "z"), ids(voters));
        let id = RangeId::FIRST;
        Descriptor { id, span, generation: 1, configuration: 1, replicas, learners: Vec::new() }
    }

    fn held() -> DoubtedReplica {
        DoubtedReplica {
            descriptor: range(&[1, 4, 5]).into(),
            configuration: 1,
            unheard: Vec::new(),
            logged_configuration: 1,
            is_held: true,
        }
    }

    /// A replica that is not doubted, and has these later electorates in its log.
    fn trusted(node: u32, applied: Descriptor, electorates: &[&[u32]]) -> Survivor {
        Survivor {
            node: NodeNumber(node),
            descriptor: applied.into(),
            merge: None,
            is_suspended: false,
            applied: 1,
            last_term: 1,
            last_index: 2,
            configuration: 2,
            electorates: electorates.iter().map(|voters| ids(voters)).collect(),
            log: LogState::Whole,
        }
    }

    fn census(replicas: impl IntoIterator<Item = Survivor>) -> Census {
        let holders = replicas.into_iter().map(|it| (it.node, Holder::new(vec![it])));
        Census { holders: holders.collect(), silent: Vec::new(), coverage: Coverage::Partial }
    }

    #[test]
    fn witnesses_must_block_every_configuration_that_may_count() {
        let has_witnesses = |applied: &[u32], electorates: &[&[u32]]| {
            census([4, 5].map(|node| trusted(node, range(applied), electorates)))
                .has_witnesses(&held())
        };
        assert!(has_witnesses(&[1, 4, 5], &[&[1, 4, 5]]));
        assert!(has_witnesses(&[1, 4, 5], &[&[1, 2, 4, 5]]));
        assert!(!has_witnesses(&[1, 4, 5], &[&[1, 4, 5], &[1, 2, 5]]));
        assert!(!has_witnesses(&[1, 2, 3, 4, 5], &[&[1, 2, 4, 5]]));
    }

    #[test]
    fn a_merged_range_is_not_released_for_a_remnant_with_later_members() {
        let remnant = || trusted(4, range(&[1, 4, 5]), &[&[1, 4]]);
        let later = census([remnant()]).release(&held());
        assert!(matches!(later, Some(Request::Release { later: Some(_), .. })));
        let (id, span) = (RangeId(9), Span::new("a", "z"));
        let left = trusted(6, Descriptor { id, span, generation: 2, ..range(&[6]) }, &[&[6]]);
        assert!(census([remnant(), left]).release(&held()).is_none());
    }
}
