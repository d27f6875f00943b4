//! Starts members from their disks, and ends their lives: at once, with some work half done.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk};
use quorate_raft::{
    Config, Configuration, Entry, EntryId, LogIndex, Persist, Recovered, SnapshotMeta, Term,
};
use quorate_replica::{Event, Host, HostConfig, Replica, ReplicaConfig, StateMachine};
use quorate_wal::{Identity, Wal};

use crate::checkers::Verdict;
use crate::counters::{Counter, Counters};
use crate::focus::Focus;
use crate::log::do_log_work;
use crate::member::{
    ApplyItem, Input, JobKind, Life, LogWork, PendingFaults, REBORN, REINSTATEMENT, WriteFailure,
    is_reborn,
};
use crate::membership::promoted;
use crate::rng::Rng;
use crate::schedule::{Occurrence, Place};
use crate::simulation::{Simulation, first_id_of};
use crate::violation::{Checker, Violation};
use crate::workload::{Home, Opened, Outcome, Workload};

pub(crate) const LOG_DIRECTORY: &str = "wal";
pub(crate) const STORE_DIRECTORY: &str = "store";
const CLUSTER: u64 = 0xC1;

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

/// Where a member's log begins. Members that join later start without a configuration.
pub(crate) fn first_snapshot(place: Place, members: usize) -> SnapshotMeta {
    let members = if place < members { members } else { 0 };
    let configuration = Configuration::of_voters((0..members).map(first_id_of));
    SnapshotMeta { last: EntryId::default(), configuration }
}

impl<W: Workload> Simulation<W> {
    // ---- Start

    /// Creates a member's log, which begins after `base`, on its empty disk.
    pub(crate) fn create_log(&mut self, place: Place, base: &SnapshotMeta) -> Verdict {
        let member = &mut self.members[place];
        let reborn = if member.disks_lost > 0 { REBORN } else { 0 };
        let incarnation = reborn + 1 + member.disks_lost + member.recoveries;
        member.incarnation = incarnation;
        let identity = Identity { cluster: CLUSTER, member: member.id.0, incarnation };
        let disk = Arc::new(member.disk.clone());
        Wal::create(disk, Path::new(LOG_DIRECTORY), identity, base, self.options.wal)
            .map_err(|error| broken(place, "make its log", &error))?;
        Ok(())
    }

    /// Opens the log of a member that is down. `what` describes this for errors.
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

    /// Starts a member from its disk, if it is down.
    pub(crate) fn start(&mut self, place: Place) -> Verdict {
        if self.members[place].life.is_some() || self.members[place].absent {
            return Ok(());
        }
        self.make_room(place);
        if self.workload.focus() == Some(Focus::Repairs) {
            self.try_bad_disk(place)?;
        }
        let id = self.id_of(place);
        let disk = self.members[place].disk.clone();
        let (wal, mut recovered) = self.open_log(place, Arc::new(disk.clone()), "open its log")?;
        self.check_recovery(place, &wal, &recovered)?;
        let Opened { machine, position, reached } = self.open_machine(place, &disk, &recovered)?;
        reached.into_iter().for_each(|counter| self.counters.count(counter));
        self.note(format_args!(
            "{id} starts with {:?}, a log after {} up to {}, a state of {:?}",
            recovered.hard_state,
            recovered.snapshot.last,
            recovered.last,
            position.as_ref().map(|position| position.last.index.0)
        ));
        self.checkers.started(place, position.as_ref(), machine.digest())?;
        // The stored state contains only committed entries.
        let mut committed = Configuration::default();
        if let Some(position) = position {
            recovered.applied = position.last.index;
            committed = position.configuration;
        }
        let applied = recovered.applied;
        self.counters.add(Counter::StartsFromStore, u64::from(applied > LogIndex(0)));
        self.life_last.0 += 1;
        let number = self.life_last;
        if number.0 > self.members.len() as u64 {
            self.counters.count(Counter::Restarts);
        }
        let (boot, seed) = (self.host_rng.number(), self.host_rng.number());
        let member = &self.members[place];
        let quarantined = member.disks_lost > 0;
        let raft = Config { id, seed, quarantined, ..self.options.raft.clone() };
        let mut config = ReplicaConfig::new(raft, boot);
        config.flush = self.workload.keeps_state().then_some(self.options.storage.flush);
        let now = member.clock.local(self.schedule.now_ms());
        let mut replica = Replica::new(config, recovered, now);
        replica.resume_commit(wal.commit());
        if self.workload.keeps_state() {
            replica.hold_clients();
        }
        let incarnation = if self.records_incarnations() { member.incarnation } else { 0 };
        let config = HostConfig { boot, incarnation, committed, promoted, is_reborn };
        let mut host = Host::new(replica, config);
        if self.reinstates() {
            host = host.with_reinstatement(REINSTATEMENT);
            host.set_reinstating(true);
        }
        let mut life = Life::new(number, boot, host, wal, machine, applied);
        self.workload.serves(life.machine.machine_mut(), life.readiness);
        self.members[place].life = Some(life);
        self.push_input(place, Input::Event(Event::Tick));
        self.schedule_background(place);
        if self.workload.focus() == Some(Focus::EarlyPeers) {
            self.connect_running_peers(place);
        }
        Ok(())
    }

    fn connect_running_peers(&mut self, place: Place) {
        for other in (0..self.members.len()).filter(|&other| other != place) {
            let peer = &self.members[other];
            if peer.life.is_some() {
                self.hear(place, peer.id, peer.incarnation);
            }
        }
    }

    pub(crate) fn open_machine(
        &mut self,
        place: Place,
        disk: &MemoryDisk,
        recovered: &Recovered,
    ) -> Result<Opened<W::Machine>, Violation> {
        let member = self.id_of(place);
        let home = Home {
            disk: Arc::new(disk.clone()),
            directory: Path::new(STORE_DIRECTORY),
            cluster: CLUSTER,
            member,
            recovered,
            log_base: &recovered.snapshot,
            log_last: recovered.last,
            log: &|index| term_in(recovered, index),
            storage: &self.options.storage,
            options: &self.options,
        };
        let opened = self.workload.open(&home).map_err(|error| {
            let evidence = format!("{member} could not open its store: {error}");
            Violation::new(Checker::StorePosition, evidence)
        })?;
        let index = opened.position.as_ref().map_or(LogIndex(0), |position| position.last.index);
        let base = recovered.snapshot.last;
        Checker::StorePosition.require(index >= base.index, || {
            format!("{member} has a state of {index}, its log is {base}")
        })?;
        Ok(opened)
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
fn do_half(rng: &mut Rng, disk: &MemoryDisk, act: impl FnOnce()) {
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

/// The term of an entry in the log, or of the entry before the first one.
fn term_in(recovered: &Recovered, index: LogIndex) -> Option<Term> {
    let base = recovered.snapshot.last;
    if index == base.index {
        return Some(base.term);
    }
    if index < base.index || index > recovered.last {
        return None;
    }
    let run = recovered.terms.partition_point(|first| first.index <= index);
    recovered.terms.get(run.checked_sub(1)?).map(|first| first.term)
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
