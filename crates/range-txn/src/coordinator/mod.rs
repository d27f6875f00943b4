//! The side of the client's node: it buffers a transaction's writes, and drives its commit.

mod buffer;
mod cleanup;
mod commit;
mod deadlock;
mod read;
mod registry;
mod savepoint;
mod scan;
mod span_set;
mod transaction;
mod write;

pub(crate) use registry::Registry;
pub use savepoint::Savepoint;
pub use scan::{Cursor, ScanOptions};
pub use transaction::{Isolation, Transaction};
pub use write::{Existing, Locked, Wait};
