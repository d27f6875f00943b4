//! The side of the client's node: it buffers a transaction's writes, and drives its commit.
//!
//! A transaction is a series of numbered *steps*, each a lock or a write on one key. A lock costs a
//! request to the key's leader. A write stays in the buffer until the commit, or until the buffer is
//! full and *spills*. Reads lay the buffer over the stored rows.
//!
//! | modules | subject |
//! |---|---|
//! | `transaction`, `buffer`, `savepoint` | the state, the steps, and rollbacks |
//! | `write`, `lock_all`, `lock_ahead` | locks and writes |
//! | `verify`, `deadlock` | lost locks, and cycles of waits |
//! | `read`, `scan` | reads; `fan_out`, `read_ahead` and `empty_ranges` make scans quicker |
//! | `commit` | the commit protocol; `reserve`, `contention` and `lone` are its special cases |
//! | `number` | the number that a transaction can put into its values |
//! | `registry`, `cleanup` | what other nodes learn, and what follows the outcome |

mod buffer;
mod cleanup;
mod commit;
mod contention;
mod deadlock;
mod empty_ranges;
mod fan_out;
mod load;
mod lock_ahead;
mod lock_all;
mod lone;
mod number;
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
pub(crate) use empty_ranges::EmptyHints;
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
