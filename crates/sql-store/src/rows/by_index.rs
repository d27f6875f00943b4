//! Reads one row by a unique index, without a snapshot.
//!
//! The entry and the row are read one after the other, each as of its own moment. If the row still has the
//! wanted values, no other row had them at the second moment. Otherwise a scan must decide.

use quorate_range_txn::{Isolation, KEY_BYTES_MAX};
use quorate_sql_schema::{IndexLookup, IndexedRow, Row, Table};

use super::RowAccess;
use super::entries::row_handle;
use crate::errors::Attempt;
use crate::format::keys;
use crate::format::row::{Handle, Projection};
use crate::schema::Draft;

impl RowAccess {
    pub(super) async fn find_by_index(
        &mut self,
        draft: &Draft,
        lookup: IndexLookup<'_>,
    ) -> Attempt<IndexedRow> {
        let IndexLookup { table, values, columns, with_handle, .. } = lookup;
        let index = &table.indexes[lookup.index];
        let entry_key = keys::of_values(index, values);
        if !self.may_read_without_snapshot(draft, table) || entry_key.len() > KEY_BYTES_MAX {
            return Ok(IndexedRow::NeedsScan);
        }
        let Some(entry) = self.inner.get_latest(entry_key).await? else {
            self.session.count_lookups(index.oid, 1, 0);
            return Ok(IndexedRow::Absent);
        };
        let mut row = Row::new();
        let header = Projection::of_entries(table, index).read(&entry.value, &mut row)?;
        let is_covered = columns.iter().all(|column| table.covers(index, *column));
        if is_covered && with_handle {
            let read_at = entry.version.unwrap_or_default();
            row.push(row_handle(table, index.oid, header, read_at, &row));
        } else if !is_covered {
            let stored = self.inner.get_latest(keys::row(table, header.id, &row)).await?;
            let projection =
                Projection::of_rows(table, columns.iter().copied().chain(index.positions()));
            let Some(stored) = stored.filter(|stored| !projection.needs_pieces(&stored.value))
            else {
                return Ok(IndexedRow::NeedsScan);
            };
            row.clear();
            let header = projection.read(&stored.value, &mut row)?;
            if keys::of_values(index, keys::values(index, &row)) != entry.key {
                return Ok(IndexedRow::NeedsScan);
            }
            if with_handle {
                let read_at = stored.version.unwrap_or_default();
                row.push(Handle { header, read_at, key: stored.key }.to_value());
            }
        }
        self.effort.rows_read += if is_covered { 1 } else { 2 };
        self.session.count_use(index.oid, |usage| {
            usage.scans += 1;
            usage.read += 1;
            usage.fetched += u64::from(!is_covered);
        });
        Ok(IndexedRow::Found(row))
    }

    /// A scan also verifies the own locks, and knows which rows a snapshot must not see.
    fn may_read_without_snapshot(&self, draft: &Draft, table: &Table) -> bool {
        self.inner.isolation() == Isolation::ReadCommitted
            && self.inner.current_snapshot().is_none()
            && !(self.statement.is_ddl || self.statement.is_enforcing || draft.is_rehearsal())
            && !draft.has_created_any()
            && !self.has_touched(table)
            && !self.sees_no_rows_of(table)
    }
}
