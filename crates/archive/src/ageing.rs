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
    pause_max: Duration,
}

impl Ageing {
    /// For a schedule with this interval.
    pub fn new(interval: Duration) -> Self {
        Self { pause_max: interval.max(INTERVAL_MIN).saturating_mul(GAP_INTERVALS) }
    }

    /// Whether two consecutive backups have a gap between them.
    pub fn is_gap(self, earlier: Duration, later: Duration) -> bool {
        later.saturating_sub(earlier) > self.pause_max
    }

    /// The age of each backup at the time of the first, which is the newest.
    pub fn ages(self, descending: &[Duration]) -> Vec<Duration> {
        let mut ages = Vec::from_iter(descending.first().map(|_| Duration::ZERO));
        for (position, pair) in descending.windows(2).enumerate() {
            // Older gaps count in part, or a cluster that runs only by day would keep all its backups.
            let pause = match position == 0 && self.is_gap(pair[1], pair[0]) {
                true => Duration::ZERO,
                false => pair[0].saturating_sub(pair[1]).min(self.pause_max),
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
    fn the_latest_gap_adds_nothing_and_an_older_one_two_intervals() {
        let ageing = Ageing::new(Duration::from_hours(3));
        let times = [900, 500, 497, 491, 10].map(Duration::from_hours);
        assert_eq!(ageing.ages(&times), [0, 0, 3, 9, 15].map(Duration::from_hours));
        assert_eq!(ageing.ages(&[]), []);
    }
}
