//! NOT NULL, CHECK, the check options of views, and the keys that routines compute.

use quorate_sql_plan::tree::{Change, ViewCheck};
use quorate_sql_types::{Result, SqlError, SqlState, Type, Value, text};

use crate::run::Run;

/// An error shows at most this much of each value.
const SHOWN_BYTES_MAX: usize = 64;

/// If the table has a CHECK, the change's new variables must hold `row`.
pub(super) async fn check(change: &Change, row: &[Value], run: &mut Run<'_>) -> Result<()> {
    let Some(table) = change.table() else { return Ok(()) };
    for (column, value) in table.columns.iter().zip(row) {
        if value.is_null() && column.not_null.is_some() {
            let place = format!("column \"{}\" of relation \"{}\"", column.name, table.name);
            let message = format!("null value in {place} violates not-null constraint");
            let error =
                SqlError::new(SqlState::NOT_NULL_VIOLATION, message).with_column(&column.name);
            return Err(with_row(error, change, row, run));
        }
    }
    for (condition, check) in change.checks.iter().zip(&table.checks) {
        if run.value(condition).await?.as_bool() == Some(false) {
            let (table, name) = (&table.name, &check.name);
            let message =
                format!("new row for relation \"{table}\" violates check constraint \"{name}\"");
            let error = SqlError::new(SqlState::CHECK_VIOLATION, message).with_constraint(name);
            return Err(with_row(error, change, row, run));
        }
    }
    Ok(())
}

/// An index runs its routines with the default settings. If the session would get another key, the
/// constraint would admit rows that the session takes for duplicates.
#[inline]
pub(super) fn check_routine_keys(change: &Change, row: &[Value], run: &Run<'_>) -> Result<()> {
    change.routine_keys.iter().try_for_each(|&place| check_key(change, place, row, run))
}

/// The same for an update. It may keep a key that another session has written.
pub(super) async fn check_changed_routine_keys(
    change: &Change,
    old: &[Value],
    new: &[Value],
    run: &mut Run<'_>,
) -> Result<()> {
    let Some(table) = change.table() else { return Ok(()) };
    let is_kept = |position: usize| match (&old[position], &new[position]) {
        (_, Value::Unread(_)) => true,
        (Value::Unread(_), _) => false,
        (before, after) => before == after,
    };
    for &place in &change.routine_keys {
        let is_input = |position: &usize| table.indexes[place].uses(table, *position);
        let inputs = Vec::from_iter((0..table.columns.len()).filter(is_input));
        if inputs.iter().all(|&position| is_kept(position)) {
            continue;
        }
        let mut row = new.to_vec();
        for position in inputs {
            if let Some(reference) = new[position].as_unread() {
                let handle = run.state.row.get(change.old.last());
                row[position] = run.storage.read_large(handle, reference).await?;
            }
        }
        check_key(change, place, &row, run)?;
    }
    Ok(())
}

fn check_key(change: &Change, place: usize, row: &[Value], run: &Run<'_>) -> Result<()> {
    let table = change.table().expect("only a table has keys");
    run.storage.check_key_under(table, place, row, run.host.settings())
}

/// The change's new variables must hold the row.
pub(super) async fn check_views(change: &Change, run: &mut Run<'_>) -> Result<()> {
    for ViewCheck { view, conditions } in &change.view_checks {
        if !run.holds(conditions).await? {
            let message = format!("new row violates check option for view \"{view}\"");
            let error = SqlError::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message);
            return Err(with_row(error, change, &run.state.row.0[change.new.range()], run));
        }
    }
    Ok(())
}

pub(super) fn with_row(error: SqlError, change: &Change, row: &[Value], run: &Run<'_>) -> SqlError {
    let error = error.with_schema(&change.schema).with_table(change.relation.name());
    if !change.shows_failing_row {
        return error;
    }
    // The columns come in the order of the table that the statement names.
    let columns = change.relation.columns();
    let positions =
        (0..columns.len()).map(|position| change.partitioning.columns.in_leaf(position));
    let values = positions.map(|position| shown(&row[position], columns[position].ty, run));
    let detail = format!("Failing row contains ({}).", Vec::from_iter(values).join(", "));
    error.with_detail(detail)
}

/// A value in the detail of an error.
pub(super) fn shown(value: &Value, ty: Type, run: &Run<'_>) -> String {
    if value.is_null() {
        return "null".into();
    }
    let mut text = text::to_string(value, ty, run.host).unwrap_or_else(|_| "...".into());
    if text.len() > SHOWN_BYTES_MAX {
        text.replace_range(text.floor_char_boundary(SHOWN_BYTES_MAX).., "...");
    }
    text
}
