//! Keeps a member's disk from filling up.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::etcd::{ClusterInfo, enforce_space};
use quorate_disk::Space;
use quorate_store_group::runtime::Handle;
use quorate_store_service::machine::KvMachine;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::config::ServerConfig;

/// Room for the log and the flushes of deletes and compactions; at most a quarter of the disk.
const RESERVE_BYTES: u64 = 64 << 20;
const POLL: Duration = Duration::from_millis(250);

/// Raises the alarm NOSPACE while the quota is used up, or the disk has only its reserve left.
pub(super) async fn enforce(
    config: ServerConfig,
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
) {
    let (publish, latest) = watch::channel(None);
    let paths = config.directories().paths();
    let store_handle = handle.clone();
    let measure = async {
        loop {
            let store = store_handle.read_shared(|machine| Arc::clone(machine.store())).await;
            let store_bytes = tokio::task::spawn_blocking(|| store.map(|it| it.disk_bytes())).await;
            let store_bytes = store_bytes.ok().and_then(Result::ok).unwrap_or(u64::MAX);
            publish.send_replace(paths.space().await.map(|space| (space, store_bytes)));
            sleep(POLL).await;
        }
    };
    let mut used_max = 0;
    let is_disk_full = move |used: u64| {
        let Some((Space { total, free }, store_bytes)) = *latest.borrow() else { return false };
        // The store reuses what a compaction frees, until a defragmentation gives it back.
        used_max = used_max.min(store_bytes).max(used);
        config.auto_repair && free.saturating_add(used_max - used) < RESERVE_BYTES.min(total / 4)
    };
    tokio::select! {
        () = measure => {}
        () = enforce_space(handle, info, config.quota_bytes.unwrap_or(u64::MAX), is_disk_full) => {}
    }
}
