//! Creates and replaces the disks of members, and ends their lives: at once, with some work half done.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk};
use quorate_raft::{Entry, Persist, Recovered, SnapshotMeta};
use quorate_replica::Event;
use quorate_wal::{Identity, Wal};

use crate::Rng;
use crate::checkers::Verdict;
use crate::counters::{Counter, Counters};
use crate::damage::wounds::Wounds;
use crate::log::do_log_work;
use crate::member::{
    ApplyItem, Input, JobKind, Life, LogWork, PendingFaults, REBORN, WriteFailure,
};
use crate::places::first_id_of;
use crate::places::first_snapshot;
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::violation::{Checker, Violation};
use crate::workload::{Outcome, Workload};

pub(crate) const LOG_DIRECTORY: &str = "wal";
pub(crate) const STORE_DIRECTORY: &str = "store";
pub(crate) const CLUSTER: u64 = 0xC1;

/// How a member dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Death {
    /// Unsynced writes may be lost.
    PowerFailure,
    /// The operating system keeps all writes.
    Kill,
}

pub(crate) fn broken(place: Place, what: &str, error: &dyn Display) -> Violation {
    Violation::new(Checker::Recovery, format!("{} could not {what}: {error}", first_id_of(place)))
}

impl<W: Workload> Simulation<W> {
    // ---- Disks

    /// Creates a member's log, which begins after `base`, on its empty disk.
    pub(crate) fn create_log(&mut self, place: Place, base: &SnapshotMeta) -> Verdict {
        let member = &mut self.members[place];
        let reborn = if member.disks_lost > 0 { REBORN } else { 0 };
        let incarnation = reborn + 1 + member.disks_lost + member.recoveries;
        (member.incarnation, member.first_base) = (incarnation, base.clone());
        let identity = Identity { cluster: CLUSTER, member: member.id.0, incarnation };
        let disk = Arc::new(member.disk.clone());
        Wal::create(disk, Path::new(LOG_DIRECTORY), identity, base, self.options.wal)
            .map_err(|error| broken(place, "make its log", &error))?;
        Ok(())
    }

    /// Opens the log of a member that is down, as an operator's command does. `what` describes this for errors.
    pub(crate) fn open_log(
        &self,
        place: Place,
        disk: Arc<dyn Disk>,
        what: &str,
    ) -> Result<(Wal, Recovered), Violation> {
        let member = self.id_of(place).0;
        Wal::open(disk, Path::new(LOG_DIRECTORY), CLUSTER, member, self.options.wal)
            .map_err(|error| broken(place, what, &error))
    }

    pub(crate) fn read_log(
        place: Place,
        wal: &Wal,
        recovered: &Recovered,
    ) -> Result<Vec<Entry>, Violation> {
        let base = recovered.snapshot.last.index;
        if recovered.last == base {
            return Ok(Vec::new());
        }
        wal.read(base.next(), recovered.last, usize::MAX)
            .map_err(|error| broken(place, "read its log back", &error))
    }

    /// Compares a log with what its disk had acknowledged.
    pub(crate) fn check_recovery(
        &mut self,
        place: Place,
        wal: &Wal,
        recovered: &Recovered,
    ) -> Verdict {
        let entries = Self::read_log(place, wal, recovered)?;
        let interrupted = std::mem::take(&mut self.members[place].interrupted);
        let survivors = self.checkers.recovered(place, recovered, &entries, &interrupted)?;
        self.counters.add(Counter::WritesRecovered, survivors as u64);
        self.counters.add(Counter::WritesLost, (interrupted.len() - survivors) as u64);
        Ok(())
    }

    /// Replaces the lost disk of a member that is down.
    pub(crate) fn lose_disk(&mut self, place: Place) -> Verdict {
        assert!(self.members[place].life.is_none(), "a disk is not lost under a running member");
        self.counters.count(Counter::MembersWiped);
        self.note(format_args!("{} has lost its disk", self.id_of(place)));
        self.members[place].disks_lost += 1;
        let base = first_snapshot(place, self.options.first_members);
        self.checkers.disk_lost(place, &base);
        let disk = MemoryDisk::new(self.fault_rng.number());
        self.replace_disk(place, disk, &base)
    }

    /// Gives a member that is down an empty disk, with a log that begins after `base`.
    pub(crate) fn replace_disk(
        &mut self,
        place: Place,
        disk: MemoryDisk,
        base: &SnapshotMeta,
    ) -> Verdict {
        let member = &mut self.members[place];
        member.disk = disk;
        member.disk_full = false;
        member.interrupted.clear();
        member.wounds = Wounds::default();
        self.create_log(place, base)
    }

    // ---- Death

    /// Ends the member's life, and schedules the next one.
    pub(crate) fn restart(&mut self, place: Place, death: Death) {
        if self.members[place].life.is_some() {
            self.die(place, death);
            let outage_ms = self.options.faults.outage_ms_max;
            let delay_ms = if self.healed { 1 } else { self.fault_rng.between(1, outage_ms) };
            self.schedule.after(delay_ms, Occurrence::Start(place));
        }
    }

    /// Stops a member after a failed write, as the server does.
    pub(crate) fn stop_after_failure(&mut self, place: Place, error: Option<&dyn Display>) {
        if let Some(error) = error {
            self.note(format_args!("{} stops: {error}", self.id_of(place)));
        }
        let death = if self.fault_rng.chance(500) { Death::Kill } else { Death::PowerFailure };
        self.restart(place, death);
    }

    /// Ends a life. Work under way is done completely, partly or not at all.
    pub(crate) fn die(&mut self, place: Place, death: Death) {
        let Some(mut life) = self.members[place].life.take() else { return };
        self.note(format_args!("{} dies: {death:?}", self.id_of(place)));
        let member = &mut self.members[place];
        let (rng, disk) = (&mut self.fault_rng, member.disk.clone());
        if life.writing > 0 {
            let batch: Vec<LogWork> = life.writes.drain(..life.writing).collect();
            self.counters.count(match batch.first() {
                Some(LogWork::Compact(_)) => Counter::CrashesInCompactions,
                _ => Counter::CrashesInWrites,
            });
            do_half(rng, &disk, || drop(do_log_work(&mut life.wal, &batch)));
            member.interrupted = batch;
        }
        if life.job_runs
            && let Some(job) = life.jobs.pop_front()
        {
            self.counters.count(match job.kind {
                JobKind::Flush(..) => Counter::CrashesInFlushes,
                JobKind::Background(_) | JobKind::Discard(_) => Counter::CrashesInBackground,
            });
            do_half(rng, &disk, || drop((job.run)()));
        }
        count_interrupted_installs(&life, &mut self.counters);
        if let Some(receiving) = &mut life.receiving {
            do_half(rng, &disk, || receiving.write_interrupted());
        }
        life.repair.interrupt(&mut self.damage_rng, &disk, &mut self.counters);
        self.counters.count(match death {
            Death::PowerFailure => Counter::PowerFailures,
            Death::Kill => Counter::ProcessKills,
        });
        if death == Death::PowerFailure {
            disk.crash();
        }
        // The dead process may still delete files when its values are dropped, but not on this
        // copy.
        member.disk = disk.fork();
        member.faults = PendingFaults::default();
        member.paused = false;
        member.pile.clear();
        self.break_connections(place);
        self.break_transfers_to(place);
        self.checkers.outcomes.died(life.number.0, life.boot);
        for (operation, may_have_effect) in life.unanswered() {
            let outcome = if may_have_effect { Outcome::Unknown } else { Outcome::Failed };
            self.finish(operation, outcome, None);
        }
    }

    /// Reports the broken connections to some of the other members.
    fn break_connections(&mut self, dead: Place) {
        const NOTICED_PERMILLE: u64 = 300;
        for place in (0..self.members.len()).filter(|&place| place != dead) {
            if self.members[place].life.is_some() && self.fault_rng.chance(NOTICED_PERMILLE) {
                self.counters.count(Counter::PeersUnreachable);
                self.push_input(place, Input::Event(Event::PeerUnreachable(self.id_of(dead))));
            }
        }
    }
}

/// Counts the stages of installing a snapshot at which a member died.
fn count_interrupted_installs<W: Workload>(life: &Life<W>, counters: &mut Counters) {
    if life.receiving.is_some() {
        counters.count(Counter::CrashesReceiving);
    }
    counters.add(Counter::CrashesStaged, life.arrived.len() as u64);
    for meta in life.host.staged() {
        let records = |work: &LogWork| match work {
            LogWork::Write(Persist { snapshot: Some(snapshot), .. }, _) => {
                snapshot.last == meta.last
            }
            _ => false,
        };
        let is_unrecorded = life.writes.iter().any(records);
        counters.count(if is_unrecorded {
            Counter::CrashesBeforeRecord
        } else {
            Counter::CrashesBeforeSwap
        });
    }
    let installs = life.applies.iter().filter(|item| matches!(item, ApplyItem::Install(..)));
    counters.add(Counter::CrashesBeforeSwap, installs.count() as u64);
}

/// Does work that a crash interrupts: nothing, everything, or a part of it.
pub(crate) fn do_half(rng: &mut Rng, disk: &MemoryDisk, act: impl FnOnce()) {
    const STEPS_MAX: u64 = 12;
    let failure = match rng.below(4) {
        0 => return,
        1 => return act(),
        2 => WriteFailure::Write,
        _ => WriteFailure::Sync,
    };
    // Most work has few steps, so an early step fails more often.
    let steps = rng.between(1, STEPS_MAX);
    failure.inject(disk, rng.below(steps));
    act();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv_workload::KvWorkload;
    use crate::options::{Length, Options};
    use crate::trace::TraceMode;

    #[test]
    fn a_dead_process_cannot_change_its_disk() {
        let options = Options::draw(1, Length::default());
        let mut simulation = Simulation::new(options, KvWorkload::default(), TraceMode::Off);
        let base = first_snapshot(0, simulation.options.first_members);
        simulation.create_log(0, &base).unwrap();
        simulation.start(0).unwrap();
        let disk_of_the_process = simulation.members[0].disk.clone();
        simulation.die(0, Death::Kill);
        let directory = Path::new(LOG_DIRECTORY);
        let names = disk_of_the_process.list(directory).unwrap();
        assert!(!names.is_empty());
        for name in &names {
            disk_of_the_process.remove(&directory.join(name)).unwrap();
        }
        assert_eq!(simulation.members[0].disk.list(directory).unwrap(), names);
    }
}
