//! The rows that the tables have at a feed's start.

use std::sync::Arc;
use std::vec;

use quorate_range_placement::Timestamp;
use quorate_range_txn::{Cursor, Error, Row, ScanOptions, Snapshot, Transaction};
use quorate_sql_store::history::rows_span;
use quorate_sql_types::Result;

use crate::Event;
use crate::schema::{Followed, Schema};
use crate::service::Shared;

/// It needs no table lock: its snapshot keeps collection from erasing a dropped table.
pub(crate) struct InitialRows {
    snapshot: Transaction,
    cursor: Cursor,
    page: vec::IntoIter<Row>,
}

impl InitialRows {
    pub(crate) async fn open(
        shared: &Shared,
        schema: &Schema,
        at: Timestamp,
    ) -> Result<Self, Error> {
        let mut snapshot = shared.store.node().transactions().begin_at(at).await?;
        let spans = schema.tables.keys().copied().map(rows_span).collect();
        let cursor = snapshot.open(spans, ScanOptions::default(), Snapshot::Statement)?;
        Ok(Self { snapshot, cursor, page: vec::IntoIter::default() })
    }

    pub(crate) async fn next(&mut self, shared: &Shared, schema: &Schema) -> Result<Option<Event>> {
        loop {
            if let Some(row) = self.page.next() {
                let Followed { table, decoder } =
                    schema.table_of(&row.key).expect("the scan covers only these tables");
                let new = Some(decoder.decode(&row.value)?);
                return Ok(Some(Event::Row { table: Arc::clone(table), old: None, new }));
            }
            match Box::pin(self.snapshot.next_page(&mut self.cursor)).await {
                Ok(Some(page)) => self.page = page.into_iter(),
                Ok(None) => return Ok(None),
                Err(error) => shared.outlast(error).await?,
            }
        }
    }
}
