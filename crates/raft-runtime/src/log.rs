//! The log as a member's threads use it.

use quorate_raft::{Entry, LogIndex, Persist, SnapshotMeta};
use quorate_wal::{Prepared, Wal, WalError, WalReader};
use thiserror::Error;

#[derive(Debug, Error)]
#[non_exhaustive]
pub enum LogError {
    #[error(transparent)]
    Wal(#[from] WalError),
    /// The log does not have the requested entries.
    #[error("entry {index} is missing from the log")]
    Missing {
        /// The first requested one.
        index: LogIndex,
    },
}

pub trait LogWriter: Send + 'static {
    /// Makes the whole batch durable before it returns. A log on disk also stores the commit index,
    /// even with an empty batch.
    ///
    /// # Errors
    /// The log failed. Nothing may be written after that.
    fn append(&mut self, batch: &[Persist], commit: LogIndex) -> Result<(), LogError>;

    /// The stored commit index, or 0.
    fn commit(&self) -> LogIndex {
        LogIndex(0)
    }

    /// Deletes the entries up to and including the snapshot's last one.
    ///
    /// # Errors
    /// As `append`.
    fn compact(&mut self, snapshot: &SnapshotMeta) -> Result<(), LogError>;

    /// Does a small part of the work that a later `append` would have to do. Called while no write
    /// waits.
    ///
    /// # Errors
    /// The work failed for now. The log still accepts writes.
    fn prepare(&mut self) -> Result<Prepared, LogError>;
}

/// Reads the log, beside its writer.
pub trait LogReader: Send + 'static {
    /// Reads the entries from `from` to `to`, both included. Stops after the entry that reaches
    /// `bytes_max`, but returns at least one.
    ///
    /// # Errors
    /// The entries are missing or cannot be read.
    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, LogError>;
}

impl LogWriter for Wal {
    fn append(&mut self, batch: &[Persist], commit: LogIndex) -> Result<(), LogError> {
        Ok(Self::append_with_commit(self, batch, commit)?)
    }

    fn commit(&self) -> LogIndex {
        Self::commit(self)
    }

    fn compact(&mut self, snapshot: &SnapshotMeta) -> Result<(), LogError> {
        Ok(Self::compact(self, snapshot)?)
    }

    fn prepare(&mut self) -> Result<Prepared, LogError> {
        Ok(Self::prepare(self)?)
    }
}

impl LogReader for WalReader {
    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        Ok(self.read_intact(from, to, bytes_max)?)
    }
}
