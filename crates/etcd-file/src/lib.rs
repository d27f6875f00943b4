#![doc = include_str!("../README.md")]
//!
//! # Databases
//!
//! etcd keeps its data in a file of [bbolt](https://github.com/etcd-io/bbolt): named buckets, each
//! a B+ tree of pages. [`Database`] reads the trees in order. It has one page of each level in
//! memory.
//!
//! A new database is written in one pass, also with one page of each level in memory. Its first
//! pages refer to the last ones. So a file is completed at its beginning, and what cannot go back,
//! such as a connection, needs a pass before that only measures ([`Layout`]).
//!
//! # The log
//!
//! etcd writes its database a few times a second, and its log at once. [`DataDirectory`] combines
//! both: the entries that the database lacks are returned as requests, for the caller to apply.
//! Only their places are in memory.
//!
//! # Damaged files
//!
//! bbolt has checksums for its two meta pages only. So the reader checks what it can without them:
//! each page has its own number, elements lie inside their page and do not overlap, and keys ascend
//! through the whole tree. It never reads more pages than the database has, so every walk ends.
//!
//! # Caveats
//!
//! - A flipped bit inside a value of a database remains unnoticed. A snapshot file has a checksum.
//! - Files that etcd wrote on a big-endian machine are not supported.
//! - A nested bucket, which etcd never creates, is an error.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod bolt;
mod directory;
mod error;
pub mod log;
mod schema;
mod snapshot;

pub use bolt::{Database, Layout, Record, Records, Writer};
pub use directory::DataDirectory;
pub use error::{Damage, EntryDamage, Error, LogDamage, RecordDamage};
pub use schema::*;
pub use snapshot::{SnapshotCheck, verify_snapshot};
