//! Tells whether a node has statements to which bulk work should yield.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::node::Node;

/// The milliseconds over which events are counted.
const WINDOW_MS: u64 = 200;
/// A window with this many events is busy. The upkeep of an idle node usually has fewer.
const BUSY_EVENTS_MIN: u64 = 8;

/// Statements only raise a counter. Bulk work reads the clock.
#[derive(Default)]
pub(crate) struct Activity {
    events: AtomicU64,
    window: Mutex<Window>,
}

#[derive(Default)]
struct Window {
    began_ms: u64,
    events_before: u64,
    follows_busy: bool,
}

impl Activity {
    /// Counts a transaction, or a request that is no load.
    pub(crate) fn note(&self) {
        self.events.fetch_add(1, Ordering::Relaxed);
    }
}

impl Node {
    /// Whether it has lately begun transactions, served requests, or applied writes as a follower.
    pub(crate) fn is_busy(&self) -> bool {
        let writes = self.environment.journal().published().count();
        let (events, now_ms) =
            (self.activity.events.load(Ordering::Relaxed) + writes, self.now_ms());
        let mut window = self.activity.window.lock().expect("no task panics while it counts");
        let is_busy = events >= window.events_before + BUSY_EVENTS_MIN;
        let age_ms = now_ms.saturating_sub(window.began_ms);
        if age_ms < WINDOW_MS {
            return is_busy || window.follows_busy;
        }
        // The events before a load include its own scan. They slow down only its first rows.
        let follows_busy = is_busy && age_ms < 2 * WINDOW_MS;
        *window = Window { began_ms: now_ms, events_before: events, follows_busy };
        is_busy
    }
}
