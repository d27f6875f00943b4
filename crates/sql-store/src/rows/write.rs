//! Writes rows and index entries, and enforces unique keys.
//!
//! A change of a row becomes *edits*: writes of its own key and of its entries. Two rows with the same
//! unique values need the same key, so a constraint holds if no write replaces the key of another row.
//! Entries that are not unique need no lock, because the lock of their row covers them.
//!
//! Checking a key costs a request, so an insert takes the cheapest way that is safe:
//!
//! | way | when | who finds a duplicate |
//! |---|---|---|
//! | [gathered](super::bulk) | many rows in a storage of this transaction | the sorter, or the load |
//! | in bulk | DDL, or `BULK_ROWS_MIN` rows | the ranges, as they store the intents |
//! | unchecked | the statement is a whole READ COMMITTED transaction | the commit |
//! | checked | otherwise; also all updates and deletes | this node, from the granted locks |
//!
//! For example, a single INSERT outside a transaction block sends nothing before its commit. Within a
//! block, it first locks its unique keys, since the client must learn of a duplicate at once.
//!
//! ON CONFLICT and SERIALIZABLE do not defer their keys. Nor does an INSERT whose routines run
//! statements, or a small one with AFTER triggers or an [exclusion constraint](super::exclusion).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_txn::{Existing, Isolation, LikelyLocks, LockMode, Purpose};
use quorate_sql_schema::{Row, RowChange, Table, TriggerTiming, ValidFrom};

use super::edits::{Edit, Edits, Need};
use super::lock::ascending;
use super::{Indexer, RowAccess};
use crate::errors::{Attempt, Fault};
use crate::events::{Recorder, RowTrigger};
use crate::format::large;
use crate::format::large::references_of;
use crate::format::row::{Header, RowId};
use crate::{Extent, SqlTransaction};

/// A statement that inserts this many rows takes no locks ahead of its intents.
pub(super) const BULK_ROWS_MIN: usize = 200;

/// Why rows leave their table.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Removal {
    #[default]
    Deletion,
    /// They go to another partition.
    Move,
}

impl SqlTransaction {
    /// `drawn_ids` are those of the first rows.
    pub(super) async fn insert_rows(
        &mut self,
        table: &Arc<Table>,
        mut rows: &[Row],
        mut drawn_ids: &[RowId],
        triggers: Vec<RowTrigger>,
    ) -> Attempt {
        let mut writer = self.writer_in(table);
        if self.must_draw_for(writer, table) {
            writer = Some(Box::pin(self.draw_writer_number()).await?);
        }
        self.written.entry(table.storage).or_default().note_inserts(rows.len());
        // A rewrite only copies the rows.
        if !self.access.statement.is_ddl || table.valid_from != ValidFrom::Commit {
            self.access.session.count_use(table.oid, |usage| usage.inserted += rows.len() as u64);
        }
        self.access.statement.inserted_rows += rows.len();
        self.log_writer().log_inserts(table);
        let indexers = self.access.shared.programs.indexers(self.catalog(), table)?;
        // DDL validates the rows that it copies by itself.
        let mut recorder = if self.access.statement.is_ddl {
            Recorder::default()
        } else {
            Recorder::of_inserts(&self.modes, table)
        };
        while !rows.is_empty() {
            let mut edits = Edits::new(table, &indexers, &self.access.share);
            edits.writer = writer;
            let admitted = rows;
            while let Some(row) = edits.admit(&mut rows) {
                let id = drawn_ids
                    .split_off_first()
                    .copied()
                    .unwrap_or_else(|| self.access.new_row_id());
                let address = edits.insert(id, row, &|| Some(self.access.new_row_id()))?;
                if !edits.exclusive.is_empty() {
                    recorder.exclude(&mut edits.exclusive);
                    // A duplicate key is the error that comes first.
                    let statement = &mut self.access.statement;
                    statement.checks_keys_at_once |= statement.inserted_rows < BULK_ROWS_MIN;
                }
                recorder.insert(row, &address);
            }
            self.write_new(table, &admitted[..admitted.len() - rows.len()], edits).await?;
        }
        Ok(self.scheduler().record(recorder, triggers)?)
    }

    async fn write_new(&mut self, table: &Table, rows: &[Row], edits: Edits<'_>) -> Attempt {
        if self.gathers_rows_of(table) {
            return Box::pin(self.gather_rows(table, edits)).await;
        }
        let statement = self.access.statement;
        let may_defer = self.access.defers_keys(table);
        if statement.is_ddl || (may_defer && statement.inserted_rows >= BULK_ROWS_MIN) {
            self.access.write_in_bulk(edits).await
        } else if may_defer && edits.list.iter().all(is_told_by_key) {
            self.access.write_unchecked(edits).await
        } else {
            if !table.foreign_keys.is_empty() && statement.inserted_rows < BULK_ROWS_MIN {
                Box::pin(self.access.lock_keys_and_parents(
                    &self.draft.catalog,
                    &self.modes,
                    table,
                    rows,
                    &edits,
                ))
                .await?;
            }
            self.access.write_checked(edits).await
        }
    }

    pub(super) async fn update_rows(
        &mut self,
        table: &Arc<Table>,
        mut changes: &[RowChange],
        triggers: Vec<RowTrigger>,
    ) -> Attempt {
        let mut writer = self.writer_in(table);
        if self.must_draw_for(writer, table) {
            writer = Some(Box::pin(self.draw_writer_number()).await?);
        }
        self.nesting.outdate(
            &self.draft.catalog,
            &self.access.share,
            table,
            &changes.iter().map(|change| &change.old),
        )?;
        self.log_writer().log_changes(table, changes.iter().map(|change| &change.old)).await?;
        self.written.entry(table.storage).or_default().note_updates(changes.len());
        self.access.session.count_use(table.oid, |usage| usage.updated += changes.len() as u64);
        let indexers = self.access.shared.programs.indexers(self.catalog(), table)?;
        let mut recorder = Recorder::of_updates(self.catalog(), &self.modes, table, changes);
        let seed = self.access.revision_seed();
        while !changes.is_empty() {
            let mut edits = Edits::new(table, &indexers, &self.access.share);
            edits.writer = writer;
            while let Some(mut change) = edits.admit(&mut changes) {
                let prepared;
                if !references_of(table, &change.old)?.is_empty() {
                    prepared =
                        Box::pin(self.prepare_large_update(table, &indexers, change)).await?;
                    change = &prepared;
                }
                let address = edits.update(change, seed, &|| Some(self.access.new_row_id()))?;
                if !edits.exclusive.is_empty() {
                    recorder.exclude(&mut edits.exclusive);
                }
                recorder.update(table, change, &address, self.bulk.last_own_version(table))?;
            }
            self.access.write_checked(edits).await?;
        }
        Ok(self.scheduler().record(recorder, triggers)?)
    }

    pub(super) async fn delete_rows(
        &mut self,
        table: &Arc<Table>,
        mut rows: &[Row],
        removal: Removal,
        triggers: Vec<RowTrigger>,
    ) -> Attempt {
        self.nesting.outdate(&self.draft.catalog, &self.access.share, table, &rows.iter())?;
        self.log_writer().log_changes(table, rows.iter()).await?;
        self.written.entry(table.storage).or_default().note_deletes(rows.len());
        self.access.session.count_use(table.oid, |usage| usage.deleted += rows.len() as u64);
        let indexers = self.access.shared.programs.indexers(self.catalog(), table)?;
        let mut recorder = Recorder::of_deletes(self.catalog(), &self.modes, table, removal);
        while !rows.is_empty() {
            let mut edits = Edits::new(table, &indexers, &self.access.share);
            while let Some(mut row) = edits.admit(&mut rows) {
                let prepared;
                if !references_of(table, row)?.is_empty() {
                    prepared = Box::pin(self.prepare_large_delete(table, &indexers, row)).await?;
                    row = &prepared;
                }
                edits.delete(row, removal)?;
                recorder.delete(row);
            }
            self.access.write_checked(edits).await?;
        }
        Ok(self.scheduler().record(recorder, triggers)?)
    }

    /// Returns the row with all that its entries need. That includes each referenced key.
    async fn prepare_large_delete(
        &mut self,
        table: &Table,
        indexers: &[Indexer<'_>],
        row: &Row,
    ) -> Attempt<Row> {
        self.log_writer().keep_for_slots(table, row, references_of(table, row)?).await?;
        let mut row = row.clone();
        let inputs = indexers.iter().flat_map(Indexer::inputs).collect();
        self.access.read_positions(&mut row, inputs).await.map(|()| row)
    }

    /// Returns the change with all that its foreign keys and its changed entries need.
    async fn prepare_large_update(
        &mut self,
        table: &Table,
        indexers: &[Indexer<'_>],
        change: &RowChange,
    ) -> Attempt<RowChange> {
        let RowChange { mut old, mut new } = change.clone();
        let is_same = |position: usize| old[position].is_identical(&new[position]);
        let mut inputs = Vec::new();
        for indexer in indexers {
            if indexer.index.is_key() || !indexer.inputs().all(is_same) {
                inputs.extend(indexer.inputs());
            }
        }
        for key in &table.foreign_keys {
            inputs.extend(key.columns.iter().map(|id| table.position_of(*id)));
        }
        self.access.read_positions(&mut old, inputs).await?;
        for (position, value) in new.iter_mut().enumerate() {
            if value.as_unread().is_some() && value.is_identical(&change.old[position]) {
                value.clone_from(&old[position]);
            }
        }
        let change = RowChange { old, new };
        let mut removed = references_of(table, &change.old)?;
        removed.retain(|value| !large::is_kept(table, &change, *value));
        self.log_writer().keep_for_slots(table, &change.old, removed).await.map(|()| change)
    }
}

/// Whether an error for a duplicate can show the values although the range reports only the key.
fn is_told_by_key(edit: &Edit<'_>) -> bool {
    let Need::Vacancy(index, _) = &edit.need else { return true };
    index.columns.iter().all(|column| column.key_collation.is_deterministic())
}

impl RowAccess {
    pub(crate) fn new_row_id(&self) -> RowId {
        RowId { epoch: self.epoch().0, number: self.shared.new_number() }
    }

    /// What the transaction passes to [`Header::revised`] for the rows that it updates.
    pub(super) fn revision_seed(&self) -> u64 {
        let id = self.inner.id();
        id.coordinator.boot.wrapping_add(id.number)
    }

    /// Whether new rows can take their unique keys without a lock ahead of their intents.
    pub(super) fn defers_keys(&self, table: &Table) -> bool {
        // Only a lock can tell a duplicate from a conflict with what SERIALIZABLE has read.
        let statement = self.statement;
        let isolation = self.inner.isolation();
        let may_defer = !statement.checks_keys_at_once && isolation != Isolation::Serializable;
        // AFTER triggers must not fire for a duplicate, so their statement cannot leave it to the commit.
        let is_alone = statement.extent == Extent::WholeTransaction
            && isolation == Isolation::ReadCommitted
            && table.triggers.iter().all(|trigger| trigger.timing != TriggerTiming::After);
        may_defer && (is_alone || statement.inserted_rows >= BULK_ROWS_MIN)
    }

    /// Locks all unique keys with one request for each range, and decides on their newest versions.
    pub(super) async fn write_checked(&mut self, edits: Edits<'_>) -> Attempt {
        self.free_reserved_rows();

        // `owners` follows the edits, so that a key can pass from one row of the batch to another.
        let mut owners = self.lock_edits(&edits).await?;
        for Edit { key, value, need, .. } in edits.list {
            if let Some(owner) = owners.get_mut(&key) {
                let new_owner =
                    value.as_deref().map(Header::of).transpose()?.map(|header| header.id);
                match need {
                    // A build finds the entries that writers have added before it.
                    Need::Vacancy(index, values) if owner.is_some() && *owner != new_owner => {
                        return Err(Fault::Duplicate { index: index.oid, values });
                    }
                    Need::Ownership(id) if *owner != Some(id) => continue,
                    _ => *owner = new_owner,
                }
            }
            self.locked_rows.take(&key);
            self.inner.write_covered(key, value).await?;
        }
        Ok(())
    }

    /// The locks that must precede the edits.
    pub(super) fn locks_for(&self, edits: &Edits<'_>) -> [LikelyLocks; 2] {
        // A lock for the newest version exempts a key from the comparison with the snapshot.
        let mut usual = Vec::new();
        let mut newest = edits.freed.clone();
        let has_snapshot = self.inner.isolation() != Isolation::ReadCommitted;
        let mut mode = LockMode::NoKeyUpdate;
        for Edit { key, need, is_in_new_index, .. } in &edits.list {
            if matches!(need, Need::Lock | Need::Ownership(_)) {
                mode = LockMode::Update;
            }
            match need {
                _ if has_snapshot && *is_in_new_index => newest.push(key.clone()),
                Need::Nothing => {}
                Need::Lock if self.inner.holds(key, LockMode::Update) => {}
                _ => usual.push(key.clone()),
            }
        }
        [(usual, Purpose::Insert), (newest, Purpose::Newest)].map(|(keys, purpose)| LikelyLocks {
            keys: ascending(keys.into_iter()),
            mode,
            purpose,
        })
    }

    /// Returns the row that has each newly locked key.
    async fn lock_edits(&mut self, edits: &Edits<'_>) -> Attempt<BTreeMap<Bytes, Option<RowId>>> {
        let mut owners = BTreeMap::new();
        for LikelyLocks { keys, mode, purpose } in self.locks_for(edits) {
            let mut keys = keys.into_iter();
            while keys.len() > 0 {
                let grants = self.inner.lock_page(keys.as_slice(), mode, purpose).await?;
                for (granted, key) in grants.into_iter().zip(&mut keys) {
                    let header = granted.row.map(|row| Header::of(&row.value)).transpose()?;
                    owners.insert(key, header.map(|header| header.id));
                }
            }
        }
        Ok(owners)
    }

    /// Leaves the unique keys of new rows to the commit, which saves a round trip.
    async fn write_unchecked(&mut self, edits: Edits<'_>) -> Attempt {
        for Edit { key, value, need, .. } in edits.list {
            match (need, value) {
                (Need::Vacancy(..), Some(value)) => {
                    self.statement.has_unchecked_keys = true;
                    self.inner.insert_blind(key, value).await?;
                }
                (_, value) => self.inner.write_covered(key, value).await?,
            }
        }
        Ok(())
    }

    /// Ranges store such writes in batches, and check their unique keys then.
    pub(super) async fn write_in_bulk(&mut self, edits: Edits<'_>) -> Attempt {
        for Edit { key, value, need, .. } in edits.list {
            let is_unique = matches!(need, Need::Vacancy(..));
            self.statement.has_unchecked_keys |= is_unique;
            let existing = if is_unique { Existing::Refuse } else { Existing::Replace };
            self.inner.write_sorted(value.map(|value| (key, value)), existing).await?;
        }
        Ok(())
    }
}
