//! ANALYZE. Like DDL, it takes effect at once in its transaction, and elsewhere at the commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_txn::{Error, LockMode, Purpose, Transaction};
use quorate_sql_resources::{Need, Reservation, on_demand};
use quorate_sql_schema::{Object, ObjectId, Sampling, Statistics, StorageId, Table};
use quorate_sql_types::{Oid, Result};

use super::cache::SampleId;
use super::sampler::{Reach, Sampler};
use super::stored::shape;
use crate::SqlTransaction;
use crate::errors::Attempt;
use crate::format::{keys, record};
use crate::schema::Changes;

/// The encoded samples that a transaction has taken. A rollback can return to an earlier one.
#[derive(Default)]
pub(crate) struct OwnSamples {
    encoded: BTreeMap<SampleId, Bytes>,
    memory: Reservation,
}

on_demand!(OwnSamples);

/// Replaces or deletes samples. The transaction must have locked the head.
pub(super) async fn write_samples(
    transaction: &mut Transaction,
    samples: BTreeMap<StorageId, Option<Bytes>>,
) -> Attempt {
    // Their own locks exempt the keys from the comparison with a snapshot.
    let keys = Vec::from_iter(samples.keys().copied().map(keys::sample));
    let mut rest = &keys[..];
    while !rest.is_empty() {
        rest = &rest[transaction.lock_page(rest, LockMode::Update, Purpose::Newest).await?.len()..];
    }
    for (key, value) in keys.into_iter().zip(samples.into_values()) {
        transaction.write_covered(key, value).await?;
    }
    Ok(())
}

impl SqlTransaction {
    /// Counts the rows of a table that the transaction has locked. It also samples the indexes,
    /// and the columns at these positions.
    pub async fn analyze(
        &mut self,
        table: &Arc<Table>,
        columns: Vec<usize>,
        target: usize,
    ) -> Result<()> {
        let _task = self.access.session.report_task(crate::Task::Analyze, table.oid);
        let storage = table.storage;
        let known = self.catalog().statistics(storage).unwrap_or_default();
        let known = Statistics { storage, analyses: known.analyses + 1, ..known };
        let statistics = self.sample(table, columns, target, known).await;
        let statistics = statistics.map_err(|fault| self.explain(fault))?;
        self.written.entry(storage).and_modify(|written| written.note_count());
        self.put(Object::Statistics(statistics));
        Ok(())
    }

    async fn sample(
        &mut self,
        table: &Arc<Table>,
        columns: Vec<usize>,
        target: usize,
        known: Statistics,
    ) -> Attempt<Statistics> {
        let is_partial = columns.len() < table.columns.len();
        let stamp = self.access.shared.node.timestamp().await.map_err(Error::from)?.0;
        let expected_rows =
            self.statistics(&self.own_rows()).edition(table.storage).rows.unwrap_or(0);
        let shared = &*self.access.shared;
        let share = &self.access.share;
        let catalog = &*self.draft.catalog;
        let sampler = Sampler { shared, share, catalog, table, columns, target, expected_rows };
        let mut sampled = sampler.run(&mut self.access.inner, &Reach::WholeTable).await?;
        if is_partial {
            self.load_samples(&[table.oid]).await;
            if let Some(earlier) = self.statistics(&self.own_rows()).stored(table.storage) {
                sampled.stored.complete_from(&earlier, table);
            }
        }
        let rows = sampled.table_rows;
        let encoded = record::encode(&sampled.stored);
        let bytes = self.samples.memory.bytes() + encoded.len();
        if !self.samples.make().memory.try_resize(bytes, Need::Speed, &self.access.share) {
            // ANALYZE of thousands of tables should not fail. Renewal will sample the rest.
            let sampling = known.sampling.map(|earlier| Sampling { shape: 0, ..earlier });
            return Ok(Statistics { rows, sampling, ..known });
        }
        let earlier = known.sampling.unwrap_or_default();
        let sampling = Sampling {
            stamp,
            shape: shape(&sampled.stored.parts),
            table_rows: rows,
            changes: if is_partial { earlier.changes } else { 0 },
            manual_count: earlier.manual_count + 1,
            manual_unix_ms: self.access.shared.node.runtime().unix_ms(),
            ..earlier
        };
        let id = SampleId { storage: table.storage, stamp };
        self.samples.make().encoded.insert(id, encoded);
        self.access.shared.cache_sample(id, Some(sampled.stored));
        Ok(Statistics { rows, sampling: Some(sampling), ..known })
    }

    /// Like [`Store::load_samples`](crate::Store::load_samples), with those of its own ANALYZE.
    pub async fn load_samples(&self, relations: &[Oid]) -> bool {
        let mut has_loaded = false;
        for table in relations.iter().filter_map(|oid| self.catalog().table(*oid)) {
            if let Some(id) = SampleId::in_catalog(self.catalog(), table.storage)
                && let Some(encoded) = self.samples.encoded.get(&id)
                && !self.access.shared.state().samples.has(id)
            {
                self.access.shared.cache_sample(id, record::decode(encoded).ok());
                has_loaded = true;
            }
        }
        // A read of the past must not wait for a quorum.
        has_loaded | (!self.reads_past() && self.access.shared.load_samples(relations).await)
    }

    /// Writes the samples that belong to these changes, and deletes those of dropped storages.
    pub(crate) async fn write_own_samples(&mut self, changes: &Changes, version: u64) -> Attempt {
        // If the node is behind the head, any table may have got a sample.
        let committed = self.access.shared.catalog();
        let is_behind = committed.version().committed < version;
        let mut samples = BTreeMap::new();
        for id in changes.keys() {
            let ObjectId::Statistics(storage) = *id else { continue };
            let kept = changes[id].as_ref().and(SampleId::in_catalog(self.catalog(), storage));
            match kept.map(|sample| self.samples.make().encoded.remove(&sample)) {
                Some(Some(encoded)) => drop(samples.insert(storage, Some(encoded))),
                None if is_behind || SampleId::in_catalog(&committed, storage).is_some() => {
                    samples.insert(storage, None);
                }
                _ => {}
            }
        }
        write_samples(&mut self.access.inner, samples).await
    }
}
