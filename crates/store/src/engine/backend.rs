//! Connects the engine to a [`File`], which in tests can be a file in memory that fails and
//! crashes.
//!
//! After a failed write or sync the content of the file is unknown, so nothing more is written
//! ("Can Applications Recover from fsync Failures?", ATC 2020). The engine has such a latch of its
//! own, but not for every write.
//!
//! The engine's latch also closes after a failed read, and then fails all other reads. It holds no
//! lock of its cache during a read, and survives unwinding. So a read of a damaged page unwinds
//! instead, if the damage is to be mended.

use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quorate_disk::{DiskError, File};
use redb::BackendError;

use super::pages::Pages;
use crate::error::{Damage, Part};
use crate::lock;

/// A file with its latch. The engine and the store hold one each; the store asks it for failures.
#[derive(Clone)]
pub(crate) struct Backend(Arc<Shared>);

struct Shared {
    pages: Pages,
    /// Whether writes are refused.
    latched: AtomicBool,
    tolerates_damage: AtomicBool,
    /// The first failure.
    failure: Mutex<Option<Failure>>,
}

/// Why the file could not be read or written.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    Disk(Arc<DiskError>),
    Damage(Part, Damage),
}

/// The payload with which a read unwinds.
pub(crate) struct DamagedPage(pub(crate) Part, pub(crate) Damage);

impl From<DiskError> for Failure {
    fn from(error: DiskError) -> Self {
        Self::Disk(Arc::new(error))
    }
}

impl Backend {
    pub(crate) fn new(file: Box<dyn File>) -> Self {
        Self(Arc::new(Shared {
            pages: Pages::new(file),
            latched: AtomicBool::new(false),
            tolerates_damage: AtomicBool::new(false),
            failure: Mutex::new(None),
        }))
    }

    /// The first failure, if there was one.
    pub(crate) fn failure(&self) -> Option<Failure> {
        lock(&self.0.failure).clone()
    }

    /// The length of the file.
    pub(crate) fn file_bytes(&self) -> Result<u64, DiskError> {
        self.0.pages.file_bytes()
    }

    pub(crate) fn occupied(&self) -> Result<u64, DiskError> {
        self.0.pages.occupied()
    }

    /// As [`Pages::scrub`].
    pub(crate) fn scrub(&self, block: u64) -> io::Result<Option<usize>> {
        self.noted(self.0.pages.scrub(block))
    }

    /// Makes reads of damaged pages unwind with a [`DamagedPage`], where the program can.
    pub(crate) fn tolerate_damage(&self) {
        self.0.tolerates_damage.store(cfg!(panic = "unwind"), Ordering::Release);
    }

    /// Refuses all writes from now on.
    pub(crate) fn latch(&self) {
        self.0.latched.store(true, Ordering::Release);
    }

    fn noted<T>(&self, result: Result<T, Failure>) -> io::Result<T> {
        result.map_err(|failure| {
            lock(&self.0.failure).get_or_insert(failure);
            io::Error::other("see `Backend::failure`")
        })
    }

    fn change(&self, change: impl FnOnce(&Pages) -> Result<(), Failure>) -> io::Result<()> {
        if self.0.latched.load(Ordering::Acquire) {
            return Err(io::Error::other("nothing is written any more"));
        }
        self.noted(change(&self.0.pages)).inspect_err(|_| self.latch())
    }
}

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.noted(self.0.pages.length())?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        match self.0.pages.read(offset, out) {
            Err(Failure::Damage(part, damage))
                if self.0.tolerates_damage.load(Ordering::Acquire) && !std::thread::panicking() =>
            {
                std::panic::resume_unwind(Box::new(DamagedPage(part, damage)))
            }
            read => Ok(self.noted(read)?),
        }
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.change(|pages| pages.set_length(len))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.change(Pages::sync)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.change(|pages| pages.write(offset, data))?)
    }
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backend").field("failure", &self.failure()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_disk::{Disk, MemoryDisk, OpenOptions};
    use redb::StorageBackend;

    use super::*;

    #[test]
    fn nothing_reaches_the_disk_after_a_failed_write() {
        for sync in [false, true] {
            let disk = MemoryDisk::new(1);
            let file = disk.open(Path::new("file"), OpenOptions::Create).unwrap();
            let backend = Backend::new(file);
            backend.set_len(8192).unwrap();
            backend.write(4096, &[1; 4096]).unwrap();
            if sync {
                // The checksums are written first.
                disk.fail_sync(0);
                backend.sync_data().unwrap_err();
            } else {
                disk.fail_write(0);
                backend.write(4096, &[2; 4096]).unwrap_err();
            }
            let operations = disk.operations();
            backend.write(4096, &[3; 4096]).unwrap_err();
            backend.set_len(4096).unwrap_err();
            backend.sync_data().unwrap_err();
            assert_eq!(disk.operations(), operations);
            assert!(matches!(backend.failure(), Some(Failure::Disk(_))));
        }
    }
}
