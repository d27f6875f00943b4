//! Damages the disk of a member that is down. A start, followed by a read of everything, must then
//! fail or find exactly what the intact disk has. Damage that it finds is repaired.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk, OpenOptions, SECTOR_BYTES};
use quorate_raft::{Entry, HardState, Recovered, SnapshotMeta};
use quorate_replica::StateMachine;

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::repair::{State, state_of};
use crate::rng::Rng;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::{Death, LOG_DIRECTORY, STORE_DIRECTORY, broken};
use crate::violation::{Checker, Violation};
use crate::workload::Workload;

const WELL: &str = "no failure of this disk is pending";

/// Everything on a disk that matters.
#[derive(PartialEq, Eq)]
struct Contents {
    hard_state: HardState,
    base: SnapshotMeta,
    entries: Vec<Entry>,
    digest: u64,
    state: Option<State>,
}

/// A sector of a file, which is shorter at the end of the file.
struct Sector<'a> {
    path: &'a Path,
    offset: usize,
    bytes: &'a [u8],
}

/// The files of log and store, with their content.
struct Files(Vec<(PathBuf, Vec<u8>)>);

impl Files {
    fn of(disk: &MemoryDisk) -> Self {
        let mut files = Vec::new();
        for directory in [LOG_DIRECTORY, STORE_DIRECTORY].map(Path::new) {
            for name in disk.list(directory).unwrap_or_default() {
                let file = disk.open(&directory.join(&name), OpenOptions::ReadOnly).expect(WELL);
                let mut bytes = vec![0; file.length().expect(WELL) as usize];
                file.read_at(0, &mut bytes).expect(WELL);
                files.push((directory.join(name), bytes));
            }
        }
        Self(files)
    }

    fn sectors(&self) -> impl Iterator<Item = Sector<'_>> {
        self.0.iter().flat_map(|(path, bytes)| {
            let sectors = (0..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES));
            sectors.map(move |(offset, bytes)| Sector { path, offset, bytes })
        })
    }
}

fn noise(rng: &mut Rng, sector: &[u8]) -> Vec<u8> {
    sector.iter().map(|byte| byte ^ rng.between(1, 255) as u8).collect()
}

impl<W: Workload> Simulation<W> {
    /// Sometimes lets a start meet a bad disk first.
    pub(crate) fn try_bad_disk(&mut self, place: Place) -> Verdict {
        const PERMILLE: u64 = 200;
        // After a forced recovery, members of different groups refuse each other.
        if self.recoveries > 0 || !self.fault_rng.chance(PERMILLE) {
            return Ok(());
        }
        let (disk, intact) = self.settled_disk(place)?;
        let peer = self.fault_rng.position(self.members.len());
        match self.fault_rng.below(8) {
            0 if peer != place => {
                self.counters.count(Counter::ForeignDisks);
                let opened = self.open_log(place, Arc::new(self.members[peer].disk.fork()), "");
                Checker::Recovery.require(opened.is_err(), || "a foreign log was opened".into())
            }
            1 => {
                let failing = disk.fork();
                failing.fail_read(self.fault_rng.below(30));
                let failed = self.is_refused(place, &failing, &intact)?;
                self.counters.add(Counter::DiskReadsFailed, u64::from(failed));
                Ok(())
            }
            _ => self.damage_any_sector((place, peer), &disk, &intact),
        }
    }

    /// Leaves the disk intact if the repair would have to wait.
    fn damage_any_sector(
        &mut self,
        (place, peer): (Place, Place),
        disk: &MemoryDisk,
        intact: &Contents,
    ) -> Verdict {
        let (files, rng) = (Files::of(disk), &mut self.fault_rng);
        let used: Vec<_> = files.sectors().filter(|it| it.bytes != [0; SECTOR_BYTES]).collect();
        let [sector, other] = [(); 2].map(|()| &used[rng.position(used.len())]);
        let mut bytes = sector.bytes.to_vec();
        match rng.below(3) {
            0 => bytes[rng.position(sector.bytes.len())] ^= 1 << rng.below(8),
            // A misdirected write.
            1 if other.bytes.len() == bytes.len() => bytes.copy_from_slice(other.bytes),
            _ => bytes = noise(rng, &bytes),
        }
        let damaged = self.damaged(disk, sector, &bytes);
        if !self.is_refused(place, &damaged, intact)? {
            self.counters.count(Counter::DamageHarmless);
            if sector.path.starts_with(LOG_DIRECTORY) {
                self.members[place].disk = damaged;
            }
        } else if let Some(offer) = self.offer_of(peer)
            && let Some(repaired) = self.repaired(place, &damaged, &offer)?
        {
            self.continue_repaired(place, repaired, offer);
        }
        Ok(())
    }

    /// Damages each sector of the first member, and of a snapshot for it, in a quiet cluster.
    pub(crate) fn damage_every_sector(&mut self) -> Verdict {
        let place = 0;
        self.die(place, Death::Kill);
        let (disk, intact) = self.settled_disk(place)?;
        let offer = self.offer_of(1).expect("a cluster that has converged has flushed");
        for sector in Files::of(&disk).sectors() {
            let bytes = noise(&mut self.fault_rng, sector.bytes);
            let damaged = self.damaged(&disk, &sector, &bytes);
            if !self.is_refused(place, &damaged, &intact)? {
                self.counters.count(Counter::DamageHarmless);
                continue;
            }
            let repaired = self.repaired(place, &damaged, &offer)?;
            let found = repaired.map(|disk| self.contents(place, &disk)).transpose()?;
            let is_whole = found.is_some_and(|found| {
                found.digest == intact.digest
                    && found.base == offer.state.meta
                    && (found.hard_state == intact.hard_state
                        || offer.term > intact.hard_state.term)
            });
            Checker::Recovery.require(is_whole, || "that damage was not repaired".into())?;
        }
        self.damage_every_chunk(place, &offer.state)
    }

    fn damage_every_chunk(&mut self, place: Place, state: &State) -> Verdict {
        let failed = |error| broken(place, "receive a snapshot", &error);
        let opened = self.open_machine(place, &MemoryDisk::new(0), &Recovered::default())?;
        let source = opened.machine.snapshot_source().expect("its peer has snapshots");
        let mut sink = source.receive(&state.meta).map_err(failed)?;
        for (number, chunk) in (0..).zip(&state.chunks) {
            for (at, sector) in (0..).step_by(SECTOR_BYTES).zip(chunk.chunks(SECTOR_BYTES)) {
                self.counters.count(Counter::ChunksDamaged);
                let mut damaged = chunk.clone();
                damaged[at..][..sector.len()].copy_from_slice(&noise(&mut self.fault_rng, sector));
                Checker::Snapshots.require(sink.write(number, &damaged).is_err(), || {
                    format!("chunk {number} was accepted with damage at byte {at}")
                })?;
            }
            sink.write(number, chunk).map_err(failed)?;
        }
        sink.finish().map(drop).map_err(failed)
    }

    /// The member's disk, after a start has dealt with its interrupted writes.
    fn settled_disk(&mut self, place: Place) -> Result<(MemoryDisk, Contents), Violation> {
        let disk = self.members[place].disk.clone();
        let (wal, recovered) = self.open_log(place, Arc::new(disk.clone()), "open its log")?;
        self.check_recovery(place, &wal, &recovered)?;
        drop(wal);
        let contents = self.contents(place, &disk)?;
        Ok((disk, contents))
    }

    fn damaged(&mut self, disk: &MemoryDisk, sector: &Sector<'_>, bytes: &[u8]) -> MemoryDisk {
        let &Sector { path, offset, .. } = sector;
        self.note(format_args!("fault at byte {offset} of {}", path.display()));
        let is_log = path.starts_with(LOG_DIRECTORY);
        self.counters.count(if is_log { Counter::LogsDamaged } else { Counter::StoresDamaged });
        let damaged = disk.fork();
        let file = damaged.open(path, OpenOptions::ReadWrite).expect(WELL);
        file.write_durable_at(offset as u64, bytes).expect(WELL);
        damaged
    }

    /// Whether a start on this disk, or a read after it, fails.
    fn is_refused(
        &mut self,
        place: Place,
        disk: &MemoryDisk,
        intact: &Contents,
    ) -> Result<bool, Violation> {
        let Ok(found) = self.contents(place, disk) else { return Ok(true) };
        Checker::Recovery
            .require(found == *intact, || format!("{} believes a bad disk", self.id_of(place)))?;
        Ok(false)
    }

    fn contents(&mut self, place: Place, disk: &MemoryDisk) -> Result<Contents, Violation> {
        let (wal, recovered) = self.open_log(place, Arc::new(disk.clone()), "open its log")?;
        let entries = Self::read_log(place, &wal, &recovered)?;
        let opened = self.open_machine(place, disk, &recovered)?;
        let state = match opened.position {
            Some(_) => state_of(&opened.machine).map_err(|it| broken(place, "read", &it))?,
            None => None,
        };
        let Recovered { hard_state, snapshot: base, .. } = recovered;
        Ok(Contents { hard_state, base, entries, digest: opened.machine.digest(), state })
    }
}
