//! The node on which backups run. Time, tasks and files come from outside, so the simulator runs
//! the same code as a server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_range_txn::Task;
use quorate_sql_store::{BackupSettings, Store};
use tokio::sync::Mutex;

use crate::TargetAddress;
use crate::error::Result;
use crate::repository::{Files, Repository};

/// How often a waiting task looks at the cluster's records, and a pausing one at the rate.
pub(crate) const LOOK_MS: u64 = 200;

/// Supplies a node's backups with tasks and files.
pub trait Host: Send + Sync {
    /// Polls a task until it ends, or the node stops.
    fn spawn(&self, task: Task<()>);

    /// A number that differs also in a machine that was cloned with its memory.
    fn random(&self) -> u64;

    /// Fails unless the node has credentials for the location. Sends no request.
    fn open(&self, address: &TargetAddress, usage: Usage) -> Result<Arc<dyn Files>>;
}

/// Whether a location is known to work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// It may be misspelt, so the first request should fail soon.
    First,
    /// A backup has written there.
    Continued,
    /// A view reads it, and reports an outage at once.
    View,
}

pub(crate) struct Site {
    pub(crate) store: Store,
    pub(crate) host: Box<dyn Host>,
    /// Held while the node writes a part of a backup.
    pub(crate) writing: Mutex<()>,
    /// Held while it loads a part of a restore.
    pub(crate) loading: Mutex<()>,
    is_stopping: AtomicBool,
}

impl Site {
    pub(crate) fn new(store: Store, host: Box<dyn Host>) -> Self {
        let (writing, loading) = Default::default();
        Self { store, host, writing, loading, is_stopping: false.into() }
    }

    pub(crate) fn open(&self, address: &TargetAddress, usage: Usage) -> Result<Repository> {
        self.host.open(address, usage).map(Repository::new)
    }

    pub(crate) fn settings(&self) -> BackupSettings {
        BackupSettings::of(&self.store.catalog())
    }

    pub(crate) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.store.node().runtime().now_ms()
    }

    pub(crate) fn sleep(&self, ms: u64) -> Task<()> {
        self.store.node().runtime().sleep(ms)
    }

    /// `None` if the time ends first.
    pub(crate) async fn within<T>(&self, ms: u64, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.sleep(ms) => None,
        }
    }

    /// Begins work that continues if the caller is dropped.
    pub(crate) fn detach<T: Send + 'static>(&self, work: Task<T>) -> Task<T> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        self.host.spawn(Box::pin(async move { drop(sender.send(work.await)) }));
        Box::pin(async move {
            match receiver.await {
                Ok(result) => result,
                // The node stops, and is about to drop the caller.
                Err(_) => std::future::pending().await,
            }
        })
    }

    /// Pauses until a step has taken as long as the rate demands. A new rate applies at once.
    pub(crate) async fn keep_rate(&self, began_ms: u64, bytes: u64) {
        loop {
            let BackupSettings { bytes_per_second, rate_kind, .. } = self.settings();
            let rate = self.store.node().background_rate(bytes_per_second, rate_kind);
            let due_ms = began_ms + bytes * 1000 / rate;
            match due_ms.saturating_sub(self.now_ms()) {
                0 => return,
                left_ms => self.sleep(left_ms.min(LOOK_MS)).await,
            }
        }
    }
}
