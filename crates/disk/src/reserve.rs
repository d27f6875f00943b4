//! Room that a write has proved.
//!
//! `statvfs` does not show every quota: not those of users, of Btrfs's subvolumes, or of most NFS
//! servers. Such a quota shows only when it refuses a write. So a server holds some room back, and
//! frees it then. With that room it starts again, and serves reads and deletions.
//!
//! The file has no name. So no copy of the directory has it, and the end of the process frees it.
//! Only NFS shows it, under a name that begins with `.nfs`.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::{DiskError, Operation, Rng, Space};

/// Room for a log's spare segments and a flush.
const RESERVE_BYTES: u64 = 64 << 20;
/// Ends a doubt. The margin keeps the next write from beginning another.
const TRIAL_BYTES: u64 = RESERVE_BYTES + RESERVE_BYTES / 2;
/// With less reported space, the file system warns in time by itself, and gets the reserve back.
const FREE_BYTES_TO_KEEP: u64 = 3 * RESERVE_BYTES;
const FREE_BYTES_TO_TAKE: u64 = 5 * RESERVE_BYTES;
/// A trial competes with real writes. After a refusal, they get the freed room first.
const TRIAL_PAUSE: Duration = Duration::from_secs(10);
const FILLER_BYTES: usize = 1 << 20;

/// Holds back 64 MiB in a directory, and knows whether its reported free space can be trusted.
#[derive(Debug)]
pub struct Reserve {
    directory: PathBuf,
    /// Never locked during a call to the file system, which can hang.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    file: Option<File>,
    /// A write was refused although the file system reported room, and no trial has succeeded since.
    is_doubted: bool,
    /// The latest trial failed for another reason than space. Only a refused write causes the next.
    is_given_up: bool,
    next_trial: Option<Instant>,
}

impl Reserve {
    /// Takes no room until the first call of [`tend`](Self::tend).
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into(), state: Mutex::default() }
    }

    /// The space of the directory. The reserve counts as free, because a disk that fills up gets it
    /// back. After a quota has refused a write, none is free until a trial succeeds.
    ///
    /// # Errors
    /// As [`Space::of`].
    pub fn space(&self) -> io::Result<Space> {
        Space::of(&self.directory).map(|reported| self.correct(reported))
    }

    fn correct(&self, Space { total, free }: Space) -> Space {
        let state = self.state();
        let held = if state.file.is_some() { RESERVE_BYTES } else { 0 };
        let free = if state.is_doubted { 0 } else { free.saturating_add(held) };
        Space { total, free }
    }

    /// Takes or frees the reserve, if that is due. Call it before each regular measurement.
    ///
    /// # Errors
    /// [`DiskError::NoSpace`], once, if a quota leaves no room for the reserve.
    pub fn tend(&self, now: Instant) -> Result<(), DiskError> {
        let Ok(Space { free, .. }) = Space::of(&self.directory) else { return Ok(()) };
        self.tend_with(now, free, |bytes| take_reserve(&self.directory, bytes))
    }

    /// Frees the reserve, because a write in the directory has found no space.
    pub fn spend(&self, now: Instant) {
        self.spend_with(now, Space::of(&self.directory).map_or(0, |space| space.free));
    }

    fn tend_with(
        &self,
        now: Instant,
        reported_bytes: u64,
        take: impl FnOnce(u64) -> io::Result<File>,
    ) -> Result<(), DiskError> {
        let mut state = self.state();
        if state.file.is_some() {
            let _freed = state.file.take_if(|_| reported_bytes < FREE_BYTES_TO_KEEP);
            drop(state);
            return Ok(());
        }
        let was_doubted = state.is_doubted;
        let is_wanted = was_doubted || (reported_bytes >= FREE_BYTES_TO_TAKE && !state.is_given_up);
        if !is_wanted || state.next_trial.is_some_and(|next| now < next) {
            return Ok(());
        }
        drop(state);
        let taken = take(if was_doubted { TRIAL_BYTES } else { RESERVE_BYTES });
        // Any other error says nothing about the room.
        let is_doubted = taken.as_ref().is_err_and(is_no_space);
        let (is_given_up, next_trial) = (taken.is_err() && !is_doubted, Some(now + TRIAL_PAUSE));
        self.replace(State { file: taken.ok(), is_doubted, is_given_up, next_trial });
        if is_doubted && !was_doubted {
            let path = self.directory.clone();
            return Err(DiskError::NoSpace { operation: Operation::Write, path });
        }
        Ok(())
    }

    fn spend_with(&self, now: Instant, reported_bytes: u64) {
        // A disk that is visibly full has reported the truth.
        let is_doubted = reported_bytes >= FREE_BYTES_TO_KEEP;
        self.replace(State { is_doubted, next_trial: Some(now + TRIAL_PAUSE), ..State::default() });
    }

    fn replace(&self, state: State) {
        let _closed_after_the_lock = std::mem::replace(&mut *self.state(), state);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the directory has room for this many bytes. Takes that room for a moment, to find a quota.
pub fn has_room(directory: &Path, bytes: u64) -> bool {
    Space::of(directory).is_ok_and(|space| space.free >= bytes)
        && !occupy(directory, bytes).as_ref().is_err_and(is_no_space)
}

fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// The reserve's file, if the directory has room for this many bytes.
fn take_reserve(directory: &Path, bytes: u64) -> io::Result<File> {
    let margin_bytes = bytes - RESERVE_BYTES;
    // There the reserve would count against the limit on memory. Only a refused write justifies that.
    #[cfg(target_os = "linux")]
    if margin_bytes == 0 && is_in_memory(directory)? {
        return Err(ErrorKind::Unsupported.into());
    }
    let file = occupy(directory, RESERVE_BYTES)?;
    if margin_bytes > 0 {
        // In a file of its own, because Btrfs frees no part of an extent.
        occupy(directory, margin_bytes)?;
    }
    Ok(file)
}

#[cfg(target_os = "linux")]
fn is_in_memory(directory: &Path) -> io::Result<bool> {
    use std::os::fd::AsRawFd as _;
    let directory = File::open(directory)?;
    // SAFETY: the structure has only numbers.
    let mut system: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the descriptor is open, and the kernel writes only to the structure.
    if unsafe { libc::fstatfs(directory.as_raw_fd(), &raw mut system) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // The two types differ between C libraries.
    Ok(i128::from(system.f_type) == i128::from(libc::TMPFS_MAGIC))
}

/// A file without a name that occupies this many bytes.
fn occupy(directory: &Path, bytes: u64) -> io::Result<File> {
    /// The unit of `st_blocks` (inode(7)).
    const BLOCK_BYTES: u64 = 512;
    let file = create_unnamed(directory)?;
    #[cfg(target_os = "linux")]
    allocate(&file, bytes)?;
    // NFS 3 has no such call, and ZFS accepts it without taking the room.
    if file.metadata()?.blocks() < bytes / BLOCK_BYTES {
        fill(&file, bytes)?;
    }
    Ok(file)
}

fn create_unnamed(directory: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).mode(0o600);
    #[cfg(target_os = "linux")]
    if let Ok(file) = options.clone().custom_flags(libc::O_TMPFILE).open(directory) {
        return Ok(file);
    }
    let path = directory.join("reserve.tmp");
    let file = options.create(true).truncate(true).open(&path)?;
    fs::remove_file(path).map(|()| file)
}

/// Takes the room without writing it, if the file system can. Fails only for lack of space.
#[cfg(target_os = "linux")]
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;
    let length = libc::off_t::try_from(bytes).map_err(|_| ErrorKind::StorageFull)?;
    // SAFETY: the call takes only numbers, and the descriptor is open while `file` is borrowed.
    if unsafe { libc::fallocate(file.as_raw_fd(), 0, 0, length) } == 0 {
        return Ok(());
    }
    Some(io::Error::last_os_error()).filter(is_no_space).map_or(Ok(()), Err)
}

/// The bytes are random, because a file system may compress them.
fn fill(file: &File, bytes: u64) -> io::Result<()> {
    let mut rng = Rng::new(bytes);
    let filler = Vec::from_iter((0..FILLER_BYTES / 8).flat_map(|_| rng.number().to_le_bytes()));
    for offset in (0..bytes).step_by(FILLER_BYTES) {
        file.write_all_at(&filler, offset)?;
    }
    // NFS reports a quota only now.
    file.sync_data()
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "an instant has no other origin")]
mod tests {
    use super::*;

    const PLENTY: u64 = 1 << 40;

    fn quota(room: u64) -> impl FnOnce(u64) -> io::Result<File> {
        move |bytes| match bytes <= room {
            true => tempfile::tempfile(),
            false => Err(ErrorKind::QuotaExceeded.into()),
        }
    }

    fn no_trial(_: u64) -> io::Result<File> {
        panic!("no trial is due")
    }

    fn held(now: Instant) -> Reserve {
        let reserve = Reserve::new(std::env::temp_dir());
        reserve.tend_with(now, PLENTY, quota(RESERVE_BYTES)).unwrap();
        assert!(reserve.state().file.is_some());
        reserve
    }

    fn has_free_space(reserve: &Reserve) -> bool {
        reserve.space().unwrap().free > 0
    }

    #[test]
    fn after_a_refused_write_only_a_trial_proves_room() {
        let now = Instant::now();
        let reserve = held(now);
        reserve.tend_with(now + TRIAL_PAUSE, PLENTY, no_trial).unwrap();
        reserve.spend_with(now, PLENTY);
        assert!(reserve.state().file.is_none() && !has_free_space(&reserve));
        reserve.tend_with(now, PLENTY, no_trial).unwrap();
        // The freed reserve alone is no proof.
        reserve.tend_with(now + TRIAL_PAUSE, PLENTY, quota(RESERVE_BYTES)).unwrap();
        assert!(!has_free_space(&reserve));
        reserve.tend_with(now + TRIAL_PAUSE * 2, PLENTY, quota(TRIAL_BYTES)).unwrap();
        assert!(reserve.state().file.is_some() && has_free_space(&reserve));
    }

    #[test]
    fn a_start_under_a_full_quota_finds_no_room() {
        let (reserve, now) = (Reserve::new(std::env::temp_dir()), Instant::now());
        let refused = reserve.tend_with(now, PLENTY, quota(0));
        assert!(matches!(refused, Err(DiskError::NoSpace { .. })) && !has_free_space(&reserve));
        let unrelated = |_| Err(ErrorKind::FileTooLarge.into());
        reserve.tend_with(now + TRIAL_PAUSE, PLENTY, unrelated).unwrap();
        assert!(has_free_space(&reserve));
    }

    #[test]
    fn a_disk_that_is_visibly_full_gets_the_reserve_back_and_is_trusted() {
        let now = Instant::now();
        let reserve = held(now);
        reserve.tend_with(now, FREE_BYTES_TO_KEEP - 1, no_trial).unwrap();
        assert!(reserve.state().file.is_none());
        reserve.spend_with(now, 0);
        reserve.tend_with(now + TRIAL_PAUSE, FREE_BYTES_TO_TAKE - 1, no_trial).unwrap();
        assert!(has_free_space(&reserve));
    }

    #[test]
    fn the_reserve_brings_no_disk_closer_to_a_threshold() {
        let reported = Space { total: PLENTY, free: (1 << 30) - RESERVE_BYTES };
        assert_eq!(held(Instant::now()).correct(reported).free, 1 << 30);
        assert_eq!(Reserve::new("unused").correct(reported), reported);
    }

    #[test]
    fn an_error_that_is_not_about_room_is_not_repeated() {
        let (reserve, now) = (Reserve::new(std::env::temp_dir()), Instant::now());
        reserve.tend_with(now, PLENTY, |_| Err(ErrorKind::FileTooLarge.into())).unwrap();
        reserve.tend_with(now + TRIAL_PAUSE, PLENTY, no_trial).unwrap();
        reserve.spend_with(now, PLENTY);
        reserve.tend_with(now + TRIAL_PAUSE, PLENTY, quota(TRIAL_BYTES)).unwrap();
        assert!(reserve.state().file.is_some());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_start_takes_no_reserve_from_memory() {
        let mounts = fs::read_to_string("/proc/mounts").unwrap();
        if mounts.contains(" /dev/shm tmpfs ") {
            let refused = take_reserve(Path::new("/dev/shm"), RESERVE_BYTES).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::Unsupported);
        }
        assert!(!is_in_memory(Path::new("/proc")).unwrap());
    }

    #[test]
    fn room_is_taken_without_a_name() {
        let directory = tempfile::tempdir().unwrap();
        let written = create_unnamed(directory.path()).unwrap();
        fill(&written, 1 << 20).unwrap();
        for file in [occupy(directory.path(), 1 << 20).unwrap(), written] {
            assert_eq!(file.metadata().unwrap().len(), 1 << 20);
        }
        assert!(has_room(directory.path(), 1 << 20) && !has_room(directory.path(), u64::MAX));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
