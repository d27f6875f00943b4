//! Reads a span page by page.

use bytes::Bytes;
use quorate_range_mvcc::{Direction, Filter, KEY_BYTES_MAX, Query, Row, Selection};
use quorate_range_placement::{Span, Timestamp};

use super::{Savepoint, Transaction};
use crate::Error;
use crate::call::Call;
use crate::message::{Operation, Reply};

/// What a scan returns. The default is all rows, ascending.
#[derive(Clone, Debug, Default)]
pub struct ScanOptions {
    /// The order of the rows.
    pub direction: Direction,
    /// The scan ends after this many rows. SERIALIZABLE then validates only the keys up to the last.
    pub limit: Option<usize>,
    /// Runs at the range, before the limit.
    pub filter: Filter,
}

/// The position of a scan. It keeps its snapshot through later statements, and hides their writes.
#[derive(Debug)]
pub struct Cursor {
    rest: Span,
    /// Its limit counts the rows that are still to come.
    options: ScanOptions,
    /// `None` only while `scan` tries a single request.
    snapshot: Option<Timestamp>,
    opened: Savepoint,
}

impl Cursor {
    fn rows_left(&self) -> usize {
        if self.rest.is_empty() { 0 } else { self.options.limit.unwrap_or(usize::MAX) }
    }

    /// The rest, divided into the keys that come before a border in this scan, and those after it.
    fn divide(&self, border: Bytes) -> (Span, Span) {
        let border = border.clamp(self.rest.start.clone(), self.rest.end.clone());
        let low = Span::new(self.rest.start.clone(), border.clone());
        let high = Span::new(border, self.rest.end.clone());
        match self.options.direction {
            Direction::Forward => (low, high),
            Direction::Backward => (high, low),
        }
    }

    /// The border at which this scan leaves a span.
    fn exit(&self, span: &Span) -> Bytes {
        match self.options.direction {
            Direction::Forward => span.end.clone(),
            Direction::Backward => span.start.clone(),
        }
    }
}

impl Transaction {
    /// Reads the rows of a span at one snapshot, into memory. Use a cursor if there can be many.
    pub async fn scan(&mut self, span: Span, options: ScanOptions) -> Result<Vec<Row>, Error> {
        let mut cursor = self.open(span, options)?;
        if let Some(rows) = self.scan_at_once(&cursor).await? {
            return Ok(rows);
        }
        cursor.snapshot = Some(self.snapshot().await?);
        let mut rows = Vec::new();
        while let Some(page) = self.next_page(&mut cursor).await? {
            rows.extend(page);
        }
        Ok(rows)
    }

    /// Opens a scan at the snapshot.
    pub async fn cursor(&mut self, span: Span, options: ScanOptions) -> Result<Cursor, Error> {
        Ok(Cursor { snapshot: Some(self.snapshot().await?), ..self.open(span, options)? })
    }

    /// Returns at least one more row, or `None` at the end. After an error, the cursor can continue.
    ///
    /// # Panics
    /// If the cursor belongs to another transaction.
    pub async fn next_page(&mut self, cursor: &mut Cursor) -> Result<Option<Vec<Row>>, Error> {
        let node = self.node.clone();
        let mut call = Call::new(&node);
        while cursor.rows_left() > 0 {
            let direction = cursor.options.direction;
            let route = match direction {
                Direction::Forward => call.route(&cursor.rest.start).await?,
                Direction::Backward => call.route_before(&cursor.rest.end).await?,
            };
            let exit = cursor.exit(&route.descriptor.span);
            let query = self.scan_query(cursor, cursor.divide(exit.clone()).0);
            let own = query.own.clone();
            let Some(reply) = call.attempt(&route, Operation::Read(query)).await? else { continue };
            let Reply::Page(page) = reply else { return Err(reply.into_error()) };
            self.confirm_intents(own.as_ref()).await?;
            let border = page.stopped_at.map_or(exit, |key| direction.border_after(&key));
            let rows = self.advance(cursor, page.rows, border);
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }

    fn open(&mut self, mut span: Span, options: ScanOptions) -> Result<Cursor, Error> {
        // A longer border divides the permitted keys in the same way.
        span.start.truncate(KEY_BYTES_MAX + 1);
        span.end.truncate(KEY_BYTES_MAX + 1);
        let rest = span.intersection(&Span::all()).unwrap_or_default();
        Ok(Cursor { rest, options, snapshot: None, opened: self.freeze_visibility()? })
    }

    /// Tries to do without a timestamp, if the scan is a whole statement and meets no own write.
    async fn scan_at_once(&self, cursor: &Cursor) -> Result<Option<Vec<Row>>, Error> {
        let has_writes = self.spilled.overlaps(&cursor.rest)
            || self.buffer.writes(&cursor.rest, self.next_sequence).next().is_some();
        if self.keeps_snapshot() || has_writes || cursor.rows_left() == 0 {
            return Ok(None);
        }
        let query = self.scan_query(cursor, cursor.rest.clone());
        self.node.read_at_once(&query.spans, &query).await
    }

    fn scan_query(&self, cursor: &Cursor, span: Span) -> Query {
        let spans = vec![span];
        Query {
            own: self.own_intents(&spans, cursor.opened.sequence(self.id)),
            spans,
            direction: cursor.options.direction,
            selection: Selection::Rows(cursor.options.filter.clone()),
            rows_max: cursor.rows_left(),
            ..self.node.query(cursor.snapshot)
        }
    }

    /// Lays the buffer over the stored rows up to a border, and moves the cursor past them.
    fn advance(&mut self, cursor: &mut Cursor, mut rows: Vec<Row>, mut border: Bytes) -> Vec<Row> {
        let ScanOptions { direction, filter, .. } = &cursor.options;
        let before = cursor.opened.sequence(self.id);
        let (covered, _) = cursor.divide(border.clone());
        let writes = Vec::from_iter(self.buffer.writes(&covered, before));
        if !writes.is_empty() {
            rows.retain(|row| self.buffer.write(&row.key, before).is_none());
            let written = writes.into_iter().filter_map(|(key, change)| Row::written(key, change));
            rows.extend(written.filter(|row| filter.matches(row)));
            rows.sort_by(|left, right| direction.compare(&left.key, &right.key));
        }
        if let Some(last) = rows.get(cursor.rows_left() - 1) {
            border = direction.border_after(&last.key);
            rows.truncate(cursor.rows_left());
        }
        let (passed, rest) = cursor.divide(border);
        self.note_read(passed);
        cursor.rest = rest;
        cursor.options.limit = cursor.options.limit.map(|limit| limit - rows.len());
        rows
    }
}
