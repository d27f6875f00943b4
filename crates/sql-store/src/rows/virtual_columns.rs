//! Computes a virtual column again. Rows store its values, which new rules of time zones can change.

use std::sync::Arc;

use quorate_sql_schema::{Locked, Locking, Operation, RowChange, RowLock, Scan, Storage, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use crate::{SqlTransaction, is_about_row};

impl SqlTransaction {
    /// Updates the rows in which the column at this position is outdated. No other transaction may write
    /// the table. The caller must then rebuild the indexes that follow the whole row.
    pub(crate) async fn renew_virtual_column(
        &mut self,
        table: &Table,
        position: usize,
    ) -> Result<()> {
        let program = (self.access.shared.services.generator)(self.catalog(), table, position)?;
        let inputs = table.columns[position].generation.iter().flat_map(|it| &it.columns);
        let inputs = Vec::from_iter(inputs);
        let is_read = |at: &usize| *at == position || inputs.contains(&&table.columns[*at].id);
        let columns = Vec::from_iter((0..table.columns.len()).filter(is_read));
        let mut partial = table.clone();
        partial.indexes.retain(|index| !index.follows_whole_row(table));
        let partial = Arc::new(partial);

        // The scan must see the rows that this statement has written so far.
        self.access.inner.begin_statement().map_err(|error| self.explain(error))?;
        let mut cursor = self.scan(Scan { with_handles: true, ..Scan::all(&partial, &columns) })?;
        while let Some(rows) = self.next(&mut cursor).await? {
            let (mut handles, mut values) = (Vec::new(), Vec::new());
            for mut row in rows {
                let key = program.key(&row).map_err(|error| as_refusal(error, table, position))?;
                let value = key.and_then(|mut key| key.pop()).expect("the key has one part");
                if !row[position].is_identical(&value) {
                    handles.extend(row.pop());
                    values.push(value);
                }
            }
            self.set_column(&partial, position, &handles, values).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// Each handle has one value.
    async fn set_column(
        &mut self,
        table: &Arc<Table>,
        position: usize,
        mut handles: &[Value],
        values: Vec<Value>,
    ) -> Result<()> {
        let mut values = values.into_iter();
        while !handles.is_empty() {
            // A slot sends the rows of a restored table as inserts, which need no replica identity.
            if self.draft.committed.table(table.oid).is_some() {
                let check = self.catalog().check_replicable(table, Operation::Update);
                check.map_err(|error| as_refusal(error, table, position))?;
            }
            let locked = self.lock(table, handles, Locking::Write(RowLock::Update)).await?;
            handles = &handles[locked.len()..];
            let mut changes = Vec::new();
            for (outcome, value) in locked.into_iter().zip(values.by_ref()) {
                let Locked::Row { row: old, .. } = outcome else {
                    return Err(SqlError::internal("a row of a locked table has vanished"));
                };
                let mut new = old.clone();
                new[position] = value;
                changes.push(RowChange { old, new });
            }
            let written = self.update_rows(table, &changes, Vec::new()).await;
            written.map_err(|fault| self.explain(fault))?;
        }
        Ok(())
    }
}

fn as_refusal(error: SqlError, table: &Table, position: usize) -> SqlError {
    if !is_about_row(&error) {
        return error;
    }
    let message = format!(
        "virtual column \"{}\" of \"{}\" cannot follow the new rules of time zones: {}",
        table.columns[position].name, table.name, error.message
    );
    SqlError::new(SqlState::CHECK_VIOLATION, message)
}
