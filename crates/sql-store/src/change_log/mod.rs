//! The order of a transaction's changes to published tables.
//!
//! Ranges keep only the net effect of a commit on each row. A replication slot needs each change, in
//! order. So a transaction also writes what the net effect lacks, into a *change log* beside the rows
//! of each published table. Every change has an *ordinal*, which rises within the transaction.
//!
//! | change | what the log gets |
//! |---|---|
//! | an insert | nothing: the number in the row's ID is its ordinal |
//! | an update or deletion of a committed version | its ordinal |
//! | an update or deletion of the transaction's own version | its ordinal, and that version |
//! | a truncation | its ordinal, and the storage that it has replaced |
//! | a truncation with RESTART IDENTITY | also a [marker](LogEntry::Restart), among the messages |
//! | a changed table joins or leaves a publication, or gets other terms, names or columns | a [`Regrouping`], among the messages |
//! | a rewrite | a [`Rewrite`], among the messages |
//!
//! The new values of a change are then the old ones of the row's next change, or else the committed
//! ones. For example, `INSERT (1); DELETE` commits no row, and logs one entry with the version `(1)`.
//! The reader derives both changes from that entry.
//!
//! Updates and deletions without an entry come before all others. That saves the entry of a
//! transaction's first change, and covers changes from before the publication, or from format level 1.

mod entry;
mod regrouping;
mod rewrite;
mod writer;

pub use entry::{LogEntry, LoggedChange, LoggedTruncation, MESSAGES, Regrouping, Rewrite};
pub use regrouping::CatalogBefore;
pub use rewrite::ChangedColumns;
pub use writer::Identities;
pub(crate) use writer::{ChangeLog, LogWriter, check_message_size};
