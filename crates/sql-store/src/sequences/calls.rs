//! What a transaction does with counters.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_range_cluster::Node;
use quorate_range_txn::{Epoch, LockMode, Transaction};
use quorate_sql_resources::on_demand;
use quorate_sql_schema::{
    Object, ObjectId, Privileges, Relation, Sequence, Statistics, StorageId, TableLock, Wait, oids,
};
use quorate_sql_types::{DRAWN_OIDS_END, Oid, Result, SqlError, SqlState};

use super::counter::{Cached, resets_of};
use super::position::Series;
use super::{Counters, Position, counter};
use crate::SqlTransaction;
use crate::errors::{Attempt, Fault};
use crate::format::keys::{self, OID_COUNTER};
use crate::format::record;
use crate::schema::{Changes, Head};
use crate::store::Shared;

/// Many clients read an OID as a signed number.
const OIDS: Series = Series {
    increment: 1,
    min: oids::FIRST_FREE as i64,
    max: DRAWN_OIDS_END as i64 - 1,
    cycles: false,
};
/// The OIDs that a transaction draws at once.
const OID_BATCH: usize = 16;
/// The values in one request, and in a node's cache of one sequence.
const DRAWN_MAX: u16 = 4096;

/// No node has received this OID or a higher one, as far as the counter knows. 0 if that is missing.
pub(crate) async fn first_undrawn_oid(transaction: &mut Transaction) -> Attempt<Oid> {
    let row = transaction.get(keys::counter(OID_COUNTER)).await?;
    let stored = row.map(|row| record::decode::<counter::Counter>(&row.value)).transpose()?;
    Ok(stored.map_or(0, |counter| counter.limit.value as Oid + 1))
}

/// Creates the counter if it is missing. Afterwards, it hands out no OID below `least`.
pub(crate) async fn raise_oid_counter(transaction: &mut Transaction, least: Oid) -> Attempt {
    let value = i64::from(first_undrawn_oid(transaction).await?.max(least));
    let position = Position { value: value.min(OIDS.max), is_called: value > OIDS.max };
    counter::write(transaction, OID_COUNTER, position).await
}

impl Shared {
    /// Commits a transaction that has set a counter, and voids that counter's cache on all nodes.
    async fn commit_reset(&self, mut transaction: Transaction, storage: StorageId) -> Attempt {
        let mut head = Head::lock(&mut transaction, LockMode::Update).await?;
        self.reach(head.version).await?;
        let analyses = resets_of(&self.catalog(), storage) + 1;
        let statistics =
            Object::Statistics(Statistics { storage, rows: 1, analyses, sampling: None });
        let changes = Changes::from([(ObjectId::Statistics(storage), Some(statistics))]);
        head.add_version(&mut transaction, &changes, self.node.format_level()).await?;
        head.commit(transaction).await
    }
}

/// The numbers that a transaction keeps for its DDL.
#[derive(Default)]
pub(crate) struct OwnCounters {
    /// Counters that no other transaction can see yet. A rollback does not turn them back.
    new: BTreeMap<StorageId, Position>,
    /// Descending.
    spare_oids: Vec<Oid>,
}

on_demand!(OwnCounters);

impl OwnCounters {
    pub(crate) fn spare_oid_count(&self) -> usize {
        self.spare_oids.len()
    }

    /// The new OIDs must ascend. The transaction uses its spare OIDs first.
    pub(crate) fn add_oids(&mut self, oids: Vec<Oid>) {
        self.spare_oids.splice(..0, oids.into_iter().rev());
    }

    pub(crate) fn abandon(&mut self, is_abandoned: impl Fn(&StorageId) -> bool) {
        self.new.retain(|storage, _| !is_abandoned(storage));
    }
}

impl SqlTransaction {
    /// An OID that no object has had.
    pub async fn new_oid(&mut self) -> Result<Oid> {
        if let Some(needs) = self.draft.needs() {
            return needs.make_up_oid();
        }
        if self.counters.spare_oids.is_empty() {
            self.prefetch_oids(OID_BATCH).await?;
        }
        let exhausted = || SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all OIDs are used");
        self.counters.make().spare_oids.pop().ok_or_else(exhausted)
    }

    /// Draws the OIDs for this many calls of [`new_oid`](Self::new_oid) at once.
    pub async fn prefetch_oids(&mut self, count: usize) -> Result<()> {
        let drawn =
            self.draw(OID_COUNTER, OIDS, count).await.map_err(|fault| self.explain(fault))?;
        self.counters.make().spare_oids = drawn.into_iter().rev().map(|oid| oid as Oid).collect();
        Ok(())
    }

    /// The storage for a new or altered sequence. A rollback returns to the former counter.
    pub async fn new_counter(&mut self, position: Position) -> Result<StorageId> {
        let storage = self.new_storage().await?;
        self.counters.make().new.insert(storage, position);
        Ok(storage)
    }

    /// The state of a sequence that the transaction has locked.
    pub async fn position(&mut self, sequence: &Sequence) -> Result<Position> {
        self.advance(sequence.storage, Series::of(sequence), 0)
            .await
            .map_err(|fault| self.explain(fault))
    }

    pub(crate) async fn write_new_counters(&mut self) -> Attempt {
        for (storage, position) in &self.counters.new {
            let row = record::encode(&counter::Counter { limit: *position, owner: None });
            // No other transaction knows the storage.
            self.access.inner.write_covered(keys::counter(*storage), Some(row)).await?;
        }
        Ok(())
    }

    pub(crate) async fn open_sequence(
        &mut self,
        oid: Oid,
        mode: TableLock,
    ) -> Result<Arc<Sequence>> {
        self.lock_object(oid, mode, Wait::Block).await?;
        match self.catalog().relation(oid) {
            Some(Relation::Sequence(sequence)) => Ok(sequence.clone()),
            Some(other) => Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot open relation \"{}\"", other.name()),
            )
            .with_detail("It is not a sequence.")),
            None => Err(SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!("could not open relation with OID {oid}"),
            )),
        }
    }

    /// The user must have one of the needed privileges.
    async fn open_for(
        &mut self,
        oid: Oid,
        function: &str,
        needed: Option<Privileges>,
    ) -> Result<Arc<Sequence>> {
        let sequence = self.open_sequence(oid, TableLock::RowExclusive).await?;
        if let Some(needed) = needed {
            self.catalog()
                .rights_near(self.user(), &Relation::Sequence(sequence.clone()))
                .require(oid, needed)?;
        }
        if self.modes.is_read_only && !self.catalog().is_temporary(sequence.schema) {
            let message = format!("cannot execute {function}() in a read-only transaction");
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        Ok(sequence)
    }

    pub(crate) async fn draw_values(
        &mut self,
        oid: Oid,
        count: usize,
        needed: Option<Privileges>,
    ) -> Attempt<Vec<i64>> {
        let sequence = self.open_for(oid, "nextval", needed).await?;
        let mut values = Vec::new();
        let resets = resets_of(self.catalog(), sequence.storage);
        if let Some(cached) = self.access.shared.counters.memory().cached.get_mut(&sequence.storage)
            && cached.resets >= resets
        {
            values.extend(std::iter::from_fn(|| cached.values.pop()).take(count));
        }
        if values.len() < count {
            let is_shared = !self.counters.new.contains_key(&sequence.storage);
            let cache = if is_shared { sequence.cache.clamp(1, DRAWN_MAX.into()) } else { 1 };
            let wanted = (count - values.len()).next_multiple_of(cache as usize);
            values.extend(self.draw(sequence.storage, Series::of(&sequence), wanted).await?);
        }
        if values.len() > count {
            let spare = Cached { values: values.drain(count..).rev().collect(), resets };
            self.access.shared.counters.memory().cached.insert(sequence.storage, spare);
        }
        if values.len() < count { Err(exhausted(&sequence).into()) } else { Ok(values) }
    }

    pub(crate) async fn set_position(&mut self, oid: Oid, position: Position) -> Attempt {
        let sequence = self.open_for(oid, "setval", Some(Privileges::UPDATE)).await?;
        let Sequence { name, min, max, storage, .. } = &*sequence;
        if !(min..=max).contains(&&position.value) {
            let message = format!(
                "setval: value {} is out of bounds for sequence \"{name}\" ({min}..{max})",
                position.value
            );
            return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message).into());
        }
        if let Some(own) = self.counters.if_made().and_then(|own| own.new.get_mut(storage)) {
            *own = position;
            return Ok(());
        }
        self.access.count_side_trip();
        let mut transaction = self.access.shared.side_transaction();
        transaction.set_epoch(self.access.epoch());
        counter::write(&mut transaction, *storage, position).await?;
        if sequence.cache > 1 && !self.catalog().is_temporary(sequence.schema) {
            self.access.shared.commit_reset(transaction, *storage).await?;
            // Another session of this node may be about to cache values from before the reset.
            return self.confirm().await;
        }
        transaction.commit().await.map_err(Fault::of_side_commit)?;
        self.access.shared.counters.memory().cached.remove(storage);
        Ok(())
    }

    /// Returns fewer values at the end of the series.
    pub(crate) async fn draw(
        &mut self,
        storage: StorageId,
        series: Series,
        count: usize,
    ) -> Attempt<Vec<i64>> {
        let mut values = Vec::new();
        for done in (0..count).step_by(DRAWN_MAX.into()) {
            let part = (count - done).min(DRAWN_MAX.into());
            values
                .extend(series.after(self.advance(storage, series, part as u16).await?).take(part));
        }
        Ok(values)
    }

    /// Returns the position before the values.
    async fn advance(
        &mut self,
        storage: StorageId,
        series: Series,
        count: u16,
    ) -> Attempt<Position> {
        if let Some(own) = self.counters.if_made().and_then(|own| own.new.get_mut(&storage)) {
            return Ok(std::mem::replace(own, series.advance(*own, count.into())));
        }
        self.draft.refuse_rehearsal()?;
        self.access.count_side_trip();
        self.access
            .shared
            .counters
            .draw(&self.access.shared.node, self.access.epoch(), storage, series, count)
            .await
    }
}

fn exhausted(sequence: &Sequence) -> SqlError {
    let Sequence { name, min, max, increment, .. } = sequence;
    let (bound, value) = if *increment > 0 { ("maximum", max) } else { ("minimum", min) };
    let message = format!("nextval: reached {bound} value of sequence \"{name}\" ({value})");
    SqlError::new(SqlState::SEQUENCE_GENERATOR_LIMIT_EXCEEDED, message)
}

impl Counters {
    /// Draws whole batches for this many OIDs, or as many as one request can.
    pub(crate) async fn draw_oids(
        &self,
        node: &Node,
        epoch: Epoch,
        count: usize,
    ) -> Attempt<Vec<Oid>> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let count = count.next_multiple_of(OID_BATCH).min(DRAWN_MAX.into());
        let before = self.draw(node, epoch, OID_COUNTER, OIDS, count as u16).await?;
        Ok(OIDS.after(before).take(count).map(|oid| oid as Oid).collect())
    }
}
