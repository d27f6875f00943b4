//! Reads the large values of a change, just before its event goes out.

use quorate_sql_resources::Reservation;
use quorate_sql_schema::{Row, Table};
use quorate_sql_store::history::{Origin, PastError};
use quorate_sql_types::{LargeRef, Result, SqlState, Value};

use crate::service::Shared;
use crate::{Detail, Event};

/// A slot sends a value up to this size with each update, even if it is unchanged. Such a value fits into
/// a row of level 1, whose consumers need not know the mark for unchanged values.
const REPEATED_BYTES_MAX: u32 = 2 << 20;
/// The pauses before a lack of memory ends a feed: 30 seconds in all.
const MEMORY_WAITS_MAX: usize = 150;

/// Reads the large values of one change.
pub(crate) struct LargeReader<'a> {
    shared: &'a Shared,
    origin: Origin,
    memory: Reservation,
}

impl<'a> LargeReader<'a> {
    pub(crate) fn new(shared: &'a Shared, origin: Origin) -> Self {
        Self { shared, origin, memory: Reservation::default() }
    }

    /// Reads what a reader with this detail gets.
    pub(crate) async fn complete(mut self, mut event: Event, detail: Detail) -> Result<Event> {
        let Event::Row { table, old, new } = &mut event else { return Ok(event) };
        if old.iter().chain(&*new).flatten().all(|value| value.as_unread().is_none()) {
            return Ok(event);
        }
        // All feeds of a node get a change at the same moment, and share their memory. So they take turns.
        // A waiting feed keeps no value, or else they could all wait for each other.
        for _ in 0..MEMORY_WAITS_MAX {
            let unread = (old.clone(), new.clone());
            match self.read_rows(table, old, new, detail).await {
                Err(error) if error.code == SqlState::OUT_OF_MEMORY => (*old, *new) = unread,
                result => return result.map(|()| event),
            }
            self.memory = Reservation::default();
            self.shared.pause().await;
        }
        self.read_rows(table, old, new, detail).await?;
        Ok(event)
    }

    async fn read_rows(
        &mut self,
        table: &Table,
        old: &mut Option<Row>,
        new: &mut Option<Row>,
        detail: Detail,
    ) -> Result<()> {
        // A row filter can turn an update into an insert, which needs all values.
        let is_whole = detail == Detail::NetEffect
            || table.listings.iter().any(|listing| listing.filter.is_some());
        for position in 0..table.columns.len() {
            let unread = |row: &Option<Row>| row.as_ref().and_then(|row| row[position].as_unread());
            let (before, after) = (unread(old), unread(new));
            let is_repeated = before == after
                && after.is_some_and(|kept| is_whole || kept.bytes <= REPEATED_BYTES_MAX);
            if let (Some(old), Some(value)) = (&mut *old, before)
                && (is_whole || is_repeated || identifies(table, position))
            {
                old[position] = self.read(value).await?;
            }
            let (Some(new), Some(value)) = (&mut *new, after) else { continue };
            match old.as_ref().filter(|_| before == after) {
                None => new[position] = self.read(value).await?,
                Some(old) if is_repeated => new[position] = old[position].clone(),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Reads the plain columns of the table's unique keys, since the order of updates depends on them.
    pub(crate) async fn read_keys(&mut self, table: &Table, row: &mut Row) -> Result<()> {
        for (position, value) in row.iter_mut().enumerate() {
            if let Some(reference) = value.as_unread()
                && table.indexes.iter().any(|index| {
                    crate::transaction::is_unique(index) && index.has_key_column(position)
                })
            {
                *value = self.read(reference).await?;
            }
        }
        Ok(())
    }

    /// Waits for as long as a range is unavailable.
    async fn read(&mut self, reference: LargeRef) -> Result<Value> {
        let Shared { store, share, .. } = self.shared;
        loop {
            match Box::pin(store.read_past_value(self.origin, reference, share)).await {
                Ok(value) => return self.memory.grow(value.memory_size(), share).map(|()| value),
                Err(PastError::Range(error)) => self.shared.outlast(error).await?,
                Err(PastError::Sql(error)) => return Err(error),
            }
        }
    }
}

/// Whether a slot can send this column of an old row.
fn identifies(table: &Table, position: usize) -> bool {
    table.identity_index().is_none_or(|key| key.has_key_column(position))
}
