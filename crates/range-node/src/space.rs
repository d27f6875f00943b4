//! Watches the free space on the node's disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_range_cluster::{Input, Space};
use tokio::time::sleep;

use crate::driver::{Event, Events};
use crate::shared::Shared;
use crate::tasks::in_pool;

const INTERVAL: Duration = Duration::from_millis(200);
/// Smaller changes of the free space do not wake the core.
const ROOM_STEP_BYTES: u64 = 1 << 20;
/// Room for the log's spare segments and a flush.
const RESERVE_BYTES_MIN: u64 = 64 << 20;
/// Twice what the largest compaction needs.
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// The flag's value, or the default for this disk.
pub(crate) fn reserve(flag: Option<u64>, disk: quorate_disk::Space) -> u64 {
    flag.unwrap_or((disk.total / 8).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX))
}

/// The free bytes that count as enough. The margin keeps the state from changing with each file.
fn needed(reserve: u64, before: Space) -> u64 {
    match before {
        Space::Enough => reserve,
        Space::Low => reserve.saturating_add(reserve / 4),
    }
}

fn judge(free: u64, reserve: u64, before: Space) -> Space {
    if free < needed(reserve, before) { Space::Low } else { Space::Enough }
}

async fn measure(shared: &Shared) -> Option<quorate_disk::Space> {
    let reserve = Arc::clone(&shared.reserve);
    in_pool(move || {
        if let Err(error) = reserve.tend(Instant::now()) {
            tracing::warn!("a quota leaves too little room, so the disk counts as full: {error}");
        }
        // Some file systems report no size.
        reserve.space().ok().filter(|disk| disk.total > 0)
    })
    .await
}

/// Frees the room that the node has held back, after a write has found none.
pub(crate) async fn spend_reserve(shared: &Shared) {
    let reserve = Arc::clone(&shared.reserve);
    in_pool(move || reserve.spend(Instant::now())).await;
}

/// Reports each change to the core. Never returns.
pub(crate) async fn watch(shared: Arc<Shared>, events: Events) {
    let (mut reported, mut reported_room) = (Space::Enough, None);
    loop {
        if let Some(disk) = measure(&shared).await {
            let reserve = reserve(shared.flags.disk_reserve, disk);
            let room = disk.free.saturating_sub(reserve) / ROOM_STEP_BYTES * ROOM_STEP_BYTES;
            if reported_room.replace(room) != Some(room) {
                events.send(Event::Input(Input::Room(room)));
            }
            let space = judge(disk.free, reserve, reported);
            if space != std::mem::replace(&mut reported, space) {
                events.send(Event::Input(Input::Space(space)));
                match space {
                    Space::Enough => tracing::info!("the disk has room again"),
                    Space::Low => tracing::warn!(
                        "the disk is nearly full: {} MiB are free. Ranges that need this node \
                         refuse new data until {} MiB are (--disk-reserve)",
                        disk.free >> 20,
                        needed(reserve, space) >> 20
                    ),
                }
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Completes when the disk reports enough room to open the data. Under a quota, opening is the trial.
pub(crate) async fn room_to_open(shared: &Shared) {
    loop {
        let path = shared.flags.data_dir.clone();
        let disk = in_pool(move || quorate_disk::Space::of(&path).ok()).await;
        if disk.is_none_or(|disk| disk.total == 0 || disk.free >= RESERVE_BYTES_MIN) {
            return;
        }
        sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_needs_a_margin_to_recover() {
        assert_eq!(
            [99, 100].map(|free| judge(free, 100, Space::Enough)),
            [Space::Low, Space::Enough]
        );
        assert_eq!(
            [124, 125].map(|free| judge(free, 100, Space::Low)),
            [Space::Low, Space::Enough]
        );
    }

    #[test]
    fn the_default_reserve_scales_with_the_disk() {
        let mib =
            |total: u64| reserve(None, quorate_disk::Space { total: total << 20, free: 0 }) >> 20;
        assert_eq!([256, 2048, 1 << 20].map(mib), [64, 256, 1024]);
    }
}
