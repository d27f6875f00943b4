//! Measures the load of the ranges that this node leads, and splits the hot ones if that helps.
//!
//! A leader samples one request in eight, in windows of 5 s. It splits a hot range at the median
//! key of the last window, if that key leaves at least a quarter of the present window on each
//! side. So neither a single hot row nor the growing end of a table causes a split. Scans from a
//! range's first key do not count, because most only pass through.
//!
//! A split gains nothing while the leader keeps up, or while no other node could take a half. So it
//! also needs a leader with less than 15 % of idle processor time, and another node with 40 %
//! (`range-node/src/processors.rs`). The number of requests alone decides on systems without
//! `/proc`, below format level 3, and if `quorate.hot_range_requests` is below its default.
//!
//! A commit in two ranges takes more entries and rounds, and holds its locks for longer. So if more
//! than a sixteenth of the requests commit keys on both sides of the median, the range splits only
//! at four times the usual load. Splits by size ignore this rule.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_range_mvcc::is_single_key;
use quorate_range_placement::{Descriptor, NodeNumber, RangeId, RangeUsage, Span};
use quorate_range_txn::{Leadership, Request};
use serde::{Deserialize, Serialize};

use crate::shared::{Shared, lock};
use crate::usage::{UsageMeter, could_be_relieved};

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
    usage: UsageMeter,
}

#[derive(Clone, Copy)]
struct Window {
    own: NodeNumber,
    length_ms: u64,
    /// The requests a second above which a range is hot.
    hot: u64,
}

impl Meter {
    /// Returns where to split. The last window's median must divide this one too: a hot spot that
    /// moves, such as the end of a table, would gain nothing.
    fn end_window(&mut self, range: &Descriptor, window: Window) -> Option<Bytes> {
        let Window { own, length_ms: window_ms, hot } = window;
        let Self { load, is_window_whole, samples, keys, median, crossing, mut usage } =
            std::mem::take(self);
        (self.load, self.is_window_whole) = (load, true);
        if !is_window_whole {
            return None;
        }
        usage.end_window(own, window_ms);
        self.usage = usage;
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
    pub(crate) fn count(&self, request: &Request, caller: NodeNumber) {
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
        meter.usage.count(request, caller);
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

    /// The ranges with more requests a second than this.
    pub(crate) fn usage_above(&self, requests: u64) -> Vec<(RangeId, Option<RangeUsage>)> {
        let ranges = lock(&self.ranges);
        let busy = ranges.iter().filter(|(_, meter)| meter.load.requests_per_second > requests);
        busy.map(|(&range, meter)| (range, meter.usage.usage)).collect()
    }

    /// Ends the window for the ranges that this node leads. Returns where the hot ones could split.
    fn end_window(&self, led: &[Leadership], window: Window) -> Vec<Bytes> {
        let (mut meters, mut splits) = (lock(&self.ranges), Vec::new());
        let mut earlier = std::mem::take(&mut *meters);
        for range in led.iter().map(|led| &led.descriptor) {
            let mut meter = earlier.remove(&range.id).unwrap_or_default();
            splits.extend(meter.end_window(range, window));
            meters.insert(range.id, meter);
        }
        // Figures can arrive shortly before the leadership.
        for (range, meter) in earlier.into_iter().filter(|(_, meter)| !meter.is_window_whole) {
            meters.insert(range, Meter { is_window_whole: true, ..meter });
        }
        splits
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
            let (length_ms, roster) = (self.runtime.now_ms() - began, self.knowledge.roster());
            let hot = roster.settings.hot_requests_per_second;
            let window = Window { own: self.process.node, length_ms, hot };
            let splits = self.loads.end_window(&self.knowledge.led_ranges(), window);
            let processors = self.runtime.measure_processors();
            self.knowledge.write().processors = processors;
            // On a single node, the halves would only need more rounds to commit.
            if roster.members().count() == 1 {
                continue;
            }
            if !splits.is_empty() {
                self.spawn(async move |shared| shared.split_if_helpful(splits).await);
            }
        }
    }

    async fn split_if_helpful(self: Arc<Self>, keys: Vec<Bytes>) {
        if could_be_relieved(&self.knowledge, &self).await {
            for key in keys {
                self.spawn(async move |shared| drop(shared.split_at(key).await));
            }
        }
    }
}
