//! Keeps a member's disk from filling up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::etcd::{ClusterInfo, enforce_space};
use quorate_disk::{Reserve, Space};
use quorate_raft_runtime::Handle;
use quorate_store_service::machine::KvMachine;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::config::{Directories, ServerConfig};

/// Room for the log and the flushes of deletes and compactions; at most a quarter of the disk.
const RESERVE_BYTES: u64 = 64 << 20;
const POLL: Duration = Duration::from_millis(250);

/// The room that a member holds back for a quota that its file system does not show.
#[derive(Clone, Debug)]
pub(crate) struct Reserves {
    pub(crate) data: Arc<Reserve>,
    /// The same as `data` without `--wal-dir`.
    pub(crate) log: Arc<Reserve>,
}

impl Reserves {
    pub(crate) fn new(Directories { data, log_parent }: Directories<'_>) -> Self {
        let log = (log_parent != data).then(|| Arc::new(Reserve::new(log_parent)));
        let data = Arc::new(Reserve::new(data));
        Self { log: log.unwrap_or_else(|| Arc::clone(&data)), data }
    }

    fn each(&self) -> impl Iterator<Item = &Arc<Reserve>> {
        let log = Some(&self.log).filter(|log| !Arc::ptr_eq(log, &self.data));
        std::iter::once(&self.data).chain(log)
    }

    pub(crate) fn spend(&self) {
        self.each().for_each(|reserve| reserve.spend(Instant::now()));
    }

    /// The space of the fuller directory.
    fn measure(&self) -> Option<Space> {
        for error in self.each().filter_map(|reserve| reserve.tend(Instant::now()).err()) {
            tracing::warn!(%error, "a quota leaves too little room, so the disk counts as full");
        }
        self.each().filter_map(|reserve| reserve.space().ok()).min_by_key(|space| space.free)
    }
}

/// Raises the alarm NOSPACE while the quota is used up, or the disk has only its reserve left.
pub(super) async fn enforce(
    config: ServerConfig,
    reserves: Reserves,
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
) {
    let (publish, latest) = watch::channel(None);
    let store_handle = handle.clone();
    let measure = async {
        loop {
            let store = store_handle.read_shared(|machine| Arc::clone(machine.store())).await;
            let store_bytes = tokio::task::spawn_blocking(|| store.map(|it| it.disk_bytes())).await;
            let store_bytes = store_bytes.ok().and_then(Result::ok).unwrap_or(u64::MAX);
            // The calls wait for a stalled file system.
            let reserves = config.auto_repair.then(|| reserves.clone());
            let space = tokio::task::spawn_blocking(|| reserves?.measure()).await;
            publish.send_replace(space.ok().flatten().map(|space| (space, store_bytes)));
            sleep(POLL).await;
        }
    };
    let mut used_max = 0;
    let is_disk_full = move |used: u64| {
        let Some((Space { total, free }, store_bytes)) = *latest.borrow() else { return false };
        // The store reuses what a compaction frees, until a defragmentation gives it back.
        used_max = used_max.min(store_bytes).max(used);
        free.saturating_add(used_max - used) < RESERVE_BYTES.min(total / 4)
    };
    tokio::select! {
        () = measure => {}
        () = enforce_space(handle, info, config.quota_bytes.unwrap_or(u64::MAX), is_disk_full) => {}
    }
}
