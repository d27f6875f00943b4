//! Copies disks, and lets a node's copy and its original take turns. `handshakes` keeps the two apart.

use std::mem;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk as _, MemoryDisk, OpenOptions};
use quorate_raft_founding::elections::{Election, Position};
use quorate_raft_founding::mark::{Doubting, Files, Mark, Start};
use quorate_range_cluster::{HostError, SystemNews, Trust};
use quorate_range_placement::{NodeNumber, Release, Roster};

use super::machine::Machine;
use super::storage::DIRECTORY;
use super::{World, position};
use crate::Rng;
use crate::checks::{Checked, ensure};

/// A node's directory at one moment.
pub(crate) struct Image {
    pub(crate) node: NodeNumber,
    disk: MemoryDisk,
    roster: Arc<Roster>,
    release: Release,
    mark: Mark,
}

/// Another machine of a node, whose process is suspended with all its memory.
pub(crate) struct Twin(Machine);

/// When a backup reads a file.
#[derive(PartialEq)]
enum Moment {
    Earlier,
    Later,
}

impl Image {
    /// Keeps only the files of a folder that `earlier` has too, or that were read before they vanished.
    fn list_earlier(&self, earlier: &Self, folder: &str, mut moment: impl FnMut() -> Moment) {
        const WELL: &str = "no failure of a copy is pending";
        let folder = Path::new(DIRECTORY).join(folder);
        self.disk.create_directory(&folder).expect(WELL);
        let listed = earlier.disk.list(&folder).unwrap_or_default();
        let read_earlier = Vec::from_iter(listed.iter().filter(|_| moment() == Moment::Earlier));
        for name in self.disk.list(&folder).expect(WELL) {
            if !listed.contains(&name) || read_earlier.contains(&&name) {
                self.disk.remove(&folder.join(name)).expect(WELL);
            }
        }
        for path in read_earlier.iter().map(|name| folder.join(name)) {
            let old = earlier.disk.open(&path, OpenOptions::ReadOnly).expect(WELL);
            let mut bytes = vec![0; old.length().expect(WELL) as usize];
            old.read_at(0, &mut bytes).expect(WELL);
            let copy = self.disk.open(&path, OpenOptions::CreateNew).expect(WELL);
            copy.write_at(0, &bytes).and_then(|()| copy.sync()).expect(WELL);
        }
        self.disk.sync_directory(&folder).expect(WELL);
    }
}

impl World {
    /// Takes a snapshot of the disk, which may lack any unsynced data.
    pub(crate) fn copy_disk(&mut self, node: NodeNumber) -> Image {
        self.journal.note(format_args!("n{node} is copied"));
        let Machine { storage, roster, release, mark, .. } = &self.machines[position(node)];
        let disk = storage.disk.fork();
        disk.crash();
        Image {
            node,
            disk,
            roster: Arc::clone(roster),
            release: release.clone(),
            mark: mark.clone(),
        }
    }

    /// Copies a running node as a backup tool does: the log as in `earlier`, and all other files now.
    #[cfg(test)]
    pub(crate) fn copy_with_log_of(&mut self, earlier: &Image) -> Image {
        let image = self.copy_disk(earlier.node);
        image.list_earlier(earlier, "log", || Moment::Earlier);
        image
    }

    /// The same with the engine as in `earlier`.
    #[cfg(test)]
    pub(crate) fn copy_with_engine_of(&mut self, earlier: &Image) -> Image {
        let image = self.copy_disk(earlier.node);
        image.list_earlier(earlier, "data", || Moment::Earlier);
        image
    }

    /// The same with the names of the log's files as in `earlier`, and their present contents.
    #[cfg(test)]
    pub(crate) fn copy_with_segments_of(&mut self, earlier: &Image) -> Image {
        let image = self.copy_disk(earlier.node);
        image.list_earlier(earlier, "log", || Moment::Later);
        image
    }

    /// Lets the backup that began with `image` end now. Each folder is listed, and each file is read,
    /// either then or now. Leaves the image as it is if the result lacks rows, because a real node then
    /// only replaces all its data.
    pub(crate) fn prolong_copy(&mut self, image: &mut Image, rng: &mut Rng) {
        let mut mixed = self.copy_disk(image.node);
        if mixed.mark.epoch != image.mark.epoch {
            // No backup reads from two machines.
            return;
        }
        mixed.disk.set_quota(None);
        for folder in rng.subset(&["log", "data", "snapshots"], 700) {
            let earlier_permille = rng.pick(&[0, 500, 1000]);
            let moment =
                || if rng.chance(earlier_permille) { Moment::Earlier } else { Moment::Later };
            mixed.list_earlier(image, folder, moment);
        }
        if rng.chance(500) {
            (mixed.roster, mixed.release) = (Arc::clone(&image.roster), image.release.clone());
        }
        if rng.chance(500) {
            mixed.mark = image.mark.clone();
        }
        let mut trial = self.setup(image.node);
        (trial.disk, trial.origin.trust) = (Arc::new(mixed.disk.fork()), Trust::Doubtful);
        match quorate_range_host::start(&trial, || 0) {
            Ok(_) => {
                self.journal.count("copies: from two moments", 1);
                *image = mixed;
            }
            Err(HostError::LastCopyCut(_)) => self.journal.count("copies: left to an operator", 1),
            Err(error) => {
                assert!(error.is_damage(), "an incomplete copy is not replaced: {error}");
                self.journal.count("copies: incomplete", 1);
            }
        }
    }

    /// Lets the copy take its node's place, and returns the original. `files` is what its start sees.
    pub(crate) fn start_copy(&mut self, image: Image, files: Files) -> Twin {
        let Image { node, disk, roster, release, mut mark } = image;
        self.journal.count("copies: started", 1);
        let (doubting, term) = (Doubting::OnEvidence, Position::default().term);
        mark.start(Start { files, address: "", doubting, term, random: self.rng.number() });
        let mut copy = Machine::new(node, roster, 0);
        (copy.storage.disk, copy.release, copy.mark, copy.is_gone) = (disk, release, mark, false);
        copy.storage.heal();
        let mut twin = Twin(copy);
        self.switch_to(&mut twin);
        twin
    }

    /// Suspends the node's machine, and lets the other one continue.
    pub(crate) fn switch_to(&mut self, Twin(other): &mut Twin) {
        let node = other.number;
        self.journal.note(format_args!("n{node} continues on the copy {:x}", other.mark.epoch.0));
        mem::swap(&mut self.machines[position(node)], other);
        self.pause(node, 0);
    }

    /// Whether the node's present machine has the later epoch.
    pub(crate) fn has_replaced(&self, Twin(other): &Twin) -> bool {
        self.machines[position(other.number)].mark.epoch > other.mark.epoch
    }

    #[cfg(test)]
    pub(crate) fn vouch_for_disk(&mut self, node: NodeNumber) {
        self.machines[position(node)].is_vouched_for = true;
    }

    pub(crate) fn has_doubts(&self) -> bool {
        self.machines.iter().any(|machine| !machine.is_gone && machine.mark.is_doubtful)
    }

    /// Nodes would refuse each other if their elections showed a fork.
    pub(super) fn check_for_fork(&mut self, node: NodeNumber, news: SystemNews) -> Checked {
        if self.replicas.ignored.contains(&node) {
            return Ok(());
        }
        if let Some((term, base)) = news.won {
            let is_new = self.elections.iter().all(|(known, _)| known != term);
            ensure!(is_new, Leaders, "a fork: n{node} wins the system range's term {term} again");
            self.elections.insert(term, Election { number: 0, base });
        }
        let lost = news.position.filter(|&position| self.elections.have_lost(position));
        ensure!(lost.is_none(), Leaders, "a fork: the system range has lost {lost:?} of n{node}");
        Ok(())
    }
}
