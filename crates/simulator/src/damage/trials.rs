//! Tries bad disks on a member that is down. A start, followed by a read of everything, must notice
//! the damage, or find exactly what the intact disk has.

use quorate_disk::{MemoryDisk, SECTOR_BYTES};
use quorate_raft::{Entry, HardState, Recovered, SnapshotMeta};
use quorate_replica::StateMachine;

use super::blows::{Blow, FileContent, noise};
use crate::checkers::{Verdict, Written};
use crate::counters::Counter;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::start::Found;
use crate::storage::{Death, broken};
use crate::transfer::State;
use crate::violation::{Checker, Violation};
use crate::workload::{Losses, Workload};

/// Everything on a disk that matters.
#[derive(PartialEq, Eq)]
struct Contents {
    hard_state: HardState,
    base: SnapshotMeta,
    entries: Vec<Entry>,
    digest: u64,
    state: Option<State>,
}

/// The disk of a member that is down in a quiet cluster. It can return to it after a repair.
struct Baseline {
    disk: MemoryDisk,
    contents: Contents,
    written: Written,
}

impl<W: Workload> Simulation<W> {
    /// Sometimes lets a start meet another member's disk, or a failed read, first.
    pub(crate) fn try_bad_disk(&mut self, place: Place) -> Verdict {
        const PERMILLE: u64 = 50;
        let peer = self.damage_rng.position(self.members.len());
        let is_wounded = [place, peer].iter().any(|&it| self.members[it].wounds.is_any());
        // After a forced recovery, members of different groups refuse each other.
        if self.recoveries > 0 || is_wounded || !self.damage_rng.chance(PERMILLE) {
            return Ok(());
        }
        if peer != place && self.damage_rng.chance(500) {
            self.counters.count(Counter::ForeignDisks);
            let is_refused = self.read_log_start(place, &self.members[peer].disk.fork()).is_err();
            return Checker::Recovery.require(is_refused, || "a foreign log was opened".into());
        }
        let disk = &self.members[place].disk;
        let Some(intact) = self.contents(place, &disk.fork())? else { return Ok(()) };
        // The first reads are those of the log.
        for reads in (0..4).chain([self.damage_rng.below(30)]) {
            let failing = self.members[place].disk.fork();
            failing.fail_read(reads);
            let is_noticed = self.is_noticed(place, &failing, &intact)?;
            self.counters.add(Counter::DiskReadsFailed, u64::from(is_noticed));
        }
        Ok(())
    }

    /// Damages each sector of a follower, and of a snapshot for it, in a quiet cluster. The follower
    /// must repair what it notices.
    pub(crate) fn damage_every_sector(&mut self) -> Verdict {
        // A late message could still add an entry, and then the follower could not return.
        self.run_for(self.options.network.slow_ms_max)?;
        self.converge()?;
        let place = self.members.iter().position(|member| !member.leads()).expect("one leads");
        self.die(place, Death::Kill);
        let disk = self.members[place].disk.fork();
        let contents = self.contents(place, &disk.fork())?.expect("its disk is intact");
        let baseline = Baseline { disk, contents, written: self.checkers.written(place) };
        for FileContent { path, bytes } in FileContent::all(&baseline.disk) {
            for (offset, sector) in (0..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES)) {
                let blow = Blow::of_noise(&path, offset, noise(&mut self.damage_rng, sector));
                self.try_blow(place, &blow, &baseline)?;
            }
        }
        let state = baseline.contents.state.expect("a cluster that has converged has flushed");
        self.damage_every_chunk(place, &state)
    }

    fn try_blow(&mut self, place: Place, blow: &Blow, baseline: &Baseline) -> Verdict {
        self.note(format_args!("fault {blow} of {}", self.id_of(place)));
        blow.count(&mut self.counters);
        let disk = baseline.disk.fork();
        blow.strike(&disk);
        if !self.is_noticed(place, &disk.fork(), &baseline.contents)? {
            self.counters.count(Counter::DamageHarmless);
            return Ok(());
        }
        self.checkers.return_to(place, baseline.written.clone());
        let member = &mut self.members[place];
        member.disk = disk;
        (member.wounds.had_any, member.wounds.in_store) = (true, blow.is_in_store());
        member.wounds.in_log = u32::from(!blow.is_in_store());
        self.start(place)?;
        self.scrub_until_intact()?;
        self.converge()?;
        self.die(place, Death::PowerFailure);
        let found = self.contents(place, &self.members[place].disk.fork())?;
        let intact = &baseline.contents;
        let is_whole = found
            .is_some_and(|it| (it.digest, it.hard_state) == (intact.digest, intact.hard_state));
        Checker::Recovery.require(is_whole, || format!("{blow} was not repaired"))
    }

    fn damage_every_chunk(&mut self, place: Place, state: &State) -> Verdict {
        let failed = |error| broken(place, "receive a snapshot", &error);
        let (disk, recovered) = (MemoryDisk::new(0), Recovered::default());
        let storage = &self.options.storage;
        let opened = self.open_machine(place, &disk, &recovered, Losses::default(), storage)?;
        let source = opened.machine.snapshot_source().expect("its peer has snapshots");
        let mut sink = source.receive(&state.meta).map_err(failed)?;
        for (number, chunk) in (0..).zip(&state.chunks) {
            for (at, sector) in (0..).step_by(SECTOR_BYTES).zip(chunk.chunks(SECTOR_BYTES)) {
                self.counters.count(Counter::ChunksDamaged);
                let mut damaged = chunk.clone();
                damaged[at..][..sector.len()].copy_from_slice(&noise(&mut self.damage_rng, sector));
                Checker::Snapshots.require(sink.write(number, &damaged).is_err(), || {
                    format!("chunk {number} was accepted with damage at byte {at}")
                })?;
            }
            sink.write(number, chunk).map_err(failed)?;
        }
        sink.finish().map(drop).map_err(failed)
    }

    /// Whether a start on this disk, or a read after it, notices that something is wrong.
    fn is_noticed(
        &self,
        place: Place,
        disk: &MemoryDisk,
        intact: &Contents,
    ) -> Result<bool, Violation> {
        let Ok(Some(found)) = self.contents(place, disk) else { return Ok(true) };
        Checker::Recovery
            .require(found == *intact, || format!("{} believes a bad disk", self.id_of(place)))?;
        Ok(false)
    }

    /// `None` if the start has something to repair.
    fn contents(&self, place: Place, disk: &MemoryDisk) -> Result<Option<Contents>, Violation> {
        let is_whole = |found: &Found<W::Machine>| {
            found.problem.is_none() && !found.lacks_state() && !found.replays()
        };
        let Some(found) = self.open_disk(place, disk)?.filter(is_whole) else { return Ok(None) };
        let entries = Self::read_log(place, &found.wal, &found.recovered)?;
        let machine = &found.opened.machine;
        let state = match found.opened.position {
            Some(_) => State::of(machine, |_| true).map_err(|it| broken(place, "read", &it))?,
            None => None,
        };
        let Recovered { hard_state, snapshot: base, .. } = found.recovered;
        Ok(Some(Contents { hard_state, base, entries, digest: machine.digest(), state }))
    }
}
