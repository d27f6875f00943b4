//! The one path on which rows change: for INSERT, UPDATE, DELETE, COPY, MERGE and cascades.
//!
//! Each row passes these steps: its values, BEFORE or INSTEAD OF triggers, generated columns, policies, checks, the
//! storage's batch, the queue of AFTER triggers, the check options of views, and RETURNING.

use std::sync::Arc;

use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::tree::{Action, Change, Definition, Node, OnConflict, PolicyMoment};
use quorate_sql_schema::{Conflict, Operation, Row, RowChange, RowWrite, Table};
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use super::draw::draws_per_row;
use super::lock::Locker;
use super::trigger::{self, Triggers};
use super::{Cursor, Demand, Pull, constraint, policy};
use crate::run::Run;
use crate::{BufferPosition, RowBuffer};

/// Each row is written before the next is read.
pub(super) const ONE_ROW: Demand = Demand::Likely(1);

/// The rows of RETURNING. They wait until all changes are made.
#[derive(Default)]
struct Returned {
    rows: RowBuffer,
    position: BufferPosition,
}

/// The first pull: makes all changes.
pub(super) async fn apply(
    cursor: &mut Cursor,
    change: &Change,
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    if !change.triggers.is_empty() {
        Box::pin(trigger::begin_statement(change, run)).await?;
    }
    let mut writer = Writer { change, action: &change.action, cursor, holds_rows: false, count: 0 };
    let (input, draws) = (pull.input(), draws_per_row(&change.action));
    if !change.lock.targets.is_empty() {
        Box::pin(writer.write_locking(input, run)).await?;
    } else if let Action::Merge(merge) = &change.action {
        Box::pin(writer.merge(merge, input, run)).await?;
    } else if !draws.is_empty() {
        Box::pin(writer.write_drawing(input, &draws, run)).await?;
    } else {
        let mut cursor = Cursor::default();
        while run.pull(input, &mut cursor, Demand::All).await? {
            writer.write(run).await?;
        }
    }
    writer.flush(run).await?;
    if !change.triggers.is_empty() {
        Box::pin(trigger::end_statement(change, run)).await?;
    }
    if pull.node.id == run.plan.main.root.id {
        run.state.rows_affected += writer.count;
    }
    returned(cursor, change, run).await
}

pub(super) async fn returned(
    cursor: &mut Cursor,
    change: &Change,
    run: &mut Run<'_>,
) -> Result<bool> {
    let Some(columns) = &change.returning else { return Ok(false) };
    let Returned { rows, position } = cursor.state();
    let Some(row) = rows.next(position)? else { return Ok(false) };
    columns.iter().zip(row).for_each(|(column, value)| run.state.row.set(column.var, value));
    Ok(true)
}

/// How far a change may read ahead. A volatile routine in its input must see all earlier changes.
pub(super) fn lookahead(input: &Node, run: &Run<'_>) -> Demand {
    let may_call = || input.is_volatile() || !run.plan.common_tables.is_empty();
    if run.plan.calls_volatile_routines && may_call() { ONE_ROW } else { Demand::All }
}

pub(super) struct Writer<'a> {
    pub(super) change: &'a Change,
    /// That of the change, or of the current arm of its MERGE.
    pub(super) action: &'a Action,
    cursor: &'a mut Cursor,
    /// Whether it has added to the storage's batch since the last flush.
    holds_rows: bool,
    pub(super) count: u64,
}

impl Writer<'_> {
    async fn write_locking(&mut self, input: &Node, run: &mut Run<'_>) -> Result<()> {
        let (lock, mut locker) = (&self.change.lock, Locker::default());
        let demand = lookahead(input, run);
        while locker.lock_batch(lock, input, demand, run).await? {
            while locker.advance(lock, input, run).await? {
                if policy::first_violated(self.change, PolicyMoment::AtCursor, run).await?.is_some()
                {
                    continue;
                }
                let count = self.count;
                self.write(run).await?;
                if self.count == count {
                    locker.give_back(lock, run);
                }
            }
            // The storage must know these rows as changed, in case the next batch has them again.
            self.flush(run).await?;
        }
        Ok(())
    }

    /// Applies the action to the current row.
    pub(super) async fn write(&mut self, run: &mut Run<'_>) -> Result<()> {
        let write = match self.action {
            Action::Insert(values, on_conflict) => {
                let Some(row) = self.new_row(values, run).await? else { return Ok(()) };
                if let (Some(clause), Some(table)) = (on_conflict, self.change.table()) {
                    return Box::pin(self.upsert(table, row, clause, run)).await;
                }
                Some(RowWrite::Insert(row))
            }
            Action::Update(assignments) => self.update(assignments, run).await?,
            Action::Merge(_) => unreachable!("each row takes the action of an arm"),
            Action::Delete => {
                policy::enforce(self.change, PolicyMoment::Deleting, run).await?;
                let passes = self.passes_triggers(Operation::Delete, run).await?;
                passes.then(|| RowWrite::Delete(run.state.row.slice(self.change.old).to_vec()))
            }
        };
        let Some(write) = write else { return Ok(()) };
        if self.hold(write, run).await? {
            self.flush(run).await?;
        }
        self.report(run).await
    }

    async fn passes_triggers(&self, operation: Operation, run: &mut Run<'_>) -> Result<bool> {
        match Triggers::of(self.change, operation) {
            Some(triggers) => Box::pin(triggers.before_row(run)).await,
            None => Ok(true),
        }
    }

    /// The row to insert, unless a trigger skips it.
    async fn new_row(&self, values: &[Expr], run: &mut Run<'_>) -> Result<Option<Row>> {
        let change = self.change;
        let mut row = run.values(values).await?;
        let may_change = !change.generated.is_empty() || !change.triggers.is_empty();
        if may_change
            || change.returning.is_some()
            || !change.checks.is_empty()
            || !change.view_checks.is_empty()
            || !change.policy_checks.is_empty()
        {
            run.state.row.load(change.new, row.iter().cloned().chain([true.into()]));
        }
        if may_change {
            if !self.passes_triggers(Operation::Insert, run).await? {
                return Ok(None);
            }
            run.define(&change.generated).await?;
            row.clone_from_slice(&run.state.row.slice(change.new)[..values.len()]);
        }
        policy::enforce(change, PolicyMoment::Inserted, run).await?;
        constraint::check(change, &row, run).await.map(|()| Some(row))
    }

    /// The update of the old row, unless a trigger skips it.
    async fn update(
        &self,
        assignments: &[Definition],
        run: &mut Run<'_>,
    ) -> Result<Option<RowWrite>> {
        policy::enforce(self.change, PolicyMoment::Updating, run).await?;
        let old = run.state.row.slice(self.change.old).to_vec();
        run.state.row.slice(self.change.new).clone_from_slice(&old);
        run.define(assignments).await?;
        if !self.passes_triggers(Operation::Update, run).await? {
            return Ok(None);
        }
        run.define(&self.change.generated).await?;
        policy::enforce(self.change, PolicyMoment::Updated, run).await?;
        let new = run.state.row.slice(self.change.new).to_vec();
        constraint::check(self.change, &new, run).await?;
        Ok(Some(RowWrite::Update(RowChange { old, new })))
    }

    /// Adds a change to the storage's batch, and returns whether that is full.
    async fn hold(&mut self, write: RowWrite, run: &mut Run<'_>) -> Result<bool> {
        // The triggers of a view have made the change themselves.
        let Some(table) = self.change.table() else { return Ok(false) };
        let triggers = Triggers::of(self.change, write.operation());
        let needs_handle = run.plan.reads_system_columns && write.operation() != Operation::Delete;
        let is_full = run.storage.hold(table, write)?;
        if needs_handle {
            run.state.row.set(self.change.new.last(), run.storage.held_handle()?);
        }
        self.holds_rows = true;
        if let Some(triggers) = triggers {
            Box::pin(triggers.after_row(run)).await?;
        }
        Ok(is_full)
    }

    async fn upsert(
        &mut self,
        table: &Arc<Table>,
        row: Row,
        clause: &OnConflict,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let old = self.change.old;
        let mode = clause.update.as_ref().map(|update| update.mode);
        let conflict = run.storage.find_conflict(table, &row, &clause.arbiters, mode).await?;
        let write = match (conflict, &clause.update) {
            (Conflict::None, _) => {
                run.state.row.slice(old).fill(Value::Null);
                Some(RowWrite::Insert(row))
            }
            (Conflict::Found, _) | (_, None) => None,
            (Conflict::Locked(existing), Some(update)) => {
                run.state.row.load(old, existing);
                run.state.row.load(update.excluded, row);
                policy::enforce(self.change, PolicyMoment::Conflicting, run).await?;
                if !run.holds(&update.filter).await? {
                    return Ok(());
                }
                self.update(&update.assignments, run).await?
            }
            (Conflict::ChangedByStatement, Some(_)) => {
                let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
                    "Ensure that no rows proposed for insertion within the same command have \
                     duplicate constrained values.",
                ));
            }
        };
        let Some(write) = write else { return Ok(()) };
        self.hold(write, run).await?;
        // The next search must find this row.
        self.flush(run).await?;
        self.report(run).await
    }

    /// Counts the current row, and computes its RETURNING.
    async fn report(&mut self, run: &mut Run<'_>) -> Result<()> {
        if !self.change.view_checks.is_empty() && !matches!(self.action, Action::Delete) {
            Box::pin(constraint::check_views(self.change, run)).await?;
        }
        self.count += 1;
        let Some(columns) = &self.change.returning else { return Ok(()) };
        if let Action::Merge(merge) = &self.change.action {
            self.set_outcome(merge, run);
        }
        run.define(columns).await?;
        let row = columns.iter().map(|column| run.state.row.0[column.var.0].clone()).collect();
        self.cursor.state::<Returned>().rows.add(row, run)
    }

    pub(super) async fn flush(&mut self, run: &mut Run<'_>) -> Result<()> {
        if std::mem::take(&mut self.holds_rows) { run.storage.flush().await } else { Ok(()) }
    }
}
