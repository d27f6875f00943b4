//! A disk in memory that fails on demand. It tracks unsynced sectors, lengths and name changes one
//! by one, so a crash can keep any subset of them, as on a real disk. The seed and the calls made
//! determine everything.

mod inode;
mod state;
mod trace;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::error::{DiskError, Operation};
use crate::{Disk, File, Lock, OpenOptions};
use state::{InodeId, State};
use trace::Step;
pub use trace::Trace;

/// A disk in memory. Clones share its content, as processes share a disk.
#[derive(Clone)]
pub struct MemoryDisk {
    shared: Arc<Mutex<State>>,
}

struct MemoryFile {
    shared: Arc<Mutex<State>>,
    inode: InodeId,
    path: PathBuf,
    /// The handle is dead once the disk has another epoch.
    epoch: u64,
}

struct MemoryLock {
    shared: Arc<Mutex<State>>,
    path: PathBuf,
    epoch: u64,
}

impl MemoryDisk {
    /// An empty disk. The seed decides what `crash` and failed writes leave behind.
    pub fn new(seed: u64) -> Self {
        Self { shared: Arc::new(Mutex::new(State::new(seed))) }
    }

    /// An independent copy of the disk, including unsynced data. The copy has no open files and no
    /// locks, as after `kill`.
    pub fn fork(&self) -> Self {
        let mut state = self.state().clone();
        state.kill();
        Self { shared: Arc::new(Mutex::new(state)) }
    }

    /// Simulates a power failure. The seed decides which unsynced sectors, lengths and name changes
    /// are kept. All handles die, all locks are released, and pending failures are cancelled.
    pub fn crash(&self) {
        let mut state = self.state();
        // Half of all crashes lose everything or nothing, as most real ones do.
        let mode = state.random.below(4);
        let mut choices = state.random.split();
        state.crash(&mut |_| match mode {
            0 => false,
            1 => true,
            _ => choices.below(2) == 0,
        });
    }

    /// As `crash`, but `keep` decides for each unsynced unit, by its number below `unsynced`.
    /// Sectors come before lengths, and lengths before name changes.
    pub fn crash_keeping(&self, keep: &mut dyn FnMut(usize) -> bool) {
        self.state().crash(keep);
    }

    /// Simulates a killed process on a running system. Nothing is lost and nothing becomes durable.
    /// All handles die, all locks are released, and pending failures are cancelled.
    pub fn kill(&self) {
        self.state().kill();
    }

    /// Cuts the power after this many more operations. The next one fails halfway: a crash may keep
    /// what it writes, but nothing of it is durable. From then on every call fails, until `crash`
    /// or `kill`.
    pub fn cut_power_after(&self, operations: u64) {
        self.state().operations_left = Some(operations);
    }

    /// The number of sectors, lengths and name changes that a crash could lose now.
    pub fn unsynced(&self) -> usize {
        self.state().unsynced()
    }

    /// Drops the system's cache, so that data lost by a failed write or sync is no longer read
    /// back.
    pub fn evict(&self) {
        self.state().evict();
    }

    /// Makes one read fail with an input/output error, after this many successful ones.
    pub fn fail_read(&self, after: u64) {
        self.state().failing_read = Some(after);
    }

    /// Makes one write fail with an input/output error, after this many successful ones. It leaves
    /// any subset of its sectors. Durable writes count too; their data can be read back, as after a
    /// failed sync.
    pub fn fail_write(&self, after: u64) {
        let mut state = self.state();
        (state.failing_write, state.lacks_space) = (Some(after), false);
    }

    /// As `fail_write`, but with [`DiskError::NoSpace`]. A file system that copies on write reports
    /// this also for bytes that the file already has.
    pub fn fail_write_for_space(&self, after: u64) {
        let mut state = self.state();
        (state.failing_write, state.lacks_space) = (Some(after), true);
    }

    /// Makes one sync fail with an input/output error, after this many successful ones. Durable
    /// writes and syncs of directories count too. Some of the data never becomes durable, but it
    /// can be read back, and later syncs succeed.
    pub fn fail_sync(&self, after: u64) {
        self.state().failing_sync = Some(after);
    }

    /// Limits the total bytes of all files; `None` removes the limit. Existing files stay, but
    /// cannot grow beyond it.
    pub fn set_quota(&self, bytes_max: Option<u64>) {
        self.state().quota_bytes = bytes_max;
    }

    /// Flips one bit, in the cache and on the disk alike.
    ///
    /// # Errors
    /// [`DiskError::NotFound`] if the file is missing or too short.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) -> Result<(), DiskError> {
        self.state().flip_bit(path, offset, bit)
    }

    /// The number of operations that were to change the disk, including failed ones, but not those
    /// without power.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Records every operation from now on, for `trace`.
    ///
    /// # Panics
    /// If the disk is not empty, because `Trace::replay` starts from an empty one.
    pub fn record(&self) {
        let mut state = self.state();
        assert!(state.is_empty(), "a recording starts from an empty disk");
        state.trace = Some(Trace::default());
    }

    /// The successful operations since `record` was called.
    pub fn trace(&self) -> Trace {
        self.state().trace.clone().unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.shared)
    }

    fn powered(&self, path: &Path) -> Result<MutexGuard<'_, State>, DiskError> {
        let state = self.state();
        if state.has_power { Ok(state) } else { Err(crashed(path)) }
    }
}

/// A panicking test may poison the lock, but no code here panics while the state is half changed.
fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Disk for MemoryDisk {
    fn open(&self, path: &Path, options: OpenOptions) -> Result<Box<dyn File>, DiskError> {
        let mut state = self.powered(path)?;
        let inode = match (state.lookup(path), options) {
            (Some(_), OpenOptions::CreateNew) => {
                return Err(DiskError::AlreadyExists { path: path.to_path_buf() });
            }
            (Some(inode), _) => inode,
            (None, OpenOptions::Create | OpenOptions::CreateNew) => {
                state.check_directory(path)?;
                state.perform(path, Step::Create { path: path.to_path_buf() })?;
                state.lookup(path).expect("a file that was just created has a name")
            }
            (None, _) => return Err(DiskError::NotFound { path: path.to_path_buf() }),
        };
        state.opened(inode);
        Ok(Box::new(MemoryFile {
            shared: Arc::clone(&self.shared),
            inode,
            path: path.to_path_buf(),
            epoch: state.epoch,
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        let mut state = self.powered(from)?;
        state.find(from)?;
        state.check_directory(to)?;
        state.perform(from, Step::Rename { from: from.to_path_buf(), to: to.to_path_buf() })
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        let mut state = self.powered(path)?;
        state.find(path)?;
        state.perform(path, Step::Remove { path: path.to_path_buf() })
    }

    fn exists(&self, path: &Path) -> Result<bool, DiskError> {
        let state = self.powered(path)?;
        Ok(state.lookup(path).is_some() || state.is_directory(path))
    }

    fn list(&self, directory: &Path) -> Result<Vec<String>, DiskError> {
        self.powered(directory)?.list(directory)
    }

    fn create_directory(&self, path: &Path) -> Result<(), DiskError> {
        self.powered(path)?.perform(path, Step::CreateDirectory { path: path.to_path_buf() })
    }

    fn sync_directory(&self, path: &Path) -> Result<(), DiskError> {
        let mut state = self.powered(path)?;
        if !state.is_directory(path) {
            return Err(DiskError::NotFound { path: path.to_path_buf() });
        }
        if state.strikes_sync() {
            return Err(input_output_error(Operation::Sync, path));
        }
        state.perform(path, Step::SyncDirectory { path: path.to_path_buf() })
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, DiskError> {
        drop(self.open(path, OpenOptions::Create)?);
        let mut state = self.state();
        if !state.locks.insert(path.to_path_buf()) {
            return Err(DiskError::Locked { path: path.to_path_buf() });
        }
        Ok(Box::new(MemoryLock {
            shared: Arc::clone(&self.shared),
            path: path.to_path_buf(),
            epoch: state.epoch,
        }))
    }
}

impl MemoryFile {
    fn state(&self) -> Result<MutexGuard<'_, State>, DiskError> {
        let state = lock(&self.shared);
        let is_alive = state.epoch == self.epoch && state.has_power;
        if is_alive { Ok(state) } else { Err(crashed(&self.path)) }
    }

    /// The state, if the file may grow to `end`.
    fn with_room(
        &self,
        end: u64,
        operation: Operation,
    ) -> Result<MutexGuard<'_, State>, DiskError> {
        let state = self.state()?;
        if state.fits(self.inode, end) {
            return Ok(state);
        }
        Err(DiskError::NoSpace { operation, path: self.path.clone() })
    }

    fn write(&self, offset: u64, bytes: &[u8], durable: bool) -> Result<(), DiskError> {
        let mut state = self.with_room(offset + bytes.len() as u64, Operation::Write)?;
        let failed = if state.strikes_write() {
            Operation::Write
        } else if durable && state.strikes_sync() {
            Operation::Sync
        } else {
            let step = Step::Write { inode: self.inode, offset, bytes: bytes.into(), durable };
            return state.perform(&self.path, step);
        };
        if durable {
            state.write_durable_partly(self.inode, offset, bytes);
        } else {
            state.write_partly(self.inode, offset, bytes);
        }
        if failed == Operation::Write && state.lacks_space {
            return Err(DiskError::NoSpace { operation: failed, path: self.path.clone() });
        }
        Err(input_output_error(failed, &self.path))
    }
}

impl File for MemoryFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let mut state = self.state()?;
        if state.strikes_read() {
            return Err(input_output_error(Operation::Read, &self.path));
        }
        Ok(state.read(self.inode, offset, buffer))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write(offset, bytes, false)
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write(offset, bytes, true)
    }

    fn sync(&self) -> Result<(), DiskError> {
        let mut state = self.state()?;
        if state.strikes_sync() {
            state.sync_partly(self.inode);
            return Err(input_output_error(Operation::Sync, &self.path));
        }
        state.perform(&self.path, Step::Sync { inode: self.inode })
    }

    fn drop_cache(&self) -> Result<(), DiskError> {
        self.sync()?;
        self.state()?.evict_file(self.inode);
        Ok(())
    }

    fn set_length(&self, bytes: u64) -> Result<(), DiskError> {
        let mut state = self.with_room(bytes, Operation::SetLength)?;
        state.perform(&self.path, Step::SetLength { inode: self.inode, bytes })
    }

    fn length(&self) -> Result<u64, DiskError> {
        Ok(self.state()?.length(self.inode))
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        let mut state = lock(&self.shared);
        if state.epoch == self.epoch {
            state.closed(self.inode);
        }
    }
}

impl Lock for MemoryLock {}

impl Drop for MemoryLock {
    fn drop(&mut self) {
        let mut state = lock(&self.shared);
        if state.epoch == self.epoch {
            state.locks.remove(&self.path);
        }
    }
}

fn crashed(path: &Path) -> DiskError {
    DiskError::Crashed { path: path.to_path_buf() }
}

fn input_output_error(operation: Operation, path: &Path) -> DiskError {
    let source = io::Error::other("injected input/output error");
    DiskError::Io { operation, path: path.to_path_buf(), source }
}

#[cfg(test)]
mod tests;
