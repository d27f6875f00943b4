//! Reads a table, and summarizes its columns and indexes.
//!
//! For each column, and each expression in an index, a sample has the share of NULLs, the number of
//! distinct values, the common values, a histogram in its collation, and its correlation with the
//! order of the rows. The *target* is the number of common values, and of parts in a histogram; 0
//! leaves a column out. For each index, a sample has the number of distinct values of each prefix
//! of its columns, and the share of rows in a partial index.
//!
//! If a table has 32 or more ranges of the default size, a renewal reads only blocks from up to 256
//! places: about 2 million rows or 512 MiB in all, at the default target.

use std::sync::Arc;

use quorate_range_placement::Span;
use quorate_range_txn::{Direction, ScanOptions, Snapshot, Transaction, Vantage};
use quorate_sql_resources::Share;
use quorate_sql_schema::{
    Catalog, Column, Distribution, Index, IndexMethod, IndexSample, Row, Sample, Table,
};
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::work::{self, yield_now};
use quorate_sql_types::{Collation, CollationId, Result, Type, Value};

use super::hash_sampling::{self, ALL_RANKS, SampledPage};
use super::reservoir::{Cell, Cells, Reservoir};
use super::stored::{SampledPart, StoredSample};
use super::summary::{Coverage, Detail, summarize};
use super::terms::TermReservoir;
use crate::errors::Attempt;
use crate::format::keys;
use crate::format::row::Projection;
use crate::large::PieceReader;
use crate::rows::Indexer;
use crate::store::Shared;

/// The sampled rows for each unit of the statistics target, as in PostgreSQL.
const ROWS_PER_TARGET: usize = 300;
/// The memory of the distributions of one table.
const SAMPLE_BYTES_MAX: usize = 1 << 20;
/// The memory of one distribution, for each unit of its target.
const BYTES_PER_TARGET: usize = 640;
/// All blocks together have this many rows for each sampled one, and at most this size.
const BLOCK_ROWS_PER_SAMPLED: usize = 64;
const BLOCK_BYTES_MAX: u64 = 512 << 20;
/// The steps of an index's expressions on one row, since no client can cancel a renewal.
const INDEX_STEPS_MAX: usize = 200_000;
/// The large values that one pass reads for its indexes, and the size of each. Others count as NULL.
const LARGE_BYTES_MAX: u32 = 32 << 20;
const LARGE_VALUE_BYTES_MAX: u32 = 1 << 20;
/// Other tasks get their turn after this many steps: about a millisecond.
const STEPS_PER_TURN: usize = 20_000;

/// Which rows can enter the sample.
pub(super) enum Reach {
    WholeTable,
    /// The first rows of each of these spans, and the last rows of the last one.
    Blocks(Vec<Span>),
}

pub(super) struct Sampler<'a> {
    pub(super) shared: &'a Shared,
    pub(super) share: &'a Share,
    pub(super) catalog: &'a Catalog,
    pub(super) table: &'a Arc<Table>,
    /// The positions of the columns to summarize.
    pub(super) columns: Vec<usize>,
    /// For columns without their own.
    pub(super) target: usize,
    /// A guess, which saves work if it is right.
    pub(super) expected_rows: u64,
}

pub(super) struct Sampled {
    pub(super) stored: StoredSample,
    pub(super) table_rows: u64,
    /// Whether every row was counted.
    pub(super) is_exact: bool,
}

/// One reading of the table. Each sampled row has a cell for each column. Then, for each part of each
/// index, it has a checksum of the key so far, and the value if that is computed.
struct Pass<'a> {
    reservoir: Reservoir,
    indexes: Vec<SampledIndex<'a>>,
    rows: u64,
    bytes: u64,
    large_bytes: u32,
    is_complete: bool,
}

struct SampledIndex<'a> {
    indexer: Indexer<'a>,
    /// An expression can fail on a row while the index is being built.
    has_failed: bool,
    terms: Option<TermReservoir>,
}

struct Block {
    span: Span,
    direction: Direction,
    rows_left: usize,
    bytes_left: u64,
}

impl<'a> Sampler<'a> {
    pub(super) async fn run(
        &self,
        transaction: &mut Transaction,
        reach: &Reach,
    ) -> Attempt<Sampled> {
        let expected = match reach {
            Reach::WholeTable => self.expected_rows,
            Reach::Blocks(_) => 0,
        };
        let limit = ALL_RANKS.min(ALL_RANKS * self.rows_max() as u64 / expected.max(1) * 5 / 4);
        let mut pass = self.read(transaction, reach, limit).await?;
        if limit < ALL_RANKS && pass.rows < expected / 2 {
            drop(pass);
            pass = self.read(transaction, reach, ALL_RANKS).await?;
        }
        let is_exact = pass.is_complete;
        let table_rows = if is_exact { pass.rows } else { pass.rows.max(self.expected_rows) };
        let coverage = Coverage {
            read_per_sampled: pass.rows as f64 / pass.reservoir.row_count().max(1) as f64,
            all_per_read: table_rows as f64 / pass.rows.max(1) as f64,
            blocks: self.blocks(reach).len(),
        };
        let sample =
            Sample { table_rows: table_rows as f64, ..self.summary(pass, coverage).await? };
        let indexes =
            self.table.indexes.iter().map(|index| SampledPart::of_index(self.table, index));
        let parts = self.columns().map(SampledPart::of_column).chain(indexes).collect();
        Ok(Sampled { stored: StoredSample { parts, sample: sample.into() }, table_rows, is_exact })
    }

    fn columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().map(|&position| &self.table.columns[position])
    }

    fn target_of(&self, column: &Column) -> usize {
        column.statistics_target.map_or(self.target, |target| target as usize)
    }

    fn rows_max(&self) -> usize {
        ROWS_PER_TARGET * self.columns().map(|column| self.target_of(column)).fold(1, usize::max)
    }

    fn blocks(&self, reach: &Reach) -> Vec<Block> {
        let direction = Direction::Forward;
        let Reach::Blocks(spans) = reach else {
            // Any bound on the rows keeps the scan from reading ahead with an outdated limit.
            let rows_left = usize::MAX - 1;
            let bytes_left = u64::MAX;
            return vec![Block {
                span: keys::all_rows(self.table),
                direction,
                rows_left,
                bytes_left,
            }];
        };
        let block = |(place, span): (usize, &Span)| Block {
            span: span.clone(),
            // Queries often ask for the newest rows, so the histograms should reach them.
            direction: if place + 1 == spans.len() { Direction::Backward } else { direction },
            rows_left: BLOCK_ROWS_PER_SAMPLED * self.rows_max() / spans.len(),
            bytes_left: BLOCK_BYTES_MAX / spans.len() as u64,
        };
        spans.iter().enumerate().map(block).collect()
    }

    async fn read(
        &self,
        transaction: &mut Transaction,
        reach: &Reach,
        limit: u64,
    ) -> Attempt<Pass<'a>> {
        let mut indexes = Vec::new();
        let is_inverted = |index: &&Index| index.method == IndexMethod::Gin;
        let inverted = self.table.indexes.iter().filter(is_inverted).count();
        for index in &self.table.indexes {
            let indexer = self.shared.programs.indexer(self.catalog, self.table, index)?;
            let terms = is_inverted(&index).then(|| TermReservoir::new(inverted));
            indexes.push(SampledIndex { indexer, has_failed: false, terms });
        }
        let reservoir = Reservoir::new(limit, self.rows_max());
        let mut pass =
            Pass { reservoir, indexes, rows: 0, bytes: 0, large_bytes: 0, is_complete: true };
        for Block { span, direction, mut rows_left, mut bytes_left } in self.blocks(reach) {
            let options = ScanOptions { direction, ..ScanOptions::default() };
            let mut cursor = transaction.open(vec![span], options, Snapshot::Newest)?;
            loop {
                let limit = pass.reservoir.limit();
                let program = hash_sampling::program(limit);
                let batch = transaction.next_batch(&mut cursor, rows_left, Some(&program)).await?;
                let Some(batch) = batch else { break };
                let page = SampledPage::of(batch, limit)?;
                rows_left = rows_left.saturating_sub(page.rows as usize);
                bytes_left = bytes_left.saturating_sub(page.bytes);
                let vantage = transaction.vantage_of(&cursor).await?;
                self.add_page(&mut pass, page, transaction, &vantage).await?;
                if rows_left == 0 || bytes_left == 0 {
                    pass.is_complete = false;
                    break;
                }
            }
        }
        Ok(pass)
    }

    async fn add_page(
        &self,
        pass: &mut Pass<'_>,
        page: SampledPage,
        transaction: &mut Transaction,
        vantage: &Vantage,
    ) -> Attempt {
        pass.rows += page.rows;
        pass.bytes += page.bytes;
        let projection = Projection::whole(self.table);
        let mut row = Row::new();
        let mut cells = Cells::default();
        let mut steps = 0;
        for picked in page.picked {
            if picked.rank >= pass.reservoir.limit() {
                continue;
            }
            projection.read_lazily(&picked.stored, &mut row)?;
            self.columns.iter().for_each(|&position| cells.push(Some(&row[position])));
            steps += row.len() + picked.stored.len() / work::BYTES_PER_STEP;
            for (position, value) in row.iter_mut().enumerate() {
                let Some(large) = value.as_unread() else { continue };
                *value = Value::Null;
                if self
                    .table
                    .secondary_indexes()
                    .iter()
                    .any(|index| index.uses(self.table, position))
                    && large.bytes <= LARGE_VALUE_BYTES_MAX.min(LARGE_BYTES_MAX - pass.large_bytes)
                {
                    pass.large_bytes += large.bytes;
                    let shelf = keys::Shelf::Rows(self.table.storage);
                    let vantage = vantage.clone();
                    let pieces = PieceReader { transaction, vantage, shelf, share: self.share };
                    *value = pieces.read(&[large]).await?.remove(&large).into();
                }
            }
            for index in &mut pass.indexes {
                steps += index.add(&row, picked.rank, &mut cells, self.share);
            }
            pass.reservoir.add(picked.rank, &mut cells, self.share);
            if steps > STEPS_PER_TURN {
                steps = 0;
                yield_now().await;
            }
        }
        yield_now().await;
        Ok(())
    }

    async fn summary(&self, mut pass: Pass<'_>, coverage: Coverage) -> Result<Sample> {
        let sampled_rows = pass.reservoir.row_count() as f64;
        let row_bytes = pass.bytes as f64 / pass.rows.max(1) as f64;
        let mut sample = Sample { sampled_rows, row_bytes, ..Sample::default() };
        if sampled_rows == 0.0 {
            return Ok(sample);
        }
        for &position in &self.columns {
            let column = &self.table.columns[position];
            let cells = pass.reservoir.take_cells()?;
            if let target @ 1.. = self.target_of(column) {
                let values =
                    self.distribution(cells, column.ty, column.collation, target, coverage)?;
                sample.columns.insert(column.id, values);
            }
            yield_now().await;
        }
        for SampledIndex { indexer: Indexer { index, .. }, has_failed, terms } in pass.indexes {
            let mut summary = IndexSample::default();
            if let Some(terms) = terms {
                summary.terms = terms.summary(pass.reservoir.limit()).await;
            }
            for part in &index.columns {
                let checksums = pass.reservoir.take_cells()?;
                summary.fraction = checksums.len() as f64 / sampled_rows;
                let prefixes = summarize(checksums, Collation::C, coverage, Detail::default());
                summary.prefix_distinct.push(prefixes.distinct.max(1.0));
                let values = part.expression().map(|expression| {
                    let cells = pass.reservoir.take_cells()?;
                    let collation = part.declared_collation(self.table);
                    self.distribution(cells, expression.ty, collation, self.target, coverage)
                });
                summary.expressions.push(values.transpose()?);
                yield_now().await;
            }
            if !has_failed {
                sample.indexes.insert(index.oid, summary);
            }
        }
        Ok(sample)
    }

    fn distribution(
        &self,
        cells: Vec<Cell>,
        ty: Type,
        collation: Option<CollationId>,
        target: usize,
        coverage: Coverage,
    ) -> Result<Distribution> {
        let database = self.catalog.schema(self.table.schema).and_then(|schema| schema.database);
        let collation = self.catalog.order_of(database.unwrap_or_default(), ty, collation)?;
        let parts = self.table.indexes.iter().flat_map(|index| &index.columns);
        let count = self.table.columns.len() + parts.filter_map(|part| part.expression()).count();
        let detail = Detail {
            target: if ty.is_ordered() { target } else { 0 },
            bytes_max: (SAMPLE_BYTES_MAX / count).min(BYTES_PER_TARGET * target),
        };
        Ok(summarize(cells, collation, coverage, detail))
    }
}

impl SampledIndex<'_> {
    /// Returns the steps that this took.
    fn add(&mut self, row: &[Value], rank: u64, cells: &mut Cells, share: &Share) -> usize {
        let mut steps_left = INDEX_STEPS_MAX;
        let mut values = None;
        if !self.has_failed {
            match work::within_steps(&mut steps_left, || self.indexer.values(row)) {
                Some(Ok(key)) => values = key,
                _ => self.has_failed = true,
            }
        }
        if let (Some(reservoir), Some(values)) = (&mut self.terms, &values)
            && reservoir.wants(rank)
            && let Some(terms) =
                work::within_steps(&mut steps_left, || Vec::from_iter(self.indexer.terms(values)))
        {
            reservoir.add(rank, &terms, share);
        }
        let parts = &self.indexer.index.columns;
        let mut prefix = Vec::new();
        for (place, part) in parts.iter().enumerate() {
            let value = values.as_ref().map(|values| &values[place]);
            let checksum = value.map(|value| {
                let equality = part.key_collation.for_equality();
                key::encode(&equality.collate(value), Order::ASC, &mut prefix);
                Value::Int(crc32c::crc32c(&prefix).into())
            });
            cells.push(checksum.as_ref());
            if part.expression().is_some() {
                cells.push(value);
            }
        }
        parts.len() + INDEX_STEPS_MAX - steps_left
    }
}
