//! Fills a new index of a table without writers.

use std::sync::Arc;

use quorate_sql_resources::Share;
use quorate_sql_schema::{Index, Object, Relation, Row, Scan, Table, ValidFrom};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlError};

use super::bulk::{Item, Sorter};
use super::indexer::{Indexer, is_about_row};
use super::reader::Work;
use super::scan::OpenScan;
use crate::errors::Attempt;
use crate::format::row::{Handle, encode_entry};
use crate::{PlainFormat, SqlTransaction, Task};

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
        let _task = self.access.session.report_task(Task::CreateIndex, table.oid);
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
        let indexer = self.access.shared.programs.indexer(self.catalog(), table, index)?;
        let mut scan = self.scan_inputs(table, &indexer)?;
        let share = self.access.share.clone();
        let mut finished_rows = 0;
        while let Some(page) = self.access.next_rows(&mut scan).await? {
            self.access.session.report_rows(finished_rows);
            finished_rows += page.len() as u64;
            let mut rows = &page[..];
            while !rows.is_empty() {
                let sorter = self.bulk.make().sorter_for(index.storage);
                indexer.sort_entries(&mut rows, RowKeys::Omitted, sorter, failures, &share)?;
                self.bulk.make().make_room_to_gather(&mut self.access).await?;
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
        self.access.open_scan(
            &self.draft,
            &Scan { with_handles: true, ..Scan::all(table, &columns) },
            Work::Project,
        )
    }

    /// Gives an index new entries. The caller has locked its table, and removed its unfinished indexes.
    ///
    /// A migration may break a function on its way, for example by dropping another that it calls. So a
    /// row for which the function fails gets no entry, and then no plan reads the index.
    ///
    /// # Errors
    /// 23505 or 23P01.
    pub async fn rebuild_outdated_index(&mut self, index: Oid) -> Result<Option<SkippedRows>> {
        let Some(Relation::Index(mut table, place)) = self.catalog().relation(index).cloned()
        else {
            return Ok(None);
        };
        let own = &mut Arc::make_mut(&mut table).indexes[place];
        if self.draft.committed.relation(index).is_none() {
            // A restore has filled that storage. The commit must erase it.
            self.draft.note_created([own.storage]);
        }
        (own.storage, own.valid_from) = (self.new_storage().await?, ValidFrom::Commit);
        own.is_readable = true;
        self.put(Object::Table(Arc::clone(&table)));
        self.draft.note_index_builds(&self.access.shared, &table);
        let skipped =
            self.build_index_with(&table, &table.indexes[place], FailingRows::Skip).await?;
        if table.indexes[place].is_exclusion() {
            self.validate_exclusion(&table, &table.indexes[place]).await?;
        }
        if skipped.is_some() {
            Arc::make_mut(&mut table).indexes[place].is_readable = false;
            self.put(Object::Table(table));
        }
        // The error becomes the text of a warning.
        let format = PlainFormat::new(self.catalog());
        Ok(skipped.map(|own| SkippedRows { error: own.error.name_types(&format), ..own }))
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
