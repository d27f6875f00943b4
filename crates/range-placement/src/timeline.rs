//! Which times of day the timestamps do not reflect.
//!
//! A time names the commits whose timestamps have earlier milliseconds. That is true only for a time
//! that the cluster's clocks have shown once, while the timestamps followed them. The system range
//! records all other times, and each backup has a copy of that record.
//!
//! At 10:00 the clocks jump to 12:00, and at 10:05 they are set right. Timestamps never go back, so a
//! commit at 10:30 still gets one after 12:05. A restore "as of 11:00" would silently miss it. So the
//! record marks 11:00 as *doubtful*, and the restore refuses that time.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::FormatLevel;

/// Milliseconds by which timestamps can lead the clock after a mere change of the leader.
pub const LEAD_MS_MAX: u64 = 7000;
/// Milliseconds by which a reservation reaches beyond the clock. A new leader's timestamps are at
/// most this far ahead of it.
pub const RESERVED_MS: u64 = 3000;
/// Milliseconds that can pass until a jump of the clocks shows in a reading.
const NOTICE_MS: u64 = 3000;
/// Beyond this many doubtful periods, the two oldest become one.
const DOUBTFUL_MAX: usize = 64;
/// Beyond this many outages, the shortest is forgotten.
const OUTAGES_MAX: usize = 16;
/// From format level 4 on, so many of the latest outages stay too, however short they are.
const RECENT_OUTAGES: usize = 8;
/// Milliseconds by which the first timestamp after an outage can precede the reading that has ended it.
const CORRECTION_MS: u64 = 500;

/// The cluster's time at a reservation of timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    pub unix_ms: u64,
    /// Whether the clocks have just jumped ahead, by the leader's monotonic clock.
    pub has_jumped: bool,
}

/// The record of doubtful times. All values are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// The first reading. `None` below format level 2.
    since_ms: Option<u64>,
    /// Ascending and disjoint.
    doubtful: Vec<Range<u64>>,
    /// Periods without timestamps. The cluster was down, or has started with clocks that were ahead.
    outages: Vec<Range<u64>>,
    /// The last reading, if the timestamps were ahead of it.
    behind_at_ms: Option<u64>,
}

impl Timeline {
    /// All doubtful periods, in ascending order.
    pub fn doubtful(&self) -> &[Range<u64>] {
        &self.doubtful
    }

    /// The doubtful period that includes this time, if there is one.
    pub fn doubt_about(&self, unix_ms: u64) -> Option<Range<u64>> {
        self.doubtful.iter().find(|period| period.contains(&unix_ms)).cloned()
    }

    /// Whether this history has no timestamp with this time, because it lies in a long outage.
    pub fn was_down_at(&self, unix_ms: u64) -> bool {
        self.outages.iter().any(|outage| {
            outage.start + RESERVED_MS + LEAD_MS_MAX < outage.end
                && outage.start + RESERVED_MS < unix_ms
                && unix_ms + CORRECTION_MS < outage.end
        })
    }

    /// The end of all reservations from before a start of the whole cluster at this time. `None` if they
    /// have not run out in between. Needs format level 4.
    pub fn limit_before(&self, start_ms: u64) -> Option<u64> {
        self.outages_since(start_ms).map(|outage| outage.start + RESERVED_MS).min()
    }

    /// Whether it has forgotten no outage that has ended since this time. Needs format level 4.
    pub fn has_outages_since(&self, start_ms: u64) -> bool {
        self.outages_since(start_ms).count() < RECENT_OUTAGES
    }

    fn outages_since(&self, start_ms: u64) -> impl Iterator<Item = &Range<u64>> {
        self.outages.iter().filter(move |outage| outage.end >= start_ms)
    }

    /// Whether the record had begun at this time. Otherwise a doubt may be missing.
    pub fn covers(&self, unix_ms: u64) -> bool {
        self.since_ms.is_some_and(|since_ms| since_ms <= unix_ms)
    }

    /// Adds what a node sees now. While timestamps are ahead, the times up to the latest one are
    /// doubtful, although the clocks have yet to show them.
    #[must_use]
    pub fn with_present(mut self, clock_ms: u64, latest_timestamp_ms: u64) -> Self {
        if latest_timestamp_ms > clock_ms.saturating_add(LEAD_MS_MAX) {
            let from_ms = if self.since_ms.is_some() { clock_ms } else { 0 };
            self.doubt(from_ms.saturating_sub(NOTICE_MS)..latest_timestamp_ms + 1);
        }
        self
    }

    /// Takes a reading. `limit_ms` is the end of all earlier reservations.
    pub fn note(&mut self, clock: ClockReading, limit_ms: u64, level: FormatLevel) {
        let (now_ms, is_first) = (clock.unix_ms, self.since_ms.is_none());
        self.since_ms.get_or_insert(now_ms);
        // The clocks have passed these times, also if the cluster was down meanwhile.
        if let Some(before_ms) = self.behind_at_ms.take().filter(|_| !clock.has_jumped) {
            self.doubt(before_ms..now_ms.min(limit_ms));
        }
        if limit_ms > now_ms.saturating_add(LEAD_MS_MAX) {
            self.behind_at_ms = Some(now_ms);
            // Commits of this moment miss the time that the clocks show, and count for a later one.
            let from_ms = if is_first { 0 } else { now_ms.saturating_sub(NOTICE_MS) };
            self.doubt(from_ms..now_ms + NOTICE_MS);
            self.doubt(limit_ms - LEAD_MS_MAX..limit_ms + RESERVED_MS);
            // Clocks that return into an outage show that it was a jump.
            let jumps = self.outages.extract_if(.., |outage| outage.contains(&now_ms));
            Vec::from_iter(jumps).into_iter().for_each(|jump| self.doubt(jump));
        } else if now_ms > limit_ms && !is_first {
            let skipped = limit_ms.saturating_sub(RESERVED_MS)..now_ms;
            let is_long = now_ms > limit_ms + LEAD_MS_MAX;
            if is_long && clock.has_jumped {
                self.doubt(skipped);
            } else if level >= FormatLevel::FOUR {
                self.note_outage(skipped, RECENT_OUTAGES);
            } else if is_long {
                self.note_outage(skipped, 0);
            }
        }
    }

    fn note_outage(&mut self, outage: Range<u64>, recent: usize) {
        self.outages.push(outage);
        if recent > 0 {
            self.outages.sort_by_key(|outage| std::cmp::Reverse(outage.end));
        }
        if let Some(older) = self.outages.get_mut(recent..) {
            older.sort_by_key(|outage| std::cmp::Reverse(outage.end - outage.start));
        }
        self.outages.truncate(recent + OUTAGES_MAX);
    }

    fn doubt(&mut self, mut period: Range<u64>) {
        if period.is_empty() {
            return;
        }
        let Range { start, end } = period;
        for other in self.doubtful.extract_if(.., |other| other.start <= end && start <= other.end)
        {
            period = period.start.min(other.start)..period.end.max(other.end);
        }
        let place = self.doubtful.partition_point(|other| other.start < period.start);
        self.doubtful.insert(place, period);
        if self.doubtful.len() > DOUBTFUL_MAX {
            self.doubtful[0].end = self.doubtful.remove(1).end;
        }
    }
}
