//! The operating system's files. Reads and writes name their offset, so a handle has no state. On
//! Linux a durable write is one system call. New files and directories are accessible only to their
//! owner, because stored values can be secret.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::error::{DiskError, Operation};
use crate::{Disk, File, Lock, OpenOptions, parent_of};

/// The operating system's disk. Paths are absolute, or relative to the working directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

/// Permissions of new files and directories.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

struct RealFile {
    file: fs::File,
    path: PathBuf,
}

/// The kernel releases the lock when the file is closed, even if the process is killed.
struct RealLock {
    file: fs::File,
}

impl Drop for RealLock {
    fn drop(&mut self) {
        // Closing is not enough: a child that any thread spawns shares the file until its `exec`.
        let _ = self.file.unlock();
    }
}

fn open(path: &Path, options: OpenOptions) -> io::Result<fs::File> {
    fs::OpenOptions::new()
        .read(true)
        .write(options != OpenOptions::ReadOnly)
        .create(options == OpenOptions::Create)
        .create_new(options == OpenOptions::CreateNew)
        .truncate(false)
        .mode(FILE_MODE)
        .open(path)
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, options: OpenOptions) -> Result<Box<dyn File>, DiskError> {
        let file = open(path, options).map_err(|e| DiskError::from_io(Operation::Open, path, e))?;
        Ok(Box::new(RealFile { file, path: path.to_path_buf() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        fs::rename(from, to).map_err(|e| DiskError::from_io(Operation::Rename, from, e))
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        fs::remove_file(path).map_err(|e| DiskError::from_io(Operation::Remove, path, e))
    }

    fn exists(&self, path: &Path) -> Result<bool, DiskError> {
        path.try_exists().map_err(|e| DiskError::from_io(Operation::List, path, e))
    }

    fn list(&self, directory: &Path) -> Result<Vec<String>, DiskError> {
        let failed = |e| DiskError::from_io(Operation::List, directory, e);
        let mut names = Vec::new();
        for entry in fs::read_dir(directory).map_err(failed)? {
            names.push(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn create_directory(&self, path: &Path) -> Result<(), DiskError> {
        if path.as_os_str().is_empty() || self.exists(path)? {
            return Ok(());
        }
        let parent = parent_of(path);
        self.create_directory(parent)?;
        match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
            Err(e) => return Err(DiskError::from_io(Operation::CreateDirectory, path, e)),
        }
        self.sync_directory(parent)
    }

    fn sync_directory(&self, path: &Path) -> Result<(), DiskError> {
        let failed = |e| DiskError::from_io(Operation::Sync, path, e);
        let here = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        fs::File::open(here).map_err(failed)?.sync_all().map_err(failed)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, DiskError> {
        let failed = |e| DiskError::from_io(Operation::Lock, path, e);
        let file = open(path, OpenOptions::Create).map_err(failed)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(RealLock { file })),
            Err(fs::TryLockError::WouldBlock) => {
                Err(DiskError::Locked { path: path.to_path_buf() })
            }
            Err(fs::TryLockError::Error(e)) => Err(failed(e)),
        }
    }
}

impl RealFile {
    fn failed(&self, operation: Operation) -> impl Fn(io::Error) -> DiskError + '_ {
        move |e| DiskError::from_io(operation, &self.path, e)
    }
}

impl File for RealFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(self.failed(Operation::Read)(e)),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_all_at(bytes, offset).map_err(self.failed(Operation::Write))
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        #[cfg(target_os = "linux")]
        if durable_write::write_all_at(&self.file, bytes, offset)
            .map_err(self.failed(Operation::Write))?
        {
            return Ok(());
        }
        self.write_at(offset, bytes)?;
        self.sync()
    }

    fn sync(&self) -> Result<(), DiskError> {
        // Includes the length and the block map, which later reads need, but not the times.
        self.file.sync_data().map_err(self.failed(Operation::Sync))
    }

    #[cfg(target_os = "linux")]
    fn begin_writeback(&self) -> Result<(), DiskError> {
        use std::os::fd::AsRawFd;
        let descriptor = self.file.as_raw_fd();
        // SAFETY: the call takes only numbers, and the descriptor is open while `self` is borrowed.
        if unsafe { libc::sync_file_range(descriptor, 0, 0, libc::SYNC_FILE_RANGE_WRITE) } == 0 {
            return Ok(());
        }
        match io::Error::last_os_error() {
            error if durable_write::is_unsupported(&error) => Ok(()),
            error => Err(self.failed(Operation::Sync)(error)),
        }
    }

    #[cfg(target_os = "linux")]
    fn drop_cache(&self) -> Result<(), DiskError> {
        self.sync()?;
        crate::page_cache::drop_pages(&self.file, &self.path).map_err(self.failed(Operation::Read))
    }

    fn set_length(&self, bytes: u64) -> Result<(), DiskError> {
        self.file.set_len(bytes).map_err(self.failed(Operation::SetLength))
    }

    fn occupied(&self) -> Result<u64, DiskError> {
        /// The unit of `st_blocks`, whatever the file system's blocks are (inode(7)).
        const BLOCK_BYTES: u64 = 512;
        let metadata = self.file.metadata().map_err(self.failed(Operation::Length))?;
        Ok(std::os::unix::fs::MetadataExt::blocks(&metadata).saturating_mul(BLOCK_BYTES))
    }

    fn length(&self) -> Result<u64, DiskError> {
        let metadata = self.file.metadata().map_err(self.failed(Operation::Length))?;
        Ok(metadata.len())
    }
}

impl Lock for RealLock {}

#[cfg(target_os = "linux")]
mod durable_write {
    //! `pwritev2` with `RWF_DSYNC` does for one write what `O_DSYNC` does for a handle.

    use std::fs;
    use std::io;
    use std::os::fd::AsRawFd;

    /// Returns whether the bytes are durable. If not, the kernel or the file system does not
    /// support such writes, and nothing was written.
    pub(super) fn write_all_at(file: &fs::File, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let mut written = 0;
        while written < bytes.len() {
            match write_at(file, &bytes[written..], offset + written as u64) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => written += count,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if written == 0 && is_unsupported(&e) => return Ok(false),
                Err(e) => return Err(e),
            }
        }
        Ok(true)
    }

    fn write_at(file: &fs::File, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let offset = libc::off_t::try_from(offset)
            .map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        let part = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        // SAFETY: `part` describes `bytes`, which outlives the call, and the kernel only reads it.
        // The descriptor is open while `file` is borrowed.
        let count = unsafe {
            libc::pwritev2(file.as_raw_fd(), &raw const part, 1, offset, libc::RWF_DSYNC)
        };
        usize::try_from(count).map_err(|_| io::Error::last_os_error())
    }

    pub(super) fn is_unsupported(error: &io::Error) -> bool {
        matches!(
            error.raw_os_error(),
            Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL | libc::EPERM)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_its_descriptor_has_a_copy() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let lock = RealLock { file: open(&path, OpenOptions::Create).unwrap() };
        lock.file.try_lock().unwrap();
        let _as_in_a_child = lock.file.try_clone().unwrap();
        assert!(matches!(RealDisk.lock(&path), Err(DiskError::Locked { .. })));
        drop(lock);
        assert!(RealDisk.lock(&path).is_ok());
    }

    #[test]
    fn a_durable_write_is_read_back_and_lengthens_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = RealDisk.open(&path, OpenOptions::CreateNew).unwrap();
        file.write_durable_at(3, b"abc").unwrap();
        file.write_at(6, b"d").unwrap();
        file.sync().unwrap();
        let mut bytes = [1; 16];
        assert_eq!(file.read_at(0, &mut bytes).unwrap(), 7);
        assert_eq!(&bytes[..7], b"\0\0\0abcd");
        assert_eq!(file.length().unwrap(), 7);
        assert!(matches!(
            RealDisk.open(&path, OpenOptions::CreateNew),
            Err(DiskError::AlreadyExists { .. })
        ));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_full_disk_is_named_as_such() {
        let path = Path::new("/dev/full");
        let file = RealDisk.open(path, OpenOptions::ReadWrite).unwrap();
        for error in [file.write_at(0, b"a"), file.write_durable_at(0, b"a")] {
            assert!(matches!(error, Err(DiskError::NoSpace { .. })), "{error:?}");
        }
    }

    #[test]
    fn a_lock_is_held_until_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let held = RealDisk.lock(&path).unwrap();
        assert!(matches!(RealDisk.lock(&path), Err(DiskError::Locked { .. })));
        drop(held);
        RealDisk.lock(&path).unwrap();
    }

    #[test]
    fn only_the_owner_has_access_to_what_is_created() {
        use std::os::unix::fs::PermissionsExt;
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("a/b");
        RealDisk.create_directory(&directory).unwrap();
        let (file, lock) = (directory.join("file"), directory.join("lock"));
        RealDisk.open(&file, OpenOptions::Create).unwrap();
        RealDisk.lock(&lock).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let modes = [&root.path().join("a"), &directory, &file, &lock].map(|path| mode(path));
        assert_eq!(modes, [0o700, 0o700, 0o600, 0o600]);
    }

    #[test]
    fn directories_are_made_with_their_parents_and_listed_sorted() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("a/b/c");
        RealDisk.create_directory(&directory).unwrap();
        RealDisk.create_directory(&directory).unwrap();
        for name in ["2", "1", "3"] {
            RealDisk.open(&directory.join(name), OpenOptions::Create).unwrap();
        }
        RealDisk.rename(&directory.join("3"), &directory.join("0")).unwrap();
        RealDisk.remove(&directory.join("2")).unwrap();
        RealDisk.sync_directory(&directory).unwrap();
        assert_eq!(RealDisk.list(&directory).unwrap(), ["0", "1"]);
        assert!(matches!(RealDisk.remove(&directory.join("2")), Err(DiskError::NotFound { .. })));
    }
}
