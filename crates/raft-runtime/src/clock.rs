//! The member's monotonic clock, in the milliseconds that the replica uses.

use std::time::{Duration, Instant};

use quorate_raft::Millis;

/// Counts milliseconds since its start. Changes of the wall clock do not affect it.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    /// Starts a clock at 0.
    pub fn start() -> Self {
        Self { origin: Instant::now() }
    }

    /// The same clock, if it had stood still for this long.
    pub(super) fn behind_by(self, ms: u64) -> Self {
        Self { origin: self.origin + Duration::from_millis(ms) }
    }

    /// Whole milliseconds since the start.
    pub fn now(&self) -> Millis {
        self.at(Instant::now())
    }

    pub(super) fn at(&self, moment: Instant) -> Millis {
        // 2^64 milliseconds are 584 million years.
        let elapsed = moment.saturating_duration_since(self.origin);
        Millis(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
    }

    /// The moment at which the clock shows `time`, or `None` if it is too far away.
    pub(super) fn instant(&self, time: Millis) -> Option<Instant> {
        self.origin.checked_add(Duration::from_millis(time.0))
    }
}
