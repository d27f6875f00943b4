//! Slows a load down when its entries wait in queues, because statements wait in the same queues.
//!
//! The quickest answer shows what the network and the disks take. Any time beyond it was spent waiting.
//!
//! A node applies the entries of all ranges in one lane, so a large entry delays other commits. A
//! node is *busy* if it has seen 8 transactions, requests or writes within 200 ms; full pages of
//! 256 rows or more do not count. While the loader's node or a range's leader is busy, an entry has
//! 256 keys or 64 KiB, and one is sent every 2 to 10 ms. On idle nodes, entries have 2,048 keys,
//! and follow without a pause. The benchmark `scale::yielding` measures the effect.

/// Milliseconds from one entry to the next. They overlap, so a slow network adds little.
const INTERVAL_MS_MIN: u64 = 2;
/// A load must end, however busy the cluster is.
const INTERVAL_MS_MAX: u64 = 10;
/// The interval grows if a tenth of the entries waits longer than this.
const WAIT_MS_MAX: u64 = 4;

/// How quickly a load sends its entries.
pub struct Pace {
    pub(super) has_met_busy_leader: bool,
    /// Milliseconds from one entry to the next.
    pub interval_ms: u64,
    quickest_ms: u64,
}

impl Default for Pace {
    fn default() -> Self {
        let interval_ms = INTERVAL_MS_MIN.midpoint(INTERVAL_MS_MAX);
        Self { has_met_busy_leader: false, interval_ms, quickest_ms: u64::MAX }
    }
}

impl Pace {
    /// Takes the times of the entries that were sent with the current interval.
    pub fn adjust(&mut self, mut answers_ms: Vec<u64>) {
        answers_ms.sort_unstable();
        let Some(slow_ms) = answers_ms.get(answers_ms.len() * 9 / 10) else { return };
        // Rising slowly, it follows a load that has reached a more distant leader.
        self.quickest_ms = self.quickest_ms.saturating_add(1).min(answers_ms[0]);
        self.interval_ms = if slow_ms - self.quickest_ms > WAIT_MS_MAX {
            INTERVAL_MS_MAX.min(2 * self.interval_ms)
        } else {
            INTERVAL_MS_MIN.max(self.interval_ms - 1)
        };
    }
}
