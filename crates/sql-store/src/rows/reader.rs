//! Turns stored rows into the results of a scan: on the client's node, or where the range is.

use bytes::Bytes;
use quorate_range_txn as txn;
use quorate_sql_schema::{Evaluator, Program, Pushed, Row};
use quorate_sql_types::{Result, Value, codec};
use serde::{Deserialize, Serialize};

use crate::format::record;
use crate::format::row::{Handle, Projection};

/// All that a range needs to do the work of a scan.
#[derive(Serialize, Deserialize)]
pub(super) struct Recipe {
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
}

impl Reader {
    pub(super) fn new(recipe: Recipe, evaluator: Evaluator) -> Self {
        Self { recipe, evaluator, program: None }
    }

    /// Stops after `limit` results, so that a later row cannot fail the statement.
    pub(super) fn read(&mut self, page: &[txn::Row], limit: usize) -> Result<Vec<Row>> {
        match &self.recipe.work {
            _ if page.is_empty() => return Ok(Vec::new()),
            Work::Count => return Ok(vec![vec![Value::Int(page.len() as i64)]]),
            Work::Filter(code) | Work::Aggregate(code) if self.program.is_none() => {
                self.program = Some((self.evaluator)(code)?);
            }
            _ => {}
        }
        let aggregates = matches!(self.recipe.work, Work::Aggregate(_));
        let (mut results, mut row) = (Vec::new(), Row::new());
        for stored in page {
            let header = self.recipe.projection.read(&stored.value, &mut row)?;
            if let Some(program) = &mut self.program {
                if !program.matches(&row)? {
                    continue;
                }
                if aggregates {
                    program.accumulate(&row)?;
                    continue;
                }
            }
            if self.recipe.with_handles {
                let read_at = stored.version.unwrap_or_default();
                row.push(Handle { header, key: stored.key.clone(), read_at }.to_value());
            }
            results.push(std::mem::take(&mut row));
            if results.len() >= limit {
                break;
            }
        }
        match &mut self.program {
            Some(program) if aggregates => program.finish(),
            _ => Ok(results),
        }
    }
}

/// Follows an encoded [`Recipe`]. The output has the number of stored rows. Each result then becomes the
/// number of its values, and the values.
pub(crate) fn run_pushed(evaluator: Evaluator, recipe: &[u8], page: &[txn::Row]) -> Result<Bytes> {
    let mut output = Vec::new();
    codec::put_varint(page.len() as u64, &mut output);
    for row in Reader::new(record::decode(recipe)?, evaluator).read(page, usize::MAX)? {
        codec::put_varint(row.len() as u64, &mut output);
        row.iter().for_each(|value| codec::encode(value, &mut output));
    }
    Ok(output.into())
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
