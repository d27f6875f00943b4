//! Computes the states of the group, and the steps between them. A state is only a few numbers,
//! because members, messages and histories are stored once each. The effect of a step on a member
//! is also computed once.

use quorate_raft::unstarted::Unstarted;
use quorate_raft::{Message, Role};

use super::clients::{Outcomes, Reads};
use super::copies::Answer;
use super::facts::{Facts, Members};
use super::history::{self, History};
use super::index::{Distinct, Index};
use super::member::{Effects, Member, What, id, place};
use super::network::Network;
use super::options::{Bounds, MEMBERS_MAX};
use crate::checkers::Verdict;
use crate::violation::Violation;

/// A state of the group without the messages in transit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Situation {
    /// By place.
    pub(crate) members: [u32; MEMBERS_MAX],
    pub(crate) history: u32,
    /// The number of commands so far.
    pub(crate) commands: u8,
    /// The requested configuration changes, one bit each.
    pub(crate) changes: u8,
    /// The number of requested leadership transfers.
    pub(crate) transfers: u8,
    /// The number of copied disks.
    pub(crate) copies: u8,
    /// The number of reads so far.
    pub(crate) reads: u8,
    /// The number of compactions so far.
    pub(crate) compactions: u8,
}

/// A state of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct World {
    pub(crate) situation: Situation,
    /// The messages in transit, in ascending order.
    pub(crate) messages: Vec<u32>,
}

/// An event for the member at a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Action {
    pub(crate) place: usize,
    pub(crate) what: What,
}

/// The effect of a step on a member.
#[derive(Debug)]
struct Transition {
    next: u32,
    sent: Box<[u32]>,
    /// The peers whose probe has ended.
    given_up: Members,
    /// As in [`Effects`].
    heartbeats: Box<[u64]>,
    outcomes: Outcomes,
}

impl Transition {
    /// Whether it does nothing to this member and the group but send messages.
    fn only_sends(&self, member: u32) -> bool {
        self.next == member && self.given_up == 0 && self.heartbeats.is_empty()
    }
}

/// Everything that was computed so far.
#[derive(Debug)]
pub(crate) struct Graph {
    pub(crate) bounds: Bounds,
    pub(crate) network: Network,
    /// The number of members.
    pub(crate) group: usize,
    /// Each with the number of its answer to a doubtful peer.
    members: Distinct<(Facts, Box<Member>, u32)>,
    histories: Distinct<History>,
    /// The computed steps: a member and an event.
    steps: Index<(u32, What)>,
    /// By step.
    transitions: Vec<Transition>,
}

impl Graph {
    /// Returns the graph with its first state.
    pub(crate) fn new(bounds: Bounds) -> (Self, World) {
        let group = bounds.members();
        let mut graph = Self {
            bounds,
            network: Network::new(),
            group,
            members: Distinct::new(),
            histories: Distinct::new(),
            steps: Index::new(),
            transitions: Vec::new(),
        };
        let mut world = World::default();
        world.situation.history = graph.histories.number(History::default(), |history| history);
        for (place, number) in world.situation.members[..group].iter_mut().enumerate() {
            let member = Member::new(id(place), &graph.bounds);
            *number = graph.member_number(member);
        }
        (graph, world)
    }

    /// The numbers of distinct members, messages and steps of members.
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        (self.members.len(), self.network.len(), self.steps.len())
    }

    pub(crate) fn member(&self, number: u32) -> &Member {
        &self.members.get(number).1
    }

    pub(crate) fn facts(&self, number: u32) -> &Facts {
        &self.members.get(number).0
    }

    pub(crate) fn answer_of(&self, member: u32) -> u32 {
        self.members.get(member).2
    }

    fn member_number(&mut self, member: Member) -> u32 {
        self.members.number(member, |member| {
            let answer = self.network.answers.number(Answer::of(&member.node), |answer| answer);
            (Facts::of(&member), Box::new(member), answer)
        })
    }

    /// Returns the same member after a renaming.
    pub(crate) fn renamed_member(&mut self, number: u32, places: &[usize]) -> u32 {
        let renamed = self.member(number).renamed(|of| id(places[place(of)]));
        self.member_number(renamed)
    }

    /// Returns the same history after a renaming.
    pub(crate) fn renamed_history(&mut self, number: u32, places: &[usize]) -> u32 {
        let renamed = self.histories.get(number).renamed(places);
        self.histories.number(renamed, |history| history)
    }

    /// Lists all events that may happen in a state within the bounds.
    pub(crate) fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.clear();
        let Bounds { terms, commands, safeguards, transfers, reads, ref changes, .. } = self.bounds;
        let situation = &world.situation;
        for (place, &number) in situation.members[..self.group].iter().enumerate() {
            let facts = self.facts(number);
            let leads = facts.role == Role::Leader;
            let mut add = |may_happen: bool, what| {
                if may_happen {
                    actions.push(Action { place, what });
                }
            };
            add(facts.writes, What::WriteDone);
            add(facts.crashes_left > 0, What::Crash);
            let times_out = if leads { safeguards } else { u64::from(facts.term) < terms };
            add(times_out, What::TimeOut);
            add(!leads && safeguards, What::Doubt);
            add(leads, What::Beat);
            // Without a leader, a request fails at once.
            let takes = leads || (self.bounds.forwards && facts.knows_leader);
            add(takes && situation.commands < commands, What::Propose(situation.commands));
            for change in (0..8).take(changes.len()) {
                add(takes && situation.changes >> change & 1 == 0, What::Change(change));
            }
            for to in (0..5).take(self.group) {
                let is_allowed = situation.transfers < transfers && usize::from(to) != place;
                add(leads && is_allowed, What::Transfer(to));
                add(facts.receivers >> to & 1 == 1, What::SnapshotSent(to));
                add(facts.receivers >> to & 1 == 1, What::SnapshotFailed(to));
            }
            add(facts.knows_leader && situation.reads < reads, What::Read(situation.reads));
            add(facts.installs, What::Install);
            for index in (1..).take(facts.applied).skip(facts.compacted) {
                add(situation.compactions < self.bounds.compactions, What::Compact(index));
            }
        }
        if self.bounds.copies > 0 {
            self.add_actions_of_copies(world, actions);
        }
        for &number in &world.messages {
            let wire = self.network.wire(number);
            let receiver = self.facts(situation.members[wire.to]);
            let campaigns = matches!(wire.envelope.message, Message::TimeoutNow);
            if !campaigns || u64::from(receiver.term) < terms {
                actions.push(Action { place: wire.to, what: What::Deliver(number) });
            }
        }
    }

    fn add_actions_of_copies(&self, world: &World, actions: &mut Vec<Action>) {
        let numbers = &world.situation.members[..self.group];
        let doubtful = self.group_facts(world).filter(|facts| facts.is_doubtful);
        let doubtful: Members = doubtful.fold(0, |set, facts| set | 1 << facts.place);
        let may_ask = doubtful != 0 && !self.has_removed_candidate(world);
        for (place, &number) in numbers.iter().enumerate() {
            let Member { node, copies, .. } = self.member(number);
            let mut add = |what| actions.push(Action { place, what });
            // No rule can save what a whole quorum has forgotten.
            let loses_quorum = |facts: &Facts| facts.is_quorum(doubtful | 1 << place);
            match copies.image {
                None if world.situation.copies < self.bounds.copies => add(What::Copy),
                Some(_) if !self.group_facts(world).any(loses_quorum) => add(What::Restore),
                _ => {}
            }
            for &peer in
                numbers.iter().filter(|&&peer| may_ask && node.is_doubtful() && peer != number)
            {
                add(What::Hear(self.answer_of(peer)));
            }
            if may_ask && node.is_doubtful() && self.bounds.unstarted == Unstarted::Skipped {
                add(What::Skip);
            }
        }
    }

    /// A copy does not ask such a member, whose candidacy must end first (`crates/raft-founding/design/copies.md`).
    fn has_removed_candidate(&self, world: &World) -> bool {
        let is_unlisted = |id| {
            let numbers = world.situation.members[..self.group].iter();
            let mut answers =
                numbers.map(|&number| self.network.answers.get(self.answer_of(number)));
            answers.any(|answer| !answer.members.members.contains_key(&id))
        };
        let candidates = self.group_facts(world).filter(|facts| facts.role == Role::Candidate);
        candidates
            .map(|facts| id(facts.place))
            .any(|id| self.bounds.may_remove(id) && is_unlisted(id))
    }

    /// Returns the position of an event's effect on a member in `transitions`.
    fn transition(&mut self, member: u32, what: What) -> Result<usize, Violation> {
        if let Some(known) = self.steps.find((member, what)) {
            return Ok(known as usize);
        }
        let (next, effects) = self.member(member).step(what, &self.network, &self.bounds)?;
        let Effects { sent, outcomes, given_up, heartbeats } = effects;
        let transition = Transition {
            next: self.member_number(next),
            sent: sent.into_iter().map(|packet| self.network.number(packet)).collect(),
            given_up: given_up.iter().fold(0, |set, peer| set | 1 << place(*peer)),
            heartbeats: heartbeats.into(),
            outcomes,
        };
        self.steps.insert((member, what));
        self.transitions.push(transition);
        Ok(self.transitions.len() - 1)
    }

    /// Writes the state that follows an event to `after`. Returns false if it is the same state.
    pub(crate) fn apply(
        &mut self,
        world: &World,
        action: Action,
        after: &mut World,
    ) -> Result<bool, Violation> {
        let Action { place, what } = action;
        let member = world.situation.members[place];
        let transition = self.transition(member, what)?;
        let known @ &Transition { next, given_up, .. } = &self.transitions[transition];
        // A sole voter confirms a read at once. Its index must be checked all the same.
        if known.only_sends(member) && known.sent.is_empty() && !matches!(what, What::Read(_)) {
            return Ok(false);
        }
        after.clone_from(world);
        after.situation.members[place] = next;
        match what {
            What::Propose(_) => after.situation.commands += 1,
            What::Change(which) => after.situation.changes |= 1 << which,
            What::Transfer(_) => after.situation.transfers += 1,
            What::Copy => after.situation.copies += 1,
            What::Read(_) => after.situation.reads += 1,
            What::Compact(_) => after.situation.compactions += 1,
            What::Hear(answer) => {
                let link = (id(place), self.network.answers.get(answer).from);
                after.messages.retain(|&message| {
                    let envelope = &self.network.wire(message).envelope;
                    (envelope.from, envelope.to) != link
                });
            }
            _ => {}
        }
        if given_up != 0 {
            self.give_up_probes(member, given_up, after);
        }
        self.renumber_heartbeats(member, transition, after);
        if next != member {
            self.settle(member, next, after);
        }
        let mut answer_next = Vec::new();
        self.send(transition, after, &mut answer_next);
        self.remember(world, transition, action, after)?;
        self.answer_at_once(place, next != member, after, answer_next)?;
        Ok(after != world)
    }

    /// Puts the messages of a transition in transit. New ones are also added to `news`.
    fn send(&mut self, transition: usize, after: &mut World, news: &mut Vec<u32>) {
        let Self { network, transitions, members, .. } = self;
        for &message in &transitions[transition].sent {
            let receiver = after.situation.members[network.wire(message).to];
            if let Some(settled) = network.settled(message, &members.get(receiver).0)
                && let Err(position) = after.messages.binary_search(&settled)
            {
                after.messages.insert(position, settled);
                news.push(settled);
            }
        }
    }

    /// Takes all steps at once that only send messages: heartbeats, refusals and repeated
    /// responses. More messages in transit never prevent anything, because none has to arrive. So
    /// the states after such steps cover the states before them.
    fn answer_at_once(
        &mut self,
        place: usize,
        is_another: bool,
        after: &mut World,
        mut news: Vec<u32>,
    ) -> Verdict {
        if is_another {
            if self.facts(after.situation.members[place]).role == Role::Leader {
                self.answer(place, What::Beat, after, &mut news)?;
            }
            let to_it = |message: &&u32| self.network.wire(**message).to == place;
            news.extend(after.messages.iter().filter(to_it));
        }
        while let Some(message) = news.pop() {
            let to = self.network.wire(message).to;
            self.answer(to, What::Deliver(message), after, &mut news)?;
        }
        Ok(())
    }

    fn answer(
        &mut self,
        place: usize,
        what: What,
        after: &mut World,
        news: &mut Vec<u32>,
    ) -> Verdict {
        let member = after.situation.members[place];
        let transition = self.transition(member, what)?;
        if self.transitions[transition].only_sends(member) {
            self.send(transition, after, news);
        }
        Ok(())
    }

    /// Removes the probe's mark from messages of probes that this leader has ended.
    fn give_up_probes(&mut self, leader: u32, given_up: Members, after: &mut World) {
        let &Facts { place, term, .. } = self.facts(leader);
        let network = &mut self.network;
        for message in &mut after.messages {
            let wire = network.wire(*message);
            let ended = |(of, to): (usize, usize)| of == place && given_up >> to & 1 == 1;
            if wire.term == term && wire.probe.is_some_and(ended) {
                *message = network.with_sequence(*message, 0);
            }
        }
        after.messages.sort_unstable();
        after.messages.dedup();
    }

    /// Gives this leader's heartbeats in transit, and their answers, the numbers after a transition.
    fn renumber_heartbeats(&mut self, leader: u32, transition: usize, after: &mut World) {
        let Self { network, members, transitions, .. } = self;
        let (leader, numbers) = (&members.get(leader).0, &transitions[transition].heartbeats);
        if numbers.is_empty() {
            return;
        }
        for message in &mut after.messages {
            if let Some(old) = network.wire(*message).heartbeat_of(leader)
                && let Some(&new) = numbers.get(old).filter(|&&new| new != old as u64)
            {
                *message = network.with_sequence(*message, new);
            }
        }
        after.messages.sort_unstable();
        after.messages.dedup();
    }

    /// Reduces the messages to a member that has changed.
    fn settle(&mut self, before: u32, now: u32, after: &mut World) {
        let Self { network, members, .. } = self;
        let (before, now) = (&members.get(before).0, &members.get(now).0);
        let ended: Reads = before.reads & !now.reads;
        if ended != 0 {
            after.messages.retain(|&message| !network.wire(message).asks_for(ended));
        }
        if (before.term_min, before.term, before.role) == (now.term_min, now.term, now.role) {
            return;
        }
        after.messages.retain_mut(|message| {
            if network.wire(*message).to != now.place {
                return true;
            }
            let settled = network.settled(*message, now);
            *message = settled.unwrap_or(*message);
            settled.is_some()
        });
        after.messages.sort_unstable();
        after.messages.dedup();
    }

    /// Adds a step to the history, and checks it.
    fn remember(
        &mut self,
        world: &World,
        transition: usize,
        Action { place, what }: Action,
        after: &mut World,
    ) -> Verdict {
        let before = self.facts(world.situation.members[place]);
        let now = self.facts(after.situation.members[place]);
        let known = self.histories.get(world.situation.history);
        let mut history = known.clone();
        if now.role == Role::Leader && (before.role, before.term) != (now.role, now.term) {
            history.led(now)?;
        }
        if now.term < before.term && now.is_doubtful {
            history.forget_candidacies(place);
        }
        for &sent in &self.transitions[transition].sent {
            history.sent(self.network.wire(sent))?;
        }
        let mut reads = before.reads;
        if let What::Read(number) = what {
            history.promises.ask_read(number, known.commit());
            reads |= 1 << number;
        }
        if history.committed(now)? && now.role == Role::Leader {
            history::check_durable(now, self.group_facts(after))?;
        }
        history.promises.record(now, &self.transitions[transition].outcomes, reads & !now.reads)?;
        if now.term_min > before.term_min {
            let earliest = self.group_facts(after).map(|facts| facts.term_min).min();
            history.forget_before(earliest.unwrap_or(0));
        }
        if history != *known {
            for facts in self.group_facts(after).filter(|facts| facts.role == Role::Leader) {
                history.check_leader(facts)?;
            }
            after.situation.history = self.histories.number(history, |history| history);
        }
        Ok(())
    }

    fn group_facts<'a>(&'a self, world: &'a World) -> impl Iterator<Item = &'a Facts> {
        world.situation.members[..self.group].iter().map(|&number| self.facts(number))
    }

    /// Checks the invariants of a state.
    pub(crate) fn check(&self, world: &World) -> Verdict {
        let history = self.histories.get(world.situation.history);
        for facts in self.group_facts(world) {
            if facts.role == Role::Leader {
                history.check_leader(facts)?;
            }
            for other in self.group_facts(world).take(facts.place) {
                history::check_matching(facts, other)?;
            }
        }
        for facts in self.group_facts(world) {
            history.promises.check(facts)?;
            // A member that starts from a copy has lost what it acknowledged since.
            if facts.role == Role::Leader && world.situation.copies == 0 {
                self.group_facts(world)
                    .try_for_each(|follower| history::check_acknowledged(facts, follower))?;
            }
        }
        Ok(())
    }
}
