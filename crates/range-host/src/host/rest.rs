//! Stops the clocks of idle groups, so that they cost no time and no messages.
//!
//! A group that is awake costs 40 messages a second, and most ranges of a large cluster are idle. So after
//! 500 ms without a request, a leader whose reachable followers have everything tells them to *rest*. The
//! heartbeats between nodes then stand in for those of the group. Any request or message starts a clock
//! again.
//!
//! - **The leader's node fails.** Its followers forget it at once, and queue for an election.
//! - **A node starts or returns.** Its replicas and their leaders enter the queue of groups to wake.
//! - **The leader's disk hangs.** The next write wakes the group, and the leader resigns.
//! - **The leader's message to rest is lost.** That follower's election timer expires. Its request for
//!   votes wakes the leader.
//! - **Most voters are unreachable.** The replica rests until a node returns, instead of campaigning.
//! - **The disk may be a copy.** A replica rests while it is [held](super::doubts), or awaits silent nodes.
//! - **Nothing happens for 10 minutes.** The leader wakes once. A follower that it has not reached by
//!   twice that time asks whether it was removed.
//!
//! The groups that must wake without a request [take turns](super::turns).
//!
//! # Invariants
//!
//! - Raft itself does not change, and has no leases. So a stopped clock can delay a range, but not harm it.
//! - A leader tells its followers to rest only after it has applied its whole log. They take that message
//!   as a commit.
//! - The system range, and a range in a merge or a repair, [never rests for being idle](Group::may_rest).

use std::collections::BTreeSet;

use quorate_raft::{EntryId, NodeId};
use quorate_range_placement::{NodeNumber, RangeId};
use quorate_replica::Event;
use quorate_replica::repair::RepairStatus;

use super::group::Group;
use super::{Host, node_of};
use crate::message::Message;

/// Milliseconds after which a leader wakes without a cause, and a follower after twice as many. That
/// finds a replica which was removed without hearing of it.
const REST_MS_MAX: u64 = 600_000;
/// Milliseconds between two searches for such groups.
const SWEEP_MS: u64 = 10_000;

impl Host {
    /// Reports that a peer answers.
    pub fn peer_reachable(&mut self, node: NodeNumber) {
        self.reachable.insert(node);
        // The peer may lag, or may complete a quorum.
        let concerned = self.groups.iter().filter(|group| {
            group.node().leader().is_none() || group.leads() && group.replica_on(node).is_some()
        });
        self.turns.queue.extend(concerned.map(|group| group.descriptor.id));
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
                self.turns.queue.insert(range);
                // An active range will soon have a request, and its election adds little load.
                if !is_resting {
                    self.turns.begin(range, self.now);
                }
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
        while let Some(range) = self.turns.admit_next(self.now) {
            self.groups.wake(range);
        }
    }

    /// A client is looking for the range's leader.
    pub(super) fn wake_out_of_turn(&mut self, range: RangeId) {
        if self.groups.wake(range).is_some() {
            self.turns.begin(range, self.now);
        }
    }

    pub(super) fn review_turns(&mut self) {
        for range in self.turns.review(self.now, |range| self.groups.idle_ms(range).is_some()) {
            let group = self.groups.get(range).expect("an idle replica runs");
            // A follower is awake for as long as its leader, whose node counts the group.
            if !group.may_rest() || group.node().leader().is_some() && !group.leads() {
                continue;
            }
            // Such a leader only waits for a minority, which may be sick or need a snapshot.
            let status = group.node().status();
            let has_committed_all =
                group.leads() && status.applied.min(status.durable) == status.last.index;
            if !has_committed_all {
                self.turns.note_failure();
            }
            // A request must get its answer, or a refusal once the leader has stepped down.
            let has_requests =
                group.raft.waiting_proposals().next().is_some() || !group.barriers.is_empty();
            if has_requests || self.turns.has_spare_room() {
                self.turns.begin(range, self.now);
                continue;
            }
            if has_committed_all {
                self.tell_followers_to_rest(range);
            }
            self.groups.rest(range);
            self.turns.retry(range, self.now);
        }
    }

    pub(super) fn queue_long_rests(&mut self) {
        if self.now < self.rest_sweep_due {
            return;
        }
        self.rest_sweep_due = self.now.after(SWEEP_MS);
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
        let overdue = self.groups.resting().filter(|(group, since)| {
            self.now.since(*since) >= if group.leads() { REST_MS_MAX } else { 2 * REST_MS_MAX }
        });
        // Groups that fell idle together are overdue together. Spread them over the whole period.
        let share = self.groups.resting_count.div_ceil((REST_MS_MAX / SWEEP_MS) as usize);
        self.turns.queue.extend(overdue.take(share).map(|(group, _)| group.descriptor.id));
    }

    /// Call it after the replica's messages are queued, so that none follows the word to rest.
    pub(super) fn rest_if_idle(&mut self, range: RangeId) {
        let idle_ms = self.groups.idle_ms(range);
        let group = self.groups.get(range).expect("the replica runs");
        let is_unled = group.node().leader().is_none();
        let caller = group.node().unheard_caller().map(node_of);
        let has_caller = caller.is_some_and(|node| self.reachable.contains(&node));
        let is_stuck = group.node().is_held() || self.awaits_silent_nodes(group);
        // Campaigns are useless until a node returns, or a census releases the replica.
        if is_unled
            && (!group.reaches_quorum(&self.reachable) && group.may_rest()
                || is_stuck && !has_caller)
        {
            self.groups.rest(range);
            return self.turns.cancel(range);
        }
        let Some(idle_ms) = idle_ms.filter(|_| is_unled || group.leads()) else { return };
        if !group.may_rest() {
            return;
        }
        if group.leads() && self.has_settled(group, idle_ms) {
            self.tell_followers_to_rest(range);
            self.rest(range);
        } else if is_unled && self.turns.is_waiting(range) && !self.turns.is_running(range) {
            // It has answered a candidate, but campaigns only in its own turn. Otherwise the replicas
            // of a range would keep each other awake.
            self.groups.rest(range);
        } else {
            self.turns.begin(range, self.now);
        }
    }

    /// The leader must have committed its whole log.
    fn tell_followers_to_rest(&mut self, range: RangeId) {
        let node = self.groups.get(range).expect("the replica runs").node();
        let last = node.status().last;
        assert!(node.applied_index() >= last.index, "range {range} rests with unapplied entries");
        for peer in Vec::from_iter(node.progress()) {
            self.send(node_of(peer.id), Message::Rest { range, last });
        }
        self.write_commit(range, last.index);
    }

    fn rest(&mut self, range: RangeId) {
        self.groups.rest(range);
        self.turns.finish(range);
    }

    /// Whether this leader has nothing to do for the followers that it can reach. Each must have answered
    /// since the leader woke, because it may have restarted.
    fn has_settled(&self, group: &Group, idle_ms: u64) -> bool {
        let node = group.node();
        let status = node.status();
        let answers = |id| node.silence(id).is_some_and(|(ms, _)| ms < idle_ms);
        let mut followers =
            node.progress().filter(|peer| self.reachable.contains(&node_of(peer.id)));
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
        if !follows || !self.reachable.contains(&leader) || !group.may_rest() {
            return;
        }
        if node.status().last == last {
            group.raft.learn_commit(last);
            self.write_commit(range, last.index);
            self.rest(range);
        } else {
            // It lags. If it stayed awake, its campaigns would wake the leader out of turn.
            self.groups.rest(range);
            self.turns.retry(range, self.now);
        }
    }

    /// Whether replicas that may lag are waiting for a turn.
    pub(super) fn has_waiting_followers(&self) -> bool {
        let follows = |range| self.groups.get(range).is_some_and(|group| !group.leads());
        !self.turns.queue.is_empty() || self.turns.retries().any(follows)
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
