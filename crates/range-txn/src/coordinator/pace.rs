//! Slows a load down when its entries wait in queues, because statements wait in the same queues.
//!
//! The quickest answer shows what the network and the disks take. Any time beyond it was spent waiting.

/// Milliseconds from one entry to the next. They overlap, so a slow network adds little.
const INTERVAL_MS_MIN: u64 = 2;
/// A load must end, however busy the cluster is.
const INTERVAL_MS_MAX: u64 = 10;
/// The interval grows if a tenth of the entries waits longer than this.
const WAIT_MS_MAX: u64 = 4;

pub(super) struct Pace {
    pub(super) has_met_busy_leader: bool,
    pub(super) interval_ms: u64,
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
    pub(super) fn adjust(&mut self, mut answers_ms: Vec<u64>) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_slow_a_load_down_but_distance_does_not() {
        let mut pace = Pace::default();
        let mut after = |rounds, answers_ms: [u64; 3]| {
            (0..rounds).for_each(|_| pace.adjust(answers_ms.into()));
            pace.interval_ms
        };
        assert_eq!(after(5, [30, 31, 32]), INTERVAL_MS_MIN);
        assert_eq!(after(1, [30, 45, 32]), 2 * INTERVAL_MS_MIN);
        assert_eq!(after(9, [30, 45, 32]), INTERVAL_MS_MAX);
        assert_eq!(after(40, [60, 61, 62]), INTERVAL_MS_MIN);
    }
}
