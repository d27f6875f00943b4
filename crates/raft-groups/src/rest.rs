//! Stops the clocks of idle groups, so that they cost no time and no messages.
//!
//! A group that is awake costs 40 messages a second, and most groups of a large cluster are idle. So after
//! 500 ms without a request, a leader whose reachable followers have everything tells them to *rest*. The
//! heartbeats between hosts then stand in for those of the group. Any request or message starts a clock
//! again.
//!
//! - **The leader's host fails.** Its followers forget it at once, and queue for an election.
//! - **A host starts or returns.** Its replicas and their leaders enter the queue of groups to wake.
//! - **The leader's disk hangs.** The next write wakes the group, and the leader resigns.
//! - **The leader's message to rest is lost.** That follower's election timer expires. Its request for
//!   votes wakes the leader.
//! - **Most voters are unreachable.** The replica rests until a host returns, instead of campaigning.
//! - **The disk may be a copy.** A replica rests while it is [stuck](Progress::Stuck).
//! - **Nothing happens for 10 minutes.** The leader wakes once. A follower that it has not reached by
//!   twice that time asks whether it was removed.
//!
//! The groups that must wake without a request [take turns](crate::turns).
//!
//! # Invariants
//!
//! - Raft itself does not change, and has no leases. So a stopped clock can delay a group, but not harm it.
//! - A leader tells its followers to rest only after it has applied its whole log. They take that message
//!   as a commit.
//! - A replica never rests for being idle unless it [may](Group::may_rest).

use quorate_raft::{EntryId, NodeId};
use quorate_replica::Event;

use crate::group::{Group, electorates};
use crate::groups::Groups;

/// Milliseconds after which a leader wakes without a cause, and a follower after twice as many. That
/// finds a replica which was removed without hearing of it.
const REST_MS_MAX: u64 = 600_000;
/// Milliseconds between two searches for such groups.
const SWEEP_MS: u64 = 10_000;

/// A leader has begun to rest. Its host stores `last` as the commit index, and sends it to the followers,
/// whose hosts call [`Groups::follow_to_rest`].
#[derive(Debug)]
#[must_use]
pub struct Rest<Id> {
    /// The leader.
    pub id: Id,
    /// The end of its log.
    pub last: EntryId,
    /// The other members.
    pub followers: Vec<NodeId>,
}

/// Whether a replica without a leader can do anything by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It can campaign, or ask its peers.
    Possible,
    /// Its disk may be a copy, and it waits for a silent host or for its release.
    Stuck,
}

impl<G: Group> Groups<G> {
    /// Whether it is this host, or a peer that answers.
    pub fn is_reachable(&self, host: G::Host) -> bool {
        self.reachable.contains(&host)
    }

    /// Reports that a peer answers.
    pub fn peer_reachable(&mut self, host: G::Host) {
        self.reachable.insert(host);
        // The peer may lag, or may complete a quorum.
        let concerned = self.iter().filter(|group| {
            group.node().leader().is_none() || group.leads() && group.replica_on(host).is_some()
        });
        self.turns.queue.extend(Vec::from_iter(concerned.map(G::id)));
    }

    /// Reports that a peer has stopped answering, or has restarted. Its groups elect new leaders
    /// without waiting for their election timeouts.
    pub fn peer_unreachable(&mut self, host: G::Host) {
        self.reachable.remove(&host);
        for id in self.ids() {
            let is_resting = self.is_resting(id);
            let group = self.get(id).expect("the replica runs");
            let leader = group.node().leader();
            let lost_leader = leader.filter(|&leader| G::host_of(leader) == host);
            let Some(peer) = lost_leader.or(group.replica_on(host)) else { continue };
            if lost_leader.is_some() || !self.reaches_quorum(group) {
                self.turns.queue.insert(id);
                // An active group will soon have a request, and its election adds little load.
                if !is_resting {
                    self.turns.begin(id, self.now);
                }
            }
            if leader.is_some() {
                self.event(id, Event::PeerUnreachable(peer));
            } else if !is_resting {
                // The peer may have been the candidate for which this replica waits.
                self.event(id, Event::Campaign);
            }
        }
    }

    /// Wakes a replica when its turn has come.
    pub fn queue_turn(&mut self, id: G::Id) {
        self.turns.queue.insert(id);
    }

    /// A client is looking for the group's leader.
    pub fn wake_out_of_turn(&mut self, id: G::Id) {
        if self.wake(id).is_some() {
            self.turns.begin(id, self.now);
        }
    }

    /// Ends the turns whose time is up.
    pub fn review_turns(&mut self) -> Vec<Rest<G::Id>> {
        let is_idle = |id: &G::Id| self.idle_ms(*id).is_some();
        let ended = Vec::from_iter(self.turns.running().filter(|id| !is_idle(id)));
        let mut rests = Vec::new();
        for id in self.turns.review(self.now, |id| ended.binary_search(&id).is_err()) {
            let group = self.get(id).expect("an idle replica runs");
            // A follower is awake for as long as its leader, whose host counts the group.
            if !group.may_rest() || group.node().leader().is_some() && !group.leads() {
                continue;
            }
            // Such a leader only waits for a minority, which may be sick or need a snapshot.
            let status = group.node().status();
            let has_committed_all =
                group.leads() && status.applied.min(status.durable) == status.last.index;
            // A request must get its answer, or a refusal once the leader has stepped down.
            let has_requests = group.has_proposals() || group.has_reads();
            if !has_committed_all {
                self.turns.note_failure();
            }
            if has_requests || self.turns.has_spare_room() {
                self.turns.begin(id, self.now);
                continue;
            }
            rests.extend(has_committed_all.then(|| self.word_to_rest(id)));
            self.rest(id);
            self.turns.retry(id, self.now);
        }
        rests
    }

    /// Queues some of the groups that have rested too long. Returns whether a search was due.
    pub fn queue_long_rests(&mut self) -> bool {
        if self.now < self.sweep_due {
            return false;
        }
        self.sweep_due = self.now.after(SWEEP_MS);
        let overdue = self.resting().filter(|(group, since)| {
            self.now.since(*since) >= if group.leads() { REST_MS_MAX } else { 2 * REST_MS_MAX }
        });
        // Groups that fell idle together are overdue together. Spread them over the whole period.
        let share = self.resting_count().div_ceil((REST_MS_MAX / SWEEP_MS) as usize);
        self.turns.queue.extend(Vec::from_iter(overdue.take(share).map(|(group, _)| group.id())));
        true
    }

    /// Call it after the replica's messages are queued, so that none follows the word to rest.
    pub fn rest_if_idle(&mut self, id: G::Id, progress: Progress) -> Option<Rest<G::Id>> {
        let idle_ms = self.idle_ms(id);
        let group = self.get(id).expect("the replica runs");
        let is_unled = group.node().leader().is_none();
        let caller = group.node().unheard_caller().map(G::host_of);
        let has_caller = caller.is_some_and(|host| self.is_reachable(host));
        // Campaigns are useless until a host returns, or the replica is released.
        if is_unled
            && (!self.reaches_quorum(group) && group.may_rest()
                || progress == Progress::Stuck && !has_caller)
        {
            self.rest(id);
            self.turns.cancel(id);
            return None;
        }
        let idle_ms = idle_ms.filter(|_| (is_unled || group.leads()) && group.may_rest())?;
        if group.leads() && self.has_settled(group, idle_ms) {
            let rest = self.word_to_rest(id);
            self.finish_turn(id);
            return Some(rest);
        }
        if is_unled && self.turns.is_waiting(id) && !self.turns.is_running(id) {
            // It has answered a candidate, but campaigns only in its own turn. Otherwise the replicas
            // of a group would keep each other awake.
            self.rest(id);
        } else {
            self.turns.begin(id, self.now);
        }
        None
    }

    /// The leader must have committed its whole log.
    fn word_to_rest(&self, id: G::Id) -> Rest<G::Id> {
        let node = self.get(id).expect("the replica runs").node();
        let last = node.status().last;
        assert!(node.applied_index() >= last.index, "group {id} rests with unapplied entries");
        Rest { id, last, followers: node.progress().map(|peer| peer.id).collect() }
    }

    fn finish_turn(&mut self, id: G::Id) {
        self.rest(id);
        self.turns.finish(id);
    }

    /// Whether this leader has nothing to do for the followers that it can reach. Each must have answered
    /// since the leader woke, because it may have restarted.
    fn has_settled(&self, group: &G, idle_ms: u64) -> bool {
        let node = group.node();
        let status = node.status();
        let answers = |id| node.silence(id).is_some_and(|(ms, _)| ms < idle_ms);
        let mut followers = node.progress().filter(|peer| self.is_reachable(G::host_of(peer.id)));
        status.applied.min(status.durable) == status.last.index
            && followers.all(|peer| peer.matched == status.last.index && answers(peer.id))
            && self.reaches_quorum(group)
            && !node.configuration().is_joint()
            && !group.has_reads()
    }

    /// A leader rests, and has committed its whole log. Returns whether the host should store that commit.
    /// It must not while the entries are on their way to the log: they may replace others, which a crash would
    /// then leave as committed.
    pub fn follow_to_rest(&mut self, leader: G::Host, id: G::Id, last: EntryId) -> bool {
        // No further report would come about a host that is unreachable already.
        let is_reachable = self.is_reachable(leader);
        let Some(group) = self.touch(id) else { return false };
        let node = group.node();
        let follows = node.term() == last.term && node.leader().map(G::host_of) == Some(leader);
        if !follows || !is_reachable || !group.may_rest() {
            return false;
        }
        let status = node.status();
        let (has_all, is_durable) = (status.last == last, status.durable >= last.index);
        if has_all {
            group.learn_commit(last);
            self.finish_turn(id);
        } else {
            // It lags. If it stayed awake, its campaigns would wake the leader out of turn.
            self.rest(id);
            self.turns.retry(id, self.now);
        }
        has_all && is_durable
    }

    /// Whether replicas that may lag are waiting for a turn.
    pub fn has_waiting_followers(&self) -> bool {
        let follows = |id| self.get(id).is_some_and(|group| !group.leads());
        !self.turns.queue.is_empty() || self.turns.retries().any(follows)
    }

    fn reaches_quorum(&self, group: &G) -> bool {
        electorates(group.node()).all(|voters| {
            let answers = |voter: &&NodeId| self.is_reachable(G::host_of(**voter));
            2 * voters.iter().filter(answers).count() > voters.len()
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{
        Config, Entry, Envelope, GroupId, LogIndex, Message, Millis, Node, Payload, Recovered, Term,
    };

    use super::*;

    struct Bare(Node);

    impl Group for Bare {
        type Id = u8;
        type Host = NodeId;
        const EXACT_TIMER_MS: u64 = 0;

        fn host_of(replica: NodeId) -> NodeId {
            replica
        }
        fn id(&self) -> u8 {
            1
        }
        fn replica_on(&self, host: NodeId) -> Option<NodeId> {
            Some(host)
        }
        fn node(&self) -> &Node {
            &self.0
        }
        fn begin(&mut self, _: Millis, _: bool) {}
        fn event(&mut self, _: Event) {}
        fn learn_commit(&mut self, entry: EntryId) {
            self.0.resume_commit(entry.index);
        }
        fn next_deadline(&self) -> Option<Millis> {
            None
        }
        fn may_rest(&self) -> bool {
            true
        }
        fn has_proposals(&self) -> bool {
            false
        }
        fn has_reads(&self) -> bool {
            false
        }
        fn flushed(&self) -> LogIndex {
            LogIndex(0)
        }
    }

    #[test]
    fn a_commit_is_stored_only_after_its_entries() {
        let (own, leader, last) = (NodeId(1), NodeId(2), EntryId::new(2, 1));
        // The disk has an entry 1 that was never committed.
        let (terms, mut stale) = (vec![EntryId::new(1, 1)], Recovered::default());
        (stale.terms, stale.last, stale.hard_state.term) = (terms, LogIndex(1), Term(1));
        stale.snapshot.configuration.voters = [own, leader].into();
        stale.snapshot.configuration.members = [own, leader].map(|it| (it, <_>::default())).into();
        let mut groups = Groups::new(own, Millis(0), 500, 8);
        groups.peer_reachable(leader);
        let node = &mut groups.insert(Bare(Node::new(Config::new(own, 1), stale, Millis(0)))).0;

        let entries = vec![Entry { id: last, payload: Payload::Empty }];
        let (previous, commit) = Default::default();
        let message = Message::AppendRequest { sequence: 1, previous, entries, commit };
        node.step(Envelope { group: GroupId(0), from: leader, to: own, term: last.term, message });
        assert!(!groups.follow_to_rest(leader, 1, last));

        let node = &mut groups.running(1).0;
        let write = node.take_ready().persist.expect("the entry is written").write;
        node.persisted(write);
        assert!(groups.follow_to_rest(leader, 1, last));
    }
}
