//! Errors of the log. Their texts name the file and the remedy, for an operator whose member does
//! not start.

use std::path::PathBuf;

use quorate_disk::DiskError;
use quorate_raft::{EntryId, GroupId, LogIndex};

use crate::decode::DecodeError;

/// Why a log could not be created, opened, written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum WalError {
    /// There is no log in the directory.
    #[error("{} contains no log; create the member first", directory.display())]
    NoLog { directory: PathBuf },
    /// A log was to be created where one exists.
    #[error(
        "{} already contains a log; open it, or choose an empty directory",
        directory.display()
    )]
    Exists { directory: PathBuf },
    /// The directory contains other files, such as those of etcd.
    #[error(
        "{} is not a log of quorate: it contains {found:?}; choose an empty directory, or the data \
         directory of this member",
        directory.display()
    )]
    ForeignDirectory { directory: PathBuf, found: String },
    /// The log belongs to another cluster.
    #[error(
        "{} belongs to cluster {found:016x}, not to {expected:016x}; use the data directory of \
         this member",
        file.display()
    )]
    ForeignCluster { file: PathBuf, expected: u64, found: u64 },
    /// The log belongs to another member of the cluster.
    #[error(
        "{} belongs to member {found:016x}, not to {expected:016x}; use the data directory of this \
         member",
        file.display()
    )]
    ForeignMember { file: PathBuf, expected: u64, found: u64 },
    /// The log was written by a newer program.
    #[error(
        "{} has format {found}, but this program supports formats up to {supported}; start a newer \
         version",
        file.display()
    )]
    NewerFormat { file: PathBuf, found: u32, supported: u32 },
    /// Another process has the log open.
    #[error("{} is in use by another process; stop that process first", directory.display())]
    InUse { directory: PathBuf },
    /// Acknowledged data is damaged. Nothing was changed.
    #[error(
        "{} is damaged at byte {offset}: {why}; nothing was changed",
        file.display()
    )]
    Corrupt { file: PathBuf, offset: u64, why: Damage },
    /// Damage hides the last entry, or the term and vote, so the log cannot be repaired.
    #[error(
        "the end of the log in {} is unreadable, so the member's vote and last entry are unknown",
        directory.display()
    )]
    EndUnknown { directory: PathBuf },
    /// The state that a log was to continue with contradicts what the log knows to be committed.
    #[error(
        "the log in {} and the state at entry {state} belong to different histories; restore both \
         from the same copy",
        directory.display()
    )]
    OtherHistory { directory: PathBuf, state: EntryId },
    /// The only member of a group has lost an entry that it may have acknowledged.
    #[error(
        "{cause}. No other member has that entry, so keep this directory: it may hold the last copy of \
         a write. Restore a backup, or give the write up with `quorate recover --data-dir DIR` (in a \
         program: `quorate::Recovery`)"
    )]
    LastCopyDamaged { cause: Box<WalError> },
    /// A record is longer than the configuration allows.
    #[error("a record of {bytes} bytes exceeds the limit of {bytes_max}")]
    RecordTooLarge {
        bytes: usize,
        /// `WalConfig::record_bytes_max`, or what the format can hold.
        bytes_max: usize,
    },
    /// The entries to append do not continue the log, whose entries are after `after` up to `last`.
    #[error(
        "cannot append entries from {first} on: the log contains the entries after {after} up to \
         {last}"
    )]
    NotContiguous {
        /// The first entry, or the first that breaks the sequence.
        first: EntryId,
        after: LogIndex,
        last: LogIndex,
    },
    /// The log was to be compacted up to an entry that it does not contain.
    #[error("cannot compact the log to entry {requested}: the log does not contain it")]
    NotInLog { requested: EntryId },
    /// The requested entry was compacted, or not yet written.
    #[error(
        "entry {index} is not in the log, which contains the entries after {after} up to {last}"
    )]
    OutOfRange { index: LogIndex, after: LogIndex, last: LogIndex },
    /// An earlier write failed, so the state of the disk is unknown. Open the log again.
    #[error("the log rejects writes because an earlier write failed; restart the member")]
    Poisoned,
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The log of a single group was opened as a log of many groups.
    #[error(
        "{} is the log of a single Raft group (format 1); use the data directory of this node",
        file.display()
    )]
    SingleGroupFormat { file: PathBuf },
    /// A write names a group that was never created, or was dropped.
    #[error("the log has no group {}", group.0)]
    UnknownGroup { group: GroupId },
}

impl WalError {
    /// The entry, if the error is that one is damaged.
    pub fn damaged_entry(&self) -> Option<EntryId> {
        match self {
            Self::Corrupt { why: Damage::Record { entry }, .. } => Some(*entry),
            _ => None,
        }
    }

    pub(crate) fn is_doubtful_end(&self) -> bool {
        matches!(self, Self::Corrupt { why: Damage::Incomplete, .. })
    }
}

/// Damage that was repaired from a second copy when the log was opened. Nothing is lost, but the
/// operator should know that the disk may be failing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields' names say it all")]
pub enum Repair {
    /// One of the two copies of a segment's header.
    #[error(
        "a copy of the header of {} was damaged at byte {offset} and has been restored from the \
         other copy: the disk may be failing",
        file.display()
    )]
    HeaderCopy { file: PathBuf, offset: u64 },
    /// One of the two directories of a batch, which hold the term and the vote.
    #[error(
        "a copy of term, vote and entry IDs in {} was damaged at byte {offset} and has been \
         restored from the other copy: the disk may be failing",
        file.display()
    )]
    DirectoryCopy { file: PathBuf, offset: u64 },
}

/// What is wrong with a segment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum Damage {
    /// Both copies of the segment's header are damaged.
    #[error("both copies of the segment's header are damaged")]
    Header,
    /// A copy of a header or directory is damaged. Opening the log restores it from the other copy.
    #[error("a copy of a header or directory is damaged")]
    Copy,
    /// The file is shorter than its header says.
    #[error("the file has {found} bytes instead of {expected}")]
    Shortened { expected: u64, found: u64 },
    /// The header names another segment or another incarnation.
    #[error("the file is another segment, copied or renamed")]
    Misplaced,
    /// Both directories of a batch are unreadable, and intact batches follow.
    #[error("an unreadable batch is followed by intact ones")]
    BatchLost,
    /// Both directories of the last batch arrived and were damaged since.
    #[error("both directories of the last batch are damaged")]
    Directories,
    /// A record has a wrong checksum.
    #[error("checksum mismatch in entry {entry}")]
    Record {
        /// For a base record, the last entry of the snapshot.
        entry: EntryId,
    },
    /// A record cannot be decoded, although its checksum is right.
    #[error("cannot decode entry {entry}: {source}")]
    Undecodable { entry: EntryId, source: DecodeError },
    /// A record does not continue the log, although its checksum is right.
    #[error("entry {entry} does not follow the entries before it")]
    Disorder { entry: EntryId },
    /// A batch does not follow the one before it.
    #[error("batch {found} does not follow the batch before it; expected batch {expected}")]
    OutOfSequence { expected: u64, found: u64 },
    /// The segment's checkpoint is missing, or contradicts the earlier segments.
    #[error("the segment's checkpoint is missing or contradicts the previous segments")]
    Checkpoint,
    /// The last batch lacks a sector. It may have been interrupted, or damaged since.
    #[error("the last batch is incomplete")]
    Incomplete,
    /// The last segment says that a later one was begun.
    #[error("the segment after it is missing")]
    LastSegmentMissing,
    /// The segments of entries that were not compacted are missing.
    #[error("the segments with entries {from} to {to} are missing")]
    SegmentMissing { from: LogIndex, to: LogIndex },
    /// A segment that the log still needs has no file.
    #[error("the file is missing")]
    FileMissing,
    /// A directory is malformed or contradicts the others, although its checksum is right.
    #[error("cannot decode the directory of a batch")]
    MalformedDirectory,
}
