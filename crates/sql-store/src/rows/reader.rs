//! Turns stored rows into the results of a scan: on the client's node, or where the range is.

use std::mem;

use bytes::Bytes;
use quorate_range_txn as txn;
use quorate_sql_schema::{Evaluator, Program, Pushed, Row, RowPage, Surplus};
use quorate_sql_types::{LargeRef, Result, SqlError, Value, codec, work};
use serde::{Deserialize, Serialize};

use super::block::Block;
use super::discarder::Discarder;
use crate::format::row::{Handle, LargeValues, Projection};
use crate::format::{large, record};

/// The steps of a program for a brief request: about 3 ms, which suffices for a simple filter.
pub(super) const BRIEF_STEPS_MAX: usize = 60_000;
/// The same for a long request. No client can cancel it, so it must end by itself.
const LONG_STEPS_MAX: usize = 2_000_000;
/// A page has aggregated this many rows before it sets up a block, which a short one would not repay.
const SINGLE_ROWS_MAX: usize = 128;

/// All that a range needs to do the work of a scan.
#[derive(Serialize, Deserialize)]
pub(crate) struct Recipe {
    pub(super) projection: Projection,
    pub(super) work: Work,
    /// The handle of an entry has the entry's key.
    pub(super) with_handles: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Work {
    Project,
    Filter(Bytes),
    Aggregate(Bytes),
    /// Returns the number of rows in each page. Only 0.5.0 sends this.
    Count,
    /// Projects or filters, and drops surplus rows. Only ranges get this.
    Discard {
        filter: Option<Bytes>,
        surplus: Surplus,
    },
}

impl Recipe {
    /// The form in which it travels.
    pub(super) fn encode(&mut self, surplus: Option<&Surplus>) -> Bytes {
        let (filter, surplus) = match (&self.work, surplus) {
            (Work::Project, Some(surplus)) => (None, surplus.clone()),
            (Work::Filter(code), Some(surplus)) => (Some(code.clone()), surplus.clone()),
            _ => return record::encode(self),
        };
        let own_work = mem::replace(&mut self.work, Work::Discard { filter, surplus });
        let encoded = record::encode(self);
        self.work = own_work;
        encoded
    }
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
    loaded: Option<Loaded>,
    row: Row,
    /// The stored rows of the current page.
    count: usize,
    /// Those of the current page. A range has none, so it returns the rows that need them.
    large_values: LargeValues,
}

pub(super) struct Loaded {
    pub(super) program: Box<dyn Program>,
    /// The columns for the filter.
    pub(super) tested: Projection,
    /// The other columns, which only a row that passes needs.
    pub(super) deferred: Option<Projection>,
}

impl Loaded {
    pub(super) fn new(program: Box<dyn Program>, all: &Projection) -> Self {
        let columns = program.tested_columns();
        let is_tested = |position| columns.is_empty() || columns.contains(&position);
        let deferred = Some(all.only(|position| !is_tested(position)))
            .filter(|rest| rest.positions().len() > 0);
        Self { program, tested: all.only(is_tested), deferred }
    }
}

impl Reader {
    pub(super) fn new(recipe: Recipe, evaluator: Evaluator) -> Self {
        Self {
            recipe,
            evaluator,
            loaded: None,
            row: Row::new(),
            count: 0,
            large_values: LargeValues::new(),
        }
    }

    /// Whether each stored row can become a result.
    pub(super) fn returns_rows(&self) -> bool {
        matches!(self.recipe.work, Work::Project | Work::Filter(_))
    }

    /// Stops after `limit` results, so that a later row cannot fail the statement.
    pub(super) fn read(&mut self, page: &[txn::Row], limit: usize) -> Result<RowPage> {
        let mut results = self.new_page(page.len().min(limit));
        for stored in page {
            work::read(stored.value.len());
            if self.add(stored.to_ref())? {
                results.push(&mut self.row);
            }
            if results.count() >= limit {
                break;
            }
        }
        Ok(self.end_page()?.map_or(results, RowPage::of_rows))
    }

    /// Whether the page needs `read_with`.
    pub(super) fn needs_pieces(&self, page: &[txn::Row]) -> bool {
        page.iter().any(|stored| self.recipe.projection.needs_pieces(&stored.value))
    }

    /// The large values that it needs of a row. `None` if the filter rejects the row without them.
    pub(super) fn references(&mut self, stored: &[u8]) -> Result<Option<Vec<LargeRef>>> {
        let Recipe { projection, work, .. } = &self.recipe;
        if let Work::Filter(code) | Work::Aggregate(code) = work {
            let Loaded { program, tested, .. } = match &mut self.loaded {
                Some(loaded) => loaded,
                none => none.insert(Loaded::new((self.evaluator)(code)?, projection)),
            };
            if !tested.needs_pieces(stored) {
                tested.read(stored, &mut self.row)?;
                if !program.matches(&self.row)? {
                    return Ok(None);
                }
            }
        }
        projection.references(stored).map(Some)
    }

    /// Like `read`, for rows with these large values.
    pub(super) fn read_with(
        &mut self,
        page: &[txn::Row],
        large_values: LargeValues,
    ) -> Result<RowPage> {
        self.large_values = large_values;
        let results = self.read(page, usize::MAX);
        (self.large_values, self.row) = Default::default();
        results
    }

    /// Reads the output of a [`PushedReader`] with the same recipe.
    pub(super) fn decode(&self, mut output: &[u8]) -> Result<RowPage> {
        let stored_rows = codec::take_varint(&mut output)? as usize;
        if output.is_empty() {
            return Ok(RowPage::default());
        }
        let (mut results, width) = if self.returns_rows() {
            let width = self.recipe.projection.width() + usize::from(self.recipe.with_handles);
            (self.new_page(stored_rows.min(output.len() / (1 + width))), width)
        } else {
            let width = output.len().min(codec::take_varint(&mut { output })? as usize);
            (RowPage::new(width, Vec::from_iter(0..width), 0), width)
        };
        let mut row = vec![Value::Null; width];
        while !output.is_empty() {
            if codec::take_varint(&mut output)? != width as u64 {
                return Err(SqlError::corrupt("result of a range"));
            }
            row.iter_mut().try_for_each(|place| codec::decode_into(&mut output, place))?;
            results.push(&mut row);
        }
        Ok(results)
    }

    fn new_page(&self, stored_rows: usize) -> RowPage {
        let Recipe { projection, work, with_handles } = &self.recipe;
        let positions = projection.positions().chain(with_handles.then(|| projection.width()));
        let capacity = if matches!(work, Work::Project) { stored_rows } else { 0 };
        RowPage::new(projection.width() + usize::from(*with_handles), positions.collect(), capacity)
    }

    /// Returns whether `self.row` is now a result.
    #[inline]
    fn add(&mut self, stored: txn::RowRef<'_>) -> Result<bool> {
        let Recipe { projection, work, with_handles } = &self.recipe;
        self.count += 1;
        let large = &|value: LargeRef| self.large_values.get(&value).cloned();
        let header = match work {
            Work::Count => return Ok(false),
            Work::Discard { .. } => unreachable!("a range turns it into other work"),
            Work::Project => projection.read_with(stored.value, &mut self.row, large)?,
            Work::Filter(code) | Work::Aggregate(code) => {
                let Loaded { program, tested, deferred } = match &mut self.loaded {
                    Some(loaded) => loaded,
                    none => none.insert(Loaded::new((self.evaluator)(code)?, projection)),
                };
                let header = tested.read_with(stored.value, &mut self.row, large)?;
                if !program.matches(&self.row)? {
                    return Ok(false);
                }
                if let Some(deferred) = deferred {
                    deferred.read_with(stored.value, &mut self.row, large)?;
                }
                if let Work::Aggregate(_) = work {
                    return program.accumulate(&self.row).map(|()| false);
                }
                header
            }
        };
        if *with_handles {
            let key = Bytes::copy_from_slice(stored.key);
            let read_at = stored.version.unwrap_or_default();
            self.row.truncate(projection.width());
            self.row.push(Handle { header, key, read_at }.to_value());
        }
        Ok(true)
    }

    /// The results of a count or an aggregate.
    fn end_page(&mut self) -> Result<Option<Vec<Row>>> {
        let count = mem::take(&mut self.count);
        match (&self.recipe.work, &mut self.loaded) {
            (Work::Count, _) if count > 0 => Ok(Some(vec![vec![Value::Int(count as i64)]])),
            (Work::Aggregate(_), Some(loaded)) => loaded.program.finish().map(Some),
            _ => Ok(None),
        }
    }
}

/// Follows an encoded [`Recipe`] at a range. The output has the number of stored rows. Each result then
/// becomes the number of its values, and the values.
pub(crate) struct PushedReader {
    reader: Reader,
    /// Rows that the aggregate has yet to see.
    block: Block,
    discarder: Option<Discarder>,
    /// The encoded rows so far.
    results: Vec<u8>,
    steps_left: usize,
    /// The client's node then runs the program itself, where it can fail or be cancelled.
    has_failed: bool,
}

impl PushedReader {
    pub(crate) fn load(evaluator: Evaluator, recipe: &[u8], effort: txn::Effort) -> Result<Self> {
        let steps_left = steps_max(effort);
        let mut recipe = record::decode::<Recipe>(recipe)?;
        let mut discarder = None;
        if let Work::Discard { filter, surplus } = recipe.work {
            discarder = Some(Discarder::new(surplus, recipe.projection.width())?);
            recipe.work = filter.map_or(Work::Project, Work::Filter);
        }
        let (reader, (block, results)) = (Reader::new(recipe, evaluator), Default::default());
        Ok(Self { reader, block, discarder, results, steps_left, has_failed: false })
    }

    fn aggregate_block(&mut self) {
        if let Some(loaded) = self.reader.loaded.as_mut().filter(|_| !self.block.is_empty()) {
            let result = work::within_steps(&mut self.steps_left, || self.block.aggregate(loaded));
            self.has_failed |= !matches!(result, Some(Ok(())));
        }
    }
}

impl txn::Reducer for PushedReader {
    fn add(&mut self, row: txn::RowRef<'_>) {
        if self.has_failed {
            return;
        }
        let Reader { recipe, count, .. } = &mut self.reader;
        if *count >= SINGLE_ROWS_MAX && matches!(recipe.work, Work::Aggregate(_)) {
            if !large::has_references(row.value) {
                *count += 1;
                if self.block.push(row.value, recipe.projection.width()) {
                    self.aggregate_block();
                }
                return;
            }
            // A sum of floats depends on the order of its rows.
            self.aggregate_block();
        }
        match work::within_steps(&mut self.steps_left, || self.reader.add(row)) {
            Some(Ok(true)) => {
                if self.discarder.as_mut().is_none_or(|own| own.passes(&self.reader.row)) {
                    encode_result(&self.reader.row, &mut self.results);
                }
            }
            Some(Ok(false)) => {}
            Some(Err(_)) | None => self.has_failed = true,
        }
    }

    fn finish(mut self: Box<Self>) -> Option<Bytes> {
        if !self.has_failed {
            self.aggregate_block();
        }
        if self.has_failed {
            return None;
        }
        let mut output = Vec::new();
        codec::put_varint(&mut output, self.reader.count as u64);
        output.append(&mut self.results);
        let kept = self.discarder.map(Discarder::finish);
        for row in self.reader.end_page().ok()?.or(kept).unwrap_or_default() {
            encode_result(&row, &mut output);
        }
        Some(output.into())
    }
}

/// The steps that a program may take for one request.
pub(super) fn steps_max(effort: txn::Effort) -> usize {
    match effort {
        txn::Effort::Brief => BRIEF_STEPS_MAX,
        txn::Effort::Long => LONG_STEPS_MAX,
    }
}

/// The stored rows behind a batch.
pub(super) fn page_length(batch: &txn::Batch) -> Result<usize> {
    match batch {
        txn::Batch::Rows(page) => Ok(page.len()),
        txn::Batch::Reduced(output) => Ok(codec::take_varint(&mut &output[..])? as usize),
    }
}

fn encode_result(row: &[Value], output: &mut Vec<u8>) {
    codec::put_varint(output, row.len() as u64);
    row.iter().for_each(|value| codec::encode(value, output));
}
