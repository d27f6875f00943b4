//! Draws the ways in which a disk damages its files.

use std::fmt;
use std::path::{Path, PathBuf};

use quorate_disk::{Disk, MemoryDisk, OpenOptions, SECTOR_BYTES};

use crate::Rng;
use crate::counters::{Counter, Counters};
use crate::storage::{LOG_DIRECTORY, STORE_DIRECTORY};

const WELL: &str = "no failure of this disk is pending";
const BLOCK_BYTES: usize = 4096;
const SEGMENT_SUFFIX: &str = ".segment";
/// The files with most of a state: those of the store, and those of the library.
const STATE_SUFFIXES: [&str; 3] = [".records", ".snapshot", ".received"];

/// Where damage strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Log,
    /// The last few batches.
    LogEnd,
    Store,
}

impl Target {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        rng.pick(&[Self::Log, Self::LogEnd, Self::Store])
    }
}

/// One piece of damage.
pub(super) struct Blow {
    target: Target,
    path: PathBuf,
    harm: Harm,
}

enum Harm {
    Overwrite {
        offset: usize,
        bytes: Vec<u8>,
        how: &'static str,
    },
    Shorten {
        bytes: usize,
    },
    Remove,
    /// Removes all files of the directory.
    Empty,
}

/// A file with its content.
pub(super) struct FileContent {
    pub(super) path: PathBuf,
    pub(super) bytes: Vec<u8>,
}

impl FileContent {
    fn read(disk: &MemoryDisk, path: PathBuf) -> Self {
        let file = disk.open(&path, OpenOptions::ReadOnly).expect(WELL);
        let mut bytes = vec![0; file.length().expect(WELL) as usize];
        file.read_at(0, &mut bytes).expect(WELL);
        Self { path, bytes }
    }

    /// All files of log and store.
    pub(super) fn all(disk: &MemoryDisk) -> Vec<Self> {
        let paths = [LOG_DIRECTORY, STORE_DIRECTORY].into_iter().flat_map(|it| files(disk, it));
        paths.map(|path| Self::read(disk, path)).collect()
    }

    /// The offsets of the sectors that are not all zeros.
    fn used_sectors(&self) -> Vec<usize> {
        let sectors = (0..).step_by(SECTOR_BYTES).zip(self.bytes.chunks(SECTOR_BYTES));
        let is_used = |(_, sector): &(usize, &[u8])| **sector != [0; SECTOR_BYTES][..sector.len()];
        sectors.filter(is_used).map(|(offset, _)| offset).collect()
    }

    /// The sector or block around this offset, with its own offset.
    fn unit(&self, offset: usize, unit_bytes: usize) -> (usize, &[u8]) {
        let start = offset - offset % unit_bytes;
        (start, &self.bytes[start..self.bytes.len().min(start + unit_bytes)])
    }
}

fn files(disk: &MemoryDisk, directory: &str) -> Vec<PathBuf> {
    let (directory, mut paths) = (Path::new(directory), Vec::new());
    for name in disk.list(directory).unwrap_or_default() {
        paths.extend((name != "lock").then(|| directory.join(name)));
    }
    paths
}

pub(super) fn noise(rng: &mut Rng, sector: &[u8]) -> Vec<u8> {
    sector.iter().map(|byte| byte ^ rng.between(1, 255) as u8).collect()
}

impl Blow {
    /// `None` if it finds nothing to damage.
    pub(super) fn draw(
        rng: &mut Rng,
        disk: &MemoryDisk,
        target: Target,
        runs: bool,
    ) -> Option<Self> {
        const WHOLE_FILE_PERMILLE: u64 = 120;
        let is_whole = rng.chance(WHOLE_FILE_PERMILLE);
        if is_whole && target == Target::Store && !runs {
            return Some(Self { target, path: STORE_DIRECTORY.into(), harm: Harm::Empty });
        }
        let has_suffix = |path: &PathBuf, suffix: &str| path.to_string_lossy().ends_with(suffix);
        let is_state =
            |path: &PathBuf| STATE_SUFFIXES.iter().any(|suffix| has_suffix(path, suffix));
        let directory = if target == Target::Store { STORE_DIRECTORY } else { LOG_DIRECTORY };
        let mut paths = files(disk, directory);
        let last_segment = paths.iter().rfind(|path| has_suffix(path, SEGMENT_SUFFIX)).cloned();
        // A start would ignore a state that the member is about to use, so the atlas cannot see it.
        if runs && paths.iter().filter(|path| is_state(path)).count() > 1 {
            return None;
        }
        let prefers_records = target == Target::Store && rng.chance(900);
        paths.retain(|path| match target {
            Target::LogEnd => Some(path) == last_segment.as_ref(),
            Target::Log if is_whole => has_suffix(path, SEGMENT_SUFFIX),
            Target::Log => !has_suffix(path, ".spare"),
            // The same holds for a snapshot that the library still receives.
            Target::Store if runs && has_suffix(path, ".partial") => false,
            Target::Store => !prefers_records || is_state(path),
        });
        let path = paths.get(rng.position(paths.len().max(1)))?.clone();
        let file = FileContent::read(disk, path.clone());
        let used = file.used_sectors();
        let among = if target == Target::LogEnd { rng.pick(&[3, 6, 20]) } else { used.len() };
        let offset = *used.iter().rev().nth(rng.position(among.min(used.len()).max(1)))?;
        // A running member would continue to write to a file that no start can use.
        let is_open = runs && (target == Target::Store || Some(&path) == last_segment.as_ref());
        let harm = match is_whole && !is_open {
            true if rng.chance(500) => Harm::Remove,
            true => Harm::Shorten { bytes: offset + rng.pick(&[0, 0, 1, 100]) },
            false => Harm::overwrite(rng, &file, offset, &used),
        };
        Some(Self { target, path, harm })
    }

    /// Replaces the bytes at this offset of a file.
    pub(super) fn of_noise(path: &Path, offset: usize, bytes: Vec<u8>) -> Self {
        let target = if path.starts_with(LOG_DIRECTORY) { Target::Log } else { Target::Store };
        Self { target, path: path.into(), harm: Harm::Overwrite { offset, bytes, how: "noise" } }
    }

    pub(super) fn is_in_store(&self) -> bool {
        self.target == Target::Store
    }

    /// Whether it changes a single page of the store, after the checksums and the header.
    pub(super) fn is_in_page(&self) -> bool {
        let is_after =
            matches!(self.harm, Harm::Overwrite { offset, .. } if offset >= 2 * BLOCK_BYTES);
        self.is_in_store() && is_after
    }

    pub(super) fn strike(&self, disk: &MemoryDisk) {
        let open = || disk.open(&self.path, OpenOptions::ReadWrite).expect(WELL);
        match &self.harm {
            Harm::Overwrite { offset, bytes, .. } => {
                open().write_durable_at(*offset as u64, bytes).expect(WELL);
            }
            Harm::Shorten { bytes } => {
                let file = open();
                let length = file.length().expect(WELL).min(*bytes as u64);
                file.set_length(length).and_then(|()| file.sync()).expect(WELL);
            }
            Harm::Remove => {
                disk.remove(&self.path).expect(WELL);
                disk.sync_directory(Path::new(LOG_DIRECTORY)).expect(WELL);
            }
            Harm::Empty => {
                files(disk, STORE_DIRECTORY).iter().for_each(|it| disk.remove(it).expect(WELL));
                // It does not exist before the first start.
                let _ = disk.sync_directory(&self.path);
            }
        }
    }

    pub(super) fn has_file_on(&self, disk: &MemoryDisk) -> bool {
        disk.exists(&self.path).expect(WELL)
    }

    pub(super) fn count(&self, counters: &mut Counters) {
        if self.target == Target::LogEnd {
            counters.count(Counter::LogEndsDamaged);
        }
        match self.harm {
            Harm::Overwrite { .. } if self.is_in_store() => counters.count(Counter::StoresDamaged),
            Harm::Overwrite { .. } => counters.count(Counter::LogsDamaged),
            Harm::Shorten { .. } => counters.count(Counter::SegmentsShortened),
            Harm::Remove => counters.count(Counter::SegmentsRemoved),
            Harm::Empty => counters.count(Counter::StoresRemoved),
        }
    }
}

impl Harm {
    /// Changes the sector at `offset`, or its block. `used` are the sectors that may be misdirected.
    fn overwrite(rng: &mut Rng, file: &FileContent, offset: usize, used: &[usize]) -> Self {
        let unit_bytes = rng.pick(&[SECTOR_BYTES, SECTOR_BYTES, BLOCK_BYTES]);
        let (start, old) = file.unit(offset, unit_bytes);
        let (_, other) = file.unit(rng.pick(used), unit_bytes);
        let (bytes, how) = match rng.below(8) {
            0..3 => (vec![0; old.len()], "zeros"),
            3..5 if other.len() == old.len() => (other.to_vec(), "a misdirected write"),
            5 => (noise(rng, old), "noise"),
            _ => {
                let (offset, sector) = file.unit(offset, SECTOR_BYTES);
                // The rest of a sector is often padding.
                let content = sector.iter().rposition(|byte| *byte != 0).unwrap_or(0);
                let mut bytes = sector.to_vec();
                bytes[rng.position(content + 1)] ^= 1 << rng.below(8);
                return Self::Overwrite { offset, bytes, how: "a flipped bit" };
            }
        };
        Self::Overwrite { offset: start, bytes, how }
    }
}

impl fmt::Display for Blow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match &self.harm {
            Harm::Overwrite { offset, bytes, how } => {
                write!(f, "{how} in {} bytes at {offset} of {path}", bytes.len())
            }
            Harm::Shorten { bytes } => write!(f, "a cut of {path} to {bytes} bytes"),
            Harm::Remove | Harm::Empty => write!(f, "the loss of {path}"),
        }
    }
}
