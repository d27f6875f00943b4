#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! A host drives a [`StoredKv`] on one thread:
//!
//! - After [`StoredKv::open`], apply the entries of the log after the store's position, in order,
//!   each once.
//! - Flush only entries that are durable in the log. Otherwise the store could be ahead of it after
//!   a crash, and does not open.
//! - All work that waits for the disk is a [`StoreJob`]. Run the jobs one at a time on another
//!   thread, in the order in which you got them, and return each [`StoreDone`]:
//!
//! ```text
//!   applier                                  store thread
//!   take_flush(position, rows) -- StoreJob --> run: one batch, durable
//!   background() ---------------- StoreJob --> run: a slice of a checkpoint
//!   done(StoreDone) <----------- StoreDone --- ...
//! ```
//!
//! - If a command or a job fails, stop the member. The next start continues from the durable state.
//!
//! # Design
//!
//! `quorate-kv` keeps its index and recent records in memory. This crate keeps all records on disk,
//! and combines the two.
//!
//! # Files
//!
//! A *state* is one file of rows: records in the order of their revisions, leases, the host's rows,
//! and the position in the log that they reach ([`Position`]). Rows are written in atomic batches,
//! so after a crash the state is as of some entry of the log, and the log has the rest. No command
//! waits for a batch.
//!
//! A *checkpoint* of the index is a separate file. A start reads it and only the later records.
//! Without a usable checkpoint, a start reads every record, which is slower but has the same
//! result.
//!
//! # Starting
//!
//! A store must fit its log: its position must be an entry of the log, or the entry after which the
//! log begins. This also decides between several states. So a received snapshot replaces a state at
//! the moment when the log records it:
//!
//! ```text
//!   received -> synced, given its name -> in the log -> swapped in memory -> old one removed
//!   `--- a start finds the old state --'`---- a start finds the new one ---------------'
//! ```
//!
//! # Verification
//!
//! Blocks of the file, rows, checkpoints and chunks of snapshots have checksums that also cover
//! their identity and place. Records and leases are counted, to find missing ones. So damage causes
//! an error ([`StoreError::Corrupt`]), never a wrong answer.
//!
//! A store from [`StoredKv::open_mending`] stays in use despite damage. Its [`Mender`] gets the
//! unreadable records from peers, and rebuilds the file.
//!
//! After a failed write nothing more is written. The next start finds out what the file contains.
//!
//! # Caveats
//!
//! - Space freed by compaction is reused, but only a [`Defragmentation`] gives it back to the disk.
//!   `docs/internals/data-directory.md` says how much larger than its content it can be.
//! - While a snapshot is read, space that compaction frees is not reused.
//! - A [`Mender`] rebuilds a damaged file beside the old one, so the disk needs room for both.
//! - A received snapshot has no checkpoint. The first one begins at once, but a start before its
//!   end reads every record.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod checkpoint;
mod checksum;
mod config;
mod defragmentation;
mod directory;
mod engine;
mod error;
mod export;
#[cfg(test)]
mod fuzz;
mod import;
mod items;
mod jobs;
mod lease;
mod load;
mod loan;
mod mender;
mod position;
mod rebuild;
mod record;
mod sequence;
mod snapshot;
mod start;
mod store;
mod stored_kv;
mod stripes;
mod tally;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use config::StoreConfig;
pub use defragmentation::{Defragmentation, DefragmentationError};
pub use error::{Damage, OnDamage, Part, StoreError};
pub use export::{Export, ExportedRecords};
pub use import::Import;
pub use items::Item;
pub use jobs::{StoreDone, StoreJob};
pub use mender::{Mended, Mender};
pub use position::{FORMAT_VERSION, Identity, Position};
pub use snapshot::{SnapshotChunk, SnapshotReader, SnapshotWriter};
pub use start::{LogExtent, LostEnd};
pub use store::Store;
pub use stored_kv::{Background, Home, MendingStart, Opened, StagedKv, StoredKv, Trust};

/// Locks a mutex. A panic elsewhere leaves its value consistent, because each change here is one
/// step.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
