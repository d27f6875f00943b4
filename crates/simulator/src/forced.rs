//! Simulates lost majorities, after which only an operator can help: one survivor is forced to
//! continue alone (`Recovered::force_sole_voter`), and new members join it. Abandoned members may
//! return, with their disk or with an empty one. As in the server, the recovered group refuses
//! them, and they stop when they learn why.
//!
//! Raft promises nothing across such a loss. The checkers remain exact, because a loss happens only
//! if some disk has everything that was ever committed, and that member survives.
//!
//! These faults have a random generator of their own, so that they do not change other runs.

use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_raft::{Configuration, LogIndex, MemberChange, NodeId, SnapshotMeta};

use crate::checkers::{Verdict, is_quorum};
use crate::counters::Counter;
use crate::member::{Input, LogWork};
use crate::network::Sent;
use crate::places::first_snapshot;
use crate::places::{next_id, place_of};
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::storage::{Death, broken};
use crate::violation::Violation;
use crate::workload::Workload;

/// Milliseconds between two attempts to add a member.
const RETRY_MS: u64 = 100;

impl<W: Workload> Simulation<W> {
    pub(crate) fn schedule_majority_loss(&mut self) {
        if self.options.loses_majorities {
            let delay_ms = self.forced_rng.between(1, self.options.length.duration_ms_min);
            self.schedule.after(delay_ms, Occurrence::LoseMajority);
        }
    }

    /// Cuts the power of all members, and abandons all disks but one. That disk has everything that
    /// was committed, and its member could not continue without help.
    pub(crate) fn lose_majority(&mut self) -> Verdict {
        if self.healed {
            return Ok(());
        }
        self.schedule_majority_loss();
        let is_fit = |&place: &Place| {
            self.members[place].recoveries == self.recoveries
                && self.checkers.has_all_committed(place)
        };
        let fit: Vec<Place> = (0..self.members.len()).filter(is_fit).collect();
        if fit.is_empty() {
            return Ok(());
        }
        let survivor = self.forced_rng.pick(&fit);
        for place in 0..self.members.len() {
            self.die(place, Death::PowerFailure);
        }
        if self.force_sole_voter(survivor)? {
            self.give_up_all_but(survivor)?;
        }
        for place in 0..self.members.len() {
            let delay_ms = self.forced_rng.between(1, self.options.faults.outage_ms_max);
            self.schedule.after(delay_ms, Occurrence::Start(place));
        }
        Ok(())
    }

    /// Executes the operator's command, unless the survivor is no voter, or a majority alone.
    fn force_sole_voter(&mut self, survivor: Place) -> Result<bool, Violation> {
        self.make_room(survivor);
        let member = self.id_of(survivor);
        let disk = Arc::new(self.members[survivor].disk.clone());
        let (mut wal, recovered) = self.open_log(survivor, disk, "open its log to be forced")?;
        self.check_recovery(survivor, &wal, &recovered)?;
        let configuration = recovered.configuration();
        if !configuration.is_voter(member) || is_quorum(configuration, |voter| voter == member) {
            return Ok(false);
        }
        let last = recovered.last_id();
        let forced = recovered.force_sole_voter(member);
        self.note(format_args!("{member} is forced to go on alone after {last}"));
        self.counters.count(Counter::MajoritiesLost);
        self.checkers.recovered_by_force(last.index);
        self.checkers.appended(member, last.term, &forced)?;
        wal.append(std::slice::from_ref(&forced))
            .map_err(|error| broken(survivor, "write what is forced", &error))?;
        self.checkers.durable(survivor, &[LogWork::Write(forced, LogIndex(0))]);
        self.recoveries += 1;
        self.members[survivor].recoveries = self.recoveries;
        Ok(true)
    }

    /// Lets some abandoned members return, never a quorum, and schedules all replacements.
    fn give_up_all_but(&mut self, survivor: Place) -> Verdict {
        const RETURNS_PERMILLE: u64 = 300;
        const RETURNS_EMPTY_PERMILLE: u64 = 200;
        /// The time in which all new members join, as a share of the run's length.
        const JOINS_WITHIN_PERCENT: u64 = 25;
        let others: Vec<Place> =
            (0..self.members.len()).filter(|&place| place != survivor).collect();
        let (mut returning, mut empty) = (Vec::new(), Vec::new());
        for &place in &others {
            if self.forced_rng.chance(RETURNS_PERMILLE) {
                returning.push(place);
            } else if self.forced_rng.chance(RETURNS_EMPTY_PERMILLE) {
                empty.push(place);
            }
        }
        if self.could_decide(&returning, &empty)? {
            returning.clear();
            empty.clear();
        }
        self.counters.add(Counter::GivenUpReturned, returning.len() as u64);
        self.counters.add(Counter::GivenUpReturnedEmpty, empty.len() as u64);
        for &place in &empty {
            let base = first_snapshot(place, self.options.first_members);
            self.put_in_new_disk(place, &base)?;
        }
        for place in others {
            self.members[place].absent = !returning.contains(&place) && !empty.contains(&place);
            let within_ms = self.options.length.duration_ms_min * JOINS_WITHIN_PERCENT / 100;
            let delay_ms = self.forced_rng.between(1, within_ms.max(1));
            self.schedule.after(delay_ms, Occurrence::Replace(place));
        }
        Ok(())
    }

    /// Whether these members would be a quorum of any configuration that one of them may know.
    fn could_decide(&self, returning: &[Place], empty: &[Place]) -> Result<bool, Violation> {
        let first = first_snapshot(0, self.options.first_members).configuration;
        let mut configurations = vec![first];
        for &place in returning {
            configurations.extend(self.configurations_on(place)?);
        }
        let returns = |voter: NodeId| {
            let place = place_of(voter);
            (returning.contains(&place) || empty.contains(&place)) && self.id_of(place) == voter
        };
        Ok(configurations.iter().any(|configuration| is_quorum(configuration, returns)))
    }

    /// Reads all configurations in the log of a member that is down.
    fn configurations_on(&self, place: Place) -> Result<Vec<Configuration>, Violation> {
        let disk = self.members[place].disk.fork();
        disk.set_quota(None);
        let (_, recovered) = self.open_log(place, Arc::new(disk), "open a copy of its log")?;
        let later = recovered.configurations.into_iter().map(|(_, configuration)| configuration);
        Ok(later.chain([recovered.snapshot.configuration]).collect())
    }

    /// Gives a member that is down an empty disk, which does not know that another one was lost.
    fn put_in_new_disk(&mut self, place: Place, base: &SnapshotMeta) -> Verdict {
        self.members[place].new_disks += 1;
        self.checkers.member_replaced(place, base);
        let disk = MemoryDisk::new(self.forced_rng.number());
        self.replace_disk(place, disk, base)
    }

    // ---- New members

    /// Replaces an abandoned member with a new one, unless this has happened already.
    pub(crate) fn replace(&mut self, place: Place) -> Verdict {
        if self.members[place].recoveries == self.recoveries {
            return Ok(());
        }
        // A new member learns from the group how often it was recovered.
        let group = self.members.iter().filter(|member| member.recoveries == self.recoveries);
        let lives = group.filter_map(|member| member.life.as_ref());
        let known = lives.map(|life| life.replica().node().configuration().recoveries()).max();
        let Some(recoveries_told) = known else {
            self.schedule.after(RETRY_MS, Occurrence::Replace(place));
            return Ok(());
        };
        self.die(place, Death::Kill);
        self.counters.count(Counter::GivenUpReplaced);
        let id = next_id(self.id_of(place));
        self.note(format_args!("{id} takes the place of {}", self.id_of(place)));
        let member = &mut self.members[place];
        member.id = id;
        member.recoveries = self.recoveries;
        member.recoveries_told = recoveries_told;
        member.absent = false;
        self.put_in_new_disk(place, &first_snapshot(place, 0))?;
        self.schedule.after(RETRY_MS, Occurrence::AddNextMember);
        self.start(place)
    }

    /// Requests one step towards the group's original size, and schedules the next one.
    pub(crate) fn add_next_member(&mut self) {
        const LEARNS_FIRST_PERMILLE: u64 = 500;
        if self.healed {
            return;
        }
        if let Some((leader, configuration)) = self.leading() {
            let mut steps = self.missing_steps(&configuration);
            steps
                .retain(|step| self.members[place_of(step.member())].recoveries == self.recoveries);
            if steps.is_empty() {
                return;
            }
            let mut step = steps.swap_remove(self.forced_rng.position(steps.len()));
            if let MemberChange::AddVoter { id, member } = &step
                && self.forced_rng.chance(LEARNS_FIRST_PERMILLE)
            {
                step = MemberChange::AddLearner { id: *id, member: member.clone() };
            }
            self.push_input(leader, Input::change_of(vec![step]));
        }
        let election_ms = self.options.raft.election_timeout.minimum_ms();
        let delay_ms = self.forced_rng.between(1, 2 * election_ms);
        self.schedule.after(delay_ms, Occurrence::AddNextMember);
    }

    // ---- Fencing

    /// Whether a message is refused because of a forced recovery: its receiver was replaced, or
    /// only one of its ends belongs to the recovered group. An abandoned sender learns why, and
    /// stops.
    pub(crate) fn is_fenced(&mut self, sent: &Sent) -> bool {
        let (from, to) = (place_of(sent.envelope.from), place_of(sent.envelope.to));
        let receiver = &self.members[to];
        let Some(life) = receiver.life.as_ref().filter(|_| sent.envelope.to == receiver.id) else {
            return self.recoveries > 0;
        };
        let configuration = life.replica().node().configuration();
        let theirs = configuration.recoveries().max(receiver.recoveries_told);
        // Messages of removed members of the same group pass.
        let of_one_group = sent.from_recoveries == receiver.recoveries;
        if of_one_group || configuration.members.contains_key(&sent.envelope.from) {
            return false;
        }
        // Abandoned members do not know the members of a recovered group.
        if sent.from_recoveries > receiver.recoveries {
            return true;
        }
        if theirs == 0 {
            return false;
        }
        self.counters.count(Counter::GivenUpRefused);
        let sender = &self.members[from];
        let own = sender.life.as_ref().map(|life| life.replica().node().configuration());
        let is_there = sender.id == sent.envelope.from
            && sender.recoveries == sent.from_recoveries
            && self.network.passes(to, from);
        if is_there && own.is_some_and(|own| theirs > own.recoveries()) {
            self.note(format_args!("{} hears that it was given up", self.id_of(from)));
            self.counters.count(Counter::GivenUpStopped);
            self.die(from, Death::Kill);
            self.members[from].absent = true;
        }
        true
    }
}
