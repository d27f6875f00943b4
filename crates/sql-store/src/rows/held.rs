//! Collects the changes of a statement into batches.
//!
//! The transaction holds them, and not the executor, because a routine may need to see them at any time.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{
    Catalog, Operation, Row, RowChange, RowWrite, Table, Trigger, TriggerEvent,
};
use quorate_sql_types::{Result, SqlError, Value};

use super::Removal;
use crate::SqlTransaction;
use crate::errors::Attempt;
use crate::events::{Event, RowTrigger};
use crate::format::keys;
use crate::format::large::references_of;
use crate::format::row::{Handle, Header, RowId};

/// The most rows in a batch.
const HELD_ROWS_MAX: usize = 1024;

/// Changes of one kind to one table.
///
/// # Invariants
/// - It has rows or updates, never both.
/// - Each drawn ID belongs to a held row.
#[derive(Default)]
pub(crate) struct HeldRows {
    target: Option<(Arc<Table>, Operation)>,
    /// Rows to insert, or to delete.
    rows: Vec<Row>,
    /// The IDs of the first rows to insert, if RETURNING has needed them.
    drawn_ids: Vec<RowId>,
    updates: Vec<RowChange>,
    removal: Removal,
    /// They enter the queue together with the events that the write leaves to constraints.
    triggers: Vec<RowTrigger>,
    /// As of the changes. A routine with another setting can cause their write.
    is_replica: bool,
    memory: Reservation,
}

impl HeldRows {
    pub(crate) fn count(&self) -> usize {
        self.rows.len() + self.updates.len()
    }
}

impl SqlTransaction {
    pub(super) fn hold_row(&mut self, table: &Arc<Table>, write: RowWrite) -> Result<bool> {
        let operation = write.operation();
        if let RowWrite::Update(RowChange { old, .. })
        | RowWrite::Delete(old)
        | RowWrite::MoveOut(old) = &write
        {
            self.nesting.check_row_is_current(table, old, operation)?;
        }
        match &write {
            RowWrite::Insert(row) => check_types(table, row, &[], self.catalog())?,
            RowWrite::Update(RowChange { old, new }) => {
                check_types(table, new, old, self.catalog())?;
            }
            RowWrite::Delete(_) | RowWrite::MoveOut(_) => {}
        }
        let held = &mut self.held;
        held.is_replica = self.modes.is_replica;
        let (held_table, held_operation) =
            held.target.get_or_insert_with(|| (table.clone(), operation));
        if held_table.oid != table.oid || *held_operation != operation {
            return Err(SqlError::internal("a batch mixes two kinds of changes"));
        }
        if matches!(write, RowWrite::MoveOut(_)) {
            held.removal = Removal::Move;
        }
        match write {
            RowWrite::Insert(row) | RowWrite::Delete(row) | RowWrite::MoveOut(row) => {
                held.memory.grow(row_size(&row), &self.access.share)?;
                held.rows.push(row);
            }
            RowWrite::Update(change) => {
                // The lock has charged the old row, but not the large values that were read later.
                let has_large = !references_of(table, &change.old)?.is_empty();
                let old_bytes = if has_large { row_size(&change.old) } else { 0 };
                held.memory.grow(row_size(&change.new).max(old_bytes), &self.access.share)?;
                held.updates.push(change);
            }
        }
        Ok(held.count() >= HELD_ROWS_MAX || held.memory.is_full_batch(&self.access.share))
    }

    pub(super) async fn handle_of_last_held(&mut self) -> Result<Value> {
        let (table, _) = self.held.target.clone().expect("a row is held");
        let table = &*table;
        let mut writer = self.writer_in(table);
        if writer == Some(Header::PENDING_WRITER) {
            writer = Some(Box::pin(self.draw_writer_number()).await?);
        }
        while self.held.drawn_ids.len() < self.held.rows.len() {
            let id = self.access.new_row_id();
            self.held.drawn_ids.push(id);
        }
        let HeldRows { rows, drawn_ids, updates, .. } = &self.held;
        let (header, row) = match updates.last() {
            Some(RowChange { old, new }) => {
                (Handle::of_row(table, old)?.header.revised(self.access.revision_seed()), new)
            }
            None => (Header::new(drawn_ids[rows.len() - 1]), &rows[rows.len() - 1]),
        };
        let (key, header) = (keys::row(table, header.id, row), header.by(writer));
        Ok(Handle { header, key, read_at: Timestamp::default() }.to_value())
    }

    /// Attaches an event to the last held row.
    pub(crate) fn hold_trigger(&mut self, name: &str, event: Event) -> Result<()> {
        self.held.memory.grow(size_of::<RowTrigger>() + event.memory_size(), &self.access.share)?;
        let row = self.held.count() - 1;
        self.held.triggers.push(RowTrigger { row, name: name.to_owned().into(), event });
        Ok(())
    }

    pub(super) async fn write_batch(&mut self) -> Attempt {
        let held = std::mem::take(&mut self.held);
        let Some((table, operation)) = &held.target else { return Ok(()) };
        assert!(held.rows.is_empty() || held.updates.is_empty(), "a batch has one kind of change");
        assert!(held.drawn_ids.len() <= held.rows.len(), "each drawn ID belongs to a row");
        self.nesting.check_is_writable(table)?;
        if *operation != Operation::Insert {
            self.catalog().check_replicable(table, *operation)?;
        }
        let is_replica = std::mem::replace(&mut self.modes.is_replica, held.is_replica);
        let written = match operation {
            Operation::Insert => {
                self.insert_rows(table, &held.rows, &held.drawn_ids, held.triggers).await
            }
            Operation::Update => self.update_rows(table, &held.updates, held.triggers).await,
            _ => self.delete_rows(table, &held.rows, held.removal, held.triggers).await,
        };
        self.modes.is_replica = is_replica;
        written
    }

    /// Makes the open statement's changes so far visible to the statements of a routine.
    ///
    /// # Errors
    /// Those of the changes. They belong to the open statement, so the routine must not catch them.
    pub async fn write_held_rows(&mut self) -> Result<()> {
        if self.held.count() == 0 {
            return Ok(());
        }
        // Unchecked keys would cost a replicated write before each call.
        self.access.statement.checks_keys_at_once = true;
        Box::pin(self.write_batch()).await.map_err(|fault| self.explain(fault))
    }

    pub(crate) fn record_trigger(&mut self, trigger: &Trigger, event: TriggerEvent) -> Result<()> {
        let event = Event::of_trigger(trigger, event, self.user());
        match self.held.count() {
            0 => self.scheduler().push_event(&event),
            _ => self.hold_trigger(&trigger.name, event),
        }
    }
}

/// The plan gives each value its type, but a fault there must not reach the disk. A value that an
/// update leaves alone may be unread, or damaged already.
fn check_types(table: &Table, new: &[Value], old: &[Value], catalog: &Catalog) -> Result<()> {
    for (position, (column, value)) in table.columns.iter().zip(new).enumerate() {
        if !value.has_type(column.ty, catalog)
            && !old.get(position).is_some_and(|old| old.is_identical(value))
        {
            let place = format!("column \"{}\" of table \"{}\"", column.name, table.name);
            return Err(SqlError::internal(format!("a value for {place} has another type")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::Column;
    use quorate_sql_types::{SqlState, Type};

    use super::*;

    #[test]
    fn a_wrong_type_is_refused_unless_the_update_leaves_it_alone() {
        let columns = vec![Column::new(1, "n", Type::INT4), Column::new(2, "s", Type::TEXT)];
        let table = Table { columns, ..Table::default() };
        let catalog = Catalog::default();
        let check = |new: &[Value], old: &[Value]| {
            check_types(&table, new, old, &catalog).map_err(|error| error.code)
        };
        let sound = [1.into(), "a".into()];
        let damaged = ["x".into(), "a".into()];
        assert_eq!(check(&sound, &[]), Ok(()));
        assert_eq!(check(&damaged, &[]), Err(SqlState::INTERNAL_ERROR));
        assert_eq!(check(&damaged, &sound), Err(SqlState::INTERNAL_ERROR));
        assert_eq!(check(&["x".into(), "b".into()], &damaged), Ok(()));
        assert_eq!(check(&sound, &damaged), Ok(()));
    }
}
