//! Measures the load of the ranges that this node leads, and splits the hot ones.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_range_mvcc::is_single_key;
use quorate_range_placement::{Descriptor, RangeId, Span};
use quorate_range_txn::Request;
use serde::{Deserialize, Serialize};

use crate::shared::{Shared, lock};

/// One of this many requests counts, so that most take no lock.
const SAMPLED_ONE_IN: u64 = 8;
/// Samples that a range keeps of each window.
const KEYS_MAX: u64 = 64;
/// A range is calm below this part of the load of a hot one. So a merged range is far from splitting.
const CALM_DIVISOR: u64 = 8;
/// A split is costly if more than this part of the requests are commits that it would divide.
const CROSSING_DIVISOR: u64 = 16;
/// A costly split needs this many times the load of a hot range.
const COSTLY_SPLIT_FACTOR: u64 = 4;

#[derive(Default)]
pub(crate) struct Loads {
    requests: AtomicU64,
    ranges: Mutex<BTreeMap<RangeId, Meter>>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) requests_per_second: u64,
    pub(crate) calm_ms: u64,
}

#[derive(Default)]
struct Meter {
    /// As of the last window.
    load: Load,
    /// Whether this node has counted since the window began.
    is_window_whole: bool,
    samples: u64,
    keys: Vec<Span>,
    /// The median key of the last window, if that was hot.
    median: Option<Bytes>,
    /// The samples that commit keys on both sides of `median`.
    crossing: u64,
}

impl Meter {
    /// Returns where to split. The last window's median must divide this one too: a hot spot that
    /// moves, such as the end of a table, would gain nothing.
    fn end_window(&mut self, range: &Descriptor, window_ms: u64, hot: u64) -> Option<Bytes> {
        let Self { load, is_window_whole, samples, keys, median, crossing } = std::mem::take(self);
        (self.load, self.is_window_whole) = (load, true);
        if !is_window_whole {
            return None;
        }
        // Scans that only pass through would be cheaper after a merge.
        let kept = keys.len().max(1) as u64;
        let is_aimed = |keys: &Span| keys.start != range.span.start || is_single_key(keys);
        let mut keys = Vec::from_iter(keys.into_iter().filter(is_aimed).map(|keys| keys.start));
        let rate = samples * SAMPLED_ONE_IN * 1000 * keys.len() as u64 / kept / window_ms.max(1);
        let calm_ms = if rate > hot / CALM_DIVISOR { 0 } else { load.calm_ms + window_ms };
        self.load = Load { requests_per_second: rate, calm_ms };
        if rate <= hot {
            return None;
        }
        keys.sort();
        self.median = Some(keys[keys.len() / 2].clone());
        // A divided commit takes more entries and rounds, and holds its locks for longer. That pays
        // only when one leader is near its limit.
        if crossing > samples / CROSSING_DIVISOR && rate / COSTLY_SPLIT_FACTOR <= hot {
            return None;
        }
        median.filter(|median| {
            let left = keys.partition_point(|key| key < median);
            4 * left.min(keys.len() - left) >= keys.len()
        })
    }
}

impl Loads {
    pub(crate) fn count(&self, request: &Request, _caller: quorate_range_placement::NodeNumber) {
        // A fixed stride would keep meeting the same step of each transaction.
        let draw =
            self.requests.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        if draw > u64::MAX / SAMPLED_ONE_IN {
            return;
        }
        let Some((range, keys)) = request.target() else { return };
        let mut ranges = lock(&self.ranges);
        let Some(meter) = ranges.get_mut(&range) else { return };
        meter.samples += 1;
        if meter.median.as_ref().is_some_and(|median| request.commits_across(median)) {
            meter.crossing += 1;
        }
        if meter.samples <= KEYS_MAX {
            meter.keys.push(keys);
        } else if let Some(kept) = meter.keys.get_mut((draw % meter.samples) as usize) {
            *kept = keys;
        }
    }

    pub(crate) fn of(&self, range: RangeId) -> Load {
        lock(&self.ranges).get(&range).map(|meter| meter.load).unwrap_or_default()
    }

    /// Begins with the figures of an earlier leader. Otherwise each transfer would look like a change
    /// of the load, and cause the next.
    pub(crate) fn inherit(&self, range: RangeId, load: Load) {
        lock(&self.ranges).insert(range, Meter { load, ..Meter::default() });
    }

    pub(crate) fn split(&self, left: RangeId, right: RangeId) {
        let half = Load { requests_per_second: self.of(left).requests_per_second / 2, calm_ms: 0 };
        self.inherit(left, half);
        self.inherit(right, half);
    }
}

impl Shared {
    pub(crate) async fn split_hot_ranges(self: Arc<Self>) {
        loop {
            let began = self.runtime.now_ms();
            self.runtime.sleep(self.config.load_window_ms).await;
            let (window_ms, roster, led) =
                (self.runtime.now_ms() - began, self.roster(), self.led_ranges());
            let (hot, mut splits) = (roster.settings.hot_requests_per_second, Vec::new());
            let mut meters = lock(&self.loads.ranges);
            let mut earlier = std::mem::take(&mut *meters);
            for range in led.into_iter().map(|led| led.descriptor) {
                let mut meter = earlier.remove(&range.id).unwrap_or_default();
                splits.extend(meter.end_window(&range, window_ms, hot));
                meters.insert(range.id, meter);
            }
            // Figures can arrive shortly before the leadership.
            for (range, meter) in earlier.into_iter().filter(|(_, meter)| !meter.is_window_whole) {
                meters.insert(range, Meter { is_window_whole: true, ..meter });
            }
            drop(meters);
            // On a single node, the halves would only need more rounds to commit.
            for key in splits.into_iter().filter(|_| roster.members().count() > 1) {
                self.spawn(async move |shared| drop(shared.split_at(key).await));
            }
        }
    }
}
