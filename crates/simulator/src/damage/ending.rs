//! Checks that a cluster with damaged disks serves, also while a member stays down, and that every
//! member ends with an intact disk.

use quorate_raft::LogIndex;

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::Member;
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::violation::{Checker, Violation};
use crate::workload::Workload;

/// Milliseconds between two looks at the repairs.
const LOOK_MS: u64 = 100;

/// How often the records of all members are damaged at once, per thousand.
const RECORDS_PERMILLE: u64 = 200;

impl<W: Workload> Simulation<W> {
    /// Sometimes keeps a member down after the other faults have ended, and damages the others. They
    /// must serve, unless one owes entries that only the absent member may know to be uncommitted.
    pub(crate) fn serve_without_one(&mut self) -> Verdict {
        const PERMILLE: u64 = 500;
        let down = self.damage_rng.position(self.members.len());
        if !self.damage_rng.chance(PERMILLE) || !self.can_spare(down)? {
            return Ok(());
        }
        self.note(format_args!("fault {} stays down", self.id_of(down)));
        self.counters.count(Counter::MembersKeptDown);
        self.die(down, Death::PowerFailure);
        self.members[down].absent = true;
        match self.damage_rng.chance(RECORDS_PERMILLE) {
            true => self.damage_records_of_all()?,
            false => self.damage_some_members()?,
        }
        let others = (0..self.members.len()).filter(|&place| place != down);
        let mut probes =
            [true, false].into_iter().flat_map(|it| others.clone().map(move |at| (at, it)));
        match probes.try_for_each(|(place, write)| self.probe(place, write)) {
            Ok(()) => self.counters.count(Counter::ServedWithoutOne),
            Err(violation) if violation.checker == Checker::Liveness && self.waits_for(down) => {}
            Err(violation) => return Err(violation),
        }
        self.members[down].absent = false;
        self.schedule.after(1, Occurrence::Start(down));
        Ok(())
    }

    /// Whether any member waits for `absent` to supply entries that are not committed.
    pub(crate) fn waits_for(&self, absent: Place) -> bool {
        let committed = self.checkers.committed_after(LogIndex(0)).last();
        self.members.iter().filter_map(|member| member.life.as_ref()).any(|life| {
            let status = life.host.repair_status();
            status.owed > committed && status.waits_for.contains(&self.id_of(absent))
        })
    }

    /// Checks that members find all their damage, and repair it.
    pub(crate) fn repair_everything(&mut self) -> Verdict {
        if self.members.len() <= 3 && self.damage_rng.chance(RECORDS_PERMILLE) {
            self.damage_records_of_all()?;
        }
        self.scrub_until_intact()?;
        // A start also finds damage in the parts of a log that a running member never reads.
        for place in 0..self.members.len() {
            if self.members[place].wounds.is_any() {
                self.restart(place, Death::Kill);
            }
        }
        self.scrub_until_intact()?;
        self.atlas()?;
        let wounded = self.members.iter().find(|member| member.wounds.is_any());
        Checker::Recovery.require(wounded.is_none(), || {
            format!("{:?} still has damage after its repair", wounded.map(|member| member.id))
        })
    }

    /// Without an entry on election, a leader commits nothing before a write. So no peer might reach
    /// the state that a repair needs.
    fn write_under_new_leader(&mut self) {
        let Some((place, _)) = self.leading() else { return };
        let status = self.members[place].life.as_ref().map(|life| life.replica().status());
        if status.is_some_and(|status| status.last.term < status.role.term) {
            let write = self.workload.probe_write();
            self.ask(place, write);
        }
    }

    pub(super) fn scrub_until_intact(&mut self) -> Verdict {
        let is_repaired =
            |member: &Member<W>| member.life.as_ref().is_some_and(|life| life.is_repaired());
        let is_intact = self.poll(LOOK_MS, 0, |simulation| {
            if !simulation.members.iter().all(is_repaired) {
                simulation.write_under_new_leader();
                return Ok(false);
            }
            for place in 0..simulation.members.len() {
                if simulation.members[place].wounds.is_any() {
                    simulation.scrub(place)?;
                }
            }
            Ok::<_, Violation>(simulation.members.iter().all(is_repaired))
        })?;
        Checker::Liveness.require(is_intact, || {
            let lives = self.members.iter().filter_map(|member| member.life.as_ref());
            let statuses: Vec<_> = lives.map(|life| life.host.repair_status()).collect();
            format!("repairs did not end: {statuses:?}")
        })
    }
}
