//! The one path on which rows change: for INSERT, UPDATE, DELETE, COPY, MERGE and cascades.
//!
//! Each row passes these steps: its values, BEFORE or INSTEAD OF triggers, generated columns, policies, checks, the
//! storage's batch, the queue of AFTER triggers, the check options of views, and RETURNING.
//!
//! In a partitioned table, the row first finds its leaf. That supplies the row triggers, the generated
//! columns and the checks. Everything else belongs to the table that the statement names.

use std::sync::Arc;

use quorate_sql_plan::expr::{Expr, Var};
use quorate_sql_plan::tree::{
    Action, Change, Definition, LeafChange, Node, OnConflict, PolicyMoment,
};
use quorate_sql_schema::{
    Conflict, Operation, Row, RowChange, RowWrite, Transition, TriggerLevel, TriggerTiming,
};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use super::by_key::Search;
use super::draw::{draws_of_list, draws_per_row};
use super::lock::{self, Locker};
use super::lock_ahead::EarlyIds;
use super::trigger::{self, Triggers};
use super::{Cursor, Demand, Pull, by_key, constraint, large, policy, routing};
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
    let mut writer = Writer::begin(change, Some(cursor), run).await?;
    writer.write_all(pull.input(), run).await?;
    writer.end(pull.node, run).await?;
    returned(cursor, change, run).await
}

/// The same for at most one row. The variables keep its RETURNING.
pub(super) async fn apply_by_key(
    change: &Change,
    search: Search<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let (node, mut writer) = (&run.plan.main.root, Writer::begin(change, None, run).await?);
    let has_row = match search {
        Search::None => None,
        Search::ByPrimaryKey(search) => Some(by_key::by_primary_key(search, run).await?),
        Search::ByIndex(search) => match Box::pin(by_key::by_index(search, run)).await? {
            Some(true) => Some(Box::pin(lock::lock_current_row(&change.lock, run)).await?),
            other => other,
        },
    };
    match has_row {
        Some(true) => writer.write(run).await?,
        Some(false) => {}
        None => Box::pin(writer.write_all(&node.inputs[0], run)).await?,
    }
    writer.end(node, run).await?;
    Ok(writer.count > 0 && change.returning.is_some())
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
    /// It keeps the rows of RETURNING, if there can be several.
    cursor: Option<&'a mut Cursor>,
    /// In a partitioned table: the leaf of the current row.
    leaf: Option<Arc<LeafChange>>,
    /// The table and the kind of what it has added to the storage's batch since the last flush.
    held: Option<(Oid, Operation)>,
    pub(super) early_ids: EarlyIds,
    pub(super) count: u64,
}

impl<'a> Writer<'a> {
    async fn begin(
        change: &'a Change,
        cursor: Option<&'a mut Cursor>,
        run: &mut Run<'_>,
    ) -> Result<Self> {
        if !change.triggers.is_empty() {
            Box::pin(trigger::begin_statement(change, run)).await?;
        }
        let (action, early_ids) = (&change.action, EarlyIds::default());
        Ok(Self { change, action, cursor, leaf: None, held: None, early_ids, count: 0 })
    }

    async fn write_all(&mut self, input: &Node, run: &mut Run<'_>) -> Result<()> {
        let change = self.change;
        let (draws, listed) = (draws_per_row(&change.action), draws_of_list(&change.action, input));
        if !listed.is_empty() {
            Box::pin(self.draw_for_list(listed, run)).await?;
        }
        if !change.lock.targets.is_empty() {
            return Box::pin(self.write_locking(input, run)).await;
        } else if let Action::Merge(merge) = &change.action {
            return Box::pin(self.merge(merge, input, run)).await;
        } else if !draws.is_empty() || self.is_upsert() {
            return Box::pin(self.insert_batches(input, &draws, run)).await;
        }
        let mut cursor = Cursor::default();
        while run.pull(input, &mut cursor, Demand::All).await? {
            self.write(run).await?;
        }
        Ok(())
    }

    async fn end(&mut self, node: &Node, run: &mut Run<'_>) -> Result<()> {
        self.flush(run).await?;
        if !self.change.triggers.is_empty() {
            Box::pin(trigger::end_statement(self.change, run)).await?;
        }
        if node.id == run.plan.main.root.id {
            run.state.rows_affected += self.count;
        }
        Ok(())
    }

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

    /// The change for the table that stores the current row.
    fn stored(&self) -> &Change {
        self.leaf.as_ref().map_or(self.change, |leaf| &leaf.change)
    }

    /// Applies the action to the current row.
    pub(super) async fn write(&mut self, run: &mut Run<'_>) -> Result<()> {
        let change = self.change;
        if let Some(routing) = &change.partitioning.routing
            && !matches!(self.action, Action::Insert(..))
        {
            self.leaf = Some(Box::pin(routing::leaf_of_old_row(change, routing, run)).await?);
        }
        let write = match self.action {
            Action::Insert(values, on_conflict) => {
                let Some(row) = self.new_row(values, run).await? else { return Ok(()) };
                if let (Some(clause), Some(_)) = (on_conflict, change.table()) {
                    return Box::pin(self.upsert(row, clause, run)).await;
                }
                Some(RowWrite::Insert(row))
            }
            Action::Update(assignments) => self.update(assignments, run).await?,
            Action::Merge(_) => unreachable!("each row takes the action of an arm"),
            Action::Delete => {
                if large::has_unread(change.old, run) {
                    Box::pin(large::read_for_delete(change, self.stored(), run)).await?;
                }
                policy::enforce(change, PolicyMoment::Deleting, run).await?;
                let passes = self.passes_triggers(Operation::Delete, run).await?;
                passes.then(|| RowWrite::Delete(run.state.row.stored(self.stored(), change.old)))
            }
        };
        let Some(write) = write else { return Ok(()) };
        if self.hold(write, run).await? {
            self.flush(run).await?;
        }
        self.report(run).await
    }

    async fn passes_triggers(&self, operation: Operation, run: &mut Run<'_>) -> Result<bool> {
        match Triggers::of(self.stored(), operation) {
            Some(triggers) => Box::pin(triggers.before_row(self.change, run)).await,
            None => Ok(true),
        }
    }

    /// The row to insert, unless a trigger skips it.
    async fn new_row(&mut self, values: &[Expr], run: &mut Run<'_>) -> Result<Option<Row>> {
        let change = self.change;
        let mut row = run.values(values).await?;
        self.early_ids.apply(values, &mut row);
        if !change.generated.is_empty()
            || !change.triggers.is_empty()
            || !change.routine_keys.is_empty()
            || change.has_partitions()
        {
            run.state.row.load(change.new, row.into_iter().chain([true.into()]));
            return Box::pin(self.admit(PolicyMoment::Inserted, run)).await;
        }
        // Nothing can change the row, and often nothing reads it.
        if change.returning.is_some()
            || !change.checks.is_empty()
            || !change.view_checks.is_empty()
            || !change.policy_checks.is_empty()
        {
            run.state.row.load(change.new, row.iter().cloned().chain([true.into()]));
        }
        policy::enforce(change, PolicyMoment::Inserted, run).await?;
        constraint::check(change, &row, run).await.map(|()| Some(row))
    }

    /// Takes the new row to its table, and returns it with that table's columns, unless a trigger skips it.
    async fn admit(&mut self, moment: PolicyMoment, run: &mut Run<'_>) -> Result<Option<Row>> {
        let change = self.change;
        if let Some(routing) = &change.partitioning.routing {
            self.leaf = Some(routing::leaf_for_new_row(change, routing, run).await?);
        }
        if !self.passes_triggers(Operation::Insert, run).await? {
            return Ok(None);
        }
        let stored = self.stored();
        run.define(&stored.generated).await?;
        policy::enforce(change, moment, run).await?;
        let mut row = run.state.row.stored(stored, change.new);
        row.truncate(stored.relation.columns().len());
        constraint::check(stored, &row, run).await?;
        let is_as_routed = self.leaf.is_some() && stored.triggers.is_empty();
        if !is_as_routed && !routing::fits(change, stored, run).await? {
            return Err(routing::outside_bounds(stored, run));
        }
        constraint::check_routine_keys(stored, &row, run)?;
        Ok(Some(row))
    }

    /// The update of the old row, unless a trigger skips it.
    async fn update(
        &mut self,
        assignments: &[Definition],
        run: &mut Run<'_>,
    ) -> Result<Option<RowWrite>> {
        let (change, stored) = (self.change, self.stored());
        if large::has_unread(change.old, run) {
            Box::pin(large::read_for_update(change, stored, assignments, run)).await?;
        }
        policy::enforce(change, PolicyMoment::Updating, run).await?;
        let old = run.state.row.slice(change.old).to_vec();
        run.state.row.slice(change.new).clone_from_slice(&old);
        run.define(assignments).await?;
        if !self.passes_triggers(Operation::Update, run).await? {
            return Ok(None);
        }
        for column in &stored.generated {
            match unchanged_source(column, stored, assignments, run) {
                Some(var) => {
                    let value = run.state.row.get(var).clone();
                    run.state.row.set(column.var, value);
                }
                None => run.define(std::slice::from_ref(column)).await?,
            }
        }
        if change.has_partitions() && !Box::pin(routing::fits(change, stored, run)).await? {
            return Box::pin(self.move_row(run)).await;
        }
        policy::enforce(change, PolicyMoment::Updated, run).await?;
        let (old, new) =
            (stored.partitioning.columns.leaf_row(old), run.state.row.stored(stored, change.new));
        constraint::check(stored, &new, run).await?;
        if !stored.routine_keys.is_empty() {
            Box::pin(constraint::check_changed_routine_keys(stored, &old, &new, run)).await?;
        }
        Ok(Some(RowWrite::Update(RowChange { old, new })))
    }

    /// Deletes the row from its leaf, and returns its insert into another. The leaves fire their triggers
    /// for DELETE and INSERT, and each of those can skip the rest.
    async fn move_row(&mut self, run: &mut Run<'_>) -> Result<Option<RowWrite>> {
        let change = self.change;
        if matches!(self.action, Action::Insert(..)) {
            return Err(routing::moved_by_upsert());
        }
        let source = self.leaf.as_ref().and_then(|leaf| leaf.change.table().cloned());
        let Some((root, source)) = change.table().zip(source) else {
            return Err(routing::outside_bounds(change, run));
        };
        large::read_for_move(change, run).await?;
        let old = run.state.row.slice(change.old).to_vec();
        if !self.passes_triggers(Operation::Delete, run).await? {
            return Ok(None);
        }
        self.flush(run).await?;
        self.hold(RowWrite::MoveOut(run.state.row.stored(self.stored(), change.old)), run).await?;
        self.flush(run).await?;
        let inserted = self.admit(PolicyMoment::Updated, run).await?;
        let new = inserted.as_ref().map(|_| run.state.row.stored(change, change.new));
        run.storage.note_move(root, &source, &old, new.as_ref())?;
        Ok(inserted.map(RowWrite::Insert))
    }

    /// Adds a change to the storage's batch, and returns whether that is full.
    async fn hold(&mut self, write: RowWrite, run: &mut Run<'_>) -> Result<bool> {
        let operation = write.operation();
        let batch = (self.stored().relation.oid(), operation);
        if self.held.is_some_and(|held| held != batch) {
            self.flush(run).await?;
        }
        // The triggers of a view have made the change themselves.
        let Some(table) = self.stored().table() else { return Ok(false) };
        let is_full = run.storage.hold(table, write)?;
        // Only RETURNING can show the new version, whose `xmin` can cost a round trip.
        if run.plan.reads_system_columns
            && self.change.returning.is_some()
            && operation != Operation::Delete
        {
            let handle = run.storage.held_handle().await?;
            run.state.row.set(self.change.new.last(), handle);
        }
        self.held = Some(batch);
        if self.leaf.is_some() {
            self.keep_for_parent(operation, run)?;
        }
        if let Some(triggers) = Triggers::of(self.stored(), operation) {
            Box::pin(triggers.after_row(run)).await?;
        }
        Ok(is_full)
    }

    /// Fills the transition tables of a partitioned table. There, both halves of a move are one update.
    fn keep_for_parent(&self, in_leaf: Operation, run: &mut Run<'_>) -> Result<()> {
        let operation =
            if let Action::Update(_) = self.action { Operation::Update } else { in_leaf };
        let Some(triggers) = Triggers::of(self.change, operation) else { return Ok(()) };
        if in_leaf != Operation::Insert {
            triggers.keep(Transition::Old, run)?;
        }
        if in_leaf != Operation::Delete {
            triggers.keep(Transition::New, run)?;
        }
        Ok(())
    }

    async fn upsert(&mut self, row: Row, clause: &OnConflict, run: &mut Run<'_>) -> Result<()> {
        let (old, stored) = (self.change.old, self.stored());
        let table = stored.table().expect("only a table has keys");
        let arbiters = self.leaf.as_ref().map_or(&clause.arbiters, |leaf| &leaf.arbiters);
        let mode = clause.update.as_ref().map(|update| update.mode);
        let conflict = run.storage.find_conflict(table, &row, arbiters, mode).await?;
        let write = match (conflict, &clause.update) {
            (Conflict::None, _) => {
                run.state.row.slice(old).fill(Value::Null);
                Some(RowWrite::Insert(row))
            }
            (Conflict::Found, _) | (_, None) => None,
            (Conflict::Locked(existing), Some(update)) => {
                run.state.row.load_stored(stored, old, existing);
                if large::has_unread(old, run) {
                    Box::pin(large::read_for_plan(old, run)).await?;
                }
                run.state.row.load_stored(stored, update.excluded, row);
                policy::enforce(self.change, PolicyMoment::Conflicting, run).await?;
                if !run.holds(&update.filter).await? {
                    return Ok(());
                }
                self.update(&update.assignments, run).await?
            }
            (Conflict::ChangedByStatement, Some(_)) => {
                let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
                    "Two of the new rows have the same key. Remove such duplicates before the \
                     INSERT.",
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
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        let row = columns.iter().map(|column| run.state.row.0[column.var.0].clone()).collect();
        cursor.state::<Returned>().rows.add(row, run)
    }

    pub(super) async fn flush(&mut self, run: &mut Run<'_>) -> Result<()> {
        if self.held.take().is_some() { run.storage.flush().await } else { Ok(()) }
    }
}

/// The old value of a generated column, if an update cannot have changed its inputs. The column must then
/// keep that value: with this session's settings, its cast could give another.
fn unchanged_source(
    column: &Definition,
    stored: &Change,
    assignments: &[Definition],
    run: &Run<'_>,
) -> Option<Var> {
    let may_differ =
        |var: Var| !stored.new.contains(var) || assignments.iter().any(|set| set.var == var);
    // As in PostgreSQL, it also counts if it does not fire.
    let has_before_trigger = stored.relation.triggers().iter().any(|trigger| {
        (trigger.timing, trigger.level) == (TriggerTiming::Before, TriggerLevel::Row)
            && trigger.operations.contains(&Operation::Update)
    });
    if has_before_trigger || column.expr.reads(&may_differ) {
        return None;
    }
    let old = stored.old.at(stored.new.position(column.var)?);
    // After SET column = DEFAULT, nothing reads a large old value for the checks and RETURNING.
    let is_missing = may_differ(column.var) && matches!(run.state.row.get(old), Value::Unread(_));
    (!is_missing).then_some(old)
}
