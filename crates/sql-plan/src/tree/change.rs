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

/// INSERT, UPDATE, DELETE or MERGE.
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
    /// Has no target for INSERT and MERGE, or if the scan has already locked its row.
    pub lock: Lock,
    /// What happens to each row.
    pub action: Action,
    /// The generated columns of the new row.
    pub generated: Vec<Definition>,
    /// One condition on the new row for each CHECK of the table.
    pub checks: Vec<Expr>,
    /// The views in which the new row must appear.
    pub view_checks: Vec<ViewCheck>,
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
    /// Chooses one of the others for each row.
    Merge(Box<Merge>),
}

impl Action {
    /// Such as `Insert`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Insert(..) => "Insert",
            Self::Update(_) => "Update",
            Self::Delete => "Delete",
            Self::Merge(_) => "Merge",
        }
    }
}

/// WITH CHECK OPTION.
#[derive(Clone, Debug)]
pub struct ViewCheck {
    /// The name of the view.
    pub view: String,
    /// Its WHERE, on the new row.
    pub conditions: Vec<Expr>,
}

/// MERGE. Its input joins the source with the old rows.
#[derive(Clone, Debug)]
pub struct Merge {
    /// That of the old row, or NULL without one.
    pub handle: Expr,
    /// NULL without a row of the source.
    pub source: Expr,
    /// The conditions of the join, for a row that has changed during the wait for its lock.
    pub conditions: Vec<Expr>,
    /// Those of the views, for the same purpose.
    pub visible: Vec<Expr>,
    /// The arms for a pair of rows.
    pub matched: Vec<MergeArm>,
    /// The arms for a row of the source without a match.
    pub only_source: Vec<MergeArm>,
    /// The arms for an old row without a match.
    pub only_target: Vec<MergeArm>,
    /// For RETURNING: the new row or the deleted one, and then the name of the action.
    pub outcome: Vars,
}

/// One WHEN of a [`Merge`].
#[derive(Clone, Debug)]
pub struct MergeArm {
    /// A row takes the first arm whose conditions hold.
    pub conditions: Vec<Expr>,
    /// `None` does nothing.
    pub action: Option<Action>,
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
