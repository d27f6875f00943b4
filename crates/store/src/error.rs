//! Errors of the store. Their texts name the file and, if there is one, the remedy, for an operator
//! whose member has stopped or does not start.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_codec::Malformed;
use quorate_disk::DiskError;
use quorate_kv::{LeaseId, LoadError, RecordId};

use crate::stripes;

/// Why a store could not be opened, read or written, or a snapshot not be received.
///
/// Cheap to clone, because [`Store::failure`](crate::Store::failure) returns the same error again.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum StoreError {
    /// The directory contains other files.
    #[error(
        "{} is not a store of quorate: it contains {found:?}; choose an empty directory, or the \
         data directory of this member",
        directory.display()
    )]
    ForeignDirectory { directory: PathBuf, found: String },
    /// The store, or the snapshot, belongs to another cluster.
    #[error(
        "{} belongs to cluster {found:016x}, not to {expected:016x}; use the data directory of \
         this member",
        file.display()
    )]
    ForeignCluster {
        /// The records file, also of a snapshot that is being received.
        file: PathBuf,
        expected: u64,
        found: u64,
    },
    /// The store belongs to another member of the cluster.
    #[error(
        "{} belongs to member {found:016x}, not to {expected:016x}; use the data directory of this \
         member",
        file.display()
    )]
    ForeignMember { file: PathBuf, expected: u64, found: u64 },
    /// A newer program wrote the store or the snapshot.
    #[error(
        "{} has format {found}, but this program supports formats up to {supported}; start a newer \
         version",
        file.display()
    )]
    NewerFormat { file: PathBuf, found: u32, supported: u32 },
    /// Another process has the store open.
    #[error("{} is in use by another process; stop that process first", directory.display())]
    InUse { directory: PathBuf },
    /// The store is ahead of the log: one of the two was lost, or restored from an older copy.
    #[error(
        "{} is at entry {index} of term {term}, which is not in the log (entries after {first} up \
         to {last}): the store does not match the log; restore both from the same copy",
        file.display()
    )]
    BeyondLog {
        /// The records file that fits best.
        file: PathBuf,
        index: u64,
        term: u64,
        /// The log begins after this entry.
        first: u64,
        last: u64,
    },
    /// The log no longer contains the entries that the store lacks.
    #[error(
        "{} is at entry {index}, but the log starts after entry {first}: the entries in between \
         are missing; restore the store and the log from the same copy",
        file.display()
    )]
    BehindLog {
        /// The records file that fits best, or the directory if there is none.
        file: PathBuf,
        /// The entry that the file reaches, or 0 if there is none.
        index: u64,
        /// The log begins after this entry.
        first: u64,
    },
    /// Written data is damaged.
    #[error(
        "{part} in {} {damage}",
        file.display()
    )]
    Corrupt { file: PathBuf, part: Part, damage: Damage },
    /// The store is an empty stand-in for a state that could not be loaded.
    #[error("{} has no usable state until its repair has ended", directory.display())]
    Unloaded { directory: PathBuf },
    /// The disk failed, or is full.
    #[error(transparent)]
    Disk(Arc<DiskError>),
    /// An earlier write failed. Nothing is written since.
    #[error("{} rejects writes because of an earlier failure: {cause}", file.display())]
    Stopped { file: PathBuf, cause: Arc<StoreError> },
    /// The key-value store rejects the stored data. A newer or defective program wrote it.
    #[error("{}: cannot build the index: {source}", file.display())]
    Index { file: PathBuf, source: LoadError },
    /// A chunk of a snapshot came in the wrong order.
    #[error("received snapshot chunk {found} instead of chunk {expected}")]
    ChunkOutOfOrder { expected: u64, found: u64 },
    /// A chunk belongs to another snapshot than the one being received, which reaches this entry.
    #[error(
        "received a chunk of another snapshot, of entry {index} of term {term}; restart the \
         transfer"
    )]
    ForeignChunk { index: u64, term: u64 },
    /// A chunk of a snapshot is damaged, or the chunks do not add up to the announced content.
    #[error("{part} of a snapshot {damage}; request it again")]
    DamagedSnapshot { part: Part, damage: Damage },
    /// A snapshot is already being received.
    #[error("{} is already being written", file.display())]
    SnapshotUnderWay { file: PathBuf },
    /// The state in use began with this snapshot, or it was received before and is neither
    /// installed nor discarded yet.
    #[error("{} is already in use", file.display())]
    SnapshotExists { file: PathBuf },
}

/// The damaged part of a file or snapshot. Pages, blocks and chunks are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Part {
    /// The whole file.
    File,
    /// A page of the records file.
    Page(u64),
    /// A record.
    Record(RecordId),
    /// The row with the store's position in the log.
    Position,
    /// A row of the host.
    System(u64),
    /// A lease.
    Lease(LeaseId),
    /// All leases: some are missing, or there are too many.
    Leases,
    /// All records from this one on: some are missing, or there are too many.
    RecordsAfter(RecordId),
    /// The header of a checkpoint.
    Header,
    /// A block of a checkpoint.
    Block(u64),
    /// The last block of a checkpoint.
    Footer,
    /// A chunk of a snapshot.
    Chunk(u64),
    /// All chunks together.
    Chunks,
    /// The items of the host.
    Items,
}

/// Called by the thread that finds damage. It must make the host call [`Mender::work`](crate::Mender::work), and may then
/// wait, for a limited time, until its argument returns true: the read can then continue.
pub type OnDamage = Box<dyn Fn(&dyn Fn() -> bool) + Send + Sync>;

/// What is wrong with a part.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// It has a wrong checksum.
    #[error("has a wrong checksum")]
    Checksum,
    /// It ends too early.
    #[error("is truncated")]
    Short,
    /// A field has an invalid value.
    #[error("has an invalid field")]
    Field,
    /// It is missing.
    #[error("is missing")]
    Missing,
    /// It is duplicated, or in the wrong place.
    #[error("is duplicated or misplaced")]
    Misplaced,
    /// The number of items is wrong.
    #[error("failed the count check: too few or too many items")]
    Count,
    /// The host has reported it as damaged or wrong.
    #[error("was found to be unusable before this start")]
    Reported,
    /// The storage engine found its structure damaged.
    #[error("is damaged: {0}")]
    Engine(Arc<redb::Error>),
    /// The storage engine panicked.
    #[error("is damaged: the storage engine stopped at {0:?}")]
    EnginePanicked(Arc<str>),
}

impl From<Malformed> for Damage {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Truncated { .. } => Self::Short,
            Malformed::NumberTooLong | Malformed::Trailing(_) => Self::Field,
        }
    }
}

impl StoreError {
    /// Whether the disk, or the quota, is full. The operator can solve this by freeing space.
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Disk(error) => matches!(**error, DiskError::NoSpace { .. }),
            Self::Stopped { cause, .. } => cause.is_no_space(),
            _ => false,
        }
    }

    /// Whether written data was damaged since.
    pub fn is_corrupt(&self) -> bool {
        match self {
            Self::Corrupt { .. } => true,
            Self::Stopped { cause, .. } => cause.is_corrupt(),
            _ => false,
        }
    }
}

impl From<DiskError> for StoreError {
    fn from(error: DiskError) -> Self {
        Self::Disk(Arc::new(error))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File => f.write_str("the file"),
            Self::Page(number) => write!(f, "page {number} at byte {}", stripes::place(*number)),
            Self::Record(id) => write!(f, "record {id}"),
            Self::Position => f.write_str("the position"),
            Self::System(number) => write!(f, "system row {number}"),
            Self::Lease(lease) => write!(f, "lease {:x}", lease.0),
            Self::Items => f.write_str("the items"),
            Self::Leases => f.write_str("the leases"),
            Self::RecordsAfter(id) => write!(f, "the records from {id} on"),
            Self::Header => f.write_str("the header"),
            Self::Block(number) => write!(f, "block {number}"),
            Self::Footer => f.write_str("the last block"),
            Self::Chunk(number) => write!(f, "chunk {number}"),
            Self::Chunks => f.write_str("the content"),
        }
    }
}
