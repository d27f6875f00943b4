//! Copies disks, and lets a node's copy and its original take turns. `handshakes` keeps the two apart.

use std::mem;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_raft_founding::elections::{Election, Position};
use quorate_raft_founding::mark::{Doubting, Files, Mark, Start};
use quorate_range_cluster::SystemNews;
use quorate_range_placement::{NodeNumber, Release, Roster};

use super::machine::Machine;
use super::{World, position};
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
        use quorate_disk::{Disk as _, OpenOptions};
        const WELL: &str = "no failure of a copy is pending";
        let (image, log) = (
            self.copy_disk(earlier.node),
            std::path::Path::new(super::storage::DIRECTORY).join("log"),
        );
        for name in image.disk.list(&log).expect(WELL) {
            image.disk.remove(&log.join(name)).expect(WELL);
        }
        for path in earlier.disk.list(&log).expect(WELL).iter().map(|name| log.join(name)) {
            let old = earlier.disk.open(&path, OpenOptions::ReadOnly).expect(WELL);
            let mut bytes = vec![0; old.length().expect(WELL) as usize];
            old.read_at(0, &mut bytes).expect(WELL);
            let copy = image.disk.open(&path, OpenOptions::CreateNew).expect(WELL);
            copy.write_at(0, &bytes).and_then(|()| copy.sync()).expect(WELL);
        }
        image.disk.sync_directory(&log).expect(WELL);
        image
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
