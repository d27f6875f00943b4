//! Changes the replicas and the leader of a range.
//!
//! A replica cannot refuse a configuration when it applies it. So the leader must check a change before it
//! proposes it. For example, a move from node 3 to node 4 takes two changes:
//!
//! 1. Node 4 becomes a learner. Its Raft ID contains the version of that configuration, so no ID is used
//!    twice, even if the node has had this range before.
//! 2. Once it keeps up, one joint change promotes it and removes node 3. With two single changes, the range
//!    would have four voters in three zones for a moment, and one zone could stop it.
//!
//! # Invariants
//!
//! - A leader proposes a change only if a majority of the new voters keeps up.
//! - It never proposes its own removal. It hands its leadership over, and the caller repeats the request.
//! - No change follows an unapplied split or merge step, or falls into a merge or a recovery.

use quorate_raft::{
    ConfigurationChange, Member, MemberChange, Millis, NodeId, ProgressState, Term,
};
use quorate_range_placement::{MergeRole, NodeNumber, RangeId, ReplicaId};
use quorate_replica::Event;

use super::group::Group;
use super::{Host, node_of};
use crate::batch::Proposers;
use crate::command::Outcome;
use crate::request::{Change, Refusal, Reply};

/// Milliseconds for which a leader that is to leave keeps a leadership that has come back to it.
const RETURNED_MS: u64 = 2000;

/// The last time that a replica gave up its leadership in order to leave.
#[derive(Clone, Copy)]
pub(super) struct Handover {
    term: Term,
    at: Millis,
}

impl Host {
    pub(super) fn transfer(&mut self, range: RangeId, to: Option<NodeNumber>) {
        // Raft gives a transfer up after an election timeout, so its clock must run that long.
        let awake_ms = self.config.election_timeout_ms + self.config.heartbeat_ms;
        self.groups.wake_for(range, awake_ms);
        let Some(group) = self.groups.get(range) else { return };
        let voters = &group.node().configuration().voters;
        let is_fit = |node| self.groups.is_reachable(node) && to.is_none_or(|to| to == node);
        // The range takes no writes until the successor has caught up.
        let followers = group.node().progress().filter(|peer| {
            voters.contains(&peer.id)
                && peer.state != ProgressState::Snapshot
                && is_fit(node_of(peer.id))
        });
        // Among equals, each range prefers another node.
        let best = followers.max_by_key(|peer| {
            let node = node_of(peer.id);
            let keeps_up =
                group.node().is_fit_to_lead(peer.id) && peer.matched >= group.node().commit_index();
            (self.healthy.contains(&node), keeps_up, peer.matched, u64::from(node.0) ^ range.0)
        });
        if let Some(best) = best {
            self.groups.event(range, Event::TransferLeadership(best.id));
        }
    }

    pub(super) fn change(
        &mut self,
        range: RangeId,
        configuration: u64,
        change: Change,
        reply: Reply<Outcome>,
    ) {
        let group = self.groups.wake(range).filter(|group| {
            group.serves(group.node().term()) && group.descriptor.configuration == configuration
        });
        let Some(group) = group else { return self.outputs.refusals.push((reply, Refusal::Moved)) };
        let Some(steps) = group.steps_of(change).filter(|_| group.may_change()) else {
            return self.outputs.refusals.push((reply, Refusal::Busy));
        };
        if steps.contains(&MemberChange::Remove { id: group.node().id() }) {
            self.outputs.refusals.push((reply, Refusal::Busy));
            if group.begins_handover(self.now) {
                self.transfer(range, None);
            }
            return;
        }
        let change =
            ConfigurationChange { expected: Some(configuration), steps, always_joint: false };
        group.raft.change(change, Some(Proposers::One(reply)));
    }
}

impl Group {
    /// An old and a new planner can each try to remove the other's leader. Without a pause, the
    /// leadership would pass back and forth, and neither move would end.
    fn begins_handover(&mut self, now: Millis) -> bool {
        let term = self.node().term();
        let has_returned =
            self.handover.is_some_and(|last| last.term < term && now.since(last.at) < RETURNED_MS);
        if !has_returned {
            self.handover = Some(Handover { term, at: now });
        }
        !has_returned
    }

    /// Applying cannot refuse a configuration. So none may follow the start of a merge in the log,
    /// or a node could lose its right half before it has merged it.
    fn may_change(&self) -> bool {
        let is_merging = matches!(self.merge, Some(MergeRole::Absorbing(_) | MergeRole::Frozen));
        self.reshaping_until.is_none() && !is_merging && !self.is_suspended
    }

    /// `None` unless the range could commit entries right after the change.
    fn steps_of(&self, change: Change) -> Option<Vec<MemberChange>> {
        let (promote, remove) = match change {
            Change::AddLearner(node) if self.replica_on(node).is_some() => return None,
            Change::AddLearner(node) => {
                let added = u32::try_from(self.descriptor.configuration + 1).ok()?;
                let id = NodeId(ReplicaId { node, added }.into());
                return Some(vec![MemberChange::AddLearner { id, member: Member::default() }]);
            }
            Change::Swap { promote, remove } => (promote, remove),
        };
        let mut voters = self.node().configuration().voters.clone();
        let mut steps = Vec::new();
        if let Some(node) = promote {
            let id = self.replica_on(node).filter(|&id| self.keeps_up(id))?;
            voters.insert(id);
            steps.push(MemberChange::Promote { id });
        }
        if let Some(node) = remove {
            let id = self.replica_on(node)?;
            // A sole voter can only hand over after the promotion.
            if promote.is_none() || !self.node().configuration().is_sole_voter(id) {
                voters.remove(&id);
                steps.push(MemberChange::Remove { id });
            }
        }
        (2 * voters.iter().filter(|&&id| self.keeps_up(id)).count() > voters.len()).then_some(steps)
    }

    fn keeps_up(&self, id: NodeId) -> bool {
        let mut peers = self.node().progress();
        id == self.node().id()
            || peers.any(|peer| peer.id == id && peer.state == ProgressState::Replicate)
    }
}
