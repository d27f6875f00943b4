//! Reads the large values of a change, just before its event goes out.

use std::sync::Arc;

use quorate_sql_resources::Reservation;
use quorate_sql_schema::{Row, Table};
use quorate_sql_store::history::{Origin, PastError};
use quorate_sql_types::{LargeRef, Result, SqlState, Value};

use crate::service::Shared;
use crate::{Detail, Event, Side, SpilledValues};

/// A slot sends a value up to this size with each update, even if it is unchanged. So only consumers
/// of larger values must know the mark for unchanged ones.
const REPEATED_BYTES_MAX: u32 = 2 << 20;
/// The pauses before a lack of memory ends a feed: 30 seconds in all.
const MEMORY_WAITS_MAX: usize = 150;

/// On their way to a client, values can take this many times their stored size: in two rows, with
/// escapes, and in several buffers.
const COPIES_MAX: usize = 64;

/// A large value that the reader of an event gets.
struct Wanted {
    reference: LargeRef,
    position: usize,
    sides: &'static [Side],
}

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
        let Event::Row { table, old, new, spilled } = &mut event else { return Ok(event) };
        if old.iter().chain(&*new).flatten().all(|value| value.as_unread().is_none()) {
            return Ok(event);
        }
        let wanted = wanted_values(table, old.as_ref(), new.as_ref(), detail);
        // All feeds of a node get a change at the same moment, and share their memory. So they take turns.
        // A waiting feed keeps no value, or else they could all wait for each other.
        let mut waits = 0;
        loop {
            let (mut old_read, mut new_read) = (old.clone(), new.clone());
            match self.read_values(table, &wanted, &mut old_read, &mut new_read).await {
                Ok(in_file) => {
                    (*old, *new, *spilled) = (old_read, new_read, in_file.map(Arc::new));
                    return Ok(event);
                }
                Err(error) if error.code == SqlState::OUT_OF_MEMORY && waits < MEMORY_WAITS_MAX => {
                }
                Err(error) => return Err(error),
            }
            drop((old_read, new_read));
            (self.memory, waits) = (Reservation::default(), waits + 1);
            self.shared.pause().await;
        }
    }

    /// Puts the values into the rows, or into a file if they are too large for that.
    async fn read_values(
        &mut self,
        table: &Table,
        wanted: &[Wanted],
        old: &mut Option<Row>,
        new: &mut Option<Row>,
    ) -> Result<Option<SpilledValues>> {
        let share = &self.shared.share;
        let bytes: usize = wanted.iter().map(|value| value.reference.bytes as usize).sum();
        let mut spilled = (bytes > share.bytes_max() / COPIES_MAX).then(SpilledValues::default);
        for &Wanted { reference, position, sides } in wanted {
            let held = self.memory.bytes();
            let value = self.read(reference).await?;
            if let Some(spilled) = spilled.as_mut().filter(|_| !is_tested(table, position)) {
                spilled.push(sides, position, &value, share)?;
                self.memory.record(held, share);
                continue;
            }
            for side in sides {
                let row = if *side == Side::Old { &mut *old } else { &mut *new };
                row.as_mut().expect("the row has the reference")[position] = value.clone();
            }
        }
        Ok(spilled)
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

fn wanted_values(
    table: &Table,
    old: Option<&Row>,
    new: Option<&Row>,
    detail: Detail,
) -> Vec<Wanted> {
    // A row filter can turn an update into an insert, which needs all values.
    let is_whole = detail == Detail::NetEffect
        || table.publication_entries.iter().any(|entry| entry.filter.is_some());
    let mut wanted = Vec::new();
    for position in 0..table.columns.len() {
        let [before, after] = [old, new].map(|row| row.and_then(|row| row[position].as_unread()));
        let mut want = |reference, sides| wanted.push(Wanted { reference, position, sides });
        if let Some(kept) = after.filter(|_| before == after)
            && (is_whole || kept.bytes <= REPEATED_BYTES_MAX)
        {
            want(kept, &[Side::Old, Side::New]);
            continue;
        }
        if let Some(before) = before.filter(|_| is_whole || identifies(table, position)) {
            want(before, &[Side::Old]);
        }
        if let Some(after) = after.filter(|_| before != after) {
            want(after, &[Side::New]);
        }
    }
    wanted
}

/// Whether a slot compares or filters by this column, and so needs it within the row.
fn is_tested(table: &Table, position: usize) -> bool {
    let filters = table.publication_entries.iter().filter_map(|entry| entry.filter.as_ref());
    table.identity_index().is_some_and(|key| key.has_key_column(position))
        || filters.flat_map(|filter| &filter.row).any(|own| own.id == table.columns[position].id)
}

/// Whether a slot can send this column of an old row.
fn identifies(table: &Table, position: usize) -> bool {
    table.identity_index().is_none_or(|key| key.has_key_column(position))
}
