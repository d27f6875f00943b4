//! Guesses which locks a statement will need, and asks all ranges for them at once.
//!
//! The statement still decides row by row, so a guess can only save requests. An error in a guess is
//! dropped: the row reports it in its turn.
//!
//! For example, an upsert of 100 rows would need at least one request for each row. Its prediction takes
//! spare locks for all of them:
//!
//! 1. It locks the keys of the arbiters. The grants show which rows conflict.
//! 2. It locks the rows behind conflicting entries, and the other unique keys of the new rows.
//! 3. If DO UPDATE changes unique keys, a further prediction locks the old and the new ones.
//!
//! Each row then finds its grants on its own node, with the transaction's writes laid over them. So
//! duplicates, triggers, errors and RETURNING need no rules for batches. Foreign keys to primary keys
//! share one exchange with each other, and with the unique keys of a small INSERT.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_txn::{KEY_BYTES_MAX, LikelyLocks, LockMode, Purpose};
use quorate_sql_resources::{BATCH_BYTES_MAX, row_size};
use quorate_sql_schema::{
    Catalog, Deferral, Index, PredictedCall, Relation, Row, RowChange, RowLock, RowWrite, Table,
};
use quorate_sql_types::{Result, Value};

use super::edits::Edits;
use super::lock::{ascending, row_key, with_handle, write_mode};
use super::upsert::{ARBITER_MODE, Arbiter, Certainty};
use super::{Removal, RowAccess};
use crate::errors::Attempt;
use crate::format::keys;
use crate::format::row::{Projection, RowId};
use crate::transaction::Modes;

/// Keys in any order, by the way in which they will be locked.
#[derive(Default)]
pub(super) struct Guesses(Vec<LikelyLocks>);

impl Guesses {
    pub(super) fn add(&mut self, key: Bytes, mode: LockMode, purpose: Purpose) {
        if key.len() > KEY_BYTES_MAX {
            return;
        }
        match self.0.iter_mut().find(|locks| locks.mode == mode && locks.purpose == purpose) {
            Some(locks) => locks.keys.push(key),
            None => self.0.push(LikelyLocks { keys: vec![key], mode, purpose }),
        }
    }
}

/// The lock that returns the row in the way of an upsert.
struct OwnerLock<'a> {
    table: &'a Table,
    key: Bytes,
    mode: LockMode,
    purpose: Purpose,
}

/// Keys of a referenced index that children need.
pub struct ParentKeys {
    /// The parent, or one of its leaves.
    pub table: Arc<Table>,
    /// The place of the index.
    pub index: usize,
    /// In the order of its columns.
    pub keys: Vec<Row>,
}

/// Such a value is unknown, or the row will fail.
fn lacks_key(table: &Table, row: &[Value]) -> bool {
    table.primary_key().is_some_and(|key| keys::values(key, row).any(Value::is_null))
}

impl RowAccess {
    pub(super) async fn lock_guesses(&mut self, Guesses(mut likely): Guesses) -> Attempt {
        for locks in &mut likely {
            locks.keys = ascending(locks.keys.drain(..));
        }
        self.free_reserved_rows();
        Ok(Box::pin(self.inner.lock_ahead(&likely)).await?)
    }

    pub(super) async fn lock_for_calls(
        &mut self,
        catalog: &Catalog,
        calls: &[PredictedCall],
    ) -> Attempt<Vec<Option<Row>>> {
        // The first exchange shows which upserts meet a row.
        let mut guesses = Guesses::default();
        let mut arbiters_by_call = BTreeMap::new();
        for (place, call) in calls.iter().enumerate() {
            let PredictedCall::Upsert { table, row, arbiters, mode } = call else { continue };
            let mut arbiters = self.arbiters(catalog, table, row, arbiters).unwrap_or_default();
            arbiters.retain(|own| !own.indexer.index.is_primary() || !lacks_key(table, row));
            for Arbiter { key, .. } in &arbiters {
                guesses.add(key.clone(), ARBITER_MODE, Certainty::AtCommit.for_arbiters(*mode));
            }
            arbiters_by_call.insert(place, arbiters);
        }
        self.lock_guesses(std::mem::take(&mut guesses)).await?;

        // The second locks those rows, and the further keys that the writes take or free.
        let mut owners = Vec::with_capacity(calls.len());
        for (place, call) in calls.iter().enumerate() {
            let owner = match call {
                PredictedCall::Upsert { table, row, mode, .. } => self.guess_upsert(
                    catalog,
                    table,
                    row,
                    &arbiters_by_call[&place],
                    *mode,
                    &mut guesses,
                ),
                PredictedCall::Write(table, RowWrite::Insert(_)) if self.defers_keys(table) => {
                    Ok(None)
                }
                PredictedCall::Write(table, write) => {
                    self.guess_write(catalog, table, write, &mut guesses).map(|()| None)
                }
            };
            owners.push(owner.ok().flatten());
        }
        self.lock_guesses(guesses).await?;
        Ok(owners.into_iter().map(|owner| self.likely_owner(&owner?)).collect())
    }

    fn guess_upsert<'a>(
        &self,
        catalog: &Catalog,
        table: &'a Arc<Table>,
        row: &Row,
        arbiters: &[Arbiter<'_>],
        mode: Option<RowLock>,
        guesses: &mut Guesses,
    ) -> Result<Option<OwnerLock<'a>>> {
        let purpose = Certainty::AtCommit.for_arbiters(mode);
        for Arbiter { indexer, key } in arbiters {
            if self.inner.needs_request(key, ARBITER_MODE, purpose) {
                return Ok(None);
            }
            let Some(entry) = self.inner.likely_row(key, ARBITER_MODE, purpose) else { continue };
            let Some(mode) = mode.map(write_mode) else { return Ok(None) };
            if indexer.index.is_primary() && mode == ARBITER_MODE {
                return Ok(Some(OwnerLock { table, key: entry.key, mode, purpose }));
            }
            let key = row_key(table, indexer.index, &entry)?;
            let purpose = Certainty::AtCommit.for_owner();
            guesses.add(key.clone(), mode, purpose);
            return Ok(Some(OwnerLock { table, key, mode, purpose }));
        }
        if table.indexes.iter().filter(|index| index.is_unique()).count() > arbiters.len() {
            self.guess_write(catalog, table, &RowWrite::Insert(row.clone()), guesses)?;
        }
        Ok(None)
    }

    fn likely_owner(&self, owner: &OwnerLock<'_>) -> Option<Row> {
        let stored = self.inner.likely_row(&owner.key, owner.mode, owner.purpose)?;
        with_handle(&Projection::whole(owner.table), &stored).ok()
    }

    fn guess_write(
        &self,
        catalog: &Catalog,
        table: &Arc<Table>,
        write: &RowWrite,
        guesses: &mut Guesses,
    ) -> Result<()> {
        let mut indexers = self.shared.programs.indexers(catalog, table)?;
        indexers.retain(|indexer| indexer.index.is_unique());
        let mut edits = Edits::new(table, &indexers, &self.share);
        match write {
            RowWrite::Insert(row) if lacks_key(table, row) => {}
            // Encoding such a row twice costs more than a request.
            RowWrite::Insert(row) | RowWrite::Update(RowChange { new: row, .. })
                if row_size(row) > BATCH_BYTES_MAX => {}
            RowWrite::Insert(row) => {
                drop(edits.insert(RowId { epoch: 0, number: 0 }, row, &|| None)?);
            }
            RowWrite::Update(change) => {
                drop(edits.update(change, self.revision_seed(), &|| None)?);
            }
            RowWrite::Delete(row) | RowWrite::MoveOut(row) => {
                edits.delete(row, Removal::Deletion)?;
            }
        }
        self.guess_edits(&edits, guesses);
        Ok(())
    }

    fn guess_edits(&self, edits: &Edits<'_>, guesses: &mut Guesses) {
        for LikelyLocks { keys, mode, purpose } in self.locks_for(edits) {
            // The search for a conflict will have taken some of these locks.
            let purposes = [purpose, Purpose::Upsert, Purpose::Modify];
            for key in keys {
                if purposes.iter().all(|purpose| self.inner.needs_request(&key, mode, *purpose)) {
                    guesses.add(key, mode, purpose);
                }
            }
        }
    }

    /// If the unique keys of new rows need an exchange, it also locks their parents.
    pub(super) async fn lock_keys_and_parents(
        &mut self,
        catalog: &Catalog,
        modes: &Modes,
        table: &Table,
        rows: &[Row],
        edits: &Edits<'_>,
    ) -> Attempt {
        let mut guesses = Guesses::default();
        self.guess_edits(edits, &mut guesses);
        let groups_of_keys = guesses.0.len();
        if groups_of_keys > 0 {
            self.guess_parents(catalog, modes, table, rows, &mut guesses);
        }
        if guesses.0.len() > groups_of_keys { self.lock_guesses(guesses).await } else { Ok(()) }
    }

    fn guess_parents(
        &self,
        catalog: &Catalog,
        modes: &Modes,
        child: &Table,
        rows: &[Row],
        guesses: &mut Guesses,
    ) {
        for key in &child.foreign_keys {
            let Some(Relation::Index(parent, place)) = catalog.relation(key.index) else {
                continue;
            };
            let is_due = !key.is_unenforced
                && modes.is_enabled(key.on_child)
                && key.deferral != Deferral::InitiallyDeferred;
            if !is_due || parent.is_partitioned() {
                continue;
            }
            let index = &parent.indexes[*place];
            // Other pairs of types need a cast, which only the check itself runs.
            let in_child = |position: usize| {
                let referenced = &parent.columns[position];
                let pair = key.parent_columns.iter().position(|id| *id == referenced.id)?;
                let own = child.position_of(key.columns[pair]);
                let from = child.columns[own].ty.base();
                let to = referenced.ty.base();
                (from == to || (from.is_integer() && to.is_integer())).then_some(own)
            };
            let Some(positions) = index.positions().map(in_child).collect::<Option<Vec<_>>>()
            else {
                continue;
            };
            for row in rows.iter().filter(|row| positions.iter().all(|own| !row[*own].is_null())) {
                self.guess_parent(index, positions.iter().map(|own| &row[*own]), guesses);
            }
        }
    }

    /// Only a primary key names the parent's row without a read.
    fn guess_parent<'a>(
        &self,
        index: &Index,
        values: impl IntoIterator<Item = &'a Value>,
        guesses: &mut Guesses,
    ) {
        let key = index.is_primary().then(|| Bytes::from(keys::of_values(index, values)));
        if let Some(key) = key.filter(|key| !self.inner.holds_row(key)) {
            guesses.add(key, LockMode::KeyShare, Purpose::Reference);
        }
    }

    pub(crate) async fn lock_parents_ahead(&mut self, parents: &[ParentKeys]) -> Attempt {
        let mut guesses = Guesses::default();
        for ParentKeys { table, index, keys } in parents {
            for values in keys {
                self.guess_parent(&table.indexes[*index], values, &mut guesses);
            }
        }
        self.lock_guesses(guesses).await
    }
}
