//! What the feeds of a node share.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use quorate_range_placement::Timestamp;
use quorate_range_txn::Error;
use quorate_sql_resources::Share;
use quorate_sql_schema::Catalog;
use quorate_sql_store::Store;
use quorate_sql_types::work::{self, Locked};
use quorate_sql_types::{Result, SqlError, SqlState};

use crate::recent::Recent;
use crate::{Feed, Options};

/// Milliseconds before a feed asks again for an unavailable range, or for memory.
const RETRY_MS: u64 = 200;

/// The feeds of one node. Cheap to clone. It does no work while none is open.
#[derive(Clone)]
pub struct Feeds(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) share: Share,
    recent: Mutex<Recent>,
    pub(crate) rows: AtomicU64,
    pub(crate) own_reads: AtomicU64,
    expired: AtomicU64,
}

/// Gauges, and counters since the node's start.
#[derive(Clone, Copy, Debug)]
pub struct FeedStats {
    /// Gauge: open feeds.
    pub open: usize,
    /// Gauge: about how many milliseconds the slowest one is behind this node's clock.
    pub lag_ms: u64,
    /// Gauge: the memory of the recent changes that they share.
    pub shared_bytes: usize,
    /// Rows that feeds have decoded.
    pub rows: u64,
    /// Times that a feed read from the ranges, because the shared changes did not suffice.
    pub own_reads: u64,
    /// Feeds that failed because they were behind the kept history.
    pub expired: u64,
}

impl Feeds {
    /// Large transactions and backlogs are sorted within this share.
    pub fn new(store: Store, share: Share) -> Self {
        let (recent, rows, own_reads, expired) = Default::default();
        Self(Arc::new(Shared { store, share, recent, rows, own_reads, expired }))
    }

    /// Opens a feed. It checks no rights, and takes no locks.
    ///
    /// # Errors
    /// 72000 if the start lies before the kept history, 22023 if it lies in the future, and 58000 if
    /// the catalog's range does not answer.
    pub async fn open(&self, options: Options) -> Result<Feed> {
        Feed::open(self, options).await
    }

    /// The catalog at a position. Fails like [`open`](Self::open).
    pub async fn catalog_at(&self, position: Timestamp) -> Result<Arc<Catalog>> {
        self.0.store.catalog_at(position).await.map_err(|error| self.0.explain(error, position))
    }

    /// A position after every commit that has ended.
    ///
    /// # Errors
    /// 58000 if the system range does not answer.
    pub async fn current_position(&self) -> Result<Timestamp> {
        let store = &self.0.store;
        store.node().timestamp().await.map_err(|error| store.explain_past(error.into()))
    }

    pub fn stats(&self) -> FeedStats {
        let node = self.0.store.node();
        let (now_ms, recent) = (node.unix_ms() + node.timestamps_ahead_ms(), self.0.recent());
        let slowest = recent.positions().min();
        FeedStats {
            open: recent.positions().len(),
            lag_ms: slowest.map_or(0, |position| now_ms.saturating_sub(position.unix_ms())),
            shared_bytes: recent.bytes(),
            rows: self.0.rows.load(Relaxed),
            own_reads: self.0.own_reads.load(Relaxed),
            expired: self.0.expired.load(Relaxed),
        }
    }
}

impl Shared {
    pub(crate) fn recent(&self) -> Locked<'_, Recent> {
        work::lock(&self.recent)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.store.node().runtime().now_ms()
    }

    /// Pauses if another attempt can succeed. A feed retries for as long as its reader waits.
    pub(crate) async fn outlast(&self, error: Error) -> Result<()> {
        let Error::Unavailable(_) = error else { return Err(self.store.explain_past(error)) };
        self.pause().await;
        Ok(())
    }

    pub(crate) async fn pause(&self) {
        self.store.node().runtime().sleep(RETRY_MS).await;
    }

    pub(crate) fn explain(&self, error: SqlError, position: Timestamp) -> SqlError {
        if error.code != SqlState::SNAPSHOT_TOO_OLD {
            return error;
        }
        self.expired.fetch_add(1, Relaxed);
        SqlError::new(error.code, format!("position {position} is older than the kept history"))
            .with_detail(
                "The cluster has deleted those changes, or was recovered, restored or rolled back since.",
            )
            .with_hint(
                "Discard your copy, and start a new feed with the initial rows. \
                 To permit longer pauses, raise --history on all nodes.",
            )
    }
}
