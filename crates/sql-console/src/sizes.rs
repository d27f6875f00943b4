//! The latest measurement of tables and dropped data. It can take seconds, so no page waits for it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_range_placement::RangeId;
use quorate_sql_schema::{Catalog, Relation, Table};
use quorate_sql_store::{Sizes, Store};
use quorate_sql_types::Oid;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::lock;

/// A measurement lasts this many times as long as it took.
const REST_FACTOR: u32 = 20;
const REST_MIN: Duration = Duration::from_secs(2);
/// Enough for a small cluster, whose first frame then has the new sizes.
const PATIENCE: Duration = Duration::from_millis(500);

pub(crate) struct Measurer {
    /// How long the cluster keeps dropped data at least.
    history: Duration,
    latest: Mutex<Arc<Sizes>>,
    /// Held during a measurement and the rest after it.
    turn: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
pub(crate) struct Measured {
    history: Duration,
    sizes: Arc<Sizes>,
}

impl Measurer {
    pub(crate) fn new(history: Duration) -> Self {
        Self { history, latest: Mutex::default(), turn: Arc::default() }
    }

    /// Begins the next measurement if it is due.
    pub(crate) async fn latest(self: &Arc<Self>, store: &Store) -> Measured {
        if let Ok(turn) = Arc::clone(&self.turn).try_lock_owned() {
            let (measurer, store) = (Arc::clone(self), store.clone());
            let (done, is_done) = tokio::sync::oneshot::channel::<()>();
            tokio::spawn(async move {
                let (_turn, began) = (turn, Instant::now());
                let sizes = store.measure_sizes().await;
                *lock(&measurer.latest) = sizes.into();
                drop((done, store));
                sleep((began.elapsed() * REST_FACTOR).max(REST_MIN)).await;
            });
            let _ = timeout(PATIENCE, is_done).await;
        }
        Measured { history: self.history, sizes: Arc::clone(&lock(&self.latest)) }
    }
}

impl Measured {
    /// With its indexes. `None` if the table is newer than the measurement.
    pub(crate) fn table(&self, table: &Table) -> Option<u64> {
        let rows = self.sizes.storages.get(&table.storage)?;
        let indexes = table.secondary_indexes().iter().map(|index| &index.storage);
        Some(rows + indexes.filter_map(|storage| self.sizes.storages.get(storage)).sum::<u64>())
    }

    pub(crate) fn dropped(&self, range: RangeId) -> Option<Value> {
        let dropped = self.sizes.dropped.get(&range)?;
        let kept_until_ms = dropped.unix_ms + self.history.as_millis() as u64;
        Some(json!({ "bytes": dropped.bytes, "kept_until_ms": kept_until_ms }))
    }

    /// The bytes of a database's tables and indexes, by their OIDs.
    pub(crate) fn of_database(&self, catalog: &Catalog, database: Oid) -> Value {
        let sizes = catalog.relations(database).filter_map(|relation| {
            let bytes = match relation {
                Relation::Table(table) => self.table(table)?,
                Relation::Index(table, at) => {
                    *self.sizes.storages.get(&table.indexes[*at].storage)?
                }
                _ => return None,
            };
            Some((relation.oid().to_string(), bytes))
        });
        sizes.collect()
    }
}
