//! The reads and locks behind foreign keys and deferrable keys.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_txn::{Conflict, Error, Isolation, KEY_BYTES_MAX, LockMode, Purpose};
use quorate_sql_schema::{Index, KeySpan, Row, Scan, Storage, Table};
use quorate_sql_types::{Result, Value};

use super::lock::{ATTEMPTS_MAX, ascending, row_key};
use crate::SqlTransaction;
use crate::errors::{Attempt, Fault, not_serializable};
use crate::format::keys;
use crate::format::row::{Handle, Projection};

/// The entries of a primary key are whole rows, which can be wide.
const ROWS_PER_READ: usize = 8;

/// A parent that is not locked yet.
struct Sought {
    /// Its place among the results.
    place: usize,
    /// Its key in the referenced index.
    entry: Bytes,
    /// Where its row was last seen.
    row: Bytes,
}

impl SqlTransaction {
    /// Takes KEY SHARE on the rows that have these keys in a unique index. Returns whether each exists.
    /// The commit fails if such a row has lost its key, even if a failover has dropped the lock.
    ///
    /// # Errors
    /// Above READ COMMITTED, 40001 for a key that was removed after the snapshot.
    pub async fn hold_parents(
        &mut self,
        table: &Table,
        index: &Index,
        wanted: &[Row],
    ) -> Result<Vec<bool>> {
        let mut found = vec![false; wanted.len()];
        let sought = wanted.iter().enumerate().filter_map(|(place, values)| {
            let entry = Bytes::from(keys::of_values(index, values));
            found[place] = index.is_primary() && self.inner.holds_row(&entry);
            (!found[place] && entry.len() <= KEY_BYTES_MAX).then(|| Sought {
                place,
                row: entry.clone(),
                entry,
            })
        });
        let sought = sought.collect();
        self.pursue(table, index, sought, &mut found).await.map_err(|fault| self.explain(fault))?;
        self.count_lookups(index.oid, wanted.len(), found.iter().filter(|exists| **exists).count());
        Ok(found)
    }

    async fn pursue(
        &mut self,
        table: &Table,
        index: &Index,
        mut sought: Vec<Sought>,
        found: &mut [bool],
    ) -> Attempt {
        // The snapshot has no entries in an index that was built after it.
        let has_snapshot = self.inner.isolation() != Isolation::ReadCommitted;
        if has_snapshot && !index.is_readable && !self.draft.has_created(index.storage) {
            let detail = format!("Index \"{}\" was built after the snapshot.", index.name);
            return Err(not_serializable("concurrent DDL", detail).into());
        }
        let mut keys_per_read = usize::MAX;
        // The parent usually exists, so a primary key needs no read before its lock.
        if index.is_primary() {
            match self.share(table, index, &sought, found).await {
                // The row may be too new for the snapshot, and then counts as missing.
                Err(Fault::Range(Error::Serialization(Conflict::Write(_)))) => {
                    keys_per_read = ROWS_PER_READ;
                }
                result => result?,
            }
        }
        for _ in 0..ATTEMPTS_MAX {
            sought.retain(|it| !found[it.place]);
            for parents in std::mem::take(&mut sought).chunks(keys_per_read) {
                let entries = Vec::from_iter(parents.iter().map(|it| it.entry.clone()));
                let entries = self.inner.get_many_latest(&entries).await?;
                for (Sought { place, entry, .. }, stored) in parents.iter().zip(entries) {
                    let Some(stored) = stored else { continue };
                    // A copy, since the key may be a slice of the whole reply.
                    let row = Bytes::copy_from_slice(&row_key(table, index, &stored)?);
                    sought.push(Sought { place: *place, entry: entry.clone(), row });
                }
            }
            if sought.is_empty() {
                return Ok(());
            }
            self.share(table, index, &sought, found).await?;
        }
        Err(Conflict::Write(sought.swap_remove(0).row).into())
    }

    /// Locks the rows that still have their keys.
    async fn share(
        &mut self,
        table: &Table,
        index: &Index,
        sought: &[Sought],
        found: &mut [bool],
    ) -> Attempt {
        let wanted = ascending(sought.iter().map(|it| it.row.clone()));
        let (projection, mut row) = (Projection::of_rows(table, index.positions()), Row::new());
        let mut rest = &wanted[..];
        while !rest.is_empty() {
            let mut grants =
                self.inner.lock_page(rest, LockMode::KeyShare, Purpose::Reference).await?;
            let locked;
            (locked, rest) = rest.split_at(grants.len());
            for parent in sought {
                let Ok(place) = locked.binary_search(&parent.row) else { continue };
                let Some(stored) = &grants[place].row else { continue };
                self.read_locked(&projection, stored, &mut row).await?;
                if keys::of_values(index, keys::values(index, &row)) == parent.entry {
                    (found[parent.place], grants[place].is_new) = (true, false);
                }
            }
            let needless = locked.iter().zip(grants).filter(|(_, granted)| granted.is_new);
            self.inner.unlock(needless.map(|(key, _)| key.clone()).collect());
        }
        Ok(())
    }

    /// Some columns of the present row at an address from [`EventKind::Referenced`](crate::EventKind::Referenced).
    pub async fn row_at(
        &mut self,
        table: &Table,
        address: &[u8],
        columns: &[usize],
    ) -> Result<Option<Row>> {
        let stored = self.inner.get_latest(Bytes::copy_from_slice(address)).await;
        let Some(stored) = stored.map_err(|error| self.explain(error))? else { return Ok(None) };
        let mut row = Row::new();
        let projection = Projection::of_rows(table, columns.iter().copied());
        self.read_locked(&projection, &stored, &mut row)
            .await
            .map_err(|fault| self.explain(fault))?;
        Ok(Some(row))
    }

    /// Whether the version of a scanned row is later than the snapshot of the whole transaction.
    pub fn is_after_snapshot(&self, handle: &Value) -> Result<bool> {
        Ok(self.inner.isolation() != Isolation::ReadCommitted
            && Some(Handle::of_value(handle)?.read_at) > self.inner.current_snapshot())
    }

    /// Checks that each key has at most one row in the deferrable index at this place.
    ///
    /// The entries of duplicates differ, so their writers meet at its guards (`keys::guards`). The later
    /// one then reads the entry of the earlier one.
    ///
    /// # Errors
    /// 23505.
    pub async fn check_distinct(
        &mut self,
        table: &Arc<Table>,
        place: usize,
        wanted: Vec<Row>,
    ) -> Result<()> {
        let index = &table.indexes[place];
        let bare = ascending(wanted.iter().flat_map(|key| keys::guards(table, index, key)));
        let locked = self.inner.lock_all(&bare, LockMode::Update, Purpose::Newest).await;
        locked.map_err(|error| self.explain(error))?;
        let spans = Vec::from_iter(wanted.into_iter().map(|prefix| KeySpan {
            prefix,
            range: None,
            search: None,
        }));
        self.refuse_duplicates(table, place, &spans).await
    }

    /// The same for spans of keys, whose writers the caller has excluded.
    pub async fn refuse_duplicates(
        &mut self,
        table: &Arc<Table>,
        place: usize,
        spans: &[KeySpan],
    ) -> Result<()> {
        let index = &table.indexes[place];
        let columns = Vec::from_iter(index.positions());
        let mut cursor =
            self.scan(Scan { index: Some(place), spans, ..Scan::all(table, &columns) })?;
        let mut last: Option<Row> = None;
        while let Some(rows) = self.next(&mut cursor).await? {
            for row in rows {
                if last.is_some_and(|last| index.has_same_key(&last, &row)) {
                    let values = Row::from_iter(keys::values(index, &row).cloned());
                    if keys::is_unique(index, &values) {
                        return Err(self.explain(Fault::Duplicate { index: index.oid, values }));
                    }
                }
                last = Some(row);
            }
        }
        Ok(())
    }
}
