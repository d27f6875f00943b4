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
//! `crates/range-engine/design/engine.md` lists the module that explains each mechanism.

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
