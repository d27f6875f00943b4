//! The errors that a transaction reports.

use bytes::Bytes;
use quorate_range_mvcc::{KEY_BYTES_MAX, Refusal, VALUE_BYTES_MAX};
use quorate_range_placement::{NodeNumber, Timestamp, Unavailable};

/// Why an operation failed. A failed commit has no effect, unless its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The client should run the whole transaction again.
    #[error("could not serialize access: {0}")]
    Serialization(#[from] Conflict),
    /// This is the youngest transaction in a cycle of waits.
    #[error("deadlock detected while waiting for the key {}", .0.escape_ascii())]
    Deadlock(Bytes),
    /// The key was still locked when the permitted wait ended.
    #[error("could not obtain the lock on the key {}", .0.escape_ascii())]
    LockNotAvailable(Bytes),
    /// An inserted key already has a row.
    #[error("the key {} already exists", .0.escape_ascii())]
    Duplicate(Bytes),
    /// The snapshot or the start is before the horizon of collection.
    #[error("snapshot too old: its versions may have been collected")]
    TooOld,
    /// Commits can still appear below this timestamp.
    #[error("cannot read at the timestamp {0}, which is in the future")]
    FutureTimestamp(Timestamp),
    /// A transaction at a given timestamp tried to lock or write.
    #[error("cannot lock or write in a transaction that reads the past")]
    ReadOnly,
    /// A key begins with the byte 255.
    #[error("a key must not begin with the byte 255")]
    ReservedKey,
    /// The transaction exceeds a limit.
    #[error(transparent)]
    Limit(#[from] Limit),
    /// A range did not answer in time.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// A replica has no space for new values.
    #[error("the disk of node {0} is full")]
    DiskFull(NodeNumber),
    /// The commit may have succeeded, or may still succeed.
    #[error("the outcome of the commit is unknown: {0}")]
    UnknownOutcome(Box<Error>),
    /// A node's answer does not fit the request.
    #[error("a node sent an unexpected answer")]
    Protocol,
}

impl Error {
    /// The code that PostgreSQL's clients expect.
    pub fn sqlstate(&self) -> &'static str {
        match self {
            Self::Serialization(_) => "40001",
            Self::Deadlock(_) => "40P01",
            Self::LockNotAvailable(_) => "55P03",
            Self::Duplicate(_) => "23505",
            Self::TooOld => "72000",
            Self::FutureTimestamp(_) | Self::ReservedKey => "22023",
            Self::ReadOnly => "25006",
            Self::Limit(_) => "54000",
            Self::Unavailable(_) => "58000",
            Self::DiskFull(_) => "53100",
            Self::UnknownOutcome(_) => "40003",
            Self::Protocol => "XX000",
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::TooOld => Self::TooOld,
            Refusal::Banned => Conflict::Banned.into(),
            Refusal::LockLost(key) => Conflict::LockLost(key).into(),
            Refusal::WriteConflict(key) => Conflict::Write(key).into(),
            Refusal::ReadConflict(key) => Conflict::Read(key).into(),
            Refusal::Duplicate(key) => Self::Duplicate(key),
            Refusal::IntentTooLarge(_) => Limit::KeptValues.into(),
            // These lead to another attempt before they can get here.
            Refusal::OutsideRange
            | Refusal::OutOfOrder
            | Refusal::Blocked(_)
            | Refusal::ReadsUnchecked => Self::Protocol,
        }
    }
}

/// The cause of a serialization failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// A locked or written key has a version after the snapshot.
    #[error("another transaction has changed the key {}", .0.escape_ascii())]
    Write(Bytes),
    /// A key that was read has a version after the snapshot.
    #[error("the key {} has changed since it was read", .0.escape_ascii())]
    Read(Bytes),
    /// Another transaction took the key after a leader had failed.
    #[error("the lock on the key {} was lost in a failover", .0.escape_ascii())]
    LockLost(Bytes),
    /// Another node took the coordinator for dead, or the horizon passed the transaction.
    #[error("another node has aborted the transaction")]
    Aborted,
    /// Readers pushed every attempt to commit.
    #[error("readers have delayed the commit too often")]
    Pushed,
    /// The transaction's pass is banned.
    #[error("this node has lost contact with the cluster, and may have missed a change")]
    Banned,
}

/// An exceeded limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    /// The size of a key.
    #[error("a key has {0} bytes, but the limit is {KEY_BYTES_MAX}")]
    Key(usize),
    /// The size of a value.
    #[error("a value has {0} bytes, but the limit is {VALUE_BYTES_MAX}")]
    Value(usize),
    /// `Config::boundaries_max`.
    #[error("the transaction has too many open savepoints and cursors")]
    Boundaries,
    /// `Config::void_intervals_max`.
    #[error("the transaction has rolled back too many large statements")]
    Rollbacks,
    /// The size of an intent.
    #[error("savepoints and cursors keep too many values of one row")]
    KeptValues,
}
