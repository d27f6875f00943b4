//! The plan of one transaction.

use bytes::Bytes;
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Existing, Filter, Isolation, LockMode, ScanOptions, Wait};

use crate::world::Micros;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Put,
    Insert,
    Delete,
}

/// A call of `Transaction`. The session chooses the values, so that each is unique.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Get(Bytes),
    GetLatest(Bytes),
    /// With ascending keys.
    GetMany(Vec<Bytes>),
    Scan(Span, ScanOptions),
    OpenCursor(Span, ScanOptions),
    DrainCursor,
    Lock(Bytes, LockMode, Wait),
    LockForWrite(Bytes, LockMode),
    LockMatching(Bytes, LockMode, Filter),
    Write(Write, Bytes),
    WriteBlind(Write, Bytes),
    WriteSorted(Vec<Bytes>, Existing),
    Flush,
    BeginStatement,
    EndStatement,
    RollbackStatement,
    Savepoint,
    Release,
    RollbackToSavepoint,
    Think(Micros),
    /// Ends the transaction. Without this step, it commits at the end of the script.
    Rollback,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Script {
    pub(crate) isolation: Isolation,
    /// Makes it a transaction that reads the past.
    pub(crate) at: Option<Timestamp>,
    /// Makes it a stale read with this bound.
    pub(crate) staleness_ms: Option<u64>,
    pub(crate) steps: Vec<Step>,
    pub(crate) lock_timeout_ms: Option<u64>,
    /// The client drops every call that takes longer.
    pub(crate) patience: Option<Micros>,
    /// The client continues after this many failed steps.
    pub(crate) failures_max: usize,
}

impl Script {
    pub(crate) fn new(isolation: Isolation, steps: impl IntoIterator<Item = Step>) -> Self {
        Self { isolation, steps: steps.into_iter().collect(), ..Self::default() }
    }

    /// Writes these keys blindly.
    pub(crate) fn put(keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Self {
        let steps = keys.into_iter().map(|key| Step::WriteBlind(Write::Put, key.into()));
        Self::new(Isolation::ReadCommitted, steps)
    }
}
