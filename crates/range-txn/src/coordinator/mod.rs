//! The side of the client's node: it buffers a transaction's writes, and drives its commit.

mod buffer;
mod cleanup;
mod commit;
mod contention;
mod deadlock;
mod fan_out;
mod load;
mod lock_ahead;
mod lock_all;
mod lone;
pub(crate) mod pace;
mod read;
mod read_ahead;
mod registry;
mod reserve;
mod row_sizes;
mod savepoint;
mod scan;
mod span_set;
mod transaction;
mod vantage;
mod verify;
mod write;

pub use deadlock::ExternalWait;
pub use lock_ahead::LikelyLocks;
pub use lock_all::{BusyKeys, Granted};
pub use lone::{LoneChange, LoneOutcome};
pub(crate) use registry::Registry;
pub(crate) use row_sizes::REWRITTEN_BYTES;
pub use savepoint::{Savepoint, Statement};
pub use scan::{Batch, Cursor, PageLimit, ScanOptions, Snapshot};
pub use transaction::{Allowance, Isolation, Transaction};
pub use vantage::Vantage;
pub use verify::Answers;
pub use write::{Existing, Locked, Purpose, Wait};
