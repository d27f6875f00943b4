//! Locking and changing rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_schema::{
    Locking, Operation, Relation, RowLock, Table, Transition, Trigger, TriggerLevel, TriggerTiming,
};

use super::{Definition, Partitioning, PolicyCheck};
use crate::expr::{Expr, Var, Vars};

/// Locks the stored rows from which an input row was made, and loads their newest versions.
#[derive(Clone, Debug, Default)]
pub struct Lock {
    pub targets: Vec<LockTarget>,
    /// If a row has changed since the scan, these steps repeat what the input did with it. The
    /// rows of other tables stay as they were read.
    pub recheck: Vec<Recheck>,
}

#[derive(Clone, Debug)]
pub struct LockTarget {
    pub table: Arc<Table>,
    /// The variables of its scan.
    pub vars: Vars,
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
    /// A table, or a view whose INSTEAD OF triggers make the changes.
    pub relation: Relation,
    /// The name of its schema, for errors.
    pub schema: String,
    /// The row before the change, then its handle. All NULL for an inserted row.
    pub old: Vars,
    /// The row after the change, then a value that is not NULL. All NULL for a deleted row.
    pub new: Vars,
    /// Has no target for INSERT, MERGE and views, or if the input has already locked its rows.
    pub lock: Lock,
    pub action: Action,
    /// The generated columns of the new row.
    pub generated: Vec<Definition>,
    /// One condition on the new row for each CHECK of the table.
    pub checks: Vec<Expr>,
    /// The places of the unique and exclusion keys that call routines. The session's settings must not
    /// change such a key of the new row.
    pub routine_keys: Vec<usize>,
    /// The views in which the new row must appear.
    pub view_checks: Vec<ViewCheck>,
    /// Row security, in the order of testing.
    pub policy_checks: Vec<PolicyCheck>,
    /// `None` yields no rows.
    pub returning: Option<Vec<Definition>>,
    /// For each of its operations that has triggers, in the order of [`Action::operations`].
    pub triggers: Vec<OperationTriggers>,
    /// False for a cascade, whose user may have no right to read the row that violates a constraint.
    pub shows_failing_row: bool,
    /// The way of its rows through a tree of partitions.
    pub partitioning: Partitioning,
}

impl Change {
    /// `None` for a view.
    pub fn table(&self) -> Option<&Arc<Table>> {
        if let Relation::Table(table) = &self.relation { Some(table) } else { None }
    }

    /// Whether its table is partitioned, or a partition.
    pub fn has_partitions(&self) -> bool {
        self.partitioning.routing.is_some() || !self.partitioning.bounds.is_empty()
    }

    /// The triggers of one kind in one of its groups, in the order of firing.
    pub fn fired<'a>(
        &'a self,
        group: &'a OperationTriggers,
        timing: TriggerTiming,
        level: TriggerLevel,
    ) -> impl Iterator<Item = (&'a Trigger, &'a PlannedTrigger)> + Send {
        group.triggers.iter().filter_map(move |planned| {
            let trigger = &self.relation.triggers()[planned.place];
            (trigger.timing == timing && trigger.level == level).then_some((trigger, planned))
        })
    }

    /// Whether any of its operations has such a trigger.
    pub fn fires(&self, timing: TriggerTiming, level: TriggerLevel) -> bool {
        self.triggers.iter().any(|group| self.fired(group, timing, level).next().is_some())
    }
}

/// The triggers of a [`Change`] for one operation.
#[derive(Clone, Debug)]
pub struct OperationTriggers {
    pub operation: Operation,
    /// They have passed the test of UPDATE OF. Each run decides whether they are enabled.
    pub triggers: Vec<PlannedTrigger>,
    /// Whether a trigger has an OLD TABLE.
    pub keeps_old_rows: bool,
    /// Whether a trigger has a NEW TABLE.
    pub keeps_new_rows: bool,
}

impl OperationTriggers {
    /// Without a trigger.
    pub fn new(operation: Operation) -> Self {
        Self { operation, triggers: Vec::new(), keeps_old_rows: false, keeps_new_rows: false }
    }
}

/// A trigger that a [`Change`] may fire.
#[derive(Clone, Debug)]
pub struct PlannedTrigger {
    /// Its place among the relation's triggers.
    pub place: usize,
    /// WHEN, on the old and the new row.
    pub condition: Option<Expr>,
}

/// Reads a transition table of the running trigger.
#[derive(Clone, Debug)]
pub struct TransitionScan {
    /// The trigger's table.
    pub table: Arc<Table>,
    /// The name after REFERENCING.
    pub name: String,
    pub side: Transition,
    /// Its columns.
    pub vars: Vars,
}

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
    /// The actions of the arms of a MERGE, or else the action itself.
    pub fn leaves(&self) -> Vec<&Self> {
        let Self::Merge(merge) = self else { return vec![self] };
        let arms = merge.matched.iter().chain(&merge.only_source).chain(&merge.only_target);
        arms.flat_map(|arm| &arm.action).collect()
    }

    /// The SET list of UPDATE or ON CONFLICT.
    pub fn assignments(&self) -> &[Definition] {
        match self {
            Self::Update(assignments) => assignments,
            Self::Insert(_, Some(OnConflict { update: Some(update), .. })) => &update.assignments,
            _ => &[],
        }
    }

    /// What it can do to a row: INSERT, UPDATE and DELETE, in this order.
    pub fn operations(&self) -> BTreeSet<Operation> {
        match self {
            Self::Insert(_, Some(OnConflict { update: Some(_), .. })) => {
                [Operation::Insert, Operation::Update].into()
            }
            Self::Insert(..) => [Operation::Insert].into(),
            Self::Update(_) => [Operation::Update].into(),
            Self::Delete => [Operation::Delete].into(),
            Self::Merge(_) => self.leaves().into_iter().flat_map(Self::operations).collect(),
        }
    }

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
    /// For RETURNING: the new row or the deleted one.
    pub outcome: Vars,
    /// For RETURNING: the name of the action.
    pub action_name: Var,
}

/// One WHEN of a [`Merge`].
#[derive(Clone, Debug)]
pub struct MergeArm {
    /// A row takes the first arm whose conditions hold.
    pub conditions: Vec<Expr>,
    /// `None` does nothing.
    pub action: Option<Action>,
}

#[derive(Clone, Debug)]
pub struct OnConflict {
    /// Places among the table's indexes.
    pub arbiters: Vec<usize>,
    /// The clause names no key, so the further keys of a partition count too.
    pub is_for_any_key: bool,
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
