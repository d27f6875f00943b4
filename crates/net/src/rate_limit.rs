//! Limits log lines that other programs can cause at any rate.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The minimum time between two lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Limits one kind of log line.
#[derive(Debug, Default)]
pub struct RateLimit(Mutex<Reported>);

#[derive(Debug, Default)]
struct Reported {
    last: Option<Instant>,
    unreported: u64,
}

impl RateLimit {
    /// Returns `None` if the line must be left out, or else how many were left out since the last
    /// one.
    pub fn report(&self) -> Option<u64> {
        self.report_at(Instant::now())
    }

    fn report_at(&self, now: Instant) -> Option<u64> {
        let mut reported = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.last.is_some_and(|last| now.duration_since(last) < REPORT_INTERVAL) {
            reported.unreported += 1;
            return None;
        }
        reported.last = Some(now);
        Some(std::mem::take(&mut reported.unreported))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_too_often_is_counted_and_told_later() {
        let limit = RateLimit::default();
        let start = Instant::now();
        assert_eq!(limit.report_at(start), Some(0));
        assert_eq!(limit.report_at(start + REPORT_INTERVAL / 2), None);
        assert_eq!(limit.report_at(start + REPORT_INTERVAL / 2), None);
        assert_eq!(limit.report_at(start + REPORT_INTERVAL), Some(2));
        assert_eq!(limit.report_at(start + REPORT_INTERVAL * 2), Some(0));
    }
}
