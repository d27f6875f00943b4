//! The figures of a member that the console shows.

use std::sync::Arc;

use super::Backend;
use crate::etcd::Probe;

impl Backend {
    /// The number of watchers of this member's clients; `None` once it has stopped.
    pub async fn watcher_count(&self) -> Option<usize> {
        self.gate().watchers.get()?.ask().await
    }

    /// Reads alarms and the figures of the store.
    pub fn probe(&self) -> Probe {
        Probe::new(self.handle().clone(), Arc::new(self.info().clone()))
    }
}
