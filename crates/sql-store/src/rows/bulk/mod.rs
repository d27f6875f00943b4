//! Fills the storages that a transaction has created.
//!
//! An intent makes a range write each key twice. But no other transaction reads a new storage yet, so
//! it needs none. A statement *gathers* its rows and entries in a sorter. At its end, or when the
//! sorter is full, it *loads* them: each key is written once, with a version below every commit. For
//! example:
//!
//! 1. `CREATE INDEX ON orders (total)` draws the storage S, reads the table, and gathers the entries.
//! 2. A separate transaction marks S as dropped. The statement's transaction deletes that
//!    mark, with an intent.
//! 3. The statement loads the entries in key order.
//! 4. The commit at timestamp 100 writes the descriptor, and removes the mark. Snapshots from 100 on
//!    may use the index.
//!
//! A load cannot be undone, and every reader of the storage sees it. So gathered rows become sorted
//! intents in these cases, and also if they are too few to be worth a load:
//!
//! - A savepoint was set after the storage was created. Its rollback would keep the storage, and could
//!   not remove loaded rows.
//! - The statement reads its table, a cursor is open, or a calling statement waits. They must not see
//!   the new rows.
//! - The table is in a publication. A slot needs every change, also in a storage that is truncated
//!   again.
//!
//! **A load replaces nothing.** It skips each key that has a version, a deletion, a stamp, an intent or
//! a lock, and returns those keys. That and the following rules make it safe:
//!
//! - A request is repeated, or meets a split: a key that has the same loaded value counts as done.
//! - It arrives after an update or deletion: the key has that version, so the load skips it.
//! - It arrives after collection or erasure has removed that version: the horizon has then passed the
//!   loader's start, so the range refuses it.
//! - Two rows have one unique key: the sorter finds neighbours. Otherwise the range skips the key, and
//!   the statement locks and compares it.
//! - An older snapshot would see the rows: the descriptor is [valid from the
//!   commit](crate::old_snapshots). A read of the past uses the catalog of its moment.
//! - A read of changes misses the loaded version: feeds and incremental backups [read each new
//!   storage](crate::loaded) at the commit of its descriptor.
//! - A scan would skip the keys as a dead span: the leader forgets the spans that a load touches.
//! - The node is banned, or a disk is full: the range refuses a load as it refuses a `Prepare`.
//!
//! Why not ingest files, as snapshots of ranges do? A load must skip the keys that exist, so each
//! replica looks at every key anyway. And a replica that is down would need the files from a second
//! log.

mod marks;
mod sorter;

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_range_txn::{Error, Existing, LoadRow, LockMode, Purpose};
use quorate_sql_resources::on_demand;
use quorate_sql_schema::{Privileges, RelationUse, StorageId, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result};

use self::marks::LoadedStorage;
use self::sorter::Chunk;
pub(crate) use self::sorter::{Item, Sorter};
use super::edits::{Edits, Need};
use super::write::BULK_ROWS_MIN;
use crate::SqlTransaction;
use crate::errors::Attempt;
use crate::rows::RowAccess;

/// Rows of this total size are worth a load, however few they are.
const LOAD_BYTES_MIN: usize = 1 << 20;

/// # Invariants
/// - Only a storage from after the last savepoint is loaded, so every rollback abandons it.
/// - A storage has a committed mark before its first load, and is in `loaded` from then on.
#[derive(Default)]
pub(crate) struct Bulk {
    /// Created after the last savepoint, so every rollback abandons them.
    fresh: BTreeSet<StorageId>,
    /// In the order of their first loads.
    loaded: Vec<LoadedStorage>,
    /// The relations that the gathering statement reads.
    read: Vec<Oid>,
    gathered: Option<Box<Gathered>>,
}

on_demand!(Bulk);

#[derive(Default)]
struct Gathered {
    sorter: Sorter,
    storages: BTreeSet<StorageId>,
    needs_intents: bool,
}

impl Bulk {
    pub(crate) fn note_fresh(&mut self, storage: StorageId) {
        self.fresh.insert(storage);
    }

    /// Returns the argument for `roll_back`.
    pub(crate) fn savepoint(&mut self) -> usize {
        self.fresh.clear();
        self.loaded.len()
    }

    pub(crate) fn roll_back(&mut self, loaded_count: usize) {
        self.fresh.clear();
        self.loaded.truncate(loaded_count);
        self.gathered = None;
    }

    /// The sorter for the items of a new storage.
    pub(crate) fn sorter_for(&mut self, storage: StorageId) -> &mut Sorter {
        let gathered = self.gathered.get_or_insert_default();
        gathered.storages.insert(storage);
        &mut gathered.sorter
    }

    pub(crate) async fn make_room_to_gather(&mut self, access: &mut RowAccess) -> Attempt {
        match self.gathered.take_if(|gathered| gathered.sorter.is_full()) {
            Some(gathered) => Box::pin(self.write_in_order(access, gathered)).await,
            None => Ok(()),
        }
    }

    async fn write_in_order(&mut self, access: &mut RowAccess, gathered: Box<Gathered>) -> Attempt {
        let Gathered { sorter, storages, needs_intents } = *gathered;
        let is_large = sorter.is_full()
            || sorter.count >= access.inner.load_keys_min()
            || sorter.bytes >= LOAD_BYTES_MIN;
        let loads = is_large && !needs_intents && storages.is_subset(&self.fresh);
        if loads {
            self.prepare_load(access, storages).await?;
        }
        let mut sorted = sorter.finish()?;
        while let Some(chunk) = sorted.next_chunk(&access.share)? {
            if loads {
                let skipped = access.inner.load(&chunk.rows).await?;
                access.write_skipped(&chunk, &skipped).await?;
            } else {
                access.write_as_intents(chunk).await?;
            }
            yield_now().await;
        }
        Ok(())
    }
}

impl SqlTransaction {
    /// Whether it has created, truncated or rewritten anything with keys.
    pub fn has_new_storage(&self) -> bool {
        self.draft.has_created_any()
    }

    /// Lets the open statement gather its rows. It must only insert, without ON CONFLICT, and must call
    /// no routine.
    pub fn permit_gathering(&mut self, relations: &[RelationUse]) {
        let read = relations.iter().filter(|used| used.privileges.contains(Privileges::SELECT));
        self.bulk.make().read = read.map(|used| used.oid).collect();
        self.access.statement.may_gather = true;
    }

    pub(super) fn gathers_rows_of(&self, table: &Table) -> bool {
        let is_large_insert = self.access.statement.may_gather
            && self.access.statement.inserted_rows
                >= BULK_ROWS_MIN.min(self.access.inner.load_keys_min())
            && table.triggers.is_empty();
        (self.access.statement.is_ddl || is_large_insert) && self.draft.has_created(table.storage)
    }

    pub(super) async fn gather_rows(&mut self, table: &Table, edits: Edits<'_>) -> Attempt {
        let needs_intents = self.logs_changes_of(table) || self.must_hide_rows_of(table);
        let mut rest = &edits.list[..];
        while !rest.is_empty() {
            let gathered = self.bulk.make().gathered.get_or_insert_default();
            gathered.needs_intents |= needs_intents;
            gathered.storages.extend(table.secondary_indexes().iter().map(|index| index.storage));
            gathered.storages.insert(table.storage);
            // The pieces of one value can fill the sorter many times.
            while !gathered.sorter.is_full()
                && let Some(edit) = rest.split_off_first()
            {
                let Some(value) = &edit.value else { continue };
                let is_unique = matches!(edit.need, Need::Vacancy(..));
                gathered.sorter.push(
                    Item { key: &edit.key, value, is_unique, row_key: &[] },
                    &self.access.share,
                );
            }
            self.bulk.make().make_room_to_gather(&mut self.access).await?;
        }
        Ok(())
    }

    /// Loaded rows would appear to the statement itself, to its callers, and to open cursors.
    fn must_hide_rows_of(&self, table: &Table) -> bool {
        let mut names = self.catalog().ancestors(table).map(|parent| parent.oid).chain([table.oid]);
        !self.access.statement.is_ddl
            && (self.access.inner.has_other_readers()
                || names.any(|oid| self.bulk.read.contains(&oid)))
    }

    /// Writes the rows that the statement has gathered, so that reads find them.
    ///
    /// # Errors
    /// 23505, and those of writes.
    pub async fn write_gathered(&mut self) -> Result<()> {
        let Some(gathered) = self.bulk.if_made().and_then(|bulk| bulk.gathered.take()) else {
            return Ok(());
        };
        Box::pin(self.bulk.make().write_in_order(&mut self.access, gathered))
            .await
            .map_err(|fault| self.explain(fault))
    }
}

impl RowAccess {
    async fn write_as_intents(&mut self, chunk: Chunk) -> Attempt {
        for (LoadRow { key, value }, details) in chunk.rows.into_iter().zip(chunk.details) {
            self.statement.has_unchecked_keys |= details.is_unique;
            let existing = if details.is_unique { Existing::Refuse } else { Existing::Replace };
            self.inner.write_sorted([(key, value)], existing).await?;
        }
        Ok(())
    }

    /// Writes the keys that this transaction has used before. Most are duplicates.
    async fn write_skipped(&mut self, chunk: &Chunk, mut skipped: &[Bytes]) -> Attempt {
        while !skipped.is_empty() {
            let grants = self.inner.lock_page(skipped, LockMode::Update, Purpose::Newest).await?;
            let count = grants.len();
            for (granted, key) in grants.into_iter().zip(skipped) {
                let place = chunk.place_of(key)?;
                let value = &chunk.rows[place].value;
                // Each value has its row's ID. An equal one comes from a repeated request.
                let has_other_row = granted.row.is_some_and(|row| row.value != value);
                if has_other_row && chunk.details[place].is_unique {
                    return Err(Error::Duplicate(key.clone()).into());
                }
                // A slice would keep its neighbours in memory.
                self.inner.write_covered(key.clone(), Some(Bytes::copy_from_slice(value))).await?;
            }
            skipped = &skipped[count..];
        }
        Ok(())
    }
}
