//! Snapshots: a state that one member sends in chunks, and another one receives.
//!
//! A snapshot is the content of a store after one batch. The first chunk announces the position and
//! the tallies; the others contain the rows of leases and records in order. The sender reads a
//! consistent view while later batches are written. The receiver builds a new file and index, which
//! are used only once the log says so.
//!
//! ```text
//! chunk    checksum u32, of all that follows | format u32 (2) | number u64, from 0
//!          | index u64 | term u64 | announcement u32 | kind u8 | 3 bytes of 0 | body
//!
//! kind 1   the announcement: cluster u64 | member u64
//!          | revision i64 | compact revision i64 | compacted before: main i64, sub u32 | digest u64
//!          | checkpoint min i64
//!          | records: count u64, bytes u64, sum u64
//!          | leases, likewise; not in format 1, which has none
//!          | system rows: count u32 | (number u64 | bytes u32 | content) ...
//!          | configuration, to the end
//! kind 2   records: (key, 12 bytes | bytes of the row u32 | row) ...
//! kind 3   the last records, perhaps none
//! kind 4   leases, before the first record: (id u64 | bytes of the row u32 | row) ...
//! kind 5   items, before the leases: (bytes of the name u32 | bytes of both u32 | name | row) ...
//! ```
//!
//! *Announcement* is the checksum of the announcement's body. It is in every chunk, so that chunks
//! of different snapshots cannot be mixed, even if two members made them at the same entry.

mod chunk;
mod reader;
mod writer;

pub use reader::{SnapshotChunk, SnapshotReader};
pub use writer::SnapshotWriter;
