//! Computes a virtual column again. Rows store its values, which new rules of time zones can change.

use std::sync::Arc;

use quorate_sql_schema::{Locked, Locking, Operation, RowChange, RowLock, Scan, Storage, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use crate::{SqlTransaction, is_about_row};

/// A virtual column of a table that no other transaction may write.
pub(crate) struct VirtualColumn {
    /// Without the indexes that follow the whole row.
    table: Arc<Table>,
    position: usize,
}

impl VirtualColumn {
    pub(crate) fn new(table: &Table, position: usize) -> Self {
        let mut partial = table.clone();
        partial.indexes.retain(|index| !index.follows_whole_row(table));
        Self { table: partial.into(), position }
    }

    /// Updates the outdated rows. The caller must then rebuild the indexes that follow the whole row.
    pub(crate) async fn renew(&self, transaction: &mut SqlTransaction) -> Result<()> {
        let (table, position) = (&self.table, self.position);
        let program =
            (transaction.access.shared.services.generator)(transaction.catalog(), table, position)?;
        let inputs = table.columns[position].generation.iter().flat_map(|it| &it.columns);
        let inputs = Vec::from_iter(inputs);
        let is_read = |at: &usize| *at == position || inputs.contains(&&table.columns[*at].id);
        let columns = Vec::from_iter((0..table.columns.len()).filter(is_read));

        // The scan must see the rows that this statement has written so far.
        transaction.access.inner.begin_statement().map_err(|error| transaction.explain(error))?;
        let mut cursor =
            transaction.scan(Scan { with_handles: true, ..Scan::all(table, &columns) })?;
        while let Some(rows) = transaction.next(&mut cursor).await? {
            let (mut handles, mut values) = (Vec::new(), Vec::new());
            for mut row in rows {
                let key = program.key(&row).map_err(|error| self.as_refusal(error))?;
                let value = key.and_then(|mut key| key.pop()).expect("the key has one part");
                if !row[position].is_identical(&value) {
                    handles.extend(row.pop());
                    values.push(value);
                }
            }
            self.set(transaction, &handles, values).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// Each handle has one value.
    async fn set(
        &self,
        transaction: &mut SqlTransaction,
        mut handles: &[Value],
        values: Vec<Value>,
    ) -> Result<()> {
        let (table, position) = (&self.table, self.position);
        let mut values = values.into_iter();
        while !handles.is_empty() {
            // A slot sends the rows of a restored table as inserts, which need no replica identity.
            if transaction.draft.committed.table(table.oid).is_some() {
                let check = transaction.catalog().check_replicable(table, Operation::Update);
                check.map_err(|error| self.as_refusal(error))?;
            }
            let locked = transaction.lock(table, handles, Locking::Write(RowLock::Update)).await?;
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
            let written = transaction.update_rows(table, &changes, Vec::new()).await;
            written.map_err(|fault| transaction.explain(fault))?;
        }
        Ok(())
    }

    fn as_refusal(&self, error: SqlError) -> SqlError {
        if !is_about_row(&error) {
            return error;
        }
        let message = format!(
            "virtual column \"{}\" of \"{}\" cannot follow the new rules of time zones: {}",
            self.table.columns[self.position].name, self.table.name, error.message
        );
        SqlError::new(SqlState::CHECK_VIOLATION, message)
    }
}
