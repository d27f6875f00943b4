//! Computes virtual columns again. Rows store their values, which new rules of time zones can change.

use std::sync::Arc;

use quorate_sql_schema::{Locked, Locking, Row, RowChange, RowLock, Scan, Storage, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use crate::{SqlTransaction, is_about_row};

impl SqlTransaction {
    /// Updates the rows in which a column at these positions is outdated. No other transaction may
    /// write the table.
    pub(crate) async fn renew_virtual_columns(
        &mut self,
        table: &Arc<Table>,
        positions: &[usize],
    ) -> Result<()> {
        let program = (self.access.shared.services.generator)(self.catalog(), table, positions)?;
        let all = Vec::from_iter(0..table.columns.len());
        let mut cursor = self.scan(Scan { with_handles: true, ..Scan::all(table, &all) })?;
        while let Some(rows) = self.next(&mut cursor).await? {
            let (mut handles, mut computed) = (Vec::new(), Vec::new());
            for mut row in rows {
                let values = program.key(&row).map_err(|error| as_refusal(error, table))?;
                let values = values.expect("a column has no predicate");
                if positions.iter().zip(&values).any(|(at, value)| !row[*at].is_identical(value)) {
                    handles.extend(row.pop());
                    computed.push(values);
                }
            }
            self.set_columns(table, positions, &handles, computed).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// Each handle has one row of values.
    async fn set_columns(
        &mut self,
        table: &Arc<Table>,
        positions: &[usize],
        mut handles: &[Value],
        values: Vec<Row>,
    ) -> Result<()> {
        let mut values = values.into_iter();
        while !handles.is_empty() {
            let locked = self.lock(table, handles, Locking::Write(RowLock::Update)).await?;
            handles = &handles[locked.len()..];
            let mut changes = Vec::new();
            for (outcome, values) in locked.into_iter().zip(values.by_ref()) {
                let Locked::Row { row: old, .. } = outcome else { continue };
                let mut new = old.clone();
                positions.iter().zip(values).for_each(|(at, value)| new[*at] = value);
                changes.push(RowChange { old, new });
            }
            let written = self.update_rows(table, &changes, Vec::new()).await;
            written.map_err(|fault| self.explain(fault))?;
        }
        Ok(())
    }
}

fn as_refusal(error: SqlError, table: &Table) -> SqlError {
    if !is_about_row(&error) {
        return error;
    }
    let message = format!(
        "a virtual column of \"{}\" fails for a row under the new rules of time zones: {}",
        table.name, error.message
    );
    SqlError::new(SqlState::CHECK_VIOLATION, message)
}
