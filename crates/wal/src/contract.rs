//! Tests for your own log: does it keep what Raft needs to be safe?
//!
//! You may want to keep the log in a storage engine that you already have. Errors in such a log
//! stay hidden until the power fails. These tests check what a host promises with [`Persist`] and
//! [`Recovered`]. They cut the power at every change that the log makes to its disk, and keep
//! different parts of the unsynced data each time.
//!
//! # How to run the tests
//!
//! Implement [`LogStorage`] for an open log. Then:
//!
//! - If the log keeps its files on a [`Disk`](quorate_disk::Disk), implement [`OnDisk`], which
//!   creates and opens it, and use [`FaultyDisk`].
//! - Otherwise implement [`Medium`], with a simulated disk that loses unsynced writes when its
//!   power fails.
//!
//! ```
//! use std::path::Path;
//! use std::sync::Arc;
//!
//! use quorate_disk::Disk;
//! use quorate_raft::{Recovered, SnapshotMeta};
//! use quorate_wal::contract::{Case, FaultyDisk, OnDisk};
//! use quorate_wal::{Identity, Wal, WalConfig, WalError};
//!
//! struct Ours;
//!
//! /// Small segments, so that short scripts fill several, and thousands of scripts take seconds.
//! fn limits() -> WalConfig {
//!     WalConfig { segment_bytes: 1 << 16, prepare_bytes: 1 << 15, ..WalConfig::default() }
//! }
//!
//! impl OnDisk for Ours {
//!     type Log = Wal;
//!
//!     fn create(&self, disk: Arc<dyn Disk>, first: &SnapshotMeta) -> Result<Wal, WalError> {
//!         let identity = Identity { cluster: 1, member: 1, incarnation: 1 };
//!         Wal::create(disk, Path::new("log"), identity, first, limits())
//!     }
//!
//!     fn open(&self, disk: Arc<dyn Disk>) -> Result<Option<(Wal, Recovered)>, WalError> {
//!         if !Wal::exists(&*disk, Path::new("log"))? {
//!             return Ok(None);
//!         }
//!         Wal::open(disk, Path::new("log"), 1, 1, limits()).map(Some)
//!     }
//! }
//!
//! Case::AppendReplaces.check(|| FaultyDisk::new(Ours)).unwrap();
//! // For all cases: `contract::check_all(|| FaultyDisk::new(Ours)).unwrap();`
//! ```
//!
//! # The contract
//!
//! - When [`LogStorage::append`] returns, its writes are durable. Each [`Persist`] becomes durable
//!   wholly or not at all, and never before an earlier one.
//! - After a power failure, an unacknowledged write may be there or not. Whatever a start finds is
//!   durable, and every later start finds the same.
//! - Entries that were replaced, or that a start did not find, never return.
//! - A power failure may undo a compaction, but no other acknowledged change.
//!
//! # Caveats
//!
//! - The tests use no disks that are full, damage data, or report a sync that they did not make.
//! - The tests do not wait for background threads of the log, such as for compaction, and may miss
//!   their errors.

mod cases;
mod disk;
mod outage;
mod scripts;
mod state;

use std::fmt;

use quorate_raft::{Entry, LogIndex, Persist, Recovered, SnapshotMeta};

pub use disk::{FaultyDisk, OnDisk, Opened};

use crate::{Wal, WalError};

/// An open log. After an error the host writes nothing more, and stops.
pub trait LogStorage {
    /// Why an operation failed.
    type Error: fmt::Display;

    /// Writes these in order, each wholly or not at all. When it returns, all of them are durable.
    ///
    /// # Errors
    /// Any part may have been written.
    fn append(&mut self, writes: &[Persist]) -> Result<(), Self::Error>;

    /// Returns the entries from `from` to `to`, at least one, and stops after the entry that
    /// reaches `bytes_max`. If the log does not contain `from`, returns an error or nothing.
    ///
    /// # Errors
    /// The entries cannot be read.
    fn read(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, Self::Error>;

    /// Removes the entries up to and including `snapshot.last`, which is in the log. The removal
    /// need not be durable.
    ///
    /// # Errors
    /// Any part may have been written.
    fn compact(&mut self, snapshot: &SnapshotMeta) -> Result<(), Self::Error>;
}

/// The storage below one log, with its failures. A *change* is an operation that affects what the
/// storage keeps: a write, a sync, a new name.
pub trait Medium {
    /// The log.
    type Log: LogStorage;

    /// Creates a log that begins after `first`. There is none yet, except perhaps an unfinished
    /// one.
    ///
    /// # Errors
    /// The power failed.
    fn create(&self, first: &SnapshotMeta) -> Result<Self::Log, ErrorOf<Self>>;

    /// Opens the log. Returns `None` if its creation was never finished.
    ///
    /// # Errors
    /// The power failed.
    fn open(&self) -> Result<Option<(Self::Log, Recovered)>, ErrorOf<Self>>;

    /// The number of changes so far, by all logs that were ever open.
    fn changes(&self) -> u64;

    /// Cuts the power after this many more changes. The next one fails halfway: `crash` may keep
    /// any part of what it writes, but nothing of it is durable. From then on everything fails
    /// without effect, until `crash` or `kill`.
    fn cut_power_after(&self, changes: u64);

    /// Simulates a power failure, after which the power is back. `keep` decides for each unit that
    /// is not durable, such as a sector or a name, whether it is kept. Units are counted from 0 in
    /// the order in which they were written. Logs that are still open fail from now on, and change
    /// nothing.
    fn crash(&self, keep: &mut dyn FnMut(usize) -> bool);

    /// Simulates a restart of the process on a running system: nothing is lost, and nothing becomes
    /// durable. Logs that are still open fail from now on, and change nothing.
    fn kill(&self);
}

/// The error of a medium's log.
pub type ErrorOf<M> = <<M as Medium>::Log as LogStorage>::Error;

/// One part of the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Case {
    /// Acknowledged writes survive a power failure, and recovery describes them correctly.
    Acknowledged,
    /// Reads return the requested entries, within their limits, before and after a start.
    Reads,
    /// Term and vote are stored together: a term never returns with the vote of another.
    HardState,
    /// An append replaces all entries from its first index on.
    AppendReplaces,
    /// A snapshot begins the log again. It keeps the entries after it only if the log contained its
    /// last entry.
    Snapshots,
    /// A compaction removes the named entries and no others.
    Compaction,
    /// Entries of every kind are preserved: empty, large, configurations.
    Payloads,
    /// The log can hold thousands of entries, of many terms.
    ManyEntries,
    /// The log survives a power failure at every change, whatever part of the unsynced data is
    /// kept.
    PowerFailure,
    /// The log survives a kill at every change, and whatever the next start finds is durable.
    Kill,
    /// Recovery returns the same twice, even if it was interrupted.
    Recovery,
    /// The remains of an interrupted write after the end of the log never return.
    StaleTail,
}

impl Case {
    /// All cases, the simplest first.
    pub const ALL: &'static [Case] = &[
        Self::Acknowledged,
        Self::Reads,
        Self::HardState,
        Self::AppendReplaces,
        Self::Snapshots,
        Self::Compaction,
        Self::Payloads,
        Self::ManyEntries,
        Self::PowerFailure,
        Self::Kill,
        Self::Recovery,
        Self::StaleTail,
    ];

    /// Runs this case. `make` returns a new, empty medium.
    ///
    /// # Errors
    /// The log breaks the contract.
    pub fn check<M: Medium>(self, make: impl Fn() -> M) -> Result<(), Breach> {
        cases::run(self, &make).map_err(|evidence| Breach { case: self, evidence })
    }
}

/// Runs all cases, up to the first that fails. `make` returns a new, empty medium.
///
/// # Errors
/// The log breaks the contract.
pub fn check_all<M: Medium>(make: impl Fn() -> M) -> Result<(), Breach> {
    Case::ALL.iter().try_for_each(|case| case.check(&make))
}

/// A log breaks the contract.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{case:?}: {evidence}")]
#[non_exhaustive]
pub struct Breach {
    /// The case that failed.
    pub case: Case,
    /// What the log did.
    pub evidence: Evidence,
}

/// Describes what a log did wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence(String);

impl Evidence {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Adds what happened before.
    pub(crate) fn after(self, what: impl fmt::Display) -> Self {
        Self(format!("{what}: {}", self.0))
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl LogStorage for Wal {
    type Error = WalError;

    fn append(&mut self, writes: &[Persist]) -> Result<(), WalError> {
        Wal::append(self, writes)
    }

    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, WalError> {
        Wal::read(self, from, to, bytes_max)
    }

    fn compact(&mut self, snapshot: &SnapshotMeta) -> Result<(), WalError> {
        Wal::compact(self, snapshot)
    }
}
