//! Connects the replicas with their [scheduler](quorate_raft_groups), and carries out its decisions.
//!
//! The system range, and a range in a merge or a repair, never rests for being idle. The log shrinks to
//! [`log_bytes_min`](crate::Config::log_bytes_min). While a node is away or lags, it may grow to
//! [`log_bytes_max`](crate::Config::log_bytes_max).

use quorate_raft::{EntryId, GroupId, LogIndex, Millis, Node, NodeId};
use quorate_raft_groups::{Pin, Progress, Rest, Room};
use quorate_range_placement::{NodeNumber, RangeId};
use quorate_replica::Event;
use quorate_replica::repair::RepairStatus;

use super::group::Group;
use super::{Host, node_of};
use crate::message::Message;
use crate::workers::LogJob;

impl quorate_raft_groups::Group for Group {
    type Id = RangeId;
    type Host = NodeNumber;

    const EXACT_TIMER_MS: u64 = 0;

    fn host_of(replica: NodeId) -> NodeNumber {
        node_of(replica)
    }

    fn id(&self) -> RangeId {
        self.descriptor.id
    }

    fn replica_on(&self, node: NodeNumber) -> Option<NodeId> {
        Self::replica_on(self, node)
    }

    fn node(&self) -> &Node {
        Self::node(self)
    }

    fn begin(&mut self, clock: Millis, is_behind: bool) {
        // Work that drains the backlog needs timestamps, and the system range writes little.
        self.raft.begin(clock, is_behind && self.descriptor.id != RangeId::SYSTEM);
    }

    fn event(&mut self, event: Event) {
        self.raft.event(event);
    }

    fn learn_commit(&mut self, entry: EntryId) {
        self.raft.learn_commit(entry);
    }

    fn next_deadline(&self) -> Option<Millis> {
        self.raft.next_deadline()
    }

    fn may_rest(&self) -> bool {
        self.descriptor.id != RangeId::SYSTEM
            && self.merge.is_none()
            && self.damage.is_none()
            && self.raft.repair_status() == RepairStatus::default()
    }

    fn has_proposals(&self) -> bool {
        self.raft.waiting_proposals().next().is_some()
    }

    fn has_reads(&self) -> bool {
        !self.barriers.is_empty()
    }

    fn flushed(&self) -> LogIndex {
        self.flushed
    }
}

impl Host {
    /// Reports that a peer answers.
    pub fn peer_reachable(&mut self, node: NodeNumber) {
        self.groups.peer_reachable(node);
    }

    /// Reports that a peer has stopped answering, or has restarted. Its ranges elect new leaders
    /// without waiting for their election timeouts.
    pub fn peer_unreachable(&mut self, node: NodeNumber) {
        self.groups.peer_unreachable(node);
    }

    pub(super) fn review_rests(&mut self) {
        self.groups.review_turns().into_iter().for_each(|rest| self.tell_followers(rest));
        if self.groups.queue_long_rests() && cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    /// Call it after the replica's messages are queued.
    pub(super) fn rest_if_idle(&mut self, range: RangeId) {
        let group = self.groups.get(range).expect("the replica runs");
        let is_stuck = group.node().is_held() || self.awaits_silent_nodes(group);
        let progress = if is_stuck { Progress::Stuck } else { Progress::Possible };
        if let Some(rest) = self.groups.rest_if_idle(range, progress) {
            self.tell_followers(rest);
        }
    }

    fn tell_followers(&mut self, Rest { id: range, last, followers }: Rest<RangeId>) {
        for follower in followers {
            self.send(node_of(follower), Message::Rest { range, last });
        }
        self.write_commit(range, last.index);
    }

    pub(super) fn follow_to_rest(&mut self, leader: NodeNumber, range: RangeId, last: EntryId) {
        if self.groups.follow_to_rest(leader, range, last) {
            self.write_commit(range, last.index);
        }
    }

    pub(super) fn begin_truncation(&mut self) {
        let kept_bytes = if self.pressure.disk {
            self.config.log.segment_bytes
        } else {
            self.config.log_bytes_min
        };
        if self.stats.log_bytes > kept_bytes && self.truncation.begin() {
            self.log_job(LogJob::FindPins);
        }
    }

    pub(super) fn unpin(&mut self, segment: u32, pins: &[(GroupId, LogIndex)]) {
        let has_room = self.stats.log_bytes < self.config.log_bytes_max && !self.pressure.disk;
        let room = if has_room { Room::ForPeers } else { Room::ForFlushes };
        let pins = pins.iter().map(|&(id, last)| Pin { id: RangeId(id.0), last });
        if !self.truncation.unpin(&mut self.groups, segment, pins, room).unflushed.is_empty() {
            self.flush_soon();
        }
    }

    /// Call it after the replicas' writes are queued.
    pub(super) fn free_unpinned(&mut self) {
        if let Some(segment) = self.truncation.take_unpinned(self.stats.log_bytes) {
            self.log_job(LogJob::Free(segment));
        }
    }

    pub(super) fn segment_freed(&mut self) {
        // Otherwise the next tick continues.
        if self.truncation.freed(self.stats.log_bytes) {
            self.begin_truncation();
        }
    }
}
