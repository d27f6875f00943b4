//! Writes rows and index entries, and enforces unique keys.

use std::sync::Arc;

use quorate_range_txn::{Existing, Isolation, LockMode, Purpose};
use quorate_sql_schema::{Index, Row, RowChange, Scan, Table};
use quorate_sql_types::Result;

use super::edits::{Edit, Edits, Need};
use super::lock::{ascending, place_of};
use super::reader::Work;
use crate::errors::{self, Attempt};
use crate::format::keys;
use crate::format::row::{Handle, RowId, covered};
use crate::{Extent, SqlTransaction};

/// A statement that inserts this many rows takes no locks ahead of its intents.
const BULK_ROWS_MIN: usize = 200;

impl SqlTransaction {
    /// Fills a new index of a table in the transaction's catalog. The caller must have excluded
    /// writers.
    ///
    /// # Errors
    /// 23505, and 54000 for a key that is too large.
    pub async fn build_index(&mut self, table: &Arc<Table>, index: &Index) -> Result<()> {
        self.write_entries(table, index).await.map_err(|fault| self.explain(fault))?;
        self.check_keys().await
    }

    async fn write_entries(&mut self, table: &Arc<Table>, index: &Index) -> Attempt {
        let columns = Vec::from_iter(covered(table, index));
        let all = Scan { with_handles: true, ..Scan::all(table, &columns) };
        let mut scan = self.open_scan(&all, Work::Project)?;
        while let Some(rows) = self.next_rows(&mut scan).await? {
            let mut edits = Edits::new(table, rows.len());
            for row in &rows {
                let handle = Handle::of_row(table, row)?;
                edits.add_entry(index, handle.header.id, row, &handle.key)?;
            }
            self.write_in_bulk(edits).await?;
        }
        Ok(())
    }

    pub(super) async fn insert_rows(&mut self, table: &Table, rows: &[Row]) -> Attempt {
        let mut edits = Edits::new(table, rows.len());
        for row in rows {
            edits.insert(RowId { epoch: self.epoch().0, number: self.shared.new_number() }, row)?;
        }
        *self.growth.entry(table.storage).or_default() += rows.len() as i64;
        self.statement.inserted_rows += rows.len();

        // Only a lock can tell a duplicate from a conflict with what SERIALIZABLE has read.
        let (statement, isolation) = (self.statement, self.inner.isolation());
        let may_defer = !statement.handles_conflicts && isolation != Isolation::Serializable;
        let is_alone =
            statement.extent == Extent::WholeTransaction && isolation == Isolation::ReadCommitted;
        if statement.is_ddl || (may_defer && statement.inserted_rows >= BULK_ROWS_MIN) {
            self.write_in_bulk(edits).await
        } else if may_defer && is_alone {
            self.write_unchecked(edits).await
        } else {
            self.write_checked(edits).await
        }
    }

    pub(super) async fn update_rows(&mut self, table: &Table, changes: &[RowChange]) -> Attempt {
        let mut edits = Edits::new(table, changes.len());
        changes.iter().try_for_each(|change| edits.update(change))?;
        self.write_checked(edits).await
    }

    pub(super) async fn delete_rows(&mut self, table: &Table, rows: &[Row]) -> Attempt {
        let mut edits = Edits::new(table, rows.len());
        rows.iter().try_for_each(|row| edits.delete(row))?;
        *self.growth.entry(table.storage).or_default() -= rows.len() as i64;
        self.write_checked(edits).await
    }

    /// Locks all unique keys with one request for each range, and decides on their newest versions.
    async fn write_checked(&mut self, edits: Edits<'_>) -> Attempt {
        let needs_lock = |edit: &&Edit<'_>| match edit.need {
            Need::Nothing => false,
            Need::Lock => !self.inner.holds(&edit.key, LockMode::Update),
            Need::Vacancy(..) => true,
        };
        let wanted = ascending(edits.list.iter().filter(needs_lock).map(|edit| edit.key.clone()));
        let frees_keys = edits.list.iter().any(|edit| matches!(edit.need, Need::Lock));
        let mode = if frees_keys { LockMode::Update } else { LockMode::NoKeyUpdate };
        let grants = self.inner.lock_all(&wanted, mode, Purpose::Insert).await?;
        let mut is_taken = Vec::from_iter(grants.into_iter().map(|granted| granted.row.is_some()));

        for Edit { key, value, need } in edits.list {
            if let Need::Vacancy(index, row) = need
                && is_taken[place_of(&key, &wanted)]
            {
                let values = Vec::from_iter(keys::values(index, row).cloned());
                return Err(errors::duplicate(self.catalog(), edits.table, index, &values).into());
            }
            if let Ok(place) = wanted.binary_search(&key) {
                is_taken[place] = value.is_some();
            }
            self.locked_rows.take(&key);
            self.inner.write_covered(key, value).await?;
        }
        Ok(())
    }

    /// Leaves the unique keys of new rows to the commit, which saves a round trip.
    async fn write_unchecked(&mut self, edits: Edits<'_>) -> Attempt {
        for Edit { key, value, need } in edits.list {
            match (need, value) {
                (Need::Vacancy(..), Some(value)) => {
                    self.statement.has_unchecked_keys = true;
                    self.inner.insert_blind(key, value).await?;
                }
                (_, value) => self.inner.write_covered(key, value).await?,
            }
        }
        Ok(())
    }

    /// Ranges store such writes in batches, and check their unique keys then.
    async fn write_in_bulk(&mut self, edits: Edits<'_>) -> Attempt {
        for Edit { key, value, need } in edits.list {
            let is_unique = matches!(need, Need::Vacancy(..));
            self.statement.has_unchecked_keys |= is_unique;
            let existing = if is_unique { Existing::Refuse } else { Existing::Replace };
            self.inner.write_sorted(value.map(|value| (key, value)), existing).await?;
        }
        Ok(())
    }
}
