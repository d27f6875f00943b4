//! Waits for room if a member's disk is full.

use std::time::{Duration, Instant};

use quorate_disk::has_room;

use super::paths::DataPaths;

/// How long a member waits for room, unless its host has a setting for that.
pub const ROOM_WAIT_DEFAULT: Duration = Duration::from_secs(60 * 60);
/// Room for a new segment and a flush.
const START_BYTES_MIN: u64 = 32 << 20;
const POLL: Duration = Duration::from_millis(250);
/// A trial can have to write all its bytes. The next one waits so many times as long as that took.
const PAUSES_PER_TRIAL: u32 = 10;

/// Waits until a stopped member can start again, and has `extra_bytes` for its state. Returns whether
/// it can.
pub async fn wait_for_room(paths: &DataPaths, extra_bytes: u64, limit: Duration) -> bool {
    if limit.is_zero() {
        return false;
    }
    let free_bytes_needed = START_BYTES_MIN.saturating_add(extra_bytes);
    tracing::error!(
        free_bytes_needed,
        "the disk is full; this member continues as soon as there is room"
    );
    let (began, mut pause) = (Instant::now(), POLL);
    while began.elapsed() < limit {
        tokio::time::sleep(pause).await;
        let mut directories = vec![paths.state_parent.clone(), paths.log_parent.clone()];
        directories.dedup();
        let trial = move || directories.iter().all(|path| has_room(path, free_bytes_needed));
        let trial_began = Instant::now();
        if tokio::task::spawn_blocking(trial).await.unwrap_or(false) {
            return true;
        }
        pause = POLL.max(trial_began.elapsed() * PAUSES_PER_TRIAL);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_wait_ends_with_room_or_at_its_limit() {
        let root = std::env::temp_dir();
        let paths = DataPaths { log_parent: root.clone(), state_parent: root, state_name: "state" };
        assert!(wait_for_room(&paths, 0, testkit_core::PATIENCE).await);
        assert!(!wait_for_room(&paths, u64::MAX, POLL).await);
        assert!(!wait_for_room(&paths, 0, Duration::ZERO).await);
    }
}
