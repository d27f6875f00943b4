//! Reads rows, directly or through an index.
//!
//! A scan must move little data, in few requests, within bounded memory. It sends all its spans in one
//! range with one request, and asks many ranges at once. There are three ways to the rows:
//!
//! - The table or the index has all needed columns. A leader on another node then runs the projection,
//!   filter or partial aggregate on each page. The reader does that work itself if the transaction has
//!   writes among those keys, or if the program fails. So errors need no format between nodes.
//! - An index lacks a column, or the statement locks. The scan reads entries, and fetches their rows in
//!   batches. An offset drops entries before their rows are fetched.
//! - An [inverted index](super::inverted) or a [search for the nearest rows](super::nearest) names
//!   candidates, which the scan fetches in the same way.
//!
//! For example, `SELECT name FROM users WHERE email > 'a' ORDER BY email` reads a page of the index on
//! `email`. It sorts the keys of those rows, reads them, and returns them in the order of the entries.
//!
//! Entries and rows are read at the same moment, so an entry without a row means a damaged index. If a
//! scan is the only read of a READ COMMITTED statement, and fits into one page, it takes no snapshot.
//! An aggregate over a table of several pages never tries that.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{self as txn, Batch, KEY_BYTES_MAX, PageLimit, ScanOptions, Snapshot};
use quorate_sql_resources::{BATCH_BYTES_MAX, Need, Reservation, Share, row_size};
use quorate_sql_schema::{
    Catalog, Cursor, Direction, Index, IndexMethod, Reads, Row, RowPage, Scan, Table,
};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use super::RowAccess;
use super::discarder::is_worth_sending;
use super::entries::{rows_of_entries, with_row_handles};
use super::inverted::{Candidates, Round, TermSearch};
use super::large_page::LargePage;
use super::nearest::{NearestSearch, SearchedScan};
use super::reader::{Reader, Recipe, Work, page_length};
use super::skip_scan::SkipScan;
use crate::errors::Attempt;
use crate::format::row::Projection;
use crate::format::{keys, large};
use crate::schema::Draft;
use crate::store::Shared;
use crate::{OwnRows, StatisticsView};

/// The first page of a scan that may stop early has at least this many rows.
const FIRST_PAGE_ROWS_MIN: usize = 16;
/// A further page can have this many times the rows of the last one.
const PAGE_GROWTH: usize = 4;
/// The rows that one batch fetches for the entries of an index.
const FETCHED_ROWS_MAX: usize = 2048;
/// A page of fetched rows ends at this size. So does a batch, while the node is short of memory.
const FETCHED_BYTES: usize = 512 << 10;
/// Otherwise a batch requests no further page once its rows have this size.
const FETCHED_BYTES_MAX: usize = 4 << 20;
/// A larger program runs on this node, since it would travel with the request for each page.
const PROGRAM_BYTES_MAX: usize = 128 << 10;
/// The size of a page while the node is short of memory.
const SMALL_PAGE_BYTES: usize = 64 << 10;
/// A NULL takes no room on disk, but a whole value in memory. This bounds the pages of wide tables.
const PAGE_VALUES_MAX: usize = 1 << 17;
/// A table with more rows surely has several pages.
const LARGE_TABLE_ROWS: u64 = 4096;

pub(super) struct OpenScan {
    pub(super) table: Arc<Table>,
    /// The table or index for which its rows count.
    counted: Oid,
    pub(super) cursor: txn::Cursor,
    /// It comes before the cursor's next page.
    pub(super) large_page: Option<Box<LargePage>>,
    /// If present, it replaces the cursor whenever that ends.
    skip: Option<Box<SkipScan>>,
    access: Access,
    /// Whether its reader returns the handles of entries.
    derives_handles: bool,
    pub(super) reader: Reader,
    /// The reader's recipe, if ranges should follow it.
    program: Option<Bytes>,
    page_rows: usize,
    offset_left: usize,
    pub(super) rows_left: usize,
    /// That of the last page, which the caller keeps until it asks for the next.
    memory: Reservation,
}

impl OpenScan {
    /// A page that needs large values brings its results later.
    fn results_of(&mut self, page: Vec<txn::Row>, share: &Share) -> Result<RowPage> {
        if self.reader.needs_pieces(&page) {
            self.large_page = Some(LargePage::new(page, share));
            return Ok(RowPage::default());
        }
        self.reader.read(&page, self.rows_left)
    }

    /// Reserves the memory before the request, so that scans which ask at once cannot all count on it.
    fn size_next_page(&mut self, share: &Share) {
        let width = self.table.columns.len().max(1);
        self.memory = Reservation::default();
        self.cursor.page_limit = if !self.memory.try_resize(BATCH_BYTES_MAX, Need::Speed, share) {
            let rows = SMALL_PAGE_BYTES.div_ceil(row_size(&[]) + width * size_of::<Value>());
            PageLimit { rows, bytes: SMALL_PAGE_BYTES }
        } else if self.reader.returns_rows() {
            PageLimit { rows: PAGE_VALUES_MAX / width, ..PageLimit::NONE }
        } else {
            PageLimit::NONE
        };
    }
}

enum Access {
    /// The scanned rows or entries have all needed columns.
    Direct,
    /// The index leads to the rows.
    Fetch(Fetch),
}

/// How an index names its rows.
enum RowLocator {
    /// The cursor reads entries.
    Entries(Projection),
    /// The cursor only stands for the statement's snapshot.
    Terms(Box<TermSearch>),
    Nearest(Box<NearestSearch>),
}

struct Fetch {
    locator: RowLocator,
    /// The rows of the current entries that are still to come.
    keys: VecDeque<Span>,
    /// It adapts to the size of the rows.
    batch_rows: usize,
    /// The rest of the last batch. It comes before `keys`.
    rows: VecDeque<txn::Row>,
    /// That of a batch with more than one page.
    memory: Reservation,
}

impl Fetch {
    /// Whether rows come before further entries. Entries that arrive together share one batch.
    fn is_due(&self, entries: &txn::Cursor, page_rows: usize) -> bool {
        let can_grow =
            entries.has_requested_page() && self.keys.len() < self.batch_rows.min(page_rows);
        !self.rows.is_empty() || (!self.keys.is_empty() && !can_grow)
    }

    fn take_page(&mut self) -> Vec<txn::Row> {
        let mut bytes = 0;
        let has_room = |row: &&txn::Row| {
            let has_room = bytes < FETCHED_BYTES;
            bytes += row.value.len();
            has_room
        };
        let count = self.rows.iter().take_while(has_room).count();
        if count < self.rows.len() {
            return self.rows.drain(..count).collect();
        }
        self.memory = Reservation::default();
        std::mem::take(&mut self.rows).into()
    }
}

impl Access {
    fn fetch(locator: RowLocator) -> Self {
        Self::Fetch(Fetch {
            locator,
            keys: VecDeque::new(),
            batch_rows: FETCHED_ROWS_MAX,
            rows: VecDeque::new(),
            memory: Reservation::default(),
        })
    }

    /// Also returns the index whose keys the cursor reads.
    fn of<'a>(scan: &Scan<'a>, shared: &Shared, catalog: &Catalog) -> (Self, Option<&'a Index>) {
        let table = scan.table;
        let Some(index) =
            scan.index.map(|place| &table.indexes[place]).filter(|index| !index.is_primary())
        else {
            return (Self::Direct, table.primary_key());
        };
        if index.is_on_ctid() {
            return (Self::Direct, None);
        }
        if index.method == IndexMethod::Gin {
            let sample = StatisticsView::new(shared, catalog, &OwnRows::default()).sample(table);
            let terms = sample.as_ref().and_then(|sample| sample.index(index)?.terms.as_ref());
            let search = TermSearch::new(scan, index, terms).map(Box::new);
            return (search.map(RowLocator::Terms).map_or(Self::Direct, Self::fetch), None);
        }
        // A lock returns whole rows, so their size must bound a batch of handles.
        if (!scan.with_handles || scan.derives_handles)
            && scan.columns.iter().all(|column| table.covers(index, *column))
        {
            return (Self::Direct, Some(index));
        }
        let is_in_key =
            |position| table.primary_key().is_some_and(|key| key.has_key_column(position));
        (
            Self::fetch(RowLocator::Entries(Projection::of_entries(table, index).only(is_in_key))),
            Some(index),
        )
    }
}

fn missing_row(table: &Table) -> SqlError {
    let message = format!("an index of table \"{}\" has an entry without a row", table.name);
    SqlError::new(SqlState::INDEX_CORRUPTED, message)
        .with_hint("Run REINDEX TABLE. `quorate sql check` finds all such entries.")
}

fn after_offset<T>(mut page: Vec<T>, offset_left: &mut usize) -> Vec<T> {
    *offset_left -= page.drain(..page.len().min(*offset_left)).len();
    page
}

/// The cursor on the keys behind a scan.
pub(crate) fn cursor_of(scan: &Cursor) -> Result<&txn::Cursor> {
    let scan = scan.0.downcast_ref::<OpenScan>();
    Ok(&scan.ok_or_else(|| SqlError::internal("a foreign cursor"))?.cursor)
}

/// `None` if no row can have this primary key.
pub(super) fn primary_key(table: &Table, values: &[Value]) -> Result<Option<Bytes>> {
    let index = table.primary_key().filter(|index| index.columns.len() == values.len());
    let key =
        keys::of_values(index.ok_or_else(|| SqlError::internal("an incomplete key"))?, values);
    Ok((key.len() <= KEY_BYTES_MAX).then(|| key.into()))
}

impl RowAccess {
    pub(super) async fn get_row(
        &mut self,
        table: &Table,
        key: &[Value],
        columns: &[usize],
    ) -> Attempt<Option<Row>> {
        let Some(key) = primary_key(table, key)? else { return Ok(None) };
        if self.sees_no_rows_of(table) {
            return Ok(None);
        }
        // A cursor has taken its snapshot ahead of the read.
        let stored = match self.inner.current_snapshot() {
            Some(_) => self.inner.get(key).await?,
            None => self.inner.get_latest(key).await?,
        };
        // With a snapshot, the statement may read more than this row.
        if self.inner.current_snapshot().is_some() {
            self.verify_read().await?;
        } else if self.has_touched(table) {
            self.verify_row(stored.as_ref()).await?;
        }
        self.session.count_key_lookup(table, stored.as_ref());
        let Some(stored) = stored else { return Ok(None) };
        self.effort.rows_read += 1;
        let projection = Projection::of_rows(table, columns.iter().copied());
        if projection.needs_pieces(&stored.value) {
            return Box::pin(self.get_large_row(table, &projection, stored)).await;
        }
        let mut row = Row::new();
        projection.read(&stored.value, &mut row)?;
        Ok(Some(row))
    }

    pub(crate) fn scan_beside(
        &mut self,
        draft: &Draft,
        scan: &Scan<'_>,
        other: &Cursor,
    ) -> Attempt<Cursor> {
        let mut scan = self.open_scan(draft, scan, Work::Project)?;
        scan.cursor.align_with(cursor_of(other)?);
        Ok(Cursor(Box::new(scan)))
    }

    pub(super) fn open_scan(
        &mut self,
        draft: &Draft,
        scan: &Scan<'_>,
        work: Work,
    ) -> Attempt<OpenScan> {
        draft.refuse_rehearsal()?;
        let Scan { table, with_handles, skips_first_column: skips, .. } = *scan;

        // Step 1: choose the keys to read, and the columns to decode.
        let (access, index) = match scan.nearest {
            None => Access::of(scan, &self.shared, &draft.catalog),
            Some(nearest) => {
                (Access::fetch(RowLocator::Nearest(NearestSearch::new(scan, nearest)?)), None)
            }
        };
        let derives_handles = with_handles
            && matches!((&access, index), (Access::Direct, Some(index)) if !index.is_primary());
        let row_key = table.primary_key().filter(|_| derives_handles);
        let projection = match (&access, index) {
            (Access::Direct, Some(index)) if !index.is_primary() => {
                Projection::of_entries(table, index).only(|position| {
                    scan.columns.contains(&position)
                        || row_key.is_some_and(|key| key.has_key_column(position))
                })
            }
            _ => Projection::of_rows(table, scan.columns.iter().copied()),
        };
        let spans = match (scan.index, index) {
            _ if skips => Vec::new(),
            (Some(place), _) if table.indexes[place].is_on_ctid() => {
                keys::of_ctids(table, scan.spans)
            }
            (Some(_), None) => vec![keys::all_rows(table)],
            _ => keys::spans(table, index, scan.spans)?,
        };

        // Step 2: decide how much the first page reads, and at which moment.
        let is_point = !skips
            && matches!((index, scan.spans), (Some(index), [span]) if keys::is_point(index, span));
        let returns_all = matches!(work, Work::Project);
        // The range can apply a limit only if every stored row counts.
        let limit = scan.limit.filter(|_| returns_all && !skips);
        let limit = limit.map(|rows| rows.saturating_add(scan.offset));
        // Such a limit is read at once, unless the caller expects to stop before it.
        let grows_pages = |&rows: &usize| !is_point && (limit.is_none() || Some(rows) < scan.limit);
        let expected = scan.expected.or(scan.limit).filter(grows_pages);
        let fetches = matches!(access, Access::Fetch(_));
        let snapshot = match scan.reads {
            _ if self.statement.is_ddl || self.statement.is_enforcing => Snapshot::Newest,
            Reads::Only if !fetches && !skips && expected.is_none() => Snapshot::IfNeeded,
            Reads::Only | Reads::Several => Snapshot::Statement,
        };
        let direction = match scan.direction {
            Direction::Forward => txn::Direction::Forward,
            Direction::Backward => txn::Direction::Backward,
        };
        let options = ScanOptions { direction, limit, ..ScanOptions::default() };
        let mut cursor = self.inner.open(spans, options, snapshot)?.fanning_out();
        cursor.needs_timestamp = |row| large::has_references(&row.value);
        if matches!(work, Work::Aggregate(_)) && reads_large_table(&draft.catalog, scan) {
            cursor.expect_many_pages();
        }

        // Step 3: decide whether the ranges do the work on the rows.
        let mut recipe = Recipe { projection, work, with_handles };
        let needs_program = !is_point && limit.is_none() && !fetches;
        let program = needs_program.then(|| self.program_for(&mut recipe, scan)).flatten();
        let rows_max = if self.sees_no_rows_of(table) { Some(0) } else { scan.limit };
        Ok(OpenScan {
            table: table.clone(),
            counted: self.session.count_scan(scan),
            cursor,
            large_page: None,
            skip: skips.then(|| SkipScan::new(scan, direction)).transpose()?,
            access,
            derives_handles,
            program,
            reader: Reader::new(recipe, self.shared.services.evaluator),
            page_rows: expected.map_or(usize::MAX, |rows| rows.max(FIRST_PAGE_ROWS_MIN)),
            offset_left: scan.offset,
            rows_left: rows_max.unwrap_or(usize::MAX),
            memory: Reservation::default(),
        })
    }

    /// `None` unless the ranges can save traffic by following the recipe.
    fn program_for(&self, recipe: &mut Recipe, scan: &Scan<'_>) -> Option<Bytes> {
        let surplus = scan.surplus.filter(|surplus| is_worth_sending(surplus));
        let saves_traffic = surplus.is_some()
            || !matches!(recipe.work, Work::Project)
            || recipe.projection.is_narrow();
        saves_traffic.then(|| recipe.encode(surplus)).filter(|code| code.len() <= PROGRAM_BYTES_MAX)
    }

    pub(super) async fn next_rows(&mut self, scan: &mut OpenScan) -> Attempt<Option<Vec<Row>>> {
        let Some(rows) = self.next_results(scan).await?.map(RowPage::into_rows) else {
            return Ok(None);
        };
        scan.memory.resize(rows.iter().map(|row| row_size(row)).sum(), &self.share)?;
        Ok(Some(rows))
    }

    pub(super) async fn next_results(&mut self, scan: &mut OpenScan) -> Attempt<Option<RowPage>> {
        while scan.rows_left > 0
            && let Some(mut rows) = self.read_page(scan).await?
        {
            rows.truncate(scan.rows_left);
            scan.rows_left -= rows.count();
            if rows.count() > 0 {
                if scan.derives_handles {
                    rows = with_row_handles(&scan.table, scan.counted, rows)?;
                } else if let Access::Fetch(Fetch {
                    locator: RowLocator::Nearest(search), ..
                }) = &mut scan.access
                {
                    rows = search.with_floors(&scan.table, rows)?;
                }
                scan.memory.resize(rows.memory_size(), &self.share)?;
                self.verify_read().await?;
                if !self.statement.is_ddl && rows.column(scan.table.columns.len()).next().is_some()
                {
                    self.skip_locked.make().note_page(&scan.table, &rows);
                }
                return Ok(Some(rows));
            }
        }
        scan.memory = Reservation::default();
        // A scan without keys has not fixed the statement's snapshot, so a later one must verify.
        if scan.cursor.has_read() || self.inner.current_snapshot().is_some() {
            self.verify_read().await?;
        }
        Ok(None)
    }

    /// Reads one page or batch, which may bring no result.
    async fn read_page(&mut self, scan: &mut OpenScan) -> Attempt<Option<RowPage>> {
        scan.size_next_page(&self.share);

        // Work that is left from earlier pages comes first: large values, and then the rows of entries.
        if let Some(page) = scan.large_page.take() {
            return Box::pin(self.continue_large_page(scan, page)).await.map(Some);
        }
        if let Access::Fetch(fetch) = &mut scan.access
            && fetch.is_due(&scan.cursor, scan.page_rows)
        {
            if let RowLocator::Terms(_) = fetch.locator {
                // A round can find far more rows than the caller wants.
                fetch.batch_rows = fetch.batch_rows.min(scan.page_rows);
                scan.page_rows = scan.page_rows.saturating_mul(PAGE_GROWTH);
            }
            if fetch.rows.is_empty() {
                fetch.rows = self.fetch(&scan.table, fetch, &scan.cursor).await?.into();
            }
            let page = fetch.take_page();
            self.session.count_use(scan.counted, |usage| usage.fetched += page.len() as u64);
            let is_exact =
                matches!(&fetch.locator, RowLocator::Terms(search) if search.is_round_exact);
            let mut rows = scan.results_of(page, &self.share)?;
            rows.is_exact = is_exact;
            if let Some(page) = &mut scan.large_page {
                page.is_exact = is_exact;
            }
            return Ok(Some(rows));
        }
        if let Access::Fetch(Fetch {
            locator: RowLocator::Terms(_) | RowLocator::Nearest(_), ..
        }) = scan.access
        {
            return Ok(Box::pin(self.find_candidates(scan)).await?.then(RowPage::default));
        }

        // Read the next page of the cursor. It has results, rows, or entries whose rows a later call
        // fetches.
        let rows_max = scan.page_rows.saturating_add(scan.offset_left);
        let program = scan.program.as_ref().filter(|_| scan.offset_left == 0);
        let Some(batch) = self.inner.next_batch(&mut scan.cursor, rows_max, program).await? else {
            let Some(skip) = &mut scan.skip else { return Ok(None) };
            let has_more = Box::pin(self.skip_ahead(&scan.table, skip, &mut scan.cursor)).await?;
            return Ok(has_more.then(RowPage::default));
        };
        let length = page_length(&batch)?;
        self.effort.rows_read += length as u64;
        self.session.count_use(scan.counted, |usage| {
            usage.read += length as u64;
            // The entries of a primary key are the rows themselves.
            if scan.table.primary_key().is_some_and(|key| key.oid == scan.counted) {
                usage.fetched += length as u64;
            }
        });
        // An old queue begins with empty ranges, which say nothing about how many rows it needs.
        scan.page_rows = scan.page_rows.max(length.saturating_sub(scan.offset_left) * PAGE_GROWTH);
        let page = match batch {
            Batch::Reduced(output) => return Ok(Some(scan.reader.decode(&output)?)),
            Batch::Rows(page) => after_offset(page, &mut scan.offset_left),
        };
        let Access::Fetch(Fetch { locator: RowLocator::Entries(entries), keys, .. }) =
            &mut scan.access
        else {
            return Ok(Some(scan.results_of(page, &self.share)?));
        };
        keys.extend(rows_of_entries(&scan.table, entries, &page)?);
        Ok(Some(RowPage::default()))
    }

    /// Lets the scan's search name further rows. Returns false at the end.
    async fn find_candidates(&mut self, scan: &mut OpenScan) -> Attempt<bool> {
        let OpenScan { table, counted, cursor: moment, access, .. } = scan;
        match access {
            Access::Fetch(Fetch { locator: RowLocator::Nearest(search), keys, .. }) => {
                let scan = SearchedScan { table, counted: *counted, moment, keys };
                return self.list_nearest(search, scan).await;
            }
            Access::Fetch(Fetch { locator: RowLocator::Terms(search), keys, .. }) => {
                match (Round { access: self, search, moment }).run().await? {
                    Candidates::Rows(rows) => {
                        self.session.count_use(*counted, |usage| usage.read += rows.len() as u64);
                        keys.extend(rows.iter().map(|row| keys::row_span(table, row)));
                    }
                    Candidates::AllFrom(row) => self.continue_in_table(scan, &row)?,
                    Candidates::End => return Ok(false),
                }
            }
            _ => unreachable!("only a search has candidates"),
        }
        Ok(true)
    }

    /// Leaves an inverted index, and reads all rows from this one on.
    fn continue_in_table(&mut self, scan: &mut OpenScan, row: &[u8]) -> Attempt {
        let rest =
            Span { start: keys::row_span(&scan.table, row).start, ..keys::all_rows(&scan.table) };
        let mut cursor =
            self.inner.open(vec![rest], ScanOptions::default(), Snapshot::Statement)?;
        cursor.align_with(&scan.cursor);
        (scan.cursor, scan.access) = (cursor, Access::Direct);
        Ok(())
    }

    /// The rows of the next entries, in their order. After an empty result, the next batch is smaller.
    async fn fetch(
        &mut self,
        table: &Table,
        fetch: &mut Fetch,
        entries: &txn::Cursor,
    ) -> Attempt<Vec<txn::Row>> {
        let limit = entries.page_limit;
        let count = fetch.keys.len().min(fetch.batch_rows).min(limit.rows);
        let keys = &fetch.keys.make_contiguous()[..count];
        // The places of the entries, in the order of their rows.
        let mut places = Vec::from_iter(0..count);
        places.sort_by_key(|place| &keys[*place].start[..]);
        let wanted =
            Vec::from_iter(places.chunk_by(|one, next| keys[*one].start == keys[*next].start));
        let spans = wanted.iter().map(|places| keys[places[0]].clone()).collect();
        let mut cursor =
            self.inner.open(spans, ScanOptions::default(), Snapshot::Statement)?.fanning_out();
        cursor.align_with(entries);
        cursor.page_limit = limit;
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut bytes_max = FETCHED_BYTES_MAX.min(limit.bytes);
        while rows.len() < wanted.len() && bytes < bytes_max {
            let Some(page) = self.inner.next_page(&mut cursor).await? else {
                return Err(missing_row(table).into());
            };
            bytes += page.iter().map(|row| row.value.len()).sum::<usize>();
            rows.extend(page);
            if bytes >= FETCHED_BYTES && !fetch.memory.try_resize(bytes, Need::Speed, &self.share) {
                fetch.memory.record(bytes, &self.share);
                bytes_max = bytes_max.min(FETCHED_BYTES);
            }
        }
        self.effort.rows_read += rows.len() as u64;
        // Aiming at half leaves room for wider rows.
        fetch.batch_rows = (rows.len() * (bytes_max / 2) / bytes.max(1)).clamp(1, FETCHED_ROWS_MAX);

        // Rows arrive in the order of their keys. If the batch was cut short, some are read again.
        let mut ordered = vec![None; count];
        for (places, row) in wanted.into_iter().zip(rows) {
            if row.key != keys[places[0]].start {
                return Err(missing_row(table).into());
            }
            places.iter().for_each(|place| ordered[*place] = Some(row.clone()));
        }
        let next = Vec::from_iter(ordered.into_iter().map_while(|row| row));
        fetch.keys.drain(..next.len());
        Ok(next)
    }
}

fn reads_large_table(catalog: &Catalog, scan: &Scan<'_>) -> bool {
    scan.index.is_none() && catalog.row_count(scan.table) > Some(LARGE_TABLE_ROWS)
}
