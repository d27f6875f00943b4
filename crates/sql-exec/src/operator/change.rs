//! INSERT, UPDATE and DELETE.

use std::collections::BTreeMap;

use quorate_sql_functions::{Effect, FunctionKind};
use quorate_sql_plan::expr::Op;
use quorate_sql_plan::tree::{Action, Change, Definition, Node, OnConflict};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{Conflict, Row, RowChange};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use super::batch::Batch;
use super::lock::Locker;
use super::{Cursor, Demand, Pull, constraint};
use crate::run::Run;
use crate::{BATCH_ROWS_MAX, BufferPosition, RowBuffer};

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
    let mut writer = Writer {
        change,
        action: &change.action,
        cursor,
        rows: Vec::new(),
        updates: Vec::new(),
        memory: Reservation::default(),
        count: 0,
    };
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

/// What each inserted row is certain to draw from one sequence.
#[derive(Default)]
struct Draw {
    count: usize,
    /// Only identity columns need no right on the sequence.
    calls_nextval: bool,
}

fn draws_per_row(action: &Action) -> BTreeMap<Oid, Draw> {
    let mut draws = BTreeMap::<Oid, Draw>::new();
    let Action::Insert(values, _) = action else { return draws };
    for mut value in values {
        while let Op::Cast(_) | Op::Fit(..) = value.op {
            value = &value.args[0];
        }
        let sequence = match &value.op {
            Op::Identity(sequence) => Some(*sequence),
            Op::Call(function) if function.kind() == FunctionKind::Effect(Effect::NextVal) => {
                value.args[0].as_constant().and_then(Value::as_oid)
            }
            _ => None,
        };
        if let Some(draw) = sequence.map(|oid| draws.entry(oid).or_default()) {
            draw.count += 1;
            draw.calls_nextval |= matches!(value.op, Op::Call(_));
        }
    }
    draws
}

pub(super) struct Writer<'a> {
    pub(super) change: &'a Change,
    /// That of the change, or of the current arm of its MERGE.
    pub(super) action: &'a Action,
    cursor: &'a mut Cursor,
    /// Rows to insert, or to delete.
    rows: Vec<Row>,
    updates: Vec<RowChange>,
    /// The memory of those two.
    memory: Reservation,
    count: u64,
}

impl Writer<'_> {
    async fn write_locking(&mut self, input: &Node, run: &mut Run<'_>) -> Result<()> {
        let (lock, mut locker) = (&self.change.lock, Locker::default());
        while locker.lock_batch(lock, input, Demand::All, run).await? {
            while locker.advance(lock, input, run).await? {
                self.write(run).await?;
            }
            // The storage must know these rows as changed, in case the next batch has them again.
            self.flush(run).await?;
        }
        Ok(())
    }

    /// Draws the values of sequences with one request for each batch.
    async fn write_drawing(
        &mut self,
        input: &Node,
        draws: &BTreeMap<Oid, Draw>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let mut batch = Batch::default();
        while batch.fill(input, &input.output, Demand::All, run).await? {
            for (&sequence, per_row) in draws {
                let count = per_row.count * batch.rows.len();
                let values = if per_row.calls_nextval {
                    run.storage.next_values(sequence, count).await?
                } else {
                    run.storage.identity_values(sequence, count).await?
                };
                run.state.drawn.insert(sequence, values.into_iter());
            }
            while batch.advance(input, run) {
                self.write(run).await?;
                run.pace().await;
            }
        }
        Ok(())
    }

    /// Applies the action to the current row.
    pub(super) async fn write(&mut self, run: &mut Run<'_>) -> Result<()> {
        let change = self.change;
        match self.action {
            Action::Insert(values, on_conflict) => {
                let mut row = run.values(values).await?;
                if change.returning.is_some()
                    || !change.checks.is_empty()
                    || !change.generated.is_empty()
                    || !change.view_checks.is_empty()
                {
                    run.state.row.load(change.new, row.iter().cloned().chain([true.into()]));
                }
                if !change.generated.is_empty() {
                    run.define(&change.generated).await?;
                    row.clone_from_slice(&run.state.row.slice(change.new)[..values.len()]);
                }
                constraint::check(change, &row, run).await?;
                match on_conflict {
                    Some(clause) => return Box::pin(self.upsert(row, clause, run)).await,
                    None => self.queue(row, run)?,
                }
            }
            Action::Update(assignments) => self.update(assignments, run).await?,
            Action::Merge(_) => unreachable!("each row takes the action of an arm"),
            Action::Delete => self.queue(run.state.row.slice(change.old).to_vec(), run)?,
        }
        if self.rows.len() >= BATCH_ROWS_MAX || self.memory.is_full_batch(run.host.share()) {
            self.flush(run).await?;
        }
        self.report(run).await
    }

    fn queue(&mut self, row: Row, run: &Run<'_>) -> Result<()> {
        self.memory.grow(row_size(&row), run.host.share())?;
        self.rows.push(row);
        Ok(())
    }

    async fn update(&mut self, assignments: &[Definition], run: &mut Run<'_>) -> Result<()> {
        let old = run.state.row.slice(self.change.old).to_vec();
        run.state.row.slice(self.change.new).clone_from_slice(&old);
        run.define(assignments).await?;
        run.define(&self.change.generated).await?;
        let new = run.state.row.slice(self.change.new).to_vec();
        constraint::check(self.change, &new, run).await?;
        self.memory.grow(row_size(&new), run.host.share())?;
        self.updates.push(RowChange { old, new });
        Ok(())
    }

    async fn upsert(&mut self, row: Row, clause: &OnConflict, run: &mut Run<'_>) -> Result<()> {
        let Change { table, old, .. } = self.change;
        let mode = clause.update.as_ref().map(|update| update.mode);
        let conflict = run.storage.find_conflict(table, &row, &clause.arbiters, mode).await?;
        match (conflict, &clause.update) {
            (Conflict::None, _) => {
                run.state.row.slice(*old).fill(Value::Null);
                self.queue(row, run)?;
            }
            (Conflict::Found, _) | (_, None) => return Ok(()),
            (Conflict::Locked(existing), Some(update)) => {
                run.state.row.load(*old, existing);
                run.state.row.load(update.excluded, row);
                if !run.holds(&update.filter).await? {
                    return Ok(());
                }
                self.update(&update.assignments, run).await?;
            }
            (Conflict::ChangedByStatement, Some(_)) => {
                let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
                    "Ensure that no rows proposed for insertion within the same command have \
                     duplicate constrained values.",
                ));
            }
        }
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
        let table = &self.change.table;
        match self.action {
            _ if !self.updates.is_empty() => run.storage.update(table, &self.updates).await?,
            _ if self.rows.is_empty() => {}
            Action::Delete => run.storage.delete(table, &self.rows).await?,
            _ => run.storage.insert(table, &self.rows).await?,
        }
        self.rows.clear();
        self.updates.clear();
        self.memory = Reservation::default();
        Ok(())
    }
}
