//! Turns stored rows into the results of a scan: on the client's node, or where the range is.

use std::mem;

use bytes::Bytes;
use quorate_range_txn as txn;
use quorate_sql_schema::{Evaluator, Program, Pushed, Row};
use quorate_sql_types::{Result, Value, codec, work};
use serde::{Deserialize, Serialize};

use crate::format::record;
use crate::format::row::{Handle, Projection};

/// The steps of a program for a brief request: about 3 ms, which suffices for a simple filter.
const BRIEF_STEPS_MAX: usize = 60_000;
/// The same for a long request. No client can cancel it, so it must end by itself.
const LONG_STEPS_MAX: usize = 2_000_000;

/// All that a range needs to do the work of a scan.
#[derive(Serialize, Deserialize)]
pub(crate) struct Recipe {
    pub(super) projection: Projection,
    pub(super) work: Work,
    /// Only for rows, not for entries.
    pub(super) with_handles: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Work {
    Project,
    Filter(Bytes),
    Aggregate(Bytes),
    /// Returns the number of rows in each page.
    Count,
}

impl From<Option<&Pushed>> for Work {
    fn from(pushed: Option<&Pushed>) -> Self {
        match pushed {
            None => Self::Project,
            Some(Pushed::Filter(code)) => Self::Filter(Bytes::copy_from_slice(code)),
            Some(Pushed::Aggregate(code)) => Self::Aggregate(Bytes::copy_from_slice(code)),
        }
    }
}

pub(super) struct Reader {
    recipe: Recipe,
    evaluator: Evaluator,
    /// Loaded for the first row, since the ranges may do all the work.
    program: Option<Box<dyn Program>>,
    /// Reused until a row becomes a result.
    row: Row,
    /// The stored rows of the current page.
    count: usize,
    results: Vec<Row>,
}

impl Reader {
    pub(super) fn new(recipe: Recipe, evaluator: Evaluator) -> Self {
        Self { recipe, evaluator, program: None, row: Row::new(), count: 0, results: Vec::new() }
    }

    /// Whether each stored row can become a result.
    pub(super) fn returns_rows(&self) -> bool {
        matches!(self.recipe.work, Work::Project | Work::Filter(_))
    }

    /// Stops after `limit` results, so that a later row cannot fail the statement.
    pub(super) fn read(&mut self, page: &[txn::Row], limit: usize) -> Result<Vec<Row>> {
        for stored in page {
            work::read(stored.value.len());
            self.add(stored.to_ref())?;
            if self.results.len() >= limit {
                break;
            }
        }
        self.end_page()
    }

    #[inline]
    fn add(&mut self, stored: txn::RowRef<'_>) -> Result<()> {
        self.count += 1;
        match &self.recipe.work {
            Work::Count => return Ok(()),
            Work::Filter(code) | Work::Aggregate(code) if self.program.is_none() => {
                self.program = Some((self.evaluator)(code)?);
            }
            _ => {}
        }
        let header = self.recipe.projection.read(stored.value, &mut self.row)?;
        if let Some(program) = &mut self.program {
            if !program.matches(&self.row)? {
                return Ok(());
            }
            if let Work::Aggregate(_) = self.recipe.work {
                return program.accumulate(&self.row);
            }
        }
        if self.recipe.with_handles {
            let (key, read_at) =
                (Bytes::copy_from_slice(stored.key), stored.version.unwrap_or_default());
            self.row.push(Handle { header, key, read_at }.to_value());
        }
        self.results.push(mem::take(&mut self.row));
        Ok(())
    }

    fn end_page(&mut self) -> Result<Vec<Row>> {
        let count = mem::take(&mut self.count);
        match (&self.recipe.work, &mut self.program) {
            (Work::Count, _) if count > 0 => Ok(vec![vec![Value::Int(count as i64)]]),
            (Work::Aggregate(_), Some(program)) => program.finish(),
            _ => Ok(mem::take(&mut self.results)),
        }
    }
}

/// Follows an encoded [`Recipe`] at a range. The output has the number of stored rows. Each result then
/// becomes the number of its values, and the values.
pub(crate) struct PushedReader {
    reader: Reader,
    steps_left: usize,
    /// The client's node then runs the program itself, where it can fail or be cancelled.
    has_failed: bool,
}

impl PushedReader {
    pub(crate) fn load(evaluator: Evaluator, recipe: &[u8], effort: txn::Effort) -> Result<Self> {
        let steps_left = match effort {
            txn::Effort::Brief => BRIEF_STEPS_MAX,
            txn::Effort::Long => LONG_STEPS_MAX,
        };
        let reader = Reader::new(record::decode(recipe)?, evaluator);
        Ok(Self { reader, steps_left, has_failed: false })
    }
}

impl txn::Reducer for PushedReader {
    fn add(&mut self, row: txn::RowRef<'_>) {
        if !self.has_failed {
            let added = work::within_steps(&mut self.steps_left, || self.reader.add(row));
            self.has_failed = !matches!(added, Some(Ok(())));
        }
    }

    fn finish(mut self: Box<Self>) -> Option<Bytes> {
        if self.has_failed {
            return None;
        }
        let mut output = Vec::new();
        codec::put_varint(self.reader.count as u64, &mut output);
        for row in self.reader.end_page().ok()? {
            codec::put_varint(row.len() as u64, &mut output);
            row.iter().for_each(|value| codec::encode(value, &mut output));
        }
        Some(output.into())
    }
}

/// The stored rows behind a batch.
pub(super) fn page_length(batch: &txn::Batch) -> Result<usize> {
    match batch {
        txn::Batch::Rows(page) => Ok(page.len()),
        txn::Batch::Reduced(output) => Ok(codec::take_varint(&mut &output[..])? as usize),
    }
}

pub(super) fn decode_results(mut output: &[u8]) -> Result<Vec<Row>> {
    codec::take_varint(&mut output)?;
    let mut rows = Vec::new();
    while !output.is_empty() {
        let width = codec::take_varint(&mut output)?;
        let mut row = Row::with_capacity(output.len().min(width as usize));
        for _ in 0..width {
            row.push(codec::decode(&mut output)?);
        }
        rows.push(row);
    }
    Ok(rows)
}
