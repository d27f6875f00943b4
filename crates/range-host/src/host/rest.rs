//! Stops the clocks of idle groups, so that they cost no time and no messages.
//!
//! A leader whose followers have everything tells them to *rest*. The heartbeats between nodes then
//! stand in for those of the group. Any request or message starts a clock again. A follower that missed
//! the word asks for votes, which wakes its leader. Without leases, none of this can affect safety.
//!
//! A start, or the failure of a node, concerns thousands of groups at once. They wait in a queue, and
//! each wakes when an earlier one rests again. At a fixed pace, a slow node would collect more and more
//! groups whose heartbeats slow it further. A group with a request does not wait.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::{EntryId, Millis, NodeId};
use quorate_range_placement::{NodeNumber, RangeId};
use quorate_replica::Event;
use quorate_replica::repair::RepairStatus;

use super::group::Group;
use super::{Host, node_of};
use crate::message::Message;

/// Milliseconds after which a woken group no longer counts. It may be waiting for a snapshot.
const WOKEN_MS_MAX: u64 = 3000;
/// Milliseconds after which a leader wakes without a cause, and a follower after twice as many. That
/// finds a replica which was removed without hearing of it.
const REST_MS_MAX: u64 = 600_000;
/// Milliseconds between two searches for such groups.
const SWEEP_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct Wakes {
    pub(super) queue: BTreeSet<RangeId>,
    /// Each with the time at which it left the queue.
    woken: BTreeMap<RangeId, Millis>,
    sweep_due: Millis,
}

impl Host {
    /// Reports that a peer answers.
    pub fn peer_reachable(&mut self, node: NodeNumber) {
        self.reachable.insert(node);
        // The peer may lag, or may complete a quorum.
        let concerned = self.groups.iter().filter(|group| {
            group.node().leader().is_none() || group.leads() && group.replica_on(node).is_some()
        });
        self.wakes.queue.extend(concerned.map(|group| group.descriptor.id));
    }

    /// Reports that a peer has stopped answering, or has restarted. Its ranges elect new leaders
    /// without waiting for their election timeouts.
    pub fn peer_unreachable(&mut self, node: NodeNumber) {
        self.reachable.remove(&node);
        for range in self.groups.ids() {
            let is_resting = self.groups.is_resting(range);
            let group = self.groups.running(range);
            let leader = group.node().leader();
            let lost_leader = leader.filter(|&leader| node_of(leader) == node);
            let Some(peer) = lost_leader.or(group.replica_on(node)) else { continue };
            if lost_leader.is_some() || !group.reaches_quorum(&self.reachable) {
                self.wakes.queue.insert(range);
            }
            if leader.is_some() {
                self.groups.event(range, Event::PeerUnreachable(peer));
            } else if !is_resting {
                // The peer may have been the candidate for which this replica waits.
                self.groups.event(range, Event::Campaign);
            }
        }
    }

    pub(super) fn wake_queued(&mut self) {
        while self.wakes.woken.len() < self.config.woken_max
            && let Some(range) = self.wakes.queue.pop_first()
        {
            self.wakes.woken.insert(range, self.now);
            self.groups.wake(range);
        }
    }

    pub(super) fn tick_wakes(&mut self) {
        self.wakes.woken.retain(|&range, at| {
            self.groups.idle_ms(range).is_some() && self.now.since(*at) < WOKEN_MS_MAX
        });
        if self.now < self.wakes.sweep_due {
            return;
        }
        self.wakes.sweep_due = self.now.after(SWEEP_MS);
        let overdue = self.groups.resting().filter(|(group, since)| {
            self.now.since(*since) >= if group.leads() { REST_MS_MAX } else { 2 * REST_MS_MAX }
        });
        let share = self.groups.resting_count.div_ceil((REST_MS_MAX / SWEEP_MS) as usize);
        self.wakes.queue.extend(overdue.take(share).map(|(group, _)| group.descriptor.id));
    }

    /// Call it after the replica's messages are queued, so that none follows the word to rest.
    pub(super) fn rest_if_idle(&mut self, range: RangeId) {
        let idle_ms = self.groups.idle_ms(range);
        let group = self.groups.get(range).expect("the replica runs");
        if group.node().leader().is_none() {
            // Campaigns are useless until a node returns.
            if !group.reaches_quorum(&self.reachable) && group.may_rest()
                || self.awaits_silent_nodes(group)
            {
                self.rest(range);
            }
        } else if idle_ms.is_some_and(|ms| group.leads() && self.has_settled(group, ms))
            && group.may_rest()
        {
            let last = group.node().status().last;
            for peer in Vec::from_iter(group.node().progress()) {
                self.send(node_of(peer.id), Message::Rest { range, last });
            }
            self.write_commit(range, last.index);
            self.rest(range);
        }
    }

    fn rest(&mut self, range: RangeId) {
        self.groups.rest(range);
        self.wakes.queue.remove(&range);
        self.wakes.woken.remove(&range);
    }

    /// Whether this leader has nothing to do for the followers that it can reach. Each must have answered
    /// since the leader woke, because it may have restarted.
    fn has_settled(&self, group: &Group, idle_ms: u64) -> bool {
        let (node, status) = (group.node(), group.node().status());
        let answers = |id| node.silence(id).is_some_and(|(ms, _)| ms < idle_ms);
        let mut followers = node.progress().filter(|it| self.reachable.contains(&node_of(it.id)));
        status.applied.min(status.durable) == status.last.index
            && followers.all(|peer| peer.matched == status.last.index && answers(peer.id))
            && group.reaches_quorum(&self.reachable)
            && !node.configuration().is_joint()
            && group.barriers.is_empty()
    }

    /// A leader rests, and has committed its whole log.
    pub(super) fn follow_to_rest(&mut self, leader: NodeNumber, range: RangeId, last: EntryId) {
        let Some(group) = self.groups.touch(range) else { return };
        let node = group.node();
        let follows = node.term() == last.term && node.leader().map(node_of) == Some(leader);
        // No further report would come about a node that is unreachable already.
        if follows
            && node.status().last == last
            && self.reachable.contains(&leader)
            && group.may_rest()
        {
            group.raft.learn_commit(last);
            self.write_commit(range, last.index);
            self.rest(range);
        }
    }
}

impl Group {
    fn may_rest(&self) -> bool {
        self.descriptor.id != RangeId::SYSTEM
            && self.merge.is_none()
            && self.damage.is_none()
            && self.raft.repair_status() == RepairStatus::default()
    }

    fn reaches_quorum(&self, reachable: &BTreeSet<NodeNumber>) -> bool {
        self.electorates().all(|voters| {
            let answers = |voter: &&NodeId| reachable.contains(&node_of(**voter));
            2 * voters.iter().filter(answers).count() > voters.len()
        })
    }
}
