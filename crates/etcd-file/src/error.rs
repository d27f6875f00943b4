//! Errors of the crate. Their texts have no path, because a database is read from any source: add
//! the file's name.

use std::io;
use std::path::{Path, PathBuf};

/// Why a file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum Error {
    /// The file could not be read.
    #[error("cannot read the file: {0}")]
    Read(#[source] io::Error),
    /// Neither of the two meta pages begins like one.
    #[error(
        "this is not a database of etcd (bbolt): choose the file `member/snap/db` or a snapshot, and \
         unpack it if it is compressed"
    )]
    NotADatabase,
    /// Both meta pages are damaged.
    #[error("both meta pages of the database are damaged: restore the file from a backup")]
    NoValidMeta,
    /// The database has another format than bbolt's version 2, which all versions of etcd 3 use.
    #[error("the database has bbolt's format {found}, but only format 2 is supported")]
    UnsupportedFormat { found: u32 },
    /// A valid meta page has values that bbolt does not write.
    #[error("the meta page of the database has {pages} pages of {page_size} bytes")]
    InvalidMeta { page_size: u32, pages: u64 },
    /// The end of the file is missing.
    #[error("the file is truncated: it has {found} bytes, but the database needs {needed}")]
    Truncated { found: u64, needed: u64 },
    /// A page is damaged.
    #[error("page {page} of the database is damaged: {damage}")]
    Page { page: u64, damage: Damage },
    /// The database has more buckets than any etcd creates.
    #[error("the database has more than {max} buckets: it does not belong to etcd")]
    TooManyBuckets { max: usize },
    /// The file could not be written.
    #[error("cannot write the file: {0}")]
    Write(#[source] io::Error),
    /// A new database has a key that is not greater than the one before it.
    #[error("the key {} is not greater than the one before it", key.escape_ascii())]
    KeyNotAscending { key: Vec<u8> },
    /// bbolt does not support keys of this length.
    #[error("a key has {bytes} bytes; the limit is {max}")]
    KeyTooLong { bytes: usize, max: usize },
    /// bbolt does not support values of this length.
    #[error("a value has {bytes} bytes; the limit is {max}")]
    ValueTooLong { bytes: usize, max: usize },
    /// A record of etcd is damaged, or has an unknown form.
    #[error("the record {} in the bucket `{bucket}` is damaged: {damage}", key.escape_ascii())]
    Record { bucket: &'static str, key: Vec<u8>, damage: RecordDamage },
    /// The buckets besides `key` and `lease` are too long to be read into memory.
    #[error("the buckets besides `key` and `lease` have more than {max} bytes")]
    TooMuchMetadata { max: usize },
    /// A snapshot file was damaged after it was written.
    #[error("the checksum of the snapshot is wrong: the file is damaged; use another snapshot")]
    ChecksumMismatch,
    /// A record of the log is damaged.
    #[error("the log is damaged at offset {offset}: {damage}")]
    Log { offset: u64, damage: LogDamage },
    /// An entry of the log is damaged, or unknown.
    #[error(
        "the log has an invalid entry at offset {offset}: {damage}. If etcd starts with it, stop \
         etcd with SIGTERM and try again"
    )]
    Entry { offset: u64, damage: EntryDamage },
    /// The directory has no segments of a log.
    #[error("there is no log of etcd: choose the directory that etcd had as --data-dir")]
    NoLog,
    /// A segment of the log was removed.
    #[error("the segment before {} is missing: restore the whole log", before.display())]
    MissingSegment { before: PathBuf },
    /// The log continues a snapshot that the database does not include.
    #[error(
        "the database ends at entry {database}, before the snapshot at entry {snapshot}: copy the \
         database and the log at the same time"
    )]
    DatabaseTooOld { database: u64, snapshot: u64 },
    /// The log does not continue the database.
    #[error(
        "the database ends at entry {after} and the log is committed up to {last}, but it has only \
         entries {first} to {end}: copy the database and the log at the same time"
    )]
    MissingEntries { after: u64, last: u64, first: u64, end: u64 },
    /// etcd has the database open.
    #[error("etcd is running on this data directory: stop it first")]
    InUse,
    /// A file of a data directory could not be read.
    #[error("{}: {error}", path.display())]
    File {
        path: PathBuf,
        #[source]
        error: Box<Error>,
    },
    /// The content of a new database was not the same as when its length was measured.
    #[error("the content changed while the database was written")]
    ContentChanged,
}

/// What is wrong with a page of a database.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum Damage {
    /// A reference leads to a page that does not exist.
    #[error("the database ends after {pages} pages")]
    OutOfRange { pages: u64 },
    /// The page contains the number of another one.
    #[error("it contains the number of page {found}")]
    WrongNumber { found: u64 },
    /// The page belongs to no tree.
    #[error("it is not part of a tree (flags {flags:#06x})")]
    NotInATree { flags: u16 },
    /// The page would take too much memory.
    #[error("with the pages above it, it has more than {max} bytes")]
    TooLarge { max: usize },
    /// An element, its key or its value continues after the end of the page.
    #[error("element {element} continues after the end of the page")]
    BeyondEnd { element: usize },
    /// The data of two elements share bytes.
    #[error("the data of element {element} overlaps that of the element before")]
    Overlapping { element: usize },
    /// The tree has more pages than the database, so it has some of them twice.
    #[error("its tree has pages that were read before")]
    ReadBefore,
    /// Keys do not ascend, because the page is damaged or part of the tree twice.
    #[error("the key of element {element} is not greater than the keys before it")]
    Unsorted { element: usize },
    /// The page is empty, which only the root of a tree can be.
    #[error("it has no elements")]
    Empty,
    /// The tree is deeper than bbolt builds it.
    #[error("the tree has more than {max} levels")]
    TooDeep { max: usize },
    /// A bucket is not where it should be, or a value is where a bucket should be.
    #[error("element {element} has the flags {flags:#x}")]
    WrongFlags { element: usize, flags: u32 },
    /// A bucket that is stored inside another page is no leaf.
    #[error("a bucket inside it refers to other pages")]
    InlineBranch,
    /// The value that describes a bucket is too short.
    #[error("element {element} does not describe a bucket")]
    InvalidBucket { element: usize },
}

/// What is wrong with a record of a database.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordDamage {
    /// The key has another form than etcd's keys.
    #[error("its key is not valid")]
    InvalidKey,
    /// The value has another form than etcd's values.
    #[error("its value is not valid")]
    InvalidValue,
    /// The record is not the expected protobuf message.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    /// The value is not the expected JSON.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

/// What is wrong with a record of the log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum LogDamage {
    /// The segment ends within the record.
    #[error(
        "the end of the segment is missing; if it was not copied, start and stop etcd once, which repairs it"
    )]
    Truncated,
    /// There are records after the end of the log, because the record was damaged, or because a
    /// power failure interrupted a write.
    #[error("records follow after a gap; start and stop etcd once, which repairs it")]
    Gap,
    /// The record is longer than any that etcd writes.
    #[error("a record has {bytes} bytes; the limit is {max}")]
    TooLong { bytes: u64, max: u64 },
    /// The record or one before it has changed.
    #[error("the checksum is wrong")]
    ChecksumMismatch,
    /// The record is not a protobuf message.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    /// A later etcd may have written the record.
    #[error("records of kind {kind} are unknown")]
    UnknownRecord { kind: i64 },
}

/// What is wrong with an entry of the log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "most fields' names say it all")]
pub enum EntryDamage {
    /// The entry was there when the log was opened.
    #[error("it has disappeared")]
    Missing,
    /// The entry is not the expected protobuf message.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    /// The context of a membership change is not the expected JSON.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A later etcd may have written the request.
    #[error("the request is of an unknown kind")]
    UnknownRequest,
    /// A later etcd may have written the entry.
    #[error("entries of kind {kind} are unknown")]
    UnknownEntry { kind: i32 },
    /// A later etcd may have written the change.
    #[error("membership changes of kind {kind} are unknown")]
    UnknownChange { kind: i32 },
}

impl Error {
    /// Adds the path of the file, unless the error has one.
    pub(crate) fn in_file(self, path: &Path) -> Self {
        match self {
            Self::File { .. } | Self::MissingSegment { .. } => self,
            error => Self::File { path: path.to_owned(), error: Box::new(error) },
        }
    }
}
