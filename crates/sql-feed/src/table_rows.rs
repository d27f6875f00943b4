//! All rows of some tables at one position: at a feed's start, or before a rewrite or a restore commits.

use std::vec;

use quorate_range_placement::Timestamp;
use quorate_range_txn::{Cursor, Error, Row, ScanOptions, Snapshot, Transaction};
use quorate_sql_store::history::{Origin, rows_span};
use quorate_sql_types::Result;

use crate::large::LargeReader;
use crate::schema::Schema;
use crate::service::Shared;
use crate::{Detail, Event};

/// Whether a copy gains the rows, or loses them.
#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Insert,
    Delete,
}

/// It needs no table lock: its snapshot keeps collection from erasing a dropped table.
pub(crate) struct TableRows {
    schema: Schema,
    direction: Direction,
    snapshot: Transaction,
    cursor: Cursor,
    page: vec::IntoIter<Row>,
}

impl TableRows {
    pub(crate) fn new(
        mut snapshot: Transaction,
        schema: Schema,
        direction: Direction,
    ) -> Result<Self, Error> {
        let spans = schema.tables.keys().copied().map(rows_span).collect();
        let cursor = snapshot.open(spans, ScanOptions::default(), Snapshot::Statement)?;
        Ok(Self { schema, direction, snapshot, cursor, page: vec::IntoIter::default() })
    }

    /// The rows just before a commit. Waits for as long as a range is unavailable.
    pub(crate) async fn before(
        shared: &Shared,
        schema: Schema,
        commit: Timestamp,
        direction: Direction,
    ) -> Result<Self> {
        let snapshot = loop {
            match shared.store.node().transactions().begin_at(Timestamp(commit.0 - 1)).await {
                Ok(snapshot) => break snapshot,
                Err(error) => shared.outlast(error).await?,
            }
        };
        Self::new(snapshot, schema, direction).map_err(|error| shared.store.explain_past(error))
    }

    pub(crate) async fn next(&mut self, shared: &Shared, detail: Detail) -> Result<Option<Event>> {
        loop {
            if let Some(row) = self.page.next() {
                let followed =
                    self.schema.table_of(&row.key).expect("the scan covers only these tables");
                let row = Some(followed.decoder.decode(&row.value)?);
                let (old, new) = match self.direction {
                    Direction::Insert => (None, row),
                    Direction::Delete => (row, None),
                };
                let at = self.snapshot.current_snapshot().expect("it began at a timestamp");
                let large =
                    LargeReader::new(shared, Origin { storage: followed.table.storage, at });
                return large.complete(followed.event(old, new), detail).await.map(Some);
            }
            match Box::pin(self.snapshot.next_page(&mut self.cursor)).await {
                Ok(Some(page)) => self.page = page.into_iter(),
                Ok(None) => return Ok(None),
                Err(error) => shared.outlast(error).await?,
            }
        }
    }
}
