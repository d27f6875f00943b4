//! What a reader asks for, and what it receives.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_schema::{Catalog, Message, Row, Table};
use quorate_sql_store::Identities;
use quorate_sql_types::Oid;

use crate::{SpilledValues, TypeChange};

/// Lists the followed tables under a catalog. The result must depend on nothing else. An OID that
/// names no table there is ignored. The rows of a partition count as those of its topmost listed ancestor.
pub type Selector = Box<dyn Fn(&Catalog) -> Vec<Oid> + Send + Sync>;

pub struct Options {
    pub start: Start,
    /// Its last position, which may lie in the future. Without one, the feed never ends.
    pub until: Option<Timestamp>,
    /// Milliseconds between two reports of its progress.
    pub progress_ms: u64,
    pub tables: Selector,
    /// How much it tells about each transaction.
    pub detail: Detail,
}

/// What a feed has of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// One change for each row at most.
    NetEffect,
    /// Each change and message in its order, as far as the transaction has logged them. It does that
    /// for published tables.
    ///
    /// A large value stays [unread](quorate_sql_types::Value::Unread) where a slot does not send it:
    /// in an old row outside the replica identity, and in a new row that has kept a value above 2 MiB.
    EachChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// It reports this position as its progress, and continues with the later commits.
    After(Timestamp),
    /// It first sends all rows at this position, as one transaction of inserts that may be empty.
    RowsAt(Timestamp),
}

/// A part of a feed. Within a transaction, the events of whole tables come first. Deletes, updates
/// and inserts follow in this order, which violates no unique index. With [`Detail::EachChange`], the
/// logged changes, truncations and messages come last, among the inserts.
#[derive(Clone, Debug)]
pub enum Event {
    /// A transaction with at least one event begins.
    Begin {
        /// Its commit timestamp.
        at: Timestamp,
        /// The catalog just after its commit. Its row counts may be older.
        catalog: Arc<Catalog>,
    },
    /// The following events have this catalog. A rewrite that deletes each row first returns to the
    /// former one. A change from before a rewrite, or before DDL on its table's publications, can have
    /// its own too.
    UseCatalog(Arc<Catalog>),
    /// The name or the columns of a table have changed, or the types of its columns.
    Alter {
        old: Arc<Table>,
        new: Arc<Table>,
        /// In the columns that it keeps.
        type_changes: Vec<TypeChange>,
    },
    /// A table has lost all rows. After a rewrite, they return as inserts.
    Truncate(Arc<Table>),
    /// Follows the tables of one TRUNCATE among the logged changes.
    EndOfTruncation(Identities),
    Drop(Arc<Table>),
    Row {
        /// The descriptor in the event's catalog. Both rows have its columns.
        table: Arc<Table>,
        /// `None` for an insert. If a slot's update comes from a rewrite, it repeats the new row.
        old: Option<Row>,
        /// `None` for a delete.
        new: Option<Row>,
        /// Present if their large values do not fit into memory together.
        spilled: Option<Arc<SpilledValues>>,
    },
    /// A message for the consumers of slots, in any database.
    Message(Message),
    /// The transaction is complete.
    Commit(Timestamp),
    /// A commit without other events has changed the catalog.
    Redefinition {
        /// Its commit timestamp.
        at: Timestamp,
        /// The catalog just after it.
        catalog: Arc<Catalog>,
    },
    /// All transactions up to this position are complete.
    Progress(Timestamp),
}
