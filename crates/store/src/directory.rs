//! The files in a store's directory.
//!
//! ```text
//! lock                                    keeps a second process out
//! <index>-<term>.records                  a state, named by the entry that it began at
//! <index>-<term>.index-<revision>         a checkpoint of its index
//! <index>-<term>.index.new                a checkpoint being written
//! incoming.records                        a state being made or received
//! rebuilt.records                         a damaged state being copied
//! ```
//!
//! The numbers have 16 hexadecimal digits. A file gets its final name only once it is complete and
//! synced.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use quorate_disk::{Disk, DiskError, File, Lock, OpenOptions};
use quorate_kv::Revision;

use crate::error::OnDamage;
use crate::error::StoreError;
use crate::lock;
use crate::position::Position;

const LOCK_NAME: &str = "lock";
const INCOMING_NAME: &str = "incoming.records";
const REBUILT_NAME: &str = "rebuilt.records";
const RECORDS_SUFFIX: &str = ".records";
const CHECKPOINT_INFIX: &str = ".index-";
const CHECKPOINT_NEW_SUFFIX: &str = ".index.new";

/// A directory that this process has locked.
pub(crate) struct Directory {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) root: PathBuf,
    /// The state in use.
    current: Mutex<Option<StateName>>,
    /// The received states that are neither installed nor discarded.
    staged: Mutex<BTreeSet<StateName>>,
    /// Whether the incoming file is being written.
    incoming: AtomicBool,
    /// Whether a rebuild uses [`Directory::rebuilt_path`].
    pub(crate) is_rebuilding: AtomicBool,
    /// `None` unless damage is mended.
    pub(crate) alarm: Option<Arc<OnceLock<OnDamage>>>,
    /// The state that is being mended.
    pub(crate) damaged: Mutex<Option<StateName>>,
    _lock: Box<dyn Lock>,
}

/// What the states of a directory do about damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnDamageDo {
    Fail,
    Mend,
}

/// The right to write the incoming file. Removes the file when dropped, unless it was renamed.
pub(crate) struct Incoming {
    directory: Arc<Directory>,
    named: bool,
}

/// Reserves the name of a received state. Otherwise another snapshot of the same entry could get
/// the same name, and discarding the first would remove the file of the second.
#[derive(Debug)]
pub(crate) struct StagedName {
    pub(crate) directory: Arc<Directory>,
    pub(crate) name: StateName,
}

/// Identifies a state in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateName {
    /// The entry at which the state began; 0 for the first state.
    pub(crate) index: u64,
    pub(crate) term: u64,
}

/// The content of a directory.
#[derive(Debug, Default)]
pub(crate) struct StoreFiles {
    pub(crate) states: Vec<StateName>,
    /// Newest first.
    pub(crate) checkpoints: Vec<(StateName, Revision)>,
    /// Files of interrupted writers.
    leftovers: Vec<String>,
    /// A name that does not belong to a store.
    foreign: Option<String>,
}

impl Directory {
    /// Creates the directory if it is missing, locks it, and removes the files of interrupted
    /// writers.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        root: &Path,
        on_damage: OnDamageDo,
    ) -> Result<(Arc<Self>, StoreFiles), StoreError> {
        disk.create_directory(root)?;
        // Before the lock file is created, so that directories of other programs stay unchanged.
        StoreFiles::read(&*disk, root)?.check(root)?;
        let lock = match disk.lock(&root.join(LOCK_NAME)) {
            Err(DiskError::Locked { .. }) => {
                return Err(StoreError::InUse { directory: root.into() });
            }
            lock => lock?,
        };
        let listing = StoreFiles::read(&*disk, root)?;
        for name in &listing.leftovers {
            disk.remove(&root.join(name))?;
        }
        // A process that was killed may have named a state without making the name durable.
        disk.sync_directory(root)?;
        let directory = Self {
            disk,
            root: root.into(),
            current: Mutex::default(),
            staged: Mutex::default(),
            incoming: AtomicBool::new(false),
            is_rebuilding: AtomicBool::new(false),
            alarm: (on_damage == OnDamageDo::Mend).then(Arc::default),
            damaged: Mutex::default(),
            _lock: lock,
        };
        Ok((Arc::new(directory), listing))
    }

    /// Sets the state in use.
    pub(crate) fn set_current(&self, state: StateName) {
        *lock(&self.current) = Some(state);
    }

    /// Whether this store is the current state, and no stand-in for a damaged one.
    pub(crate) fn is_in_use(&self, file: &Path, state: StateName) -> bool {
        *lock(&self.current) == Some(state) && file == self.records(state)
    }

    /// Gives the rebuilt file the name of this state, unless a snapshot has replaced the state.
    pub(crate) fn publish_rebuilt(&self, state: StateName) -> Result<(), StoreError> {
        // Held, because the name is free for another state once this one is not current.
        let current = lock(&self.current);
        if *current != Some(state) {
            return Ok(());
        }
        self.rename(&self.rebuilt_path(), &self.records(state))
    }

    pub(crate) fn records(&self, state: StateName) -> PathBuf {
        self.root.join(format!("{}{RECORDS_SUFFIX}", state.text()))
    }

    pub(crate) fn checkpoint(&self, state: StateName, revision: Revision) -> PathBuf {
        self.root.join(format!("{}{CHECKPOINT_INFIX}{:016x}", state.text(), revision.0))
    }

    pub(crate) fn checkpoint_new(&self, state: StateName) -> PathBuf {
        self.root.join(format!("{}{CHECKPOINT_NEW_SUFFIX}", state.text()))
    }

    pub(crate) fn incoming_path(&self) -> PathBuf {
        self.root.join(INCOMING_NAME)
    }

    pub(crate) fn rebuilt_path(&self) -> PathBuf {
        self.root.join(REBUILT_NAME)
    }

    /// The name for a state that begins at this position. It may replace a damaged state that began
    /// there too, and then has the top bit of its term set.
    pub(crate) fn name_at(&self, position: &Position) -> StateName {
        let name = StateName { index: position.index, term: position.term };
        let is_taken = *lock(&self.damaged) == Some(name);
        StateName { term: name.term | u64::from(is_taken) << (u64::BITS - 1), ..name }
    }

    /// Creates an empty file for a new state.
    pub(crate) fn begin_incoming(
        self: &Arc<Self>,
    ) -> Result<(Incoming, Box<dyn File>), StoreError> {
        let path = self.incoming_path();
        if self.incoming.swap(true, Ordering::AcqRel) {
            return Err(StoreError::SnapshotUnderWay { file: path });
        }
        let incoming = Incoming { directory: Arc::clone(self), named: false };
        if self.disk.exists(&path)? {
            self.disk.remove(&path)?;
        }
        let file = self.disk.open(&path, OpenOptions::CreateNew)?;
        Ok((incoming, file))
    }

    /// Renames a file durably.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> Result<(), StoreError> {
        self.disk.rename(from, to)?;
        Ok(self.disk.sync_directory(&self.root)?)
    }

    /// Removes all checkpoints of a state except `keep`. A crash may undo this, but the position
    /// has no marks for these checkpoints, so a start ignores them.
    pub(crate) fn remove_checkpoints(
        &self,
        state: StateName,
        keep: Option<Revision>,
    ) -> Result<(), StoreError> {
        for (name, revision) in StoreFiles::read(&*self.disk, &self.root)?.checkpoints {
            if name == state && Some(revision) != keep {
                self.disk.remove(&self.checkpoint(name, revision))?;
            }
        }
        Ok(())
    }

    /// Removes a state with all its files.
    pub(crate) fn remove_state(&self, state: StateName) -> Result<(), StoreError> {
        self.remove_checkpoints(state, None)?;
        for path in [self.records(state), self.checkpoint_new(state)] {
            if self.disk.exists(&path)? {
                self.disk.remove(&path)?;
            }
        }
        Ok(())
    }
}

impl Incoming {
    /// Turns the file, which must be complete and synced, into a state.
    pub(crate) fn publish(mut self, state: StateName) -> Result<StagedName, StoreError> {
        let file = self.directory.records(state);
        let name = StagedName::take(&self.directory, state);
        // A file with this name that is neither staged nor in use is a leftover, and is replaced.
        let is_current = *lock(&self.directory.current) == Some(state);
        let Some(name) = name.filter(|_| !is_current) else {
            return Err(StoreError::SnapshotExists { file });
        };
        // If the rename fails, the file may have either name, so the next start has to decide about
        // it.
        self.named = true;
        self.directory.rename(&self.directory.incoming_path(), &file)?;
        Ok(name)
    }
}

impl StagedName {
    /// Returns `None` if another state with this name is staged.
    pub(crate) fn take(directory: &Arc<Directory>, name: StateName) -> Option<Self> {
        let is_free = lock(&directory.staged).insert(name);
        is_free.then(|| Self { directory: Arc::clone(directory), name })
    }
}

impl Drop for StagedName {
    fn drop(&mut self) {
        lock(&self.directory.staged).remove(&self.name);
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if !self.named {
            // If this fails, the next snapshot or the next start removes the file.
            let _ = self.directory.disk.remove(&self.directory.incoming_path());
        }
        self.directory.incoming.store(false, Ordering::Release);
    }
}

impl StateName {
    fn text(self) -> String {
        format!("{:016x}-{:016x}", self.index, self.term)
    }

    fn parse(text: &str) -> Option<Self> {
        let (index, term) = text.split_once('-')?;
        Some(Self { index: hexadecimal(index)?, term: hexadecimal(term)? })
    }
}

impl StoreFiles {
    fn read(disk: &dyn Disk, root: &Path) -> Result<Self, DiskError> {
        let mut listing = Self::default();
        for name in disk.list(root)? {
            if !listing.take(&name) {
                listing.foreign.get_or_insert(name);
            }
        }
        listing.checkpoints.sort_by_key(|(state, revision)| (*state, -revision.0));
        Ok(listing)
    }

    /// Adds a name. Returns whether it belongs to a store.
    fn take(&mut self, name: &str) -> bool {
        if name == LOCK_NAME {
            return true;
        }
        let new = name.strip_suffix(CHECKPOINT_NEW_SUFFIX).and_then(StateName::parse);
        if name == INCOMING_NAME || name == REBUILT_NAME || new.is_some() {
            self.leftovers.push(name.into());
            return true;
        }
        if let Some(state) = name.strip_suffix(RECORDS_SUFFIX).and_then(StateName::parse) {
            self.states.push(state);
            return true;
        }
        let checkpoint = name.split_once(CHECKPOINT_INFIX).and_then(|(state, revision)| {
            let revision = i64::try_from(hexadecimal(revision)?).ok()?;
            Some((StateName::parse(state)?, Revision(revision)))
        });
        self.checkpoints.extend(checkpoint);
        checkpoint.is_some()
    }

    /// Fails if the directory contains other files and no store.
    fn check(&self, root: &Path) -> Result<(), StoreError> {
        match &self.foreign {
            Some(found) if self.states.is_empty() => {
                Err(StoreError::ForeignDirectory { directory: root.into(), found: found.clone() })
            }
            _ => Ok(()),
        }
    }
}

/// Parses a number of exactly 16 digits.
fn hexadecimal(text: &str) -> Option<u64> {
    let number = u64::from_str_radix(text, 16).ok()?;
    (format!("{number:016x}") == text).then_some(number)
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").field("root", &self.root).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_told_apart() {
        let mut listing = StoreFiles::default();
        let state = "000000000000000a-0000000000000002";
        for name in ["lock", "incoming.records", &format!("{state}.index.new")] {
            assert!(listing.take(name), "{name}");
        }
        assert!(listing.take(&format!("{state}.records")));
        assert!(listing.take(&format!("{state}.index-00000000000000ff")));
        let short = "a-2.records";
        for name in ["member", "0.segment", short, &format!("{state}.index-ff")] {
            assert!(!listing.take(name), "{name}");
        }
        let name = StateName { index: 10, term: 2 };
        assert_eq!(listing.states, [name]);
        assert_eq!(listing.checkpoints, [(name, Revision(255))]);
        assert_eq!(listing.leftovers.len(), 2);
    }
}
