//! The content of the disk and of the cache above it, and what a crash leaves of both.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::crashed;
use super::inode::{Inode, usize_of};
use super::trace::{Step, Trace};
use crate::Rng;
use crate::error::DiskError;
use crate::{SECTOR_BYTES, parent_of};

/// Identifies a file, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InodeId(u64);

/// A change of names that a crash may lose: a new file, a removal, or for a rename both.
#[derive(Clone, Debug)]
struct NameChange {
    removed: Option<PathBuf>,
    added: Option<(PathBuf, InodeId)>,
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) random: Rng,
    /// Counts crashes and kills.
    pub(super) epoch: u64,
    pub(super) has_power: bool,
    /// Operations until the power fails.
    pub(super) operations_left: Option<u64>,
    pub(super) operations: u64,
    pub(super) failing_read: Option<u64>,
    pub(super) failing_write: Option<u64>,
    /// Whether the failing write reports a full disk.
    pub(super) lacks_space: bool,
    pub(super) failing_sync: Option<u64>,
    pub(super) quota_bytes: Option<u64>,
    pub(super) locks: BTreeSet<PathBuf>,
    pub(super) trace: Option<Trace>,
    inodes: BTreeMap<InodeId, Inode>,
    inode_next: u64,
    names: BTreeMap<PathBuf, InodeId>,
    names_durable: BTreeMap<PathBuf, InodeId>,
    name_changes: Vec<NameChange>,
    /// Always durable: losing a directory tests nothing that losing its files does not.
    directories: BTreeSet<PathBuf>,
}

impl State {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Rng::new(seed),
            has_power: true,
            directories: BTreeSet::from([PathBuf::new(), PathBuf::from("/")]),
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inode_next == 0
    }

    pub(super) fn lookup(&self, path: &Path) -> Option<InodeId> {
        self.names.get(path).copied()
    }

    pub(super) fn find(&self, path: &Path) -> Result<InodeId, DiskError> {
        self.lookup(path).ok_or_else(|| DiskError::NotFound { path: path.to_path_buf() })
    }

    pub(super) fn is_directory(&self, path: &Path) -> bool {
        self.directories.contains(path)
    }

    /// Fails if the directory of `path` is missing.
    pub(super) fn check_directory(&self, path: &Path) -> Result<(), DiskError> {
        let parent = parent_of(path);
        if self.is_directory(parent) {
            return Ok(());
        }
        Err(DiskError::NotFound { path: parent.to_path_buf() })
    }

    pub(super) fn list(&self, directory: &Path) -> Result<Vec<String>, DiskError> {
        if !self.is_directory(directory) {
            return Err(DiskError::NotFound { path: directory.to_path_buf() });
        }
        let inside = |path: &&PathBuf| path.file_name().is_some() && parent_of(path) == directory;
        let mut names: Vec<String> = (self.names.keys().filter(inside))
            .chain(self.directories.iter().filter(inside))
            .filter_map(|path| path.file_name())
            .map(|name| name.to_string_lossy().into_owned())
            .collect();
        names.sort();
        Ok(names)
    }

    pub(super) fn opened(&mut self, inode: InodeId) {
        self.inode(inode).handles += 1;
    }

    pub(super) fn closed(&mut self, inode: InodeId) {
        self.inode(inode).handles -= 1;
        self.forget_nameless();
    }

    pub(super) fn length(&self, inode: InodeId) -> u64 {
        self.inodes[&inode].length()
    }

    pub(super) fn read(&self, inode: InodeId, offset: u64, buffer: &mut [u8]) -> usize {
        self.inodes[&inode].read(offset, buffer)
    }

    /// Whether the quota lets the file grow to `end`.
    pub(super) fn fits(&self, inode: InodeId, end: u64) -> bool {
        let Some(quota) = self.quota_bytes else { return true };
        let length = self.length(inode);
        if end <= length {
            return true;
        }
        let used: u64 = self.inodes.values().map(Inode::length).sum();
        used - length + end <= quota
    }

    pub(super) fn flip_bit(&mut self, path: &Path, at: u64, bit: u8) -> Result<(), DiskError> {
        let inode = self.find(path)?;
        let file = self.inode(inode);
        if at >= file.length() {
            return Err(DiskError::NotFound { path: path.to_path_buf() });
        }
        file.flip_bit(usize_of(at), bit);
        Ok(())
    }

    pub(super) fn strikes_read(&mut self) -> bool {
        strikes(&mut self.failing_read)
    }

    pub(super) fn strikes_write(&mut self) -> bool {
        strikes(&mut self.failing_write)
    }

    pub(super) fn strikes_sync(&mut self) -> bool {
        strikes(&mut self.failing_sync)
    }

    /// Applies a step, counts it, and records it if there is a trace. If the power fails now, the
    /// step only begins.
    pub(super) fn perform(&mut self, path: &Path, step: Step) -> Result<(), DiskError> {
        if self.operations_left == Some(0) {
            self.has_power = false;
            self.begin(&step);
            return Err(crashed(path));
        }
        self.operations_left = self.operations_left.map(|left| left - 1);
        self.operations += 1;
        self.apply(&step);
        if let Some(trace) = &mut self.trace {
            trace.steps.push(step);
        }
        Ok(())
    }

    /// Completes a step.
    pub(super) fn apply(&mut self, step: &Step) {
        self.begin(step);
        match step {
            Step::Write { inode, offset, bytes, durable: true } => {
                self.inode(*inode).settle_bytes(*offset, bytes.len());
            }
            Step::Sync { inode } => self.inode(*inode).settle_all(),
            Step::SyncDirectory { path } => self.settle_names(path),
            _ => {}
        }
    }

    /// Begins a step: its effect is visible, but not durable.
    pub(super) fn begin(&mut self, step: &Step) {
        match step {
            Step::Create { path } => {
                let inode = InodeId(self.inode_next);
                self.inode_next += 1;
                self.inodes.insert(inode, Inode::default());
                self.change_name(None, Some((path.clone(), inode)));
            }
            Step::Write { inode, offset, bytes, .. } => self.inode(*inode).write(*offset, bytes),
            Step::SetLength { inode, bytes } => self.inode(*inode).set_length(*bytes),
            Step::Rename { from, to } => {
                if let Some(inode) = self.lookup(from) {
                    self.change_name(Some(from.clone()), Some((to.clone(), inode)));
                }
            }
            Step::Remove { path } => self.change_name(Some(path.clone()), None),
            Step::CreateDirectory { path } => {
                self.directories.extend(path.ancestors().map(Path::to_path_buf));
            }
            Step::Sync { .. } | Step::SyncDirectory { .. } => {}
        }
    }

    /// A failed write leaves any subset of its sectors, none of them durable yet.
    pub(super) fn write_partly(&mut self, inode: InodeId, offset: u64, bytes: &[u8]) {
        self.operations += 1;
        let mut choices = self.random.split();
        let file = self.inode(inode);
        for sector in sectors(offset, bytes.len()) {
            if choices.below(2) == 0 {
                continue;
            }
            let start = (sector * SECTOR_BYTES as u64).max(offset);
            let end = ((sector + 1) * SECTOR_BYTES as u64).min(offset + bytes.len() as u64);
            let [from, to] = [start, end].map(|at| usize_of(at - offset));
            file.write(start, &bytes[from..to]);
        }
    }

    /// A failed durable write leaves, as on Linux, all its data in the cache, marked clean, and
    /// some of its sectors on the disk.
    pub(super) fn write_durable_partly(&mut self, inode: InodeId, offset: u64, bytes: &[u8]) {
        self.operations += 1;
        let mut choices = self.random.split();
        let file = self.inode(inode);
        file.write(offset, bytes);
        file.settle_length();
        for sector in sectors(offset, bytes.len()) {
            file.settle_sector(sector, choices.below(2) == 0);
        }
    }

    /// Drops all clean sectors from the cache.
    pub(super) fn evict(&mut self) {
        self.inodes.values_mut().for_each(Inode::evict);
    }

    pub(super) fn evict_file(&mut self, inode: InodeId) {
        self.inode(inode).evict();
    }

    /// A failed sync makes some sectors durable, and marks the others clean too.
    pub(super) fn sync_partly(&mut self, inode: InodeId) {
        self.operations += 1;
        let mut choices = self.random.split();
        let file = self.inode(inode);
        file.settle_length();
        for sector in file.dirty_sectors().collect::<Vec<_>>() {
            file.settle_sector(sector, choices.below(2) == 0);
        }
    }

    pub(super) fn unsynced(&self) -> usize {
        let files =
            self.inodes.values().map(|i| i.dirty_sectors().count() + usize::from(i.length_dirty));
        files.sum::<usize>() + self.name_changes.len()
    }

    /// Crashes the system; `keep` says of each unsynced unit whether it had reached the disk.
    pub(super) fn crash(&mut self, keep: &mut dyn FnMut(usize) -> bool) {
        let mut unit = 0;
        let mut ask = || {
            unit += 1;
            keep(unit - 1)
        };
        let sectors_kept: Vec<Vec<u64>> = (self.inodes.values())
            .map(|inode| inode.dirty_sectors().filter(|_| ask()).collect())
            .collect();
        for (inode, kept) in self.inodes.values_mut().zip(sectors_kept) {
            let length_kept = inode.length_dirty && ask();
            inode.crash(&kept, length_kept);
        }
        for change in std::mem::take(&mut self.name_changes) {
            if ask() {
                change.apply(&mut self.names_durable);
            }
        }
        self.names = self.names_durable.clone();
        self.kill();
    }

    pub(super) fn kill(&mut self) {
        self.epoch += 1;
        self.locks.clear();
        self.has_power = true;
        self.operations_left = None;
        self.failing_read = None;
        self.failing_write = None;
        self.failing_sync = None;
        for inode in self.inodes.values_mut() {
            inode.handles = 0;
        }
        self.forget_nameless();
    }

    fn inode(&mut self, inode: InodeId) -> &mut Inode {
        self.inodes.get_mut(&inode).expect("a file with a name or a handle is kept")
    }

    fn change_name(&mut self, removed: Option<PathBuf>, added: Option<(PathBuf, InodeId)>) {
        let change = NameChange { removed, added };
        change.apply(&mut self.names);
        self.name_changes.push(change);
    }

    fn settle_names(&mut self, directory: &Path) {
        for change in std::mem::take(&mut self.name_changes) {
            if change.touches(directory) {
                change.apply(&mut self.names_durable);
            } else {
                self.name_changes.push(change);
            }
        }
        self.forget_nameless();
    }

    /// Drops files that can never be reached again.
    fn forget_nameless(&mut self) {
        let mut named: BTreeSet<InodeId> = self.names.values().copied().collect();
        named.extend(self.names_durable.values());
        let added = self.name_changes.iter().filter_map(|change| change.added.as_ref());
        named.extend(added.map(|(_, inode)| inode));
        self.inodes.retain(|id, inode| inode.handles > 0 || named.contains(id));
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<PathBuf, InodeId>) {
        if let Some(path) = &self.removed {
            names.remove(path);
        }
        if let Some((path, inode)) = &self.added {
            names.insert(path.clone(), *inode);
        }
    }

    fn touches(&self, directory: &Path) -> bool {
        let added = self.added.as_ref().map(|(path, _)| path);
        self.removed.iter().chain(added).any(|path| parent_of(path) == directory)
    }
}

/// Counts down; whether the failure happens now.
fn strikes(countdown: &mut Option<u64>) -> bool {
    match countdown {
        Some(0) => {
            *countdown = None;
            true
        }
        Some(left) => {
            *left -= 1;
            false
        }
        None => false,
    }
}

/// The sectors that contain the `length` bytes from `offset` on.
fn sectors(offset: u64, length: usize) -> std::ops::Range<u64> {
    let end = offset + length as u64;
    if length == 0 { 0..0 } else { offset / SECTOR_BYTES as u64..end.div_ceil(SECTOR_BYTES as u64) }
}
