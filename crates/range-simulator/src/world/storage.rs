//! The disk of a node, its faults, and the errors that those faults explain.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_range_cluster::HostError;
use quorate_range_engine::{Config, Engine, EngineError};
use quorate_range_placement::system::SystemError;

use crate::Rng;
use crate::clients::VALUE_MARK;

pub(super) const DIRECTORY: &str = "node";

struct Flip {
    path: PathBuf,
    offset: usize,
    /// The file with the flipped bit.
    content: Vec<u8>,
}

pub(crate) struct Storage {
    pub(crate) disk: MemoryDisk,
    /// Whether the node has stopped for damage that is still there.
    pub(crate) is_known_damaged: bool,
    /// Whether the next start acts as if the node had stopped for its rotten table.
    pub(crate) is_salvage_due: bool,
    is_full: bool,
    /// Whether the running process may get an error from the disk.
    may_fail: bool,
    rotten_segments: BTreeSet<PathBuf>,
    rotten_table: Option<Flip>,
    has_had_rotten_table: bool,
}

impl Storage {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            disk: MemoryDisk::new(seed),
            is_known_damaged: false,
            is_salvage_due: false,
            is_full: false,
            may_fail: false,
            rotten_segments: BTreeSet::new(),
            rotten_table: None,
            has_had_rotten_table: false,
        }
    }

    pub(super) fn has_power(&self) -> bool {
        self.disk.exists(Path::new(DIRECTORY)).is_ok()
    }

    /// Lets no file grow.
    pub(crate) fn fill(&mut self) {
        self.is_full = true;
        self.disk.set_quota(Some(0));
    }

    pub(crate) fn make_room(&mut self) {
        self.is_full = false;
        self.disk.set_quota(None);
    }

    pub(crate) fn fail_soon(&mut self, rng: &mut Rng) {
        self.may_fail = true;
        let fail =
            [MemoryDisk::fail_write, MemoryDisk::fail_write_for_space, MemoryDisk::fail_sync];
        rng.pick(&fail)(&self.disk, rng.below(20));
    }

    /// Damages some entries, and one arbitrary bit in each segment. Two such bits could hit both
    /// copies of a vote, and then the node rightly refuses to start.
    pub(crate) fn rot_log(&mut self, rng: &mut Rng) {
        for (path, content) in self.files("log", ".segment") {
            if !self.rotten_segments.insert(path.clone()) {
                continue;
            }
            let used = Vec::from_iter((0..content.len()).filter(|&at| content[at] != 0));
            let mut places = rng.subset(&used, 300);
            places.retain(|&at| content[at..].starts_with(VALUE_MARK.as_bytes()));
            places.push(rng.pick(&used));
            places.into_iter().for_each(|offset| self.flip(&path, offset));
        }
    }

    /// Damages the last entry that has these bytes.
    #[cfg(test)]
    pub(crate) fn rot_last_in_log(&mut self, bytes: &[u8]) {
        let (path, offset) = self.find_last_in_log(bytes);
        self.flip(&path, offset);
        self.rotten_segments.insert(path);
    }

    /// Takes a sector from that entry, as a power failure does to the last batch.
    #[cfg(test)]
    pub(crate) fn tear_last_in_log(&mut self, bytes: &[u8]) {
        use quorate_disk::SECTOR_BYTES;
        let (path, offset) = self.find_last_in_log(bytes);
        let (file, sector) = (self.disk.open(&path, OpenOptions::ReadWrite), offset / SECTOR_BYTES);
        file.unwrap().write_durable_at((sector * SECTOR_BYTES) as u64, &[0; SECTOR_BYTES]).unwrap();
    }

    #[cfg(test)]
    fn find_last_in_log(&self, bytes: &[u8]) -> (PathBuf, usize) {
        let (path, content) = self.files("log", ".segment").pop().expect("a log has a segment");
        let offset = content.windows(bytes.len()).rposition(|window| window == bytes);
        (path, offset.expect("the last segment has the entry"))
    }

    /// Damages one table of the engine, until [`Self::restore_engine`].
    pub(crate) fn rot_engine(&mut self, rng: &mut Rng) {
        let tables = self.files("data", ".table");
        if self.rotten_table.is_none() && !tables.is_empty() {
            let (path, mut content) = rng.pick(&tables);
            let offset = rng.below(content.len() as u64) as usize;
            self.flip(&path, offset);
            content[offset] ^= 1;
            self.rotten_table = Some(Flip { path, offset, content });
            self.has_had_rotten_table = true;
        }
    }

    /// Damages a block from which a read gets this key of the engine, and whose loss stays within the
    /// span. The node must be down.
    #[cfg(test)]
    pub(crate) fn rot_block(&mut self, key: &[u8], within: &quorate_range_placement::Span) {
        use quorate_range_engine::Read;
        // Removes the files of an unfinished compaction.
        open_engine(self.disk.clone()).unwrap();
        let trial = self.disk.fork();
        let fits = |path: &Path| {
            let engine = open_engine(trial.clone()).unwrap();
            engine.writer.upgrade_format();
            engine.writer.get(key).is_err()
                && engine
                    .salvage(path)
                    .unwrap()
                    .unwrap()
                    .lost_spans()
                    .iter()
                    .any(|lost| within.start <= lost.start && lost.end <= within.end)
        };
        for (path, mut content) in self.files("data", ".table") {
            for offset in (0..content.len()).step_by(16) {
                trial.flip_bit(&path, offset as u64, 0).unwrap();
                if fits(&path) {
                    self.flip(&path, offset);
                    content[offset] ^= 1;
                    self.rotten_table = Some(Flip { path, offset, content });
                    self.has_had_rotten_table = true;
                    return;
                }
                trial.flip_bit(&path, offset as u64, 0).unwrap();
            }
        }
        panic!("no block with {} lies within {within:?}", key.escape_ascii());
    }

    /// The error of a read that meets the rotten table.
    pub(super) fn engine_damage(&self) -> Option<EngineError> {
        let Flip { path, offset, .. } = self.rotten_table.as_ref()?;
        let damage = quorate_range_engine::Damage::Checksum(*offset as u64);
        Some(EngineError::Damaged { file: path.clone(), damage })
    }

    /// Undoes the damage, for a cluster that cannot spare the disk.
    pub(crate) fn restore_engine(&mut self) {
        self.is_known_damaged = false;
        // After a crash, another table can have the name of an unfinished one.
        if self.has_power()
            && let Some(Flip { path, offset, content }) = self.rotten_table.take()
            && self.read(&path).is_some_and(|found| found.starts_with(&content))
        {
            self.flip(&path, offset);
        }
    }

    /// Cancels the faults that have not struck yet, and ends the others.
    pub(super) fn heal(&mut self) {
        self.disk.cut_power_after(u64::MAX);
        self.disk.fail_write(u64::MAX);
        self.disk.fail_sync(u64::MAX);
        self.make_room();
        self.restore_engine();
    }

    pub(super) fn end_process(&mut self) {
        self.may_fail = false;
        self.disk.kill();
    }

    /// The fault that permits a node to stop with this error.
    pub(super) fn excuse(&self, error: &HostError) -> Option<&'static str> {
        let is_damaged_table = match error {
            HostError::Engine(error) | HostError::System(SystemError::Engine(error)) => {
                error.is_damage()
            }
            HostError::Data(error) => error.is_damage(),
            HostError::SnapshotTableDamaged(_) => true,
            _ => false,
        };
        if !self.has_power() {
            Some("power failed in a disk operation")
        } else if (self.is_full || self.may_fail) && error.is_no_space() {
            Some("no space")
        } else if self.may_fail && error.to_string().contains("injected") {
            Some("failed write or sync")
        } else if !self.rotten_segments.is_empty() && error.needs_restart() {
            Some("damaged log")
        } else {
            (self.has_had_rotten_table && is_damaged_table).then_some("damaged table")
        }
    }

    /// The files with content whose names end with `suffix`.
    pub(crate) fn files(&self, folder: &str, suffix: &str) -> Vec<(PathBuf, Vec<u8>)> {
        let folder = Path::new(DIRECTORY).join(folder);
        let names = self.disk.list(&folder).unwrap_or_default();
        let paths =
            names.iter().filter(|name| name.ends_with(suffix)).map(|name| folder.join(name));
        paths.filter_map(|path| self.read(&path).map(|content| (path, content))).collect()
    }

    fn read(&self, path: &Path) -> Option<Vec<u8>> {
        let file = self.disk.open(path, OpenOptions::ReadOnly).ok()?;
        let mut content = vec![0; file.length().ok()? as usize];
        (file.read_at(0, &mut content).ok()? > 0).then_some(content)
    }

    fn flip(&self, path: &Path, offset: usize) {
        self.disk.flip_bit(path, offset as u64, 0).expect("the byte was just read");
    }
}

/// Opens the engine on a disk that no node uses.
pub(crate) fn open_engine(disk: MemoryDisk) -> Result<Engine, EngineError> {
    disk.kill();
    Engine::open(Arc::new(disk), &Path::new(DIRECTORY).join("data"), Config::tiny())
}
