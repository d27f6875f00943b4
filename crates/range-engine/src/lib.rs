#![doc = include_str!("../README.md")]
//!
//! The engine is a leveled log-structured merge tree. A read takes the first entry for its key from
//! these layers:
//!
//! ```text
//! buffer           in memory; `Writer::seal` turns it into a sealed buffer
//! sealed buffers   in memory; `Flusher::flush` turns the oldest into a fresh run
//! fresh runs       on disk; `Flusher::maintain` merges them into the top level
//! levels           on disk, each one run, and several times larger than the one above
//! ```
//!
//! A *table* is an immutable file of sorted entries. A *run* is a sequence of tables that do not
//! overlap. The *manifest* names the tables, and replacing it is the only commit.
//!
//! The engine has no log of its own. After a crash, the node replays the Raft log from the last flush.
//!
//! # Example: the life of a key
//!
//! 1. The writer puts `k = 1` into the buffer, and publishes it. New views see it, but only the Raft log
//!    makes it durable.
//! 2. The node seals the buffer. The flusher writes it as a table, and replaces the manifest. The log can
//!    now drop the entry.
//! 3. The writer deletes `k`, which puts a *tombstone* into the next buffer. A get searches from new to
//!    old, meets the tombstone first, and finds nothing. A view from before the delete still reads 1.
//! 4. A second flush stores the tombstone. A later compaction merges both tables, and drops value and
//!    tombstone.
//!
//! # Invariants
//!
//! - A layer has at most one entry for a key, and that is newer than the key's entries in all lower layers.
//!   So entries need no sequence numbers.
//! - A view never changes. Flushes and compactions change no value that a later view reads, except that a
//!   flush reveals ingested tables.
//! - A crash keeps all writes up to one seal, and no later write.
//! - A read of damaged data fails. It never shows an older value instead.
//!
//! # Modules
//!
//! | subject | module |
//! |---|---|
//! | writes in memory, and their publication | `buffer`, `writer` |
//! | gets and scans | `view`, `cursor` |
//! | the file `manifest`, and files such as `0000000042.table` | `manifest`, `table` |
//! | the order of syncs in a commit | `directory` |
//! | flushes and compactions | `flusher`, `compaction`, `rewrite`, `gaps` |
//! | deleted spans; finished tables; recent keys; damage | `spans`, `ingest`, `recent`, `salvage` |
//!
//! An engine writes format 1 until its host calls `Writer::upgrade_format`. Format 2 adds
//! compression, and the modules in the last row.
//!
//! # Failures
//!
//! - After a failed write or sync, the flusher stops, and reads continue. Opening the engine again
//!   needs no free space.
//! - A missing or truncated file, or a damaged manifest, fails the start with the file's name.
//! - A damaged block fails each read or compaction that needs it. The engine does not scrub: only
//!   the comparison of replicas reads the blocks that no query needs.
//!
//! # Why not a library
//!
//! A copy-on-write B-tree such as redb rewrites pages for each random put, which made it too slow
//! in a trial. fjall is an LSM tree, but cannot run on `Disk`, so the simulator could not cut its
//! power or damage its files.
//!
//! # Caveats
//!
//! - A compaction needs free space for its output before it removes its input: typically nine
//!   tables, or about 300 MiB. A backlog of fresh runs needs its own size in addition.
//! - A view keeps its buffers in memory and its tables on the disk. `Reader::disk_bytes` counts
//!   those tables.
//! - Only the most recently read tables stay open: on a node, a sixteenth of the limit of open
//!   files.
//! - The first and last key of each table stay in memory, and each commit rewrites the list of all
//!   tables. The roots of tables take up to an eighth of the cache's size, beside the cache.
//! - Filters help only gets. A scan seeks in every run that overlaps its span, and steps over
//!   tombstones until a compaction drops them.

#![forbid(unsafe_code)]

mod buffer;
mod cache;
mod compaction;
mod config;
mod cursor;
mod directory;
mod error;
mod flusher;
mod gaps;
mod in_memory;
mod ingest;
mod manifest;
mod open_files;
mod recent;
mod rewrite;
mod run;
mod salvage;
mod scan;
mod spans;
mod table;
mod tree;
mod view;
mod writer;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_disk::Disk;

pub use config::{Config, TimestampOf};
pub use cursor::{Borrower, Entry};
use directory::Directory;
pub use directory::Written;
pub use error::{Damage, EngineError};
pub use flusher::{Flusher, Maintained};
pub use in_memory::{Attempt, in_memory};
pub use ingest::{KeptTables, SortedTables};
use manifest::Manifest;
pub use recent::RecentKeys;
pub use salvage::Salvage;
pub use scan::Scan;
use tree::Tree;
pub use view::{Read, Reader, View};
pub use writer::{KEY_BYTES_MAX, Sealed, Writer};

/// The three handles of an open engine. Each may move to a thread of its own. The caller must keep
/// other engines out of the directory.
pub struct Engine {
    /// Changes the key space, in memory.
    pub writer: Writer,
    /// Does all writing to the disk.
    pub flusher: Flusher,
    /// Hands out views.
    pub reader: Reader,
}

impl Engine {
    /// Creates an empty engine durably, and its directory if that is missing. **Replaces any engine
    /// in the directory**, because only the caller knows whether its own creation had finished.
    ///
    /// # Errors
    /// [`EngineError::Disk`].
    pub fn create(
        disk: Arc<dyn Disk>,
        directory: &Path,
        config: Config,
    ) -> Result<Self, EngineError> {
        disk.create_directory(directory)?;
        let directory = Directory::new(disk, directory, config);
        let manifest = Manifest::default();
        directory.commit(&manifest)?;
        Self::start(directory, &manifest, config)
    }

    /// Opens an engine with all completed flushes. An interrupted flush is present wholly or not at
    /// all. Removes the files of unfinished work, and needs no free space.
    ///
    /// # Errors
    /// [`EngineError::Damaged`] for a missing or truncated file, or a damaged manifest. Only a read
    /// finds damage inside a table. [`EngineError::NewerFormat`]; [`EngineError::Disk`].
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        config: Config,
    ) -> Result<Self, EngineError> {
        let directory = Directory::new(disk, directory, config);
        let manifest = directory.recover()?;
        Self::start(directory, &manifest, config)
    }

    fn start(
        directory: Directory,
        manifest: &Manifest,
        config: Config,
    ) -> Result<Self, EngineError> {
        let directory = Arc::new(directory);
        let tree = Tree::open(&directory, manifest)?;
        directory.remove_leftovers(manifest)?;
        let reader = Reader::new(tree.clone(), Arc::clone(&directory));
        let flusher = Flusher::new(reader.clone(), directory, tree, config);
        Ok(Self { writer: Writer::new(reader.clone()), flusher, reader })
    }
}

/// No code panics while the state under a lock is half changed, so poison means nothing.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
