//! The modes of locks.

use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use crate::{ColumnId, Privileges};

/// PostgreSQL's table locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TableLock {
    /// SELECT.
    AccessShare,
    /// SELECT with a locking clause.
    RowShare,
    /// INSERT, UPDATE and DELETE.
    RowExclusive,
    /// Excludes changes of the schema, and itself.
    ShareUpdateExclusive,
    /// Excludes writers: CREATE INDEX.
    Share,
    /// Excludes writers, and itself.
    ShareRowExclusive,
    /// Admits only plain readers.
    Exclusive,
    /// Excludes everything: DROP, TRUNCATE and ALTER TABLE.
    AccessExclusive,
}

impl TableLock {
    /// Whether two transactions cannot hold these modes together.
    pub fn conflicts_with(self, other: Self) -> bool {
        match self {
            Self::AccessShare => other == Self::AccessExclusive,
            Self::RowShare => other >= Self::Exclusive,
            Self::RowExclusive => other >= Self::Share,
            Self::ShareUpdateExclusive => other >= Self::ShareUpdateExclusive,
            Self::Share => other >= Self::RowExclusive && other != Self::Share,
            Self::ShareRowExclusive => other >= Self::RowExclusive,
            Self::Exclusive => other >= Self::RowShare,
            Self::AccessExclusive => true,
        }
    }

    /// Whether queries take this mode. Such modes never conflict with each other.
    pub fn is_weak(self) -> bool {
        self <= Self::RowExclusive
    }
}

/// A table, view, virtual table or sequence that a plan reads or changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelationUse {
    pub oid: Oid,
    /// The lock that the statement needs.
    pub mode: TableLock,
    /// The owner of the view that names the relation. That role's rights count, not the user's.
    pub view_owner: Option<Oid>,
    /// The statement needs all of these.
    pub privileges: Privileges,
    /// Grants on these columns suffice. For a privilege without an entry, any column does.
    pub columns: Vec<ColumnUse>,
    /// Whether a policy for SELECT calls a function that reads the catalog, such as `pg_has_role`.
    pub policy_reads_catalog: bool,
    /// Whether it is a view with its owner's rights, whose rows can depend on who reads them.
    pub view_asks_session: bool,
}

impl RelationUse {
    /// A use by the statement itself, of no particular column.
    pub fn new(oid: Oid, mode: TableLock, privileges: Privileges) -> Self {
        Self {
            oid,
            mode,
            view_owner: None,
            privileges,
            columns: Vec::new(),
            policy_reads_catalog: false,
            view_asks_session: false,
        }
    }
}

/// A privilege that a statement needs on one column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ColumnUse {
    pub id: ColumnId,
    /// SELECT, INSERT or UPDATE.
    pub privilege: Privileges,
}

/// PostgreSQL's row locks, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowLock {
    KeyShare,
    Share,
    /// FOR NO KEY UPDATE, and UPDATE. The storage upgrades it if a unique key changes.
    NoKeyUpdate,
    /// FOR UPDATE, and DELETE.
    Update,
}

/// What to do at a conflicting lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// Wait, up to the lock timeout.
    #[default]
    Block,
    /// Leave the row out.
    SkipLocked,
    /// Fail with 55P03.
    NoWait,
}

/// The name that an application gives to a lock. The two forms never conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AdvisoryKey {
    /// A `bigint`.
    One(i64),
    /// Two `integer`s.
    Two(i32, i32),
}

/// A lock that only its applications give a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AdvisoryLock {
    /// Each database has its own keys.
    pub database: Oid,
    /// Its name.
    pub key: AdvisoryKey,
    /// `Share` or `Exclusive`.
    pub mode: TableLock,
}

/// How long an advisory lock lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tenure {
    /// Until the session unlocks it, or ends.
    Session,
    /// Until the transaction ends, or rolls back to an earlier savepoint.
    Transaction,
}

/// One of the functions `pg_advisory_…`.
#[derive(Clone, Copy, Debug)]
pub enum AdvisoryCall {
    /// Takes a lock, or counts it once more.
    Lock(AdvisoryLock, Tenure, Wait),
    /// Undoes one `Lock` with the tenure `Session`.
    Unlock(AdvisoryLock),
}
