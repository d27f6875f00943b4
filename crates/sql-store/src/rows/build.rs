//! Fills a new index of a table without writers.

use std::sync::Arc;

use quorate_sql_resources::Share;
use quorate_sql_schema::{Index, Row, Scan, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError};

use super::bulk::{Item, Sorter};
use super::indexer::{Indexer, is_about_row};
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

/// What a build does with a row whose key it cannot compute.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailingRows {
    /// The build fails.
    Refuse,
    /// The row gets no entry.
    Skip,
}

/// The rows that a build has skipped.
pub struct SkippedRows {
    /// At least 1.
    pub count: u64,
    /// The error for the first one.
    pub error: SqlError,
}

/// Handles the failing rows of one build.
pub(super) struct Failures {
    treatment: FailingRows,
    skipped: Option<SkippedRows>,
}

impl Failures {
    pub(super) fn new(treatment: FailingRows) -> Self {
        Self { treatment, skipped: None }
    }

    fn add(&mut self, error: SqlError) -> Result<()> {
        if self.treatment == FailingRows::Refuse || !is_about_row(&error) {
            return Err(error);
        }
        self.skipped.get_or_insert(SkippedRows { count: 0, error }).count += 1;
        Ok(())
    }
}

impl SqlTransaction {
    /// Fills a new index of a table in the transaction's catalog. The caller must have excluded
    /// writers.
    ///
    /// # Errors
    /// 23505, 54000 for a key that is too large, and the errors of its expressions.
    pub async fn build_index(&mut self, table: &Arc<Table>, index: &Index) -> Result<()> {
        self.build_index_with(table, index, FailingRows::Refuse).await.map(drop)
    }

    pub(crate) async fn build_index_with(
        &mut self,
        table: &Arc<Table>,
        index: &Index,
        failing_rows: FailingRows,
    ) -> Result<Option<SkippedRows>> {
        let _task = self.report_task(Task::CreateIndex, table.oid);
        let mut failures = Failures::new(failing_rows);
        let written = self.write_entries(table, index, &mut failures).await;
        written.map_err(|fault| self.explain(fault))?;
        self.check_keys().await?;
        if failures.skipped.is_some() {
            self.draft.note_incomplete(index.storage);
        }
        Ok(failures.skipped)
    }

    async fn write_entries(
        &mut self,
        table: &Arc<Table>,
        index: &Index,
        failures: &mut Failures,
    ) -> Attempt {
        let indexer = self.shared.indexer(self.catalog(), table, index)?;
        let (mut scan, share) = (self.scan_inputs(table, &indexer)?, self.share.clone());
        let mut finished_rows = 0;
        while let Some(page) = self.next_rows(&mut scan).await? {
            self.report_rows(finished_rows);
            finished_rows += page.len() as u64;
            let mut rows = &page[..];
            while !rows.is_empty() {
                let sorter = self.sorter_for(index.storage);
                indexer.sort_entries(&mut rows, RowKeys::Omitted, sorter, failures, &share)?;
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
        failures: &mut Failures,
        share: &Share,
    ) -> Result<()> {
        for row in std::iter::from_fn(|| rows.split_off_first()).take(ROWS_PER_YIELD) {
            let handle = Handle::of_row(self.table, row)?;
            let entries = match self.storable_entries(row, &handle.key) {
                Ok(entries) => entries,
                Err(error) => {
                    failures.add(error)?;
                    continue;
                }
            };
            let value = encode_entry(self.table, self.index, handle.header.id, row);
            let is_unique = entries.unique.is_some() && self.index.is_unique();
            let row_key = if row_keys == RowKeys::Kept { &handle.key[..] } else { &[] };
            for key in &entries.keys {
                sorter.push(Item { key, value: &value, is_unique, row_key }, share);
            }
            if sorter.is_full() {
                break;
            }
        }
        Ok(())
    }
}
