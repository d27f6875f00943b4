//! Measures the age of backups so that a jump of the clock expires none.
//!
//! After a jump ahead, the times of the backups show a *gap*, just as after an outage. So a gap adds
//! little to the age of the backups before it.

use std::time::Duration;

/// Backups may be two intervals apart without a gap, or two hours if those are longer.
const GAP_INTERVALS: u32 = 2;
const INTERVAL_MIN: Duration = Duration::from_secs(3600);

/// How the backups of one schedule age. Their times count from 1970.
#[derive(Clone, Copy, Debug)]
pub struct Ageing {
    interval: Duration,
    pause_max: Duration,
}

impl Ageing {
    /// For a schedule with this interval.
    pub fn new(interval: Duration) -> Self {
        Self { interval, pause_max: interval.max(INTERVAL_MIN).saturating_mul(GAP_INTERVALS) }
    }

    /// Whether two consecutive backups have a gap between them.
    pub fn is_gap(self, earlier: Duration, later: Duration) -> bool {
        later.saturating_sub(earlier) > self.pause_max
    }

    /// The age of each backup at the time of the first, which is the newest.
    pub fn ages(self, descending: &[Duration]) -> Vec<Duration> {
        let mut ages = Vec::from_iter(descending.first().map(|_| Duration::ZERO));
        for (position, pair) in descending.windows(2).enumerate() {
            let pause = match (self.is_gap(pair[1], pair[0]), position) {
                (false, _) => pair[0].saturating_sub(pair[1]),
                (true, 0) => Duration::ZERO,
                // Otherwise a cluster that runs only now and then would keep all its backups.
                (true, _) => self.interval,
            };
            ages.push(ages[position] + pause);
        }
        ages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_gap_adds_nothing_and_an_older_one_an_interval() {
        let ageing = Ageing::new(Duration::from_hours(3));
        let times = [900, 500, 497, 491, 10].map(Duration::from_hours);
        assert_eq!(ageing.ages(&times), [0, 0, 3, 9, 12].map(Duration::from_hours));
        assert!(ageing.ages(&[]).is_empty());
    }
}
