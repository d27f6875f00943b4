//! The calls that the store passes on to the parts of its node.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quorate_sql_schema::{Catalog, Object};
use quorate_sql_types::{Oid, Result};

use crate::sessions::{
    ClusterEvent, Contention, Effect, OpenTransaction, Permit, Recorded, ReloadHandler,
    ResourceUse, SessionReport, Signal, StatementKey, StatementTotals, Traffic, Usage, UsageReset,
};
use crate::{OwnRows, Sizes, StatisticsView, Store, level, schema};

impl Store {
    /// The oldest comes first. Excused transactions are left out.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.shared.monitor.open_transactions(self.node())
    }

    /// Counts a request that has failed.
    pub fn count_error(&self) {
        self.shared.monitor.count_error(self.node());
    }

    /// Counts a successful run. Only a new statement needs its text.
    pub fn count_statement(
        &self,
        key: StatementKey,
        time: Duration,
        effect: Effect,
        text: &dyn Fn() -> String,
    ) {
        self.shared.monitor.count_statement(self.node(), key, time, effect, text);
    }

    /// The open sessions of this node.
    pub fn session_count(&self) -> usize {
        self.shared.monitor.session_count()
    }

    /// Call it once in each slot of [`Traffic`].
    pub fn record_resources(&self, used: ResourceUse) {
        self.shared.monitor.record_resources(self.node(), used);
    }

    /// Keeps an event, until newer ones displace it.
    pub fn record_event(&self, event: ClusterEvent) {
        self.shared.monitor.record_event(self.node(), event);
    }

    /// Of all nodes that answer.
    pub async fn recent_resources(&self, within_ms: u64) -> Vec<Recorded<ResourceUse>> {
        self.peers().recent_resources(within_ms).await
    }

    /// Of all nodes that answer.
    pub async fn recent_events(&self) -> Vec<Recorded<ClusterEvent>> {
        self.peers().recent_events().await
    }

    /// The sums over all nodes that answer in time.
    pub async fn usage(&self, database: Oid) -> Usage {
        self.peers().usage(database).await
    }

    /// Reaches the same nodes.
    pub async fn reset_usage(&self, reset: UsageReset) {
        self.peers().reset_usage(reset).await;
    }

    /// The sums over all nodes that answer.
    pub async fn contention(&self) -> BTreeMap<StatementKey, Contention> {
        self.peers().contention().await
    }

    /// Sets this node's part in [`reload`](Self::reload).
    pub fn on_reload(&self, handler: ReloadHandler) {
        self.shared.monitor.on_reload(handler);
    }

    /// Lets all nodes load their files and the cluster's settings. Returns a warning for each node that
    /// may not have.
    pub async fn reload(&self) -> Vec<String> {
        self.peers().reload().await
    }

    /// The sessions of all nodes that answer.
    pub async fn sessions(&self) -> Vec<SessionReport> {
        self.peers().sessions().await
    }

    /// The IDs of the listed sessions for which this one waits.
    pub async fn blockers(&self, waiter: &SessionReport, all: &[SessionReport]) -> Vec<i32> {
        self.peers().blockers(waiter, all).await
    }

    /// Returns whether the session's node has confirmed the signal.
    pub async fn signal(&self, process_id: i32, signal: Signal, permit: Permit) -> bool {
        self.peers().signal(process_id, signal, permit).await
    }

    /// The sums over all nodes that answer. Each reports this many statements at most: those with
    /// the longest mean time.
    pub async fn statements(&self, slowest: usize) -> BTreeMap<StatementKey, StatementTotals> {
        self.peers().statements(slowest).await
    }

    /// The sums over all nodes that answer, for those of the slots that have statements.
    pub async fn traffic(&self, slots: Range<u64>) -> BTreeMap<u64, Traffic> {
        self.peers().traffic(slots).await
    }

    /// Forgets the matching statistics on all nodes that answer. Zero matches any value.
    pub async fn reset_statements(&self, pattern: StatementKey) {
        self.peers().reset_statements(pattern).await;
    }

    /// More exact than [`sizes`](Self::sizes), but it reads rows for up to ten seconds.
    pub async fn measure_sizes(&self) -> Sizes {
        self.peers().measure_sizes(|| self.catalog()).await
    }

    /// For a statement with this catalog.
    pub fn statistics<'a>(
        &'a self,
        catalog: &'a Catalog,
        own_rows: &'a OwnRows,
    ) -> StatisticsView<'a> {
        StatisticsView::new(&self.shared, catalog, own_rows)
    }

    /// Fails like [`require_level`](crate::SqlTransaction::require_level) if the cluster cannot store
    /// the object yet.
    pub async fn require_level_for(&self, object: &Object) -> Result<()> {
        level::require_level_for(&self.shared.node, object).await
    }

    /// The cached catalog. If the node has never loaded one, the objects in its own replicas, which
    /// may be outdated or incomplete. Asks no other node, but then reads the disk at each call.
    pub fn local_catalog(&self) -> Arc<Catalog> {
        schema::local_catalog(self.node(), self.catalog())
    }
}
