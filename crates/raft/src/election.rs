//! Elections: when a member campaigns, how it votes, and who wins (paper, sections 5.2 and 5.4.1;
//! pre-vote: dissertation, section 9.6).
//!
//! # Example
//!
//! n1 has led term 4, and dies. n2 has its last entry, 9@4, and n3 ends with 8@4.
//!
//! 1. n3 times out first, and asks n2 for a pre-vote, which changes no term. n2 refuses, because n3
//!    lacks entry 9, which n1 and n2 may have committed.
//! 2. n2 asks in turn, and n3 grants the pre-vote. n2 stores term 5 and its own vote, and only then
//!    asks for votes. So a restart cannot let it win term 5 twice.
//! 3. n3 stores term 5 and its vote for n2, and only then answers. So a restart cannot let it vote for
//!    another candidate of term 5.
//! 4. n2 has two of three votes, and leads. Any two majorities share a voter, so term 5 has no other
//!    leader, and n2 has every committed entry.
//!
//! # When a voter gives no vote
//!
//! - while it hears its leader ([`Node::ignores_election`]);
//! - to a candidate of an earlier term (`Node::answer_stale`);
//! - if it has voted for another candidate in this term or knows its leader, or if the candidate's
//!   log is behind its own ([`Node::handle_vote_request`]);
//! - after it lost its disk ([`quarantine`](crate::quarantine)), or while that may be a copy
//!   ([`doubt`](crate::doubt)).

use alloc::collections::BTreeMap;
use core::cmp::Reverse;

use crate::StepDown;
use crate::config::ElectionTimeout;
use crate::fitness::Fitness;
use crate::message::Message;
use crate::node::{Node, RoleState};
use crate::quorum::is_quorum;
use crate::types::{EntryId, HardState, NodeId, Term};

/// Terms without a new entry after which a lagging candidate no longer hurries other members. If
/// disks are slower than the fast failover, each hurried election interrupts the previous one.
const HURRIED_TERMS_MAX: u64 = 3;

/// Why a member campaigns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Its election timer ran out, or its host asked for that.
    Timeout,
    /// Its leader asked it to take over.
    Transfer,
}

impl Node {
    /// Starts an election now. Does nothing on a leader or on a member that may not campaign; with
    /// lease reads, also while a leader is heard or shortly after a start.
    pub fn campaign(&mut self) {
        if self.may_campaign() {
            self.begin_campaign();
        }
    }

    /// Lets each later campaign skip a random number of terms below `spread`. A transfer skips none.
    ///
    /// A voter whose disk was rolled back can vote twice in one term, and the logs of the two leaders
    /// would then seem to match. With a spread, they very probably have different terms.
    pub fn spread_terms(&mut self, spread: u32) {
        self.term_spread = spread.into();
    }

    /// With a spread, the loser of an election can have a higher term than the winner, and deposes
    /// it by its first answer. The winner must then campaign again without a pause.
    pub(crate) fn is_outbid_by(&self, message: &Message) -> bool {
        self.term_spread > 0
            && self.fails_over_fast()
            && matches!(self.role, RoleState::Leader(_))
            && matches!(message, Message::AppendResponse { .. } | Message::HeartbeatResponse { .. })
    }

    fn may_campaign(&self) -> bool {
        let leads = matches!(self.role, RoleState::Leader(_));
        let remembers = !self.config.quarantined && self.owed().is_none() && !self.is_doubtful();
        let may = self.is_electable() && remembers;
        may && !leads && self.fault.is_none() && !self.disk_is_stalled() && !self.keeps_promise()
    }

    /// Voters may campaign, and so may a member whose removal is not known to be committed: it may
    /// be the only one with that entry, and then no other member can win (dissertation, section
    /// 4.2.2). It does not count its own vote. After a start the commit index may be far behind, so
    /// any later configuration counts.
    fn is_electable(&self) -> bool {
        let mut since = self.log.configurations_since(self.log.commit());
        since.any(|configuration| configuration.is_voter(self.config.id))
    }

    /// Forgets the leader until it is heard again, so that this member votes at once. The timers
    /// continue. Does nothing without a leader, or with lease reads.
    pub fn forget_leader(&mut self) {
        if let RoleState::Follower { leader } = &mut self.role
            && self.config.lease_reads.is_none()
        {
            *leader = None;
        }
    }

    /// Campaigns soon, in case the leader has failed. Members that still hear it refuse.
    pub(crate) fn doubt_leader(&mut self) {
        self.forget_leader();
        if matches!(self.role, RoleState::Follower { .. }) && self.config.pre_vote {
            self.hurry_until = self.now.after(self.config.election_timeout.minimum_ms());
            self.hurry();
        }
    }

    /// Steps down after an election timeout of trouble. Its followers have heard it until now, and would
    /// wait for another one. A request for pre-votes tells them at once, since a leader sends none.
    pub(crate) fn resign(&mut self, why: StepDown) {
        self.step_down(why);
        if self.config.fast_failover_ms > 0 {
            self.request_pre_votes();
            // It asks again, because its late messages restart their timers when a partition ends.
            self.doubt_leader();
        }
    }

    pub(crate) fn notice_resignation(&mut self, from: NodeId, message: &Message) {
        if let Message::PreVoteRequest { campaign_term, .. } = *message
            && campaign_term > self.term()
            && self.leader() == Some(from)
            && self.config.fast_failover_ms > 0
        {
            self.doubt_leader();
        }
    }

    /// Shortens the election timer, by a random amount so that members do not campaign together.
    fn hurry(&mut self) {
        self.hurry_after(0);
    }

    fn hurry_after(&mut self, pause_ms: u64) {
        if self.now < self.hurry_until {
            let longer_ms = self.rank().saturating_mul(self.config.fast_failover_ms);
            let wait_ms =
                self.rng.below(self.config.fast_failover_ms).saturating_add(1 + longer_ms);
            self.election_due = self.election_due.min(self.now.after(pause_ms).after(wait_ms));
        }
    }

    /// Whether this member follows a leader, and would replace it by a fast failover.
    fn watches_leader(&self) -> bool {
        matches!(self.role, RoleState::Follower { leader: Some(_) }) && self.fails_over_fast()
    }

    pub(crate) fn fails_over_fast(&self) -> bool {
        self.config.fast_failover_ms > 0 && self.config.pre_vote
    }

    pub(crate) fn reset_election_timer(&mut self) {
        let timeout = match self.config.election_timeout {
            ElectionTimeout::Randomized(ms) => {
                // After `ms` without contact the leader steps down, so a longer wait is lost time.
                let spread_ms =
                    if self.watches_leader() { ms.min(self.config.fast_failover_ms) } else { ms };
                ms.saturating_add(self.rng.below(spread_ms))
            }
            ElectionTimeout::Exact(ms) => ms,
        };
        let longer_ms = self.rank().saturating_mul(self.config.election_timeout.minimum_ms());
        self.election_due = self.now.after(timeout.saturating_add(longer_ms));
    }

    pub(crate) fn election_timed_out(&mut self) {
        // Another term would not make our own vote durable sooner.
        let own_vote_open = matches!(self.role, RoleState::Candidate { .. })
            && !self.durability.hard_state_is_durable();
        if self.may_campaign() && !own_vote_open {
            if self.delay_candidacy() {
                return;
            }
            if self.watches_leader() {
                self.doubt_leader();
            }
            self.begin_campaign();
        } else {
            if let RoleState::Follower { leader } = &mut self.role {
                *leader = None;
            }
            self.reset_election_timer();
        }
    }

    fn begin_campaign(&mut self) {
        if !self.config.pre_vote {
            return self.become_candidate(Cause::Timeout);
        }
        self.reset_election_timer();
        self.hurry();
        let votes = BTreeMap::from([(self.config.id, true)]);
        self.role = RoleState::PreCandidate { votes };
        self.request_pre_votes();
        self.count_votes();
    }

    fn request_pre_votes(&mut self) {
        let campaign_term = self.term().next();
        let last = self.log.last_id();
        for voter in self.other_voters() {
            self.send(voter, Message::PreVoteRequest { campaign_term, last });
        }
    }

    /// Raises the term and requests votes, once our own vote is durable. Otherwise we could win,
    /// write, crash before the vote is durable, and win the same term again.
    pub(crate) fn become_candidate(&mut self, cause: Cause) {
        let transfer = cause == Cause::Transfer;
        assert!(!matches!(self.role, RoleState::Leader(_)), "a leader does not campaign");
        assert!(!self.is_doubtful(), "a copy campaigns only in a term that it has not forgotten");
        self.reset_election_timer();
        self.role = RoleState::Candidate { votes: BTreeMap::new() };
        let is_spread = self.term_spread > 0 && !transfer;
        let skipped = if is_spread { self.rng.below(self.term_spread) } else { 0 };
        self.raise_term(Term(self.term().next().0 + skipped), Some(self.config.id));
        let last = self.log.last_id();
        for voter in self.other_voters() {
            self.send_when_durable(voter, Message::VoteRequest { last, transfer });
        }
    }

    fn other_voters(&self) -> impl Iterator<Item = NodeId> + use<> {
        let configuration = self.log.configuration();
        let mut voters = configuration.voters.clone();
        voters.extend(&configuration.outgoing);
        voters.remove(&self.config.id);
        voters.into_iter()
    }

    // ---- Voters

    /// While a member hears its leader, it ignores candidates (dissertation, section 4.2.3), unless
    /// the leader itself asked for the election.
    pub(crate) fn ignores_election(&self, message: &Message) -> bool {
        let election = matches!(
            message,
            Message::PreVoteRequest { .. } | Message::VoteRequest { transfer: false, .. }
        );
        election && self.config.sticky_leader && (self.hears_leader() || self.keeps_promise())
    }

    fn hears_leader(&self) -> bool {
        match &self.role {
            RoleState::Follower { leader: Some((_, heard_at)) } => {
                self.now.since(*heard_at) < self.config.election_timeout.minimum_ms()
            }
            RoleState::Leader(_) => true,
            _ => false,
        }
    }

    /// Whether a log that ends with `last` is at least as up to date as ours: the later last term
    /// wins, then the longer log (paper, section 5.4.1). A [lost end](crate::repair) counts.
    fn is_up_to_date(&self, last: EntryId) -> bool {
        last >= self.owed().unwrap_or_else(|| self.log.last_id())
    }

    pub(crate) fn handle_pre_vote_request(
        &mut self,
        from: NodeId,
        campaign_term: Term,
        last: EntryId,
    ) {
        let granted =
            campaign_term > self.term() && self.is_up_to_date(last) && !self.goes_first(from, last);
        self.send(from, Message::PreVoteResponse { campaign_term, granted });
        self.replace_lagging_candidate(last);
    }

    /// A candidate with an older log may be unable to win, so a member that refuses it campaigns
    /// soon. It leaves alone a leader, and an open election in which it has voted.
    fn replace_lagging_candidate(&mut self, last: EntryId) {
        // An entry of this term shows that its election is over.
        let has_open_vote = self.hard_state.vote.is_some() && self.log.last_id().term < self.term();
        let is_free = self.leader().is_none() && !has_open_vote;
        let failed_terms = self.term().0.saturating_sub(self.log.last_id().term.0);
        let terms_max = HURRIED_TERMS_MAX * self.term_spread.max(1);
        let may_hurry = self.fails_over_fast() && failed_terms <= terms_max;
        if is_free && !self.is_up_to_date(last) && may_hurry {
            self.hurry_until = self.now.after(self.config.election_timeout.minimum_ms());
            // That candidate had its turn, and this member may be the only voter that can win.
            self.has_delayed_candidacy = self.fitness != Fitness::Fit;
            // Other voters may still elect it.
            self.hurry_after(self.config.fast_failover_ms);
        }
    }

    /// Breaks the tie between two pre-candidates with equal logs, which would split the vote. This
    /// member may be unable to win, so it does so only during a fast failover.
    fn goes_first(&self, rival: NodeId, last: EntryId) -> bool {
        let order = |id| (Reverse(self.priority(id)), id);
        matches!(self.role, RoleState::PreCandidate { .. })
            && self.now < self.hurry_until
            && last == self.log.last_id()
            && order(self.config.id) < order(rival)
    }

    /// Answers a candidate of this member's term. A repeated request gets the same vote again.
    pub(crate) fn handle_vote_request(&mut self, from: NodeId, last: EntryId) {
        assert!(!self.is_doubtful(), "a copy votes only when it knows what it has promised");
        let free = match self.hard_state.vote {
            None => matches!(
                self.role,
                RoleState::Follower { leader: None } | RoleState::PreCandidate { .. }
            ),
            Some(vote) => vote == from,
        };
        if free && self.is_up_to_date(last) {
            if self.hard_state.vote.is_none() {
                self.set_hard_state(HardState { term: self.term(), vote: Some(from) });
                self.role = RoleState::Follower { leader: None };
                self.reset_election_timer();
            }
            self.send_when_durable(from, Message::VoteResponse { granted: true });
        } else {
            self.send(from, Message::VoteResponse { granted: false });
            self.replace_lagging_candidate(last);
        }
    }

    // ---- Candidates

    pub(crate) fn handle_pre_vote_response(
        &mut self,
        from: NodeId,
        campaign_term: Term,
        granted: bool,
    ) {
        if let RoleState::PreCandidate { votes } = &mut self.role
            && campaign_term == self.hard_state.term.next()
        {
            votes.insert(from, granted);
            self.count_votes();
        }
    }

    pub(crate) fn handle_vote_response(&mut self, from: NodeId, granted: bool) {
        if let RoleState::Candidate { votes } = &mut self.role {
            votes.entry(from).or_insert(granted);
            if !granted {
                // The vote may be split. Other voters get time to answer first.
                self.hurry_after(self.config.fast_failover_ms);
            }
            self.count_votes();
        }
    }

    /// A candidate's own vote counts once it is durable, like any other.
    pub(crate) fn count_own_vote(&mut self) {
        if let RoleState::Candidate { votes } = &mut self.role
            && self.durability.hard_state_is_durable()
            && votes.insert(self.config.id, true).is_none()
        {
            self.count_votes();
        }
    }

    /// Enters the next role once a quorum has granted its votes or pre-votes.
    fn count_votes(&mut self) {
        let (RoleState::PreCandidate { votes } | RoleState::Candidate { votes }) = &self.role
        else {
            return;
        };
        if !is_quorum(self.log.configuration(), |voter| votes.get(&voter) == Some(&true)) {
            return;
        }
        match self.role {
            RoleState::PreCandidate { .. } => self.become_candidate(Cause::Timeout),
            _ => self.become_leader(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::configuration::Configuration;
    use crate::message::Envelope;
    use crate::ready::Role;
    use crate::recovered::Recovered;
    use crate::types::Millis;

    const FAILOVER_MS: u64 = 10;

    fn spread_member() -> Node {
        let mut recovered = Recovered::default();
        recovered.snapshot.configuration = Configuration::of_voters([1, 2, 3].map(NodeId));
        let config = Config { fast_failover_ms: FAILOVER_MS, ..Config::new(NodeId(1), 1) };
        let mut node = Node::new(config, recovered, Millis(0));
        node.spread_terms(4096);
        node
    }

    fn receive(node: &mut Node, term: Term, message: Message) {
        let (group, to) = (node.config.group, node.config.id);
        node.step(Envelope { group, from: NodeId(2), to, term, message });
        while let Some(persist) = node.take_ready().persist {
            node.persisted(persist.write);
        }
    }

    fn elected() -> Node {
        let mut node = spread_member();
        node.campaign();
        let granted = Message::PreVoteResponse { campaign_term: Term(1), granted: true };
        receive(&mut node, Term(0), granted);
        let term = node.term();
        receive(&mut node, term, Message::VoteResponse { granted: true });
        assert_eq!(node.role().role, Role::Leader);
        node
    }

    #[test]
    fn a_winner_with_the_lower_term_campaigns_again_at_once() {
        let mut node = elected();
        receive(&mut node, Term(5000), Message::HeartbeatResponse { sequence: 0 });
        assert_eq!(node.role().role, Role::Follower);
        assert!(node.election_due <= Millis(FAILOVER_MS), "{:?}", node.election_due);
    }

    #[test]
    fn skipped_terms_do_not_count_as_failed_elections() {
        let mut node = elected();
        node.become_follower(Term(5000), None);
        let lagging = Message::VoteRequest { last: EntryId::default(), transfer: false };
        receive(&mut node, Term(5000), lagging);
        assert!(node.election_due <= Millis(2 * FAILOVER_MS), "{:?}", node.election_due);
    }
}
