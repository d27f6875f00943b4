//! Starts a member from its disk, as the server does: reads the log, opens the state machine,
//! replaces a damaged log by its intact beginning, and passes the rest to the repair.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_raft::repair::Remains;
use quorate_raft::{Config, Configuration, EntryId, LogIndex, Recovered, SnapshotMeta, Term};
use quorate_replica::{Event, Host, HostConfig, Replica, ReplicaConfig, StateMachine};
use quorate_wal::{LogStart, StartedLog, Wal, WalError};

use crate::checkers::{Salvaged, Verdict};
use crate::counters::Counter;
use crate::focus::Focus;
use crate::member::{Input, Life, REINSTATEMENT, is_reborn};
use crate::membership::promoted;
use crate::options::StorageOptions;
use crate::repair::state::Repairing;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::{CLUSTER, LOG_DIRECTORY, STORE_DIRECTORY, broken};
use crate::violation::{Checker, Violation};
use crate::workload::{Home, Losses, Opened, Workload};

/// What a start has found on a disk.
pub(crate) struct Found<M> {
    pub(crate) wal: Wal,
    pub(crate) recovered: Recovered,
    pub(crate) remains: Option<Remains>,
    pub(crate) problem: Option<LogProblem>,
    /// Whether the log was older than the other files, so that the member must be doubtful.
    pub(crate) is_outdated: bool,
    pub(crate) opened: Opened<M>,
}

/// Why a start has replaced a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogProblem {
    /// Its last batch is incomplete, as after a power failure.
    DoubtfulEnd,
    Damage(String),
}

impl<M: StateMachine> Found<M> {
    /// The last entry by which the member votes.
    pub(crate) fn end(&self) -> EntryId {
        self.remains.iter().map(|remains| remains.owed).fold(self.recovered.last_id(), EntryId::max)
    }

    /// The last entry in the state.
    pub(crate) fn position(&self) -> LogIndex {
        self.opened.position.as_ref().map_or(LogIndex(0), |position| position.last.index)
    }

    /// Whether the machine is an empty stand-in.
    pub(crate) fn lacks_state(&self) -> bool {
        self.opened.machine.mender().is_some_and(|mender| mender.lacks_state())
    }

    /// Whether the machine has dropped a damaged state, to apply the log again.
    pub(crate) fn replays(&self) -> bool {
        self.opened.reached.contains(&Counter::DisksRepaired)
    }
}

impl<W: Workload> Simulation<W> {
    /// Starts a member from its disk, if it is down.
    pub(crate) fn start(&mut self, place: Place) -> Verdict {
        if self.members[place].life.is_some() || self.members[place].absent {
            return Ok(());
        }
        self.make_room(place);
        if self.workload.focus() == Some(Focus::Repairs) {
            self.try_bad_disk(place)?;
            self.interrupt_start(place);
        }
        let disk = self.members[place].disk.clone();
        let Some(found) = self.open_disk(place, &disk)? else {
            let id = self.id_of(place);
            Checker::Recovery.require(self.members[place].wounds.in_log > 0, || {
                format!("{id} does not find the end of an intact log")
            })?;
            self.counters.count(Counter::LogsLost);
            self.lose_disk(place)?;
            return self.start(place);
        };
        self.note(format_args!(
            "{} starts with {:?}, a log after {} up to {}, a state of {:?}",
            self.id_of(place),
            found.recovered.hard_state,
            found.recovered.snapshot.last,
            found.recovered.last,
            found.opened.position.as_ref().map(|position| position.last.index.0)
        ));
        self.members[place].wounds.is_doubtful |= found.is_outdated;
        self.counters.add(Counter::LogsOutdated, found.is_outdated.into());
        self.check_log(place, &found)?;
        self.check_state(place, &found)?;
        self.members[place].wounds.started();
        self.begin_life(place, found);
        Ok(())
    }

    /// Opens log and state on this disk. `None` if the log is lost.
    pub(crate) fn open_disk(
        &self,
        place: Place,
        disk: &MemoryDisk,
    ) -> Result<Option<Found<W::Machine>>, Violation> {
        self.open_disk_with(place, disk, &self.options.storage)
    }

    pub(crate) fn read_log_start(
        &self,
        place: Place,
        disk: &MemoryDisk,
    ) -> Result<LogStart, WalError> {
        let (disk, member) = (Arc::new(disk.clone()), self.id_of(place).0);
        let is_copy = self.members[place].wounds.is_doubtful;
        let read = if is_copy { LogStart::read_copy } else { LogStart::read };
        read(disk, Path::new(LOG_DIRECTORY), CLUSTER, member, self.options.wal)
    }

    pub(crate) fn open_disk_with(
        &self,
        place: Place,
        disk: &MemoryDisk,
        storage: &StorageOptions,
    ) -> Result<Option<Found<W::Machine>>, Violation> {
        let (member, directory) = (&self.members[place], Path::new(LOG_DIRECTORY));
        let start = match self.read_log_start(place, disk) {
            Ok(start) => start,
            Err(WalError::EndUnknown { .. }) => return Ok(None),
            Err(_) if matches!(Wal::exists(disk, directory), Ok(false)) => return Ok(None),
            Err(error) => return Err(broken(place, "open its log", &error)),
        };
        let problem = start.problem().map(|problem| match start.is_damaged() {
            true => LogProblem::Damage(problem.to_string()),
            false => LogProblem::DoubtfulEnd,
        });
        let (lost_through, is_state_damaged) = (start.lost_through(), member.wounds.failed_apply);
        let losses = Losses { lost_through, is_state_damaged };
        let opened = self.open_machine(place, disk, start.recovered(), losses, storage)?;
        let is_outdated = start.is_outdated(opened.position.as_ref());
        if is_outdated {
            Checker::StorePosition.require(member.wounds.is_restored, || {
                format!("{} has a store beyond its log, without a restore", member.id)
            })?;
            start.keep_aside().map_err(|error| broken(place, "keep its old log", &error))?;
        }
        // A log that has lost its first snapshot lacks the members, which the flags still name.
        let lacks_members =
            problem.is_some() && start.recovered().snapshot == SnapshotMeta::default();
        let founders = lacks_members.then_some(&member.first_base);
        let StartedLog { log: wal, recovered, remains, .. } = start
            .finish(opened.position.as_ref().or(founders))
            .map_err(|error| broken(place, "replace its log", &error))?;
        Ok(Some(Found { wal, recovered, remains, problem, is_outdated, opened }))
    }

    pub(crate) fn open_machine(
        &self,
        place: Place,
        disk: &MemoryDisk,
        recovered: &Recovered,
        losses: Losses,
        storage: &StorageOptions,
    ) -> Result<Opened<W::Machine>, Violation> {
        let member = self.id_of(place);
        let home = Home {
            disk: Arc::new(disk.clone()),
            directory: Path::new(STORE_DIRECTORY),
            cluster: CLUSTER,
            member,
            recovered,
            losses,
            log: &|index| term_in(recovered, index),
            storage,
            options: &self.options,
        };
        self.workload.open(&home).map_err(|error| {
            let evidence = format!("{member} could not open its store: {error}");
            Violation::new(Checker::StorePosition, evidence)
        })
    }

    /// Compares the log with what its disk had acknowledged.
    fn check_log(&mut self, place: Place, found: &Found<W::Machine>) -> Verdict {
        let (id, wounds) = (self.id_of(place), &self.members[place].wounds);
        let Found { wal, recovered, remains, problem, .. } = found;
        if wounds.is_restored {
            Checker::DurablePromises.require(wounds.is_doubtful, || {
                format!("{id} has forgotten promises, and starts without a doubt")
            })?;
            return self.checkers.restored(
                place,
                recovered,
                &Self::read_log(place, wal, recovered)?,
            );
        }
        let is_damaged = wounds.in_log > 0;
        if problem.is_none() && remains.is_none() && !is_damaged && !wounds.cut_start {
            return self.check_recovery(place, wal, recovered);
        }
        let is_explained = is_damaged || !matches!(problem, Some(LogProblem::Damage(_)));
        Checker::Recovery.require(is_explained, || format!("{id} finds {problem:?}"))?;
        self.note(format_args!("{id} finds {problem:?}, and votes by {}", found.end()));
        if found.end() > recovered.last_id() {
            self.counters.count(match is_damaged {
                true => Counter::DebtsOfDamage,
                false => Counter::DebtsOfCrashes,
            });
        }
        let entries = &Self::read_log(place, wal, recovered)?;
        let interrupted = &std::mem::take(&mut self.members[place].interrupted);
        let salvaged = Salvaged { recovered, entries, end: found.end(), is_damaged };
        self.checkers.salvaged(place, &salvaged, interrupted)
    }

    fn check_state(&mut self, place: Place, found: &Found<W::Machine>) -> Verdict {
        let (id, wounds) = (self.id_of(place), &self.members[place].wounds);
        let (index, base) = (found.position(), found.recovered.snapshot.last);
        if wounds.in_store || wounds.failed_apply {
            self.checkers.store_position.disk_lost(place);
        } else {
            Checker::StorePosition.require(!found.lacks_state() && !found.replays(), || {
                format!("{id} cannot use an intact store")
            })?;
        }
        if found.lacks_state() {
            self.note(format_args!("{id} lacks its state"));
            self.counters.count(Counter::StartsWithoutState);
            self.checkers.started_without_state(place, base.index);
            return Ok(());
        }
        if found.replays() {
            self.counters.count(Counter::StatesReplayed);
        }
        Checker::StorePosition.require(index >= base.index, || {
            format!("{id} has a state of {index}, its log is {base}")
        })?;
        let Opened { machine, position, .. } = &found.opened;
        self.checkers.started(place, position.as_ref(), machine.digest())
    }

    fn begin_life(&mut self, place: Place, found: Found<W::Machine>) {
        let lacks_state = found.lacks_state();
        let Found { wal, mut recovered, remains, opened, .. } = found;
        let Opened { machine, position, reached } = opened;
        reached.into_iter().for_each(|counter| self.counters.count(counter));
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
        let raft = Config { id: member.id, seed, quarantined, ..self.options.raft.clone() };
        let mut config = ReplicaConfig::new(raft, boot);
        config.flush = self.workload.keeps_state().then_some(self.options.storage.flush);
        config.lag = self.options.lag();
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
        remains.into_iter().for_each(|remains| host.owe(remains));
        if self.members[place].wounds.is_doubtful {
            host.doubt();
        }
        if lacks_state {
            host.lack_state();
        }
        let repair = Repairing::new(&machine, host.replica().node().owed());
        let mut life = Life::new(number, boot, host, wal, machine, repair);
        self.workload.serves(life.machine.machine_mut(), life.readiness);
        self.members[place].life = Some(life);
        self.push_input(place, Input::Event(Event::Tick));
        self.schedule_background(place);
        if self.workload.focus() == Some(Focus::EarlyPeers) {
            self.connect_running_peers(place);
        }
    }

    fn connect_running_peers(&mut self, place: Place) {
        for other in (0..self.members.len()).filter(|&other| other != place) {
            let peer = &self.members[other];
            if peer.life.is_some() {
                self.hear(place, peer.id, peer.incarnation);
            }
        }
    }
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
