//! Restores members from backups of their files, as real tools do, for `Focus::Restores`.
//!
//! A tool such as tar lists a running member's files, and then copies one after another. So a backup may
//! have the log of second 1, half of the store of second 4 and its other half of second 5, and no segment
//! that began after the listing. A restore by rsync may then skip a file that looks unchanged.
//!
//! A run restores one member, and later all of them, each from other moments. One of these backups has
//! the store of the last moment. So no write is lost, and all checkers stay in force.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_raft::{LogIndex, Payload};

use super::blows::FileContent;
use super::wounds::Wounds;
use crate::Rng;
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::{Death, LOG_DIRECTORY, STORE_DIRECTORY};
use crate::violation::Violation;
use crate::workload::Workload;

const WELL: &str = "no failure of this disk is pending";
/// The moments at which a backup can copy a file.
const MOMENTS: usize = 6;
const PAUSE_MS_MAX: u64 = 1500;
const WRITES_PER_MOMENT_MAX: u64 = 4;
const BLOCK_BYTES: usize = 4096;
/// Backups that are tried for a member. With the others, it would have to rejoin without its data.
const ATTEMPTS: usize = 8;
/// Longer than a repair needs to give up an entry.
const REPAIR_MS: u64 = 10_000;

/// The files of a member at one moment.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Which store a backup has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Store {
    /// Like the log, it is from any moments.
    Any,
    /// It is whole, and has every write.
    Latest,
}

impl<W: Workload> Simulation<W> {
    /// Restores one member while the others run, and then all members.
    pub(crate) fn restore_backups(&mut self) -> Verdict {
        let count = self.members.len();
        if count > 1 {
            let (moments, place) = (self.watch_files()?, self.damage_rng.position(count));
            self.stop_for_restore(&[place])?;
            self.restore(place, &moments[place], Store::Any)?;
            self.serve_again()?;
        }
        let (moments, latest) = (self.watch_files()?, self.damage_rng.position(count));
        self.stop_for_restore(&Vec::from_iter(0..count))?;
        // All members may have forgotten the terms in which no entry was written.
        self.checkers.recovered_by_force(LogIndex(self.checkers.committed() as u64));
        for (place, moments) in moments.iter().enumerate() {
            self.restore(place, moments, if place == latest { Store::Latest } else { Store::Any })?;
        }
        self.serve_again()
    }

    /// Lets the cluster write and elect. Returns the files of each member at each moment.
    fn watch_files(&mut self) -> Result<Vec<Vec<Files>>, Violation> {
        let mut moments = vec![Vec::new(); self.members.len()];
        for moment in 1..=MOMENTS {
            let place = self.damage_rng.position(self.members.len());
            if self.damage_rng.chance(300) {
                self.restart(place, Death::Kill);
            }
            for _ in 0..self.damage_rng.between(1, WRITES_PER_MOMENT_MAX) {
                self.probe(place, true)?;
            }
            let pause_ms = self.damage_rng.below(PAUSE_MS_MAX);
            if moment == MOMENTS {
                // A store that a leader has sent counts only after its next flush.
                self.serve_again()?;
                self.serve_again()?;
            } else {
                self.run_for(pause_ms)?;
            }
            for (member, moments) in self.members.iter().zip(&mut moments) {
                let files = FileContent::all(&member.disk.fork()).into_iter();
                moments.push(files.map(|file| (file.path, file.bytes)).collect());
            }
        }
        Ok(moments)
    }

    /// Also waits for their last messages, because no connection outlasts a restore.
    fn stop_for_restore(&mut self, places: &[Place]) -> Verdict {
        places.iter().for_each(|&place| self.die(place, Death::Kill));
        self.run_for(self.options.network.slow_ms_max)
    }

    fn serve_again(&mut self) -> Verdict {
        self.probe(0, true)?;
        self.scrub_until_intact()?;
        self.converge()
    }

    /// Starts a member from a backup.
    fn restore(&mut self, place: Place, moments: &[Files], store: Store) -> Verdict {
        let before = self.members[place].wounds.clone();
        for _ in 0..ATTEMPTS {
            let disk = write_files(
                &draw_backup(&mut self.damage_rng, moments, store),
                self.damage_rng.number(),
            );
            let in_store = store == Store::Any;
            self.members[place].wounds =
                Wounds { had_any: true, in_store, is_restored: true, ..Wounds::default() };
            // The mark shows no copy if the store alone proves the rollback.
            let end = self
                .read_log_start(place, &disk.fork())
                .map(|log| log.recovered().last.max(log.lost_through().index));
            let is_proved = store == Store::Latest
                && end.is_ok_and(|end| end.0 < self.checkers.committed() as u64);
            self.members[place].wounds.is_doubtful = !is_proved;
            match self.open_disk(place, &disk.fork()) {
                Err(violation) if store == Store::Latest => return Err(violation),
                Err(_) | Ok(None) => continue,
                Ok(Some(_)) => {}
            }
            self.note(format_args!("fault a restore of {}", self.id_of(place)));
            self.counters.count(Counter::FilesRestored);
            self.members[place].disk = disk;
            self.members[place].interrupted.clear();
            return self.start(place);
        }
        self.members[place].wounds = before;
        self.start(place)
    }

    /// Damages all copies of an acknowledged write, before any log records its commit. No member may
    /// give it up. The cluster then needs an operator, so this ends the run.
    pub(crate) fn damage_last_write(&mut self) -> Verdict {
        self.probe(0, true)?;
        let (last, places) = (LogIndex(self.checkers.committed() as u64), 0..self.members.len());
        let mut lives = self.members.iter().filter_map(|member| member.life.as_ref());
        let entry = lives.find_map(|life| life.wal.read(last, last, usize::MAX).ok()?.pop());
        let Some(Payload::Command { data, .. }) = entry.map(|it| it.payload) else { return Ok(()) };
        places.clone().for_each(|place| self.die(place, Death::Kill));
        for place in places.clone() {
            let log = self.read_log_start(place, &self.members[place].disk.fork());
            let member = &mut self.members[place];
            (member.wounds.had_any, member.wounds.in_last_write) = (true, true);
            let segments = FileContent::all(&member.disk).into_iter().rev();
            let copy = segments
                .filter(|it| it.path.extension() == Some("segment".as_ref()))
                .find_map(|file| {
                    let offset = file.bytes.windows(data.len()).rposition(|it| it == &*data)?;
                    Some((file.path, offset as u64))
                });
            if let Some((path, offset)) = copy
                && log.is_ok_and(|log| log.recovered().last == last && log.problem().is_none())
            {
                member.disk.flip_bit(&path, offset, 0).expect(WELL);
                member.wounds.in_log += 1;
            }
        }
        self.note(format_args!("fault all copies of entry {last} are damaged"));
        places.into_iter().try_for_each(|place| self.start(place))?;
        self.run_for(REPAIR_MS)
    }
}

/// The files that a member has after a backup and its restore.
fn draw_backup(rng: &mut Rng, moments: &[Files], store: Store) -> Files {
    let (listed_at, present) = (rng.position(moments.len()), &moments[moments.len() - 1]);
    let skips_permille = rng.pick(&[0, 0, 500]);
    let mut backup = Files::new();
    for path in moments[listed_at].keys() {
        let moment = listed_at + rng.position(moments.len() - listed_at);
        // The file may have vanished since the listing.
        let Some(mut bytes) = moments[moment].get(path).cloned() else { continue };
        // It may change while it is copied.
        if let Some(later) = moments.get(moment + 1).and_then(|files| files.get(path))
            && rng.chance(300)
        {
            let at = rng.position(bytes.len().min(later.len()) / BLOCK_BYTES + 1) * BLOCK_BYTES;
            bytes.splice(at.., later[at..].iter().copied());
        }
        // The restore may keep a present file of the same length.
        let kept =
            present.get(path).filter(|it| it.len() == bytes.len() && rng.chance(skips_permille));
        backup.insert(path.clone(), kept.cloned().unwrap_or(bytes));
    }
    if store == Store::Latest {
        backup.retain(|path, _| !path.starts_with(STORE_DIRECTORY));
        backup.extend(
            present.clone().into_iter().filter(|(path, _)| path.starts_with(STORE_DIRECTORY)),
        );
    }
    backup
}

fn write_files(files: &Files, seed: u64) -> MemoryDisk {
    let (disk, directories) =
        (MemoryDisk::new(seed), [LOG_DIRECTORY, STORE_DIRECTORY].map(Path::new));
    directories.iter().for_each(|directory| disk.create_directory(directory).expect(WELL));
    for (path, bytes) in files {
        let file = disk.open(path, OpenOptions::CreateNew).expect(WELL);
        file.write_at(0, bytes).and_then(|()| file.sync()).expect(WELL);
    }
    directories.iter().for_each(|directory| disk.sync_directory(directory).expect(WELL));
    disk
}
