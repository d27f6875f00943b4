//! Damages the disks of any number of members, running or down, for `Focus::Repairs`. The `atlas`
//! allows only damage that leaves a copy of everything that was acknowledged.

mod atlas;
mod blows;
mod ending;
mod restores;
mod trials;
pub(crate) mod wounds;

use quorate_replica::StateMachine;

use self::blows::{Blow, Target};
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::focus::Focus;
use crate::member::Member;
use crate::options::FaultKind;
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::violation::Violation;
use crate::workload::Workload;

/// The average number of moments with damage in a run of the minimum length.
const BURSTS: u64 = 5;
/// Scrubs of any member between two such moments, on average.
const SCRUBS_PER_BURST: u64 = 2;

impl<W: Workload> Simulation<W> {
    /// Whether this run damages disks. The atlas knows only one configuration.
    pub(crate) fn damages_disks(&self) -> bool {
        let options = &self.options;
        self.workload.focus() == Some(Focus::Repairs)
            && self.has_menders
            && options.first_members == options.members
            && !options.loses_majorities
            && !options.faults.kinds.contains(&FaultKind::ChangeMembers)
    }

    pub(crate) fn begin_damage(&mut self) {
        let mut lives = self.members.iter().filter_map(|member| member.life.as_ref());
        self.has_menders = lives.all(|life| life.machine.machine().mender().is_some());
        if self.damages_disks() {
            self.schedule_damage();
        }
    }

    fn schedule_damage(&mut self) {
        let interval_ms = (self.options.length.duration_ms_min / BURSTS).max(1);
        for _ in 0..SCRUBS_PER_BURST {
            let place = self.damage_rng.position(self.members.len());
            let delay_ms = self.damage_rng.between(1, interval_ms);
            self.schedule.after(delay_ms, Occurrence::Scrub(place));
        }
        let delay_ms = self.damage_rng.between(1, 2 * interval_ms);
        self.schedule.after(delay_ms, Occurrence::Damage);
    }

    /// Damages some disks, often after a crash of their members or of all, and schedules the next time.
    pub(crate) fn inject_damage(&mut self) -> Verdict {
        if self.healed {
            return Ok(());
        }
        // A run with slow clients lasts much longer, and would never get anywhere.
        if self.schedule.now_ms() < 2 * self.options.length.duration_ms_min {
            self.schedule_damage();
        }
        if self.damage_rng.chance(200) {
            self.note(format_args!("fault PowerFailure of all"));
            self.counters.count(Counter::PowerFailuresOfAll);
            (0..self.members.len()).for_each(|place| self.restart(place, Death::PowerFailure));
        }
        if self.damage_rng.chance(250) {
            self.isolate_for_damage();
        }
        self.damage_some_members()
    }

    /// Cuts off a member, often the leader, whose last entries are damaged soon. They may be
    /// uncommitted and without a copy, or compacted by the others when it returns.
    fn isolate_for_damage(&mut self) {
        /// Longer than a damaged entry waits for a copy.
        const ISOLATION_MS_MAX: u64 = 7000;
        let any = self.damage_rng.position(self.members.len());
        let leader = self.members.iter().position(Member::leads);
        let place = leader.filter(|_| self.damage_rng.chance(500)).unwrap_or(any);
        self.note(format_args!("fault Isolation of {}", self.id_of(place)));
        self.network.partition(|from, to| (from == place) != (to == place));
        self.partition_last += 1;
        let isolation_ms = self.damage_rng.between(1, 2 * ISOLATION_MS_MAX).min(ISOLATION_MS_MAX);
        self.schedule.after(isolation_ms, Occurrence::Heal(self.partition_last));
        let delay_ms = self.damage_rng.between(0, isolation_ms / 5);
        self.schedule.after(delay_ms, Occurrence::DamageEnd(place));
    }

    /// Damages the end of a member's log, and lets the member find it.
    pub(crate) fn damage_end(&mut self, place: Place) -> Verdict {
        if !self.healed {
            let mut atlas = self.atlas()?;
            for _ in 0..2 {
                self.damage_member(place, Target::LogEnd, &mut atlas)?;
            }
            self.schedule.after(0, Occurrence::Scrub(place));
        }
        Ok(())
    }

    fn damage_some_members(&mut self) -> Verdict {
        let (rng, members) = (&mut self.damage_rng, self.members.len());
        let (first, count) = (rng.position(members), rng.pick(&[1, 2, 2, members, members]));
        let (target, stops_permille) = (Target::draw(rng), rng.pick(&[0, 0, 500, 1000]));
        let victims = (first..first + count.min(members)).map(|place| place % members);
        let victims: Vec<Place> = victims.filter(|&place| !self.members[place].absent).collect();
        for &place in &victims {
            if self.damage_rng.chance(stops_permille) {
                let death = self.damage_rng.pick(&[Death::Kill, Death::PowerFailure]);
                self.restart(place, death);
            }
        }
        let (mut atlas, mut damaged) = (self.atlas()?, 0);
        for place in victims {
            let is_mixed = self.damage_rng.chance(200);
            let target = if is_mixed { Target::draw(&mut self.damage_rng) } else { target };
            damaged += usize::from(self.damage_member(place, target, &mut atlas)?);
        }
        if damaged > 1 {
            self.counters.count(match damaged == members {
                true => Counter::AllDamaged,
                false => Counter::SeveralDamaged,
            });
        }
        Ok(())
    }

    /// Deals a blow that the atlas allows. Returns whether it found one.
    fn damage_member(
        &mut self,
        place: Place,
        target: Target,
        atlas: &mut atlas::Atlas,
    ) -> Result<bool, Violation> {
        const ATTEMPTS: usize = 2;
        for _ in 0..ATTEMPTS {
            let member = &self.members[place];
            let runs = member.life.is_some();
            let Some(blow) = Blow::draw(&mut self.damage_rng, &member.disk, target, runs) else {
                continue;
            };
            if self.deal(place, &blow, atlas)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deals this blow if the atlas allows it. Returns whether it does.
    fn deal(
        &mut self,
        place: Place,
        blow: &Blow,
        atlas: &mut atlas::Atlas,
    ) -> Result<bool, Violation> {
        self.note(format_args!("{} may suffer {blow}", self.id_of(place)));
        if !self.allow(atlas, place, blow)? {
            self.counters.count(Counter::LastCopiesSpared);
            return Ok(false);
        }
        self.note(format_args!("fault {blow} of {}", self.id_of(place)));
        blow.count(&mut self.counters);
        if self.members[place].life.is_some() {
            self.counters.count(Counter::RunningDamaged);
        }
        blow.strike(&self.members[place].disk);
        Ok(true)
    }

    /// Damages other records on each member, and lets all find that at once. So no lender is intact.
    fn damage_records_of_all(&mut self) -> Verdict {
        /// Many pages hold no records.
        const ATTEMPTS: usize = 6;
        let mut atlas = self.atlas()?;
        for place in 0..self.members.len() {
            for _ in 0..ATTEMPTS {
                let member = &self.members[place];
                if member.absent || member.wounds.in_store {
                    break;
                }
                let runs = member.life.is_some();
                let blow = Blow::draw(&mut self.damage_rng, &member.disk, Target::Store, runs);
                if let Some(blow) = blow.filter(Blow::is_in_page)
                    && self.holes_after(place, &blow)?.is_some()
                {
                    self.deal(place, &blow, &mut atlas)?;
                }
            }
        }
        (0..self.members.len()).try_for_each(|place| self.scrub(place))
    }

    /// Sometimes lets a start that has something to repair end in a crash first.
    pub(crate) fn interrupt_start(&mut self, place: Place) {
        const PERMILLE: u64 = 300;
        /// More than most starts need.
        const OPERATIONS_MAX: u64 = 40;
        let member = &self.members[place];
        let has_work = member.wounds.is_any() || !member.interrupted.is_empty();
        if self.healed || !has_work || !self.damage_rng.chance(PERMILLE) {
            return;
        }
        let (disk, operations) = (member.disk.clone(), self.damage_rng.below(OPERATIONS_MAX));
        disk.cut_power_after(operations);
        let found = self.open_disk(place, &disk);
        if self.damage_rng.chance(700) {
            disk.crash();
        }
        self.note(format_args!("{} dies in step {operations} of its start", self.id_of(place)));
        if found.is_err() {
            self.counters.count(Counter::CrashesInStarts);
        }
        let member = &mut self.members[place];
        (member.disk, member.wounds.cut_start) = (disk.fork(), true);
    }
}
