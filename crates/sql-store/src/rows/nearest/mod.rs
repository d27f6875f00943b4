//! Names the rows of a table in the order of their [floors](Nearest), for a search of the nearest rows.
//!
//! Sending all vectors to the client's node would cost far more than comparing them. So the ranges compute
//! a floor for each row or each entry of a vector index, and return only the keys with the lowest floors.
//!
//! 1. A *round* reads all keys once, and merges the ranges' answers into a sorted shortlist.
//! 2. The scan fetches the rows of that list in growing batches, and gives each its floor.
//! 3. The caller usually stops after a few dozen rows. If a filter or a join has rejected too many, the
//!    list runs out. The next round then finds a longer list, which begins after the last candidate.
//!
//! # Invariants
//!
//! - All rounds and fetches read the same moment, so a row has the same floor in each round.
//! - A caller that does not stop gets each row exactly once, also those with NULL.
//! - Each round passes all keys, so SERIALIZABLE notices any new row that could have been nearer.

mod ranker;
mod shortlist;

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{self as txn, Batch, ScanOptions, Snapshot};
use quorate_sql_resources::Reservation;
use quorate_sql_schema::{FloorSource, Nearest, Pushed, RowPage, Scan, Table};
use quorate_sql_types::work::{self, yield_now};
use quorate_sql_types::{Oid, Result, SqlError, codec};

pub(crate) use self::ranker::{PageRanker, Ranking};
use self::ranker::{Ranker, Source};
use self::shortlist::Shortlist;
use super::RowAccess;
use super::reader::page_length;
use crate::errors::Attempt;
use crate::format::keys;
use crate::format::row::{Handle, Projection};

/// The first round lists this many candidates for each wanted row. A second round costs as much again, while
/// a longer list costs little.
const CANDIDATES_PER_WANTED_ROW: usize = 32;
/// Up to this length, a list of short keys is a small output. A longer list makes the cursor ask for one page
/// at a time, and for one range after the other. So it has less room to spare.
const SHORT_LIST_MAX: usize = 2048;
const LONG_LIST_CANDIDATES_PER_WANTED_ROW: usize = 8;
const CANDIDATES_MIN: usize = 384;
const CANDIDATES_MAX: usize = 1 << 16;
const ROUND_GROWTH: usize = 16;
/// With estimated floors, a search of embeddings fetches about this many rows for each wanted row.
const FETCHES_PER_WANTED_ROW: usize = 4;
const BATCH_ROWS_MIN: usize = 16;
const BATCH_ROWS_MAX: usize = 2048;

pub(super) struct NearestSearch {
    /// That of the next round.
    ranking: Ranking,
    spans: Vec<Span>,
    /// The result of the last round. `None` before the first.
    list: Option<Shortlist>,
    /// The places in the list that the scan is fetching, and whose rows have not come back.
    batch: std::ops::Range<usize>,
    first_batch_rows: usize,
    memory: Reservation,
}

impl NearestSearch {
    pub(super) fn new(scan: &Scan<'_>, nearest: &Nearest) -> Result<Box<Self>> {
        let Nearest { metric, ref query, source, wanted } = *nearest;
        let index = scan.index.map(|place| &scan.table.indexes[place]);
        let (source, first_batch_rows) = match source {
            FloorSource::Codes { margin_tenths } => {
                (Source::Entries { margin_tenths }, wanted.saturating_mul(FETCHES_PER_WANTED_ROW))
            }
            FloorSource::Column(position) => {
                let projection = Projection::of_rows(scan.table, scan.columns.iter().copied());
                let filter = match scan.pushed {
                    Some(Pushed::Filter(code)) => Some(Bytes::copy_from_slice(code)),
                    _ => None,
                };
                // One more row shows the caller that no tie follows.
                (Source::Rows { projection, position, filter }, wanted.saturating_add(1))
            }
        };
        let short = wanted.saturating_mul(CANDIDATES_PER_WANTED_ROW).min(SHORT_LIST_MAX);
        let long = wanted.saturating_mul(LONG_LIST_CANDIDATES_PER_WANTED_ROW);
        let count = short.max(long).clamp(CANDIDATES_MIN, CANDIDATES_MAX);
        Ok(Box::new(Self {
            ranking: Ranking { metric, query: query.clone(), source, count, after: None },
            spans: keys::spans(scan.table, index, scan.spans)?,
            list: None,
            batch: 0..0,
            first_batch_rows,
            memory: Reservation::default(),
        }))
    }

    /// Puts its floor in place of the handle of each row. The rows follow the order of the batch.
    pub(super) fn with_floors(&mut self, table: &Table, page: RowPage) -> Result<RowPage> {
        let stranger = || SqlError::internal("a search has fetched a row that it did not list");
        let list = self.list.as_ref().ok_or_else(stranger)?;
        let mut rows = page.into_rows();
        for row in &mut rows {
            let handle = Handle::of_row(table, row)?;
            let (_, key) = keys::split(&handle.key).ok_or_else(stranger)?;
            let place = self.batch.find(|place| list.at(*place).row == key).ok_or_else(stranger)?;
            row[table.columns.len()] = list.at(place).rank.floor();
        }
        Ok(RowPage::of_rows(rows))
    }
}

/// The parts of a scan that its search needs.
pub(super) struct SearchedScan<'a> {
    pub(super) table: &'a Table,
    /// The table or index for which its reads count.
    pub(super) counted: Oid,
    /// All reads of the scan show the moment of this cursor.
    pub(super) moment: &'a mut txn::Cursor,
    /// The rows to fetch.
    pub(super) keys: &'a mut VecDeque<Span>,
}

impl RowAccess {
    /// Names the next batch of rows, once all earlier rows have come back. Returns false at the end.
    pub(super) async fn list_nearest(
        &mut self,
        search: &mut NearestSearch,
        mut scan: SearchedScan<'_>,
    ) -> Attempt<bool> {
        let mut start = search.batch.end;
        let list = match search.list.take() {
            Some(list) if start < list.len() || !list.is_full() => list,
            exhausted => {
                if let Some(last) = exhausted.as_ref().map(|list| list.at(start - 1)) {
                    search.ranking.after = Some((last.rank, Bytes::copy_from_slice(last.row)));
                    search.ranking.count = CANDIDATES_MAX.min(ROUND_GROWTH * search.ranking.count);
                    search.first_batch_rows = start;
                }
                start = 0;
                self.run_round(search, &mut scan).await?
            }
        };
        // Each further batch adds half of the rows so far, which bounds both the requests and the waste.
        let rows = if start == 0 { search.first_batch_rows } else { BATCH_ROWS_MIN.max(start / 2) };
        search.batch = start..list.len().min(start + rows.clamp(1, BATCH_ROWS_MAX));
        let spans =
            search.batch.clone().map(|place| keys::row_span(scan.table, list.at(place).row));
        scan.keys.extend(spans);
        search.list = Some(list);
        Ok(!search.batch.is_empty())
    }

    async fn run_round(
        &mut self,
        search: &mut NearestSearch,
        scan: &mut SearchedScan<'_>,
    ) -> Attempt<Shortlist> {
        let mut ranker = Ranker::new(&search.ranking, self.shared.services.evaluator)?;
        let program = search.ranking.program();
        let cursor =
            self.inner.open(search.spans.clone(), ScanOptions::default(), Snapshot::Statement);
        let mut cursor = cursor?.fanning_out();
        cursor.align_with(scan.moment);
        cursor.page_limit.bytes = scan.moment.page_limit.bytes;
        cursor.expect_many_pages();
        while let Some(batch) =
            self.inner.next_batch(&mut cursor, usize::MAX, Some(&program)).await?
        {
            let length = page_length(&batch)? as u64;
            self.effort.rows_read += length;
            self.session.count_use(scan.counted, |usage| usage.read += length);
            match batch {
                Batch::Reduced(output) => {
                    let mut list = &output[..];
                    codec::take_varint(&mut list)?;
                    work::read(list.len());
                    ranker.best.merge(list)?;
                }
                // The page has own writes, or its range has given up.
                Batch::Rows(page) => page.iter().for_each(|stored| {
                    work::read(stored.key.len() + stored.value.len());
                    ranker.add(stored.to_ref());
                }),
            }
            search.memory.resize(ranker.best.memory_size(), &self.share)?;
            yield_now().await;
        }
        scan.moment.align_with(&cursor);
        work::spend(ranker.best.len());
        ranker.best.sort();
        Ok(ranker.best)
    }
}
