//! Compares the stored rows of one table with its definition, its indexes and its pieces.
//!
//! All reads show one moment, so writers continue, and cannot cause a false alarm. The steps are:
//!
//! 1. Read each row, check its values, and look up each entry that it must have.
//! 2. Count the entries of each index. If step 1 has found them all, the index is right.
//! 3. Otherwise read the row of each entry, to name the stray ones. That is slow for an inverted index.
//! 4. Count the pieces of large values.
//!
//! Each step reads a page at a time, so the memory does not depend on the size of the table.
//!
//! `sql-constraints/src/table_check.rs` adds foreign keys and the bounds of partitions, at the same
//! moment. The SQL simulator runs the check after each scenario and seed, and its
//! `scenarios/damage.rs` writes each kind of damage.

mod findings;
mod indexes;
mod rows;

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_range_placement::Span;
use quorate_range_txn::{self as txn, PageLimit, ScanOptions, Snapshot, Vantage};
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Catalog, Cursor, Index, Row, Table};
use quorate_sql_types::SqlError;

pub use self::findings::{Finding, Findings, Problem};
use self::indexes::IndexCheck;
use self::rows::RowCheck;
use crate::errors::Attempt;
use crate::format::keys;
use crate::rows::RowAccess;
use crate::schema::Draft;

/// The size of a page, and of a batch of rows or entries.
const PAGE: PageLimit = PageLimit { rows: 512, bytes: 256 << 10 };

/// What to check.
pub struct CheckRequest<'a> {
    /// The catalog of the table. The caller has locked the table.
    pub catalog: Arc<Catalog>,
    /// A table with rows of its own.
    pub table: Arc<Table>,
    /// Chooses among its ready indexes.
    pub has_index: &'a (dyn Fn(&Index) -> bool + Sync),
    /// The positions that the caller needs of each row, beside the primary key.
    pub columns: Vec<usize>,
    /// A scan that has read. The check shows its moment.
    pub moment: &'a Cursor,
}

/// The result of one step.
pub enum CheckStep {
    /// These rows have been checked. Each ends with its handle, and may have damaged values.
    Rows(Vec<Row>),
    /// A page of entries or pieces has been checked.
    Keys(usize),
    /// The check is complete.
    End,
}

/// A running check.
pub struct StorageCheck {
    /// The caller can add its own.
    pub findings: Findings,
    checked: CheckedTable,
    rows: RowCheck,
    row_cursor: Option<txn::Cursor>,
    /// The rest of the last page.
    unchecked_rows: VecDeque<txn::Row>,
    indexes: VecDeque<IndexCheck>,
    piece_cursor: txn::Cursor,
    found_pieces: u64,
    _memory: Reservation,
}

/// The table at the moment of the check.
struct CheckedTable {
    catalog: Arc<Catalog>,
    table: Arc<Table>,
    /// It reads nothing. Other cursors align with it.
    moment: txn::Cursor,
    vantage: Vantage,
    share: Share,
}

impl CheckedTable {
    fn open(&self, span: Span, access: &mut RowAccess) -> Attempt<txn::Cursor> {
        let mut cursor = access.inner.open(vec![span], ScanOptions::default(), Snapshot::Newest)?;
        cursor.align_with(&self.moment);
        cursor.page_limit = PAGE;
        Ok(cursor)
    }
}

impl StorageCheck {
    pub(crate) async fn begin(
        request: CheckRequest<'_>,
        draft: &Draft,
        access: &mut RowAccess,
    ) -> Attempt<Self> {
        let CheckRequest { catalog, table, has_index, mut columns, moment: scan } = request;
        let mut moment = access.inner.open(Vec::new(), ScanOptions::default(), Snapshot::Newest)?;
        let scan = crate::rows::cursor_of(scan)?;
        if !scan.has_read() {
            return Err(SqlError::internal("a check has no moment").into());
        }
        moment.align_with(scan);
        let vantage = access.inner.vantage_of(&moment).await?;
        let share = access.share.clone();
        let mut findings = Findings::new(&catalog, &table, &share);
        // A page, the rows of a batch, and the entries that they need.
        let mut memory = Reservation::default();
        memory.grow(3 * PAGE.bytes, &share)?;

        let mut indexes = VecDeque::new();
        for (place, index) in table.indexes.iter().enumerate() {
            if index.is_primary() || !index.is_ready() || !has_index(index) {
                continue;
            }
            let is_incomplete = !index.is_readable && !draft.hides(index.oid);
            if is_incomplete {
                let detail = "Its function has failed for some rows, so no query uses it.";
                findings.add(
                    Problem::UnusedIndex,
                    &findings.qualified(&index.name),
                    None,
                    detail,
                )?;
            }
            columns.extend(access.shared.programs.indexer(&catalog, &table, index)?.inputs());
            indexes.push_back(IndexCheck::new(place, findings.qualified(&index.name)));
        }
        let checked = CheckedTable { catalog, table, moment, vantage, share };
        Ok(Self {
            findings,
            rows: RowCheck::new(&checked.table, columns),
            row_cursor: Some(checked.open(keys::all_rows(&checked.table), access)?),
            unchecked_rows: VecDeque::new(),
            indexes,
            piece_cursor: checked.open(keys::pieces_in(checked.table.storage), access)?,
            found_pieces: 0,
            checked,
            _memory: memory,
        })
    }

    pub(crate) async fn step(&mut self, access: &mut RowAccess) -> Attempt<CheckStep> {
        if self.unchecked_rows.is_empty()
            && let Some(cursor) = &mut self.row_cursor
        {
            match access.inner.next_page(cursor).await? {
                Some(page) => self.unchecked_rows = page.into(),
                None => self.row_cursor = None,
            }
        }
        if !self.unchecked_rows.is_empty() {
            return self.check_batch(access).await.map(CheckStep::Rows);
        }
        while let Some(index) = self.indexes.front_mut() {
            let Self { checked, rows, findings, .. } = self;
            match index.check_page(checked, rows, findings, access).await? {
                Some(count) => return Ok(CheckStep::Keys(count)),
                None => drop(self.indexes.pop_front()),
            }
        }
        if let Some(page) = access.inner.next_page(&mut self.piece_cursor).await? {
            self.found_pieces += page.len() as u64;
            return Ok(CheckStep::Keys(page.len()));
        }
        let strays = std::mem::take(&mut self.found_pieces).saturating_sub(self.rows.piece_count);
        if strays > 0 {
            let table = self.findings.qualified(&self.checked.table.name);
            let detail = format!("{strays} pieces of large values belong to no row.");
            self.findings.add(Problem::StrayPieces, &table, None, &detail)?;
        }
        Ok(CheckStep::End)
    }

    async fn check_batch(&mut self, access: &mut RowAccess) -> Attempt<Vec<Row>> {
        let Self { checked, findings, .. } = self;
        let mut batch = Vec::new();
        let mut memory = Reservation::default();
        while memory.bytes() < PAGE.bytes
            && let Some(stored) = self.unchecked_rows.pop_front()
        {
            if let Some(row) = self.rows.check(&stored, checked, findings, access).await? {
                memory.grow(quorate_sql_resources::row_size(&row.values), &checked.share)?;
                batch.push(row);
            }
        }
        for index in &mut self.indexes {
            index.find_entries(&batch, checked, &self.rows, findings, access).await?;
        }
        Ok(batch.into_iter().map(|row| row.values).collect())
    }
}
