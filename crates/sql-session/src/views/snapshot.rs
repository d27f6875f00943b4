//! Keeps the cluster's statistics steady within one statement.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_schema::StorageId;
use quorate_sql_store::{SessionReport, Store, Usage};
use quorate_sql_types::{Oid, Result};

/// Fetches each set of figures at its first use. A function may ask for it once for each row, and two
/// views in a join must agree.
#[derive(Default)]
pub(crate) struct StatisticsSnapshot {
    sessions: Option<Arc<[SessionReport]>>,
    /// Signals and most views need no whole list, and must work without a quorum.
    reachable_sessions: Option<Arc<[SessionReport]>>,
    sizes: Option<BTreeMap<StorageId, u64>>,
    usage: Option<Arc<Usage>>,
}

impl StatisticsSnapshot {
    pub(crate) async fn sessions(&mut self, store: &Store) -> Result<Arc<[SessionReport]>> {
        Ok(match &mut self.sessions {
            Some(known) => Arc::clone(known),
            none => Arc::clone(none.insert(Box::pin(store.all_sessions()).await?.into())),
        })
    }

    pub(crate) async fn reachable_sessions(&mut self, store: &Store) -> Arc<[SessionReport]> {
        if let Some(all) = &self.sessions {
            return Arc::clone(all);
        }
        match &mut self.reachable_sessions {
            Some(known) => Arc::clone(known),
            none => Arc::clone(none.insert(store.sessions().await.into())),
        }
    }

    pub(crate) async fn sizes(&mut self, store: &Store) -> &BTreeMap<StorageId, u64> {
        match &mut self.sizes {
            Some(known) => known,
            none => none.insert(store.sizes().await),
        }
    }

    pub(crate) async fn usage(&mut self, store: &Store, database: Oid) -> Arc<Usage> {
        match &mut self.usage {
            Some(known) => Arc::clone(known),
            none => Arc::clone(none.insert(store.usage(database).await.into())),
        }
    }

    /// Follows a reset of the counters.
    pub(crate) fn forget_usage(&mut self) {
        self.usage = None;
    }

    /// Follows COMMIT or ROLLBACK in a procedure, which may wait in a loop for these to change.
    pub(crate) fn forget_sessions_and_sizes(&mut self) {
        self.sessions = None;
        self.reachable_sessions = None;
        self.sizes = None;
    }
}
