//! The replicas of a node whose disk may be an outdated copy (`quorate_raft::doubt`).
//!
//! Such a node may have forgotten whole replicas, and create them again under their old IDs. So the
//! doubt covers each replica that arrives by a snapshot, and passes to the right half of each split
//! that a doubted replica replays. It lasts until [`Request::EndDoubt`](crate::Request::EndDoubt).
//!
//! A replica's peers may be copies too, and its range may have moved on without them all. So each
//! replica is *held*, and neither votes nor leads, until [`Request::Release`](crate::Request::Release).
//!
//! # A missed split
//!
//! Node 1 is copied while it has the only replica of range 5, `[a, z)`. Then range 5 splits at `m`, and
//! the right half gains replicas on nodes 2 and 3. If the copy served `[a, z)`, two ranges would own
//! `[m, z)`. So before that release, the node learns where the ranges of other nodes begin. A later
//! range that begins inside a replica's span usually just means that it has more entries to apply. But
//! if a leader has applied its whole log, the split is lost. It then suspends its range, and only an
//! operator's recovery cuts the range to its remaining keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Excluded;
use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;
use quorate_raft::{LogIndex, NodeId};
use quorate_raft_groups::Group as _;
use quorate_range_placement::{Descriptor, MergeRole, NodeNumber, RangeId, ReplicaId};
use quorate_replica::repair::RepairEvent;

use super::group::Group;
use super::{Host, node_of};
use crate::command::{Command, Proposal};

/// A replica that may still lack some of what its original had.
#[derive(Clone, Debug)]
pub struct DoubtedReplica {
    /// As of its last applied entry.
    pub descriptor: Arc<Descriptor>,
    /// The version of the latest configuration that it has heard of.
    pub configuration: u64,
    /// The replicas whose answers it awaits.
    pub unheard: Vec<ReplicaId>,
    /// The version of the latest configuration in its own log.
    pub logged_configuration: u64,
    /// Whether it awaits the word that no unknown replica is ahead of its peers.
    pub is_held: bool,
}

/// What other nodes have split off from the local replicas.
#[derive(Debug)]
pub struct Splits {
    /// The later ranges that begin inside local ones.
    pub ranges: Vec<Arc<Descriptor>>,
    /// Replicas that have missed such a split, but are no copies. As leaders, they would not notice a
    /// lost split, so the doubted replicas ignore them.
    pub unaware: BTreeSet<(RangeId, NodeNumber)>,
    /// Whether every node has answered, so that earlier reports of unaware replicas are outdated.
    pub are_all: bool,
}

/// Exists as long as the node is doubtful.
#[derive(Default)]
pub(super) struct Doubts {
    is_vouched_for: bool,
    replicas: BTreeMap<RangeId, Progress>,
    /// The first keys of later ranges on other nodes, with their generations.
    splits: BTreeMap<Bytes, u64>,
    /// See [`Splits::unaware`].
    unaware: BTreeSet<(RangeId, NodeNumber)>,
    /// The leaders that have missed one of these splits, each with the entry up to which it may still come.
    suspects: BTreeMap<RangeId, LogIndex>,
}

#[derive(Default)]
struct Progress {
    heard_configuration: u64,
    /// Members that have nothing to tell, and cannot answer.
    waived: BTreeSet<NodeId>,
    /// The end of the log when it was complete again. The original has applied no later split.
    replays_until: Option<LogIndex>,
}

impl Doubts {
    pub(super) fn ignores(&self, range: RangeId, peer: NodeId) -> bool {
        self.replicas.contains_key(&range) && self.unaware.contains(&(range, node_of(peer)))
    }

    /// Whether the replica has keys of a later range, and no recovery is about to remove them.
    fn has_missed_split(&self, group: &Group) -> bool {
        let Descriptor { span, generation, .. } = &*group.descriptor;
        if group.is_suspended || span.start >= span.end {
            return false;
        }
        let mut inside =
            self.splits.range::<Bytes, _>((Excluded(&span.start), Excluded(&span.end)));
        inside.any(|(_, later)| later > generation)
    }

    /// A frozen replica serves no keys. It may be the remnant of a merge, or wait for its thaw.
    fn must_not_serve(&self, group: &Group) -> bool {
        group.merge != Some(MergeRole::Frozen) && self.has_missed_split(group)
    }

    /// Suspends a range whose log lacks a split. A deposed leader cannot commit that entry. The group's
    /// batch must be empty.
    pub(super) fn suspend_if_split_is_lost(&mut self, group: &mut Group) {
        let range = group.descriptor.id;
        if !group.leads() || !self.must_not_serve(group) {
            self.suspects.remove(&range);
            return;
        }
        // A leader has every committed entry. So if it has the split at all, it has it now.
        let node = group.node();
        let until = self.suspects.entry(range).or_insert(node.status().last.index);
        if node.applied_index() >= *until {
            *until = LogIndex(u64::MAX);
            let proposal = Proposal::new(&group.descriptor, node.term().0, Command::Suspend);
            group.batch.push(proposal, oneshot::channel().0);
        }
    }
}

impl Host {
    /// Call it before the first replica starts.
    pub(crate) fn begin_doubt(&mut self) {
        self.doubts = Some(Doubts::default());
    }

    /// Whether the node's disk may still be an outdated copy.
    pub fn is_doubtful(&self) -> bool {
        self.doubts.is_some()
    }

    /// Call it before the replica's first event. Does nothing unless the node is doubtful.
    pub(super) fn doubt(&mut self, range: RangeId) {
        let Some(doubts) = &mut self.doubts else { return };
        let group = self.groups.running(range);
        doubts.replicas.insert(range, Progress::default());
        group.is_doubted = true;
        group.raft.doubt_and_hold();
        if doubts.is_vouched_for {
            group.raft.repair_event(RepairEvent::Vouched);
        }
    }

    pub(super) fn is_doubted(&self, range: RangeId) -> bool {
        self.doubts.as_ref().is_some_and(|doubts| doubts.replicas.contains_key(&range))
    }

    pub(super) fn learn_splits(&mut self, Splits { ranges, unaware, are_all }: Splits) {
        let Some(doubts) = &mut self.doubts else { return };
        if are_all {
            doubts.unaware.clear();
        }
        doubts.unaware.extend(unaware);
        for range in ranges {
            let generation = doubts.splits.entry(range.span.start.clone()).or_default();
            *generation = range.generation.max(*generation);
        }
        // These splits may lie beyond the entries that the suspects wait for.
        doubts.suspects.clear();
        let affected = self.groups.iter().filter(|it| it.leads() && doubts.must_not_serve(it));
        for range in Vec::from_iter(affected.map(|group| group.descriptor.id)) {
            self.groups.queue_turn(range);
        }
    }

    pub(super) fn release(&mut self, range: RangeId, later: Option<ReplicaId>) {
        let Some(group) = self.groups.touch(range) else { return };
        group.raft.release(later.map(|peer| NodeId(peer.into())));
        self.groups.queue_turn(range);
    }

    pub(super) fn doubted_ranges(&self) -> impl Iterator<Item = RangeId> {
        self.doubts.iter().flat_map(|doubts| doubts.replicas.keys().copied())
    }

    pub(super) fn has_doubted_replicas(&self) -> bool {
        self.doubts.as_ref().is_some_and(|doubts| !doubts.replicas.is_empty())
    }

    pub(super) fn is_waived(&self, range: RangeId, member: NodeId) -> bool {
        let progress = self.doubts.as_ref().and_then(|doubts| doubts.replicas.get(&range));
        progress.is_some_and(|progress| progress.waived.contains(&member))
    }

    fn progress(&mut self, range: RangeId) -> Option<&mut Progress> {
        self.doubts.as_mut()?.replicas.get_mut(&range)
    }

    pub(super) fn hear_configuration(&mut self, range: RangeId, version: u64) {
        if let Some(progress) = self.progress(range) {
            progress.heard_configuration = progress.heard_configuration.max(version);
        }
    }

    /// A member that was waived may have got its data since. Its call shows that it can answer now.
    pub(super) fn end_waiver(&mut self, range: RangeId, caller: NodeId) {
        if let Some(progress) = self.progress(range) {
            progress.waived.remove(&caller);
        }
    }

    /// Forgets a replica that has applied all that its original may have had, or that is gone.
    pub(super) fn review_doubt(&mut self, range: RangeId) {
        let Some(doubts) = &mut self.doubts else { return };
        let Some(progress) = doubts.replicas.get_mut(&range) else { return };
        let Some(group) = self.groups.get(range) else {
            doubts.replicas.remove(&range);
            return;
        };
        let status = group.node().status();
        let last = status.last.index;
        let has_replayed = !group.raft.repair_status().is_doubtful
            && status.applied >= last.min(*progress.replays_until.get_or_insert(last));
        if has_replayed && !doubts.must_not_serve(group) {
            doubts.replicas.remove(&range);
            let group = self.groups.running(range);
            group.is_doubted = false;
            group.report_status(&mut self.outputs.notices);
        }
    }

    /// Whether only the return of a node can end this replica's wait for answers.
    pub(super) fn awaits_silent_nodes(&self, group: &Group) -> bool {
        let Some(doubts) = &self.doubts else { return false };
        let is_silent = |member: &NodeId| {
            !self.groups.is_reachable(node_of(*member))
                && !self.is_waived(group.descriptor.id, *member)
        };
        let unheard = group.node().unheard_members();
        !doubts.is_vouched_for && !unheard.is_empty() && unheard.iter().all(is_silent)
    }

    pub(super) fn doubted_replicas(&self) -> Vec<DoubtedReplica> {
        let describe = |(&range, progress): (_, &Progress)| {
            let group = self.groups.get(range)?;
            let node = group.node();
            Some(DoubtedReplica {
                descriptor: Arc::clone(&group.descriptor),
                configuration: progress.heard_configuration.max(node.configuration().version),
                unheard: node.unheard_members().iter().map(|member| member.0.into()).collect(),
                logged_configuration: node.configuration().version,
                is_held: node.is_held(),
            })
        };
        self.doubts.iter().flat_map(|doubts| &doubts.replicas).filter_map(describe).collect()
    }

    pub(super) fn waive(&mut self, members: Vec<(RangeId, ReplicaId)>) {
        for (range, member) in members {
            if let Some(progress) = self.progress(range) {
                progress.waived.insert(NodeId(member.into()));
                self.groups.queue_turn(range);
            }
        }
    }

    pub(super) fn vouch(&mut self) {
        let Some(doubts) = &mut self.doubts else { return };
        doubts.is_vouched_for = true;
        for &range in doubts.replicas.keys() {
            let group = self.groups.touch(range).expect("a doubted replica runs");
            group.raft.repair_event(RepairEvent::Vouched);
            self.groups.queue_turn(range);
        }
    }

    /// Returns false if a replica is still doubted, or has yet to apply a split.
    pub(super) fn end_doubt(&mut self) -> bool {
        self.doubts.take_if(|doubts| {
            doubts.replicas.is_empty() && !self.groups.iter().any(|it| doubts.has_missed_split(it))
        });
        self.doubts.is_none()
    }
}

impl Group {
    /// The members for which an answer of this node counts.
    pub(super) fn asked_on(&self, node: NodeNumber) -> BTreeSet<NodeId> {
        let mut members = self.asked_in_doubt.clone();
        members.retain(|&member| node_of(member) == node);
        members.extend(self.replica_on(node));
        members
    }
}
