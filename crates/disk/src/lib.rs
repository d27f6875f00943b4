#![doc = include_str!("../README.md")]
//!
//! # Why
//!
//! Storage code must survive a disk that tears a write, loses unsynced data or a rename, fills up
//! or fails. A real disk does none of that on demand. So this workspace accesses files only through
//! [`Disk`] and [`File`], which have two implementations: [`RealDisk`], the operating system's
//! files, and [`MemoryDisk`], which can fail and crash at any moment.
//!
//! # What a caller may rely on
//!
//! - A write is durable once a later [`File::sync`], or the [`File::write_durable_at`] that made
//!   it, has returned. Until then a crash keeps any subset of its sectors.
//! - A sector ([`SECTOR_BYTES`]) is written wholly or not at all.
//! - A new name, a rename and a removal are durable once [`Disk::sync_directory`] has returned.
//!   Until then a crash keeps any subset of them; each is atomic by itself.
//! - After a failed write or sync, the state of the data is unknown. A later sync that succeeds
//!   proves nothing, because systems mark pages clean after a failure ("Can Applications Recover
//!   from fsync Failures?", ATC 2020). The caller has to stop.
//! - The next process still reads the lost data from the system's cache. So it calls
//!   [`File::drop_cache`] before it trusts what it reads.
//!
//! # Caveats
//!
//! There are no direct writes and no asynchronous calls: callers use threads of their own. Slow
//! syncs are not modelled here; the simulator delays their completion.
#![warn(missing_docs)]

mod error;
mod memory;
#[cfg(target_os = "linux")]
mod page_cache;
mod real;
mod reserve;
mod rng;
mod space;

use std::path::Path;

pub use error::{DiskError, Operation};
pub use memory::{MemoryDisk, Trace};
pub use real::RealDisk;
pub use reserve::{Reserve, has_room};
pub use rng::Rng;
pub use space::Space;

/// Bytes that are written wholly or not at all: the logical sector of every disk in use.
pub const SECTOR_BYTES: usize = 512;

/// A tree of directories and files. [`RealDisk`] passes paths to the operating system as they are.
///
/// # Errors
/// Every call returns [`DiskError::NotFound`] for a missing file or directory, and otherwise the
/// error of the system.
pub trait Disk: Send + Sync {
    /// Opens a file.
    ///
    /// # Errors
    /// [`DiskError::AlreadyExists`] with [`OpenOptions::CreateNew`].
    fn open(&self, path: &Path, options: OpenOptions) -> Result<Box<dyn File>, DiskError>;

    /// Renames a file and replaces any file with the new name. Open handles stay valid.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> Result<(), DiskError>;

    /// Whether a file or a directory has this name.
    fn exists(&self, path: &Path) -> Result<bool, DiskError>;

    /// The names in a directory, sorted. Bytes that are not UTF-8 become replacement characters.
    fn list(&self, directory: &Path) -> Result<Vec<String>, DiskError>;

    /// Creates a directory and its missing parents, durably. Does nothing if it exists.
    fn create_directory(&self, path: &Path) -> Result<(), DiskError>;

    /// Makes all new names, renames and removals in the directory durable.
    fn sync_directory(&self, path: &Path) -> Result<(), DiskError>;

    /// Takes an exclusive lock, against other processes and other callers in this one. It is held
    /// until the value is dropped or the process ends. Creates the file if it is missing.
    ///
    /// # Errors
    /// [`DiskError::Locked`] if the lock is held.
    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, DiskError>;
}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenOptions {
    /// Read an existing file.
    ReadOnly,
    /// Read and write an existing file.
    ReadWrite,
    /// Read and write a file, which is created if it is missing.
    Create,
    /// Read and write a file that must not exist yet.
    CreateNew,
}

/// An open file. Every call names its offset, so readers and the writer can share one handle.
///
/// # Errors
/// Every call returns the error of the system.
pub trait File: Send + Sync {
    /// Reads from `offset` until `buffer` is full or the file ends. Returns the number of bytes
    /// read.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError>;

    /// Writes all of `bytes`, without any promise of durability.
    ///
    /// # Errors
    /// [`DiskError::NoSpace`]. A part may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Writes all of `bytes` and makes them and the file's length durable, with one system call
    /// where possible.
    ///
    /// # Errors
    /// As `write_at` and `sync`. A part may be durable.
    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Makes the length and all earlier writes durable, through whichever handle they were made.
    ///
    /// # Errors
    /// After an error, any part of the unsynced data may be lost.
    fn sync(&self) -> Result<(), DiskError>;

    /// The bytes that the file occupies, without its holes. The default implementation returns its
    /// length.
    ///
    /// # Errors
    /// As `length`.
    fn occupied(&self) -> Result<u64, DiskError> {
        self.length()
    }

    /// Lets the disk begin with earlier writes, so that a later `sync` has less to wait for. Makes
    /// nothing durable. The default implementation does nothing.
    ///
    /// # Errors
    /// As `sync`.
    fn begin_writeback(&self) -> Result<(), DiskError> {
        Ok(())
    }

    /// Syncs the file and drops the system's cached copy, so that later reads return what the disk
    /// holds. After a failed write or sync, the cache may hold data that the disk never received,
    /// so a starting process calls this before it reads a file.
    ///
    /// The default implementation only syncs, which suits a disk without such a cache.
    ///
    /// # Errors
    /// As `sync`; [`DiskError::Io`] if the cache differs from the disk and cannot be dropped.
    fn drop_cache(&self) -> Result<(), DiskError> {
        self.sync()
    }

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// [`DiskError::NoSpace`].
    fn set_length(&self, bytes: u64) -> Result<(), DiskError>;

    /// The file's length in bytes.
    fn length(&self) -> Result<u64, DiskError>;
}

/// A lock, held until dropped.
pub trait Lock: Send + Sync {}

/// The directory that holds `path`. For a bare name that is the empty path: the working directory.
fn parent_of(path: &Path) -> &Path {
    path.parent().unwrap_or_else(|| Path::new(""))
}
