//! Fills a new index of a table without writers.

use std::sync::Arc;

use quorate_sql_resources::Share;
use quorate_sql_schema::{Index, Row, Scan, Table};
use quorate_sql_types::Result;
use quorate_sql_types::work::yield_now;

use super::bulk::{Item, Sorter};
use super::edits::check_key;
use super::indexer::Indexer;
use super::reader::Work;
use super::scan::OpenScan;
use crate::errors::Attempt;
use crate::format::row::{Handle, encode_entry};
use crate::{SqlTransaction, Task};

/// Other tasks run after the entries of this many rows.
const ROWS_PER_YIELD: usize = 512;

/// Whether sorted entries come with the keys of their rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowKeys {
    Kept,
    Omitted,
}

impl SqlTransaction {
    /// Fills a new index of a table in the transaction's catalog. The caller must have excluded
    /// writers.
    ///
    /// # Errors
    /// 23505, 54000 for a key that is too large, and the errors of its expressions.
    pub async fn build_index(&mut self, table: &Arc<Table>, index: &Index) -> Result<()> {
        let _task = self.report_task(Task::CreateIndex, table.oid);
        self.write_entries(table, index).await.map_err(|fault| self.explain(fault))?;
        self.check_keys().await
    }

    async fn write_entries(&mut self, table: &Arc<Table>, index: &Index) -> Attempt {
        let indexer = self.shared.indexer(self.catalog(), table, index)?;
        let (mut scan, share) = (self.scan_inputs(table, &indexer)?, self.share.clone());
        let mut finished_rows = 0;
        while let Some(page) = self.next_rows(&mut scan).await? {
            self.report_rows(finished_rows);
            finished_rows += page.len() as u64;
            let mut rows = &page[..];
            while !rows.is_empty() {
                let sorter = self.sorter_for(index.storage);
                indexer.sort_entries(&mut rows, RowKeys::Omitted, sorter, &share)?;
                self.make_room_to_gather().await?;
                yield_now().await;
            }
        }
        Ok(())
    }

    pub(super) fn scan_inputs(
        &mut self,
        table: &Arc<Table>,
        indexer: &Indexer<'_>,
    ) -> Attempt<OpenScan> {
        let columns = Vec::from_iter(indexer.inputs());
        self.open_scan(&Scan { with_handles: true, ..Scan::all(table, &columns) }, Work::Project)
    }
}

impl Indexer<'_> {
    /// Takes some of the first rows, and gives their entries to the sorter.
    pub(super) fn sort_entries(
        &self,
        rows: &mut &[Row],
        row_keys: RowKeys,
        sorter: &mut Sorter,
        share: &Share,
    ) -> Result<()> {
        for row in std::iter::from_fn(|| rows.split_off_first()).take(ROWS_PER_YIELD) {
            let handle = Handle::of_row(self.table, row)?;
            let entries = self.entries(row, &handle.key)?;
            let value = encode_entry(self.table, self.index, handle.header.id, row);
            let is_unique = entries.unique.is_some() && self.index.is_unique();
            let row_key = if row_keys == RowKeys::Kept { &handle.key[..] } else { &[] };
            for key in &entries.keys {
                check_key(self.index, key)?;
                sorter.push(Item { key, value: &value, is_unique, row_key }, share);
            }
            if sorter.is_full() {
                break;
            }
        }
        Ok(())
    }
}
