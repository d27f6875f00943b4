//! Locking and changing rows.

use std::sync::Arc;

use quorate_sql_schema::{Locking, RowLock, Table};

use super::Definition;
use crate::expr::{Expr, Var, Vars};

/// Locks the stored rows from which an input row was made, and loads their newest versions.
#[derive(Clone, Debug, Default)]
pub struct Lock {
    /// The tables.
    pub targets: Vec<LockTarget>,
    /// If a row has changed since the scan, these steps repeat what the input did with it. The
    /// rows of other tables stay as they were read.
    pub recheck: Vec<Recheck>,
}

/// One table of a [`Lock`].
#[derive(Clone, Debug)]
pub struct LockTarget {
    /// The table.
    pub table: Arc<Table>,
    /// The variables of its scan.
    pub vars: Vars,
    /// The mode.
    pub locking: Locking,
}

/// A step of [`Lock::recheck`].
#[derive(Clone, Debug)]
pub enum Recheck {
    /// Drops the row unless the condition holds.
    Require(Expr),
    /// Computes a value again.
    Define(Definition),
    /// An outer join: sets these variables to NULL unless the condition holds.
    NullUnless(Expr, Vec<Var>),
}

/// INSERT, UPDATE or DELETE.
#[derive(Clone, Debug)]
pub struct Change {
    /// The table.
    pub table: Arc<Table>,
    /// The name of its schema, for errors.
    pub schema: String,
    /// The row before the change, then its handle. All NULL for an inserted row.
    pub old: Vars,
    /// The row after the change, then a value that is not NULL. All NULL for a deleted row.
    pub new: Vars,
    /// Has no target for an INSERT, or if the scan has already locked its row.
    pub lock: Lock,
    /// What happens to each row.
    pub action: Action,
    /// The generated columns of the new row.
    pub generated: Vec<Definition>,
    /// One condition on the new row for each CHECK of the table.
    pub checks: Vec<Expr>,
    /// `None` yields no rows.
    pub returning: Option<Vec<Definition>>,
}

/// The kinds of [`Change`].
#[derive(Clone, Debug)]
pub enum Action {
    /// With a value for each column.
    Insert(Vec<Expr>, Option<OnConflict>),
    /// The new row starts as a copy of the old, and these definitions then apply in order.
    Update(Vec<Definition>),
    /// Removes the old row.
    Delete,
}

/// ON CONFLICT.
#[derive(Clone, Debug)]
pub struct OnConflict {
    /// Places among the table's indexes.
    pub arbiters: Vec<usize>,
    /// `None` for DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

/// DO UPDATE.
#[derive(Clone, Debug)]
pub struct ConflictUpdate {
    /// The row that could not be inserted.
    pub excluded: Vars,
    /// The lock on the existing row.
    pub mode: RowLock,
    /// Unless these hold, that row is only locked.
    pub filter: Vec<Expr>,
    /// As in [`Action::Update`].
    pub assignments: Vec<Definition>,
}
