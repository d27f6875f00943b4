//! Maps equivalent states of a member to one canonical state. The explorer visits every state that
//! a group can reach. It must recognise states that differ only in counters, or it would never end.
//!
//! Only values that are compared for equality or difference change, consistently within the member.
//! The caller adjusts the messages under way.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::durability::Durability;
use crate::leader::Leader;
use crate::leader::Preference;
use crate::lease::Lease;
use crate::loads::Loads;
use crate::message::{AppendResult, Envelope, Message};
use crate::node::{Node, RoleState};
use crate::outcome::DropReason;
use crate::pending::Pending;
use crate::progress::{Progress, State};
use crate::proposals::SeenForwards;
use crate::reads::Reader;
use crate::rng::Rng;
use crate::types::{LogIndex, Millis, NodeId, WriteId};

/// The time on a canonical member's clock. Longer ages than this make no difference.
pub const CANONICAL_NOW: Millis = Millis(1 << 20);

/// The new numbers of a canonical leader's requests. The caller must give them to the messages under
/// way, and to their answers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Renumbering {
    /// Each peer with an unanswered probe, and the probe's old number. That number is now 1, and the
    /// numbers of all other requests are 0.
    pub probes: Vec<(NodeId, u64)>,
    /// The new number of each heartbeat so far, by its old number. All are 0 unless a read waits.
    pub heartbeats: Vec<u64>,
}

/// Shifts a member's times so that its clock shows [`CANONICAL_NOW`].
#[derive(Clone, Copy)]
struct Clock {
    now: Millis,
    /// Longer ages than this make no difference.
    age_max_ms: u64,
}

impl Clock {
    fn past(self, moment: Millis) -> Millis {
        Millis(CANONICAL_NOW.0 - self.now.since(moment).min(self.age_max_ms))
    }

    fn due(self, moment: Millis) -> Millis {
        CANONICAL_NOW.after(moment.since(self.now))
    }
}

impl Node {
    /// Makes this member canonical. Members that behave the same from now on, and differ only in
    /// counters and clocks, become equal, including their hashes.
    ///
    /// Discards the random generator and the deadlines of proposals and reads. A member that does not
    /// forward also discards its pending proposals and seen forwards. Only for members with an empty
    /// [`Ready`](crate::Ready), and without leases, priorities or lost disks.
    #[doc(hidden)]
    pub fn canonicalise(&mut self) -> Renumbering {
        let clock = Clock { now: self.now, age_max_ms: self.config.election_timeout.minimum_ms() };
        self.now = CANONICAL_NOW;
        self.election_due = clock.due(self.election_due);
        self.hurry_until = clock.due(self.hurry_until);
        self.promised_until = clock.due(self.promised_until);
        // Only the host reads it.
        self.last_step_down = None;
        if !self.config.forward_proposals {
            self.proposals = Pending::default();
            self.forwards = SeenForwards::default();
        }
        self.proposals.deadlines.clear();
        self.reads.deadlines.clear();
        self.forwarding_bytes = 0;
        self.rng = Rng::new(0);
        self.loads = Loads::default();
        self.log.truncations = 0;
        self.log.configuration_epoch = 1;
        self.reported_configuration = 1;
        // The explorer tries the answers of all members anyway.
        self.doubt.iter_mut().for_each(|doubt| doubt.caller = None);
        self.durability.canonicalise(clock);
        match &mut self.role {
            RoleState::Follower { leader: Some((_, heard_at)) } => {
                *heard_at = clock.past(*heard_at);
                Renumbering::default()
            }
            RoleState::Leader(leader) => {
                // It is drawn again when the leader steps down.
                self.election_due = CANONICAL_NOW;
                leader.canonicalise(clock)
            }
            _ => Renumbering::default(),
        }
    }

    /// Renames members by a permutation of their IDs. Configurations stay the same, so the
    /// permutation must not affect them.
    #[doc(hidden)]
    pub fn rename(&mut self, name: impl Fn(NodeId) -> NodeId) {
        self.config.id = name(self.config.id);
        self.hard_state.vote = self.hard_state.vote.map(&name);
        if let Some(reported) = &mut self.reported {
            reported.leader = reported.leader.map(&name);
        }
        for (_, envelope) in &mut self.durability.withheld {
            envelope.from = name(envelope.from);
            envelope.to = name(envelope.to);
        }
        self.durability.order_candidacy();
        for reason in self.forwards.boots.values_mut().flat_map(|seen| seen.refused.values_mut()) {
            if let DropReason::NotLeader { leader } = reason {
                *leader = leader.map(&name);
            }
        }
        if let Some(doubt) = &mut self.doubt {
            doubt.caller = doubt.caller.map(&name);
            for peers in [&mut doubt.reached, &mut doubt.answered] {
                *peers = peers.iter().copied().map(&name).collect();
            }
        }
        match &mut self.role {
            RoleState::Follower { leader } => {
                *leader = leader.map(|(leader, heard_at)| (name(leader), heard_at));
            }
            RoleState::PreCandidate { votes } | RoleState::Candidate { votes } => {
                *votes = votes.iter().map(|(id, vote)| (name(*id), *vote)).collect();
            }
            RoleState::Leader(leader) => {
                let progress = core::mem::take(&mut leader.progress).into_iter();
                leader.progress = progress.map(|(id, progress)| (name(id), progress)).collect();
                if let Some(transfer) = &mut leader.transfer {
                    transfer.to = name(transfer.to);
                }
                let in_rounds = leader.reads.rounds.iter_mut().flat_map(|round| &mut round.readers);
                for reader in in_rounds.chain(&mut leader.reads.gathering) {
                    if let Reader::Peer(peer, _) = reader {
                        *peer = name(*peer);
                    }
                }
            }
        }
    }
}

impl Durability {
    fn canonicalise(&mut self, clock: Clock) {
        let before = self.under_way.front().map_or(self.last_issued.0, |write| write.id.0 - 1);
        let renumbered = |write: WriteId| WriteId(write.0 - before);
        self.last_issued = renumbered(self.last_issued);
        for write in &mut self.under_way {
            write.id = renumbered(write.id);
            write.since = clock.past(write.since);
        }
        for (needs, envelope) in &mut self.withheld {
            *needs = renumbered(*needs);
            // An acceptance counts for any request.
            if let Message::AppendResponse { sequence, result: AppendResult::Accepted { .. } } =
                &mut envelope.message
            {
                *sequence = 0;
            }
        }
        // Repeated answers are sent once.
        let mut kept: VecDeque<(WriteId, Envelope)> = VecDeque::new();
        for withheld in self.withheld.drain(..) {
            if !kept.contains(&withheld) {
                kept.push_back(withheld);
            }
        }
        self.withheld = kept;
    }

    /// Vote requests are sent together, so their order makes no difference.
    fn order_candidacy(&mut self) {
        let withheld = self.withheld.make_contiguous();
        let asks = |(_, envelope): &(WriteId, Envelope)| {
            matches!(envelope.message, Message::VoteRequest { .. })
        };
        for together in withheld.chunk_by_mut(|a, b| asks(a) && asks(b) && a.0 == b.0) {
            together.sort_by_key(|(_, envelope)| envelope.to);
        }
    }
}

impl Leader {
    fn canonicalise(&mut self, clock: Clock) -> Renumbering {
        self.heartbeat_due = clock.due(self.heartbeat_due);
        self.reborn_before = 0;
        self.lease = Lease::default();
        self.preference = Preference::new(CANONICAL_NOW, 0);
        for watched in self.unaided.watched.iter_mut().chain(&mut self.throttled.watched) {
            watched.since = clock.past(watched.since);
        }
        self.retire_by = self.retire_by.map(|due| clock.due(due));
        if let Some(transfer) = &mut self.transfer {
            transfer.deadline = clock.due(transfer.deadline);
        }
        let progress = self.progress.iter_mut();
        let probes =
            progress.filter_map(|(id, progress)| Some((*id, progress.canonicalise(clock)?)));
        Renumbering { probes: probes.collect(), heartbeats: self.renumber_heartbeats() }
    }

    /// An answer to a heartbeat matters only for the waiting rounds that it confirms. So heartbeats
    /// share a number unless a round begins between them, or a member joins while a round waits.
    /// Later rounds begin above all numbers, old and new.
    fn renumber_heartbeats(&mut self) -> Vec<u64> {
        let mut firsts: Vec<u64> = self.reads.rounds.iter().map(|round| round.sequence).collect();
        if let Some(&oldest) = firsts.first() {
            let joined = self.progress.values().map(|progress| progress.joined_after);
            firsts.extend(joined.filter(|&after| after >= oldest).map(|after| after + 1));
        }
        firsts.sort_unstable();
        firsts.dedup();
        let renumbered = |old: u64| firsts.partition_point(|&first| first <= old) as u64;
        let heartbeats = (0..=self.heartbeat_sequence).map(renumbered).collect();
        self.heartbeat_sequence = renumbered(self.heartbeat_sequence);
        for round in &mut self.reads.rounds {
            round.sequence = renumbered(round.sequence);
        }
        for progress in self.progress.values_mut() {
            progress.heartbeat_answered = renumbered(progress.heartbeat_answered);
            progress.joined_after = renumbered(progress.joined_after);
        }
        heartbeats
    }
}

impl Progress {
    /// Returns the number of the unanswered probe.
    fn canonicalise(&mut self, clock: Clock) -> Option<u64> {
        self.heard_at = clock.past(self.heard_at);
        self.sent_at = clock.past(self.sent_at);
        // All entries are small.
        self.sent_bytes = 0;
        self.paced_until = self.paced_until.map(|until| clock.due(until));
        self.sequence = 0;
        match &mut self.state {
            State::Probe { waiting_for: Some(number) } => {
                self.sequence = 1;
                Some(core::mem::replace(number, 1))
            }
            // If a window never fills, only its last request matters: once it is answered, none is
            // left.
            State::Replicate(window) => {
                let last: Option<(LogIndex, usize)> = window.groups.back().copied();
                window.groups.clear();
                window.groups.extend(last);
                window.bytes = last.map_or(0, |(_, bytes)| bytes);
                None
            }
            State::Snapshot { until } => {
                *until = clock.due(*until);
                None
            }
            State::Probe { waiting_for: None } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::configuration::Configuration;
    use crate::message::Envelope;
    use crate::recovered::Recovered;
    use crate::types::{GroupId, ReadId, SnapshotMeta, Term};
    use alloc::format;
    use alloc::string::String;

    /// A leader of two members that has sent `beats` heartbeats.
    fn leader(beats: u64) -> Node {
        let configuration = Configuration::of_voters([NodeId(1), NodeId(2)]);
        let snapshot = SnapshotMeta { configuration, ..SnapshotMeta::default() };
        let recovered = Recovered { snapshot, ..Recovered::default() };
        let config = Config { pre_vote: false, check_quorum: false, ..Config::new(NodeId(1), 3) };
        let mut node = Node::new(config, recovered, Millis(5));
        node.campaign();
        let serve = |node: &mut Node| {
            let persist = node.take_ready().persist;
            persist.into_iter().for_each(|persist| node.persisted(persist.write));
            node.take_ready();
        };
        serve(&mut node);
        let message = Message::VoteResponse { granted: true };
        let (from, to) = (NodeId(2), NodeId(1));
        node.step(Envelope { group: GroupId(0), from, to, term: Term(1), message });
        serve(&mut node);
        for beat in 1..=beats {
            node.advance(Millis(5 + 100 * beat));
            serve(&mut node);
        }
        node
    }

    fn shown(mut node: Node) -> String {
        assert_eq!(node.canonicalise().probes, [(NodeId(2), 1)]);
        format!("{node:?}")
    }

    /// Heartbeats change only their number and the time since the follower was heard.
    #[test]
    fn canonical_states_do_not_count_heartbeats() {
        assert_ne!(format!("{:?}", leader(20)), format!("{:?}", leader(15)));
        assert_eq!(shown(leader(20)), shown(leader(15)));
        assert_ne!(shown(leader(1)), shown(leader(15)));
    }

    fn receive(node: &mut Node, message: Message) -> usize {
        let (from, to) = (NodeId(2), NodeId(1));
        node.step(Envelope { group: GroupId(0), from, to, term: Term(1), message });
        node.take_ready().reads.len()
    }

    #[test]
    fn heartbeats_are_numbered_by_the_reads_that_they_confirm() {
        let mut node = leader(2);
        let result = AppendResult::Accepted { matched: LogIndex(1) };
        receive(&mut node, Message::AppendResponse { sequence: 1, result });
        for read in 1..=2 {
            node.read(ReadId(read));
            node.take_ready();
            node.advance(node.now.after(100));
            node.take_ready();
        }
        assert_eq!(node.canonicalise().heartbeats, [0, 0, 0, 0, 1, 1, 2, 2]);
        assert_eq!(receive(&mut node, Message::HeartbeatResponse { sequence: 0 }), 0);
        assert_eq!(receive(&mut node, Message::HeartbeatResponse { sequence: 1 }), 1);
        assert_eq!(node.canonicalise().heartbeats, [0, 0, 1]);
        assert_eq!(receive(&mut node, Message::HeartbeatResponse { sequence: 0 }), 0);
        assert_eq!(receive(&mut node, Message::HeartbeatResponse { sequence: 1 }), 1);
    }

    #[test]
    fn canonicalising_twice_changes_nothing() {
        let mut node = leader(3);
        node.canonicalise();
        assert_eq!(shown(node.clone()), format!("{node:?}"));
    }

    #[test]
    fn renaming_twice_restores_the_member() {
        let swapped = |id: NodeId| NodeId(3 - id.0);
        let mut node = leader(3);
        let before = format!("{node:?}");
        node.rename(swapped);
        assert_ne!(format!("{node:?}"), before);
        assert_eq!(node.id(), NodeId(2));
        node.rename(swapped);
        assert_eq!(format!("{node:?}"), before);
    }
}
