//! Keeps a member's disk from filling up, and waits for room if it does.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::etcd::{ClusterInfo, enforce_space};
use quorate_api::machine::KvMachine;
use quorate_disk::Space;
use quorate_node::runtime::Handle;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::config::ServerConfig;

/// Room for the log and the flushes of deletes and compactions; at most a quarter of the disk.
const RESERVE_BYTES: u64 = 64 << 20;
/// Room for a new segment and a flush.
const START_BYTES_MIN: u64 = 32 << 20;
const POLL: Duration = Duration::from_millis(250);
const WAIT_MAX: Duration = Duration::from_secs(60 * 60);

/// The space of the fuller of the disks for log and store.
async fn space(config: &ServerConfig) -> Option<Space> {
    let directories = config.directories();
    let both = [directories.data, directories.log_parent].map(Path::to_owned);
    // The call waits for a stalled file system.
    let fuller = move || both.iter().filter_map(|it| Space::of(it).ok()).min_by_key(|it| it.free);
    tokio::task::spawn_blocking(fuller).await.ok()?
}

/// Raises the alarm NOSPACE while the quota is used up, or the disk has only its reserve left.
pub(super) async fn enforce(
    config: ServerConfig,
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
            publish.send_replace(space(&config).await.map(|space| (space, store_bytes)));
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

/// Waits until a stopped member can start again. Returns whether it can.
pub(super) async fn wait_for_room(config: &ServerConfig) -> bool {
    tracing::error!(
        free_bytes_needed = START_BYTES_MIN,
        "the disk is full; this member continues as soon as there is room"
    );
    let began = Instant::now();
    while began.elapsed() < WAIT_MAX {
        sleep(POLL).await;
        if space(config).await.is_some_and(|space| space.free >= START_BYTES_MIN) {
            return true;
        }
    }
    false
}
