//! Counts the requests of a member by duration, and keeps the slowest recent ones, for the console.
//! A request costs one lock of its own thread, and none until the figures are first requested.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use quorate_net::threads::PerThread;

/// Each bucket is a fourth of a doubling wide, from one microsecond to about a minute.
const BUCKETS: usize = 104;
const BUCKETS_PER_DOUBLING: f32 = 4.0;
const SLOWEST_MAX: usize = 10;
/// How long a slow request stays in the list.
const RECENT: Duration = Duration::from_secs(300);

/// The reads of keys and the commands of a member.
#[derive(Clone, Debug)]
pub struct RecentRequests {
    /// All reads since the start.
    pub reads: Latencies,
    /// All commands since the start.
    pub writes: Latencies,
    /// The slowest requests of the last five minutes, the slowest first.
    pub slowest: Vec<SlowRequest>,
}

/// Numbers of requests by duration.
#[derive(Clone, Copy, Debug)]
pub struct Latencies([u64; BUCKETS]);

/// A request and its stages.
#[derive(Clone, Debug)]
pub struct SlowRequest {
    /// Its kind and keys, without values.
    pub request: String,
    pub ended: Instant,
    pub took: Duration,
    /// The name and duration of each stage, in order.
    pub stages: Vec<(&'static str, Duration)>,
    pub error: Option<String>,
}

impl Latencies {
    fn add(&mut self, took: Duration) {
        let bucket = ((took.as_secs_f32() * 1e6).log2() * BUCKETS_PER_DOUBLING) as usize;
        self.0[bucket.min(BUCKETS - 1)] += 1;
    }

    fn add_all(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(count, more)| *count += more);
    }

    /// The requests that ended after an earlier copy was made.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self(std::array::from_fn(|bucket| self.0[bucket] - earlier.0[bucket]))
    }

    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The duration that this percentage of the requests did not exceed, to within 10%.
    pub fn percentile(&self, percent: u64) -> Option<Duration> {
        let (rank, mut seen) = ((self.count() * percent).div_ceil(100).max(1), 0);
        let bucket = self.0.iter().position(|count| {
            seen += count;
            seen >= rank
        })?;
        Some(Duration::from_secs_f32(((bucket as f32 + 0.5) / BUCKETS_PER_DOUBLING).exp2() / 1e6))
    }
}

impl RecentRequests {
    const NONE: Self = Self {
        reads: Latencies([0; BUCKETS]),
        writes: Latencies([0; BUCKETS]),
        slowest: Vec::new(),
    };

    fn rank(&mut self, ended: Instant, took: Duration, describe: impl FnOnce() -> SlowRequest) {
        let oldest = ended.checked_sub(RECENT);
        self.slowest.retain(|request| Some(request.ended) > oldest);
        let place = self.slowest.partition_point(|request| request.took >= took);
        if place < SLOWEST_MAX {
            self.slowest.truncate(SLOWEST_MAX - 1);
            self.slowest.insert(place, describe());
        }
    }
}

/// Which of the two latencies counts a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Read,
    Write,
}

/// Keeps the [`RecentRequests`] of one member.
#[derive(Debug)]
pub(crate) struct Recorder {
    is_on: AtomicBool,
    requests: PerThread<OnceLock<Box<Mutex<RecentRequests>>>>,
}

impl Recorder {
    pub(crate) fn new() -> Self {
        Self { is_on: AtomicBool::new(false), requests: PerThread::default() }
    }

    /// Records all requests from now on.
    pub(crate) fn turn_on(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    /// A copy of the current figures.
    pub(crate) fn now(&self) -> RecentRequests {
        let mut all = RecentRequests::NONE;
        for part in self.requests.iter().filter_map(OnceLock::get) {
            let part = part.lock().unwrap_or_else(PoisonError::into_inner);
            all.reads.add_all(&part.reads);
            all.writes.add_all(&part.writes);
            for request in part.slowest.iter().filter(|it| it.ended.elapsed() < RECENT) {
                all.rank(request.ended, request.took, || request.clone());
            }
        }
        all
    }

    /// Counts a request. `describe` is called only if it is among the slowest.
    pub(crate) fn note(
        &self,
        kind: RequestKind,
        time: Range<Instant>,
        describe: impl FnOnce() -> SlowRequest,
    ) {
        if !self.is_on.load(Ordering::Relaxed) {
            return;
        }
        let took = time.end.saturating_duration_since(time.start);
        let own = self.requests.local().get_or_init(|| Box::new(RecentRequests::NONE.into()));
        let mut requests = own.lock().unwrap_or_else(PoisonError::into_inner);
        match kind {
            RequestKind::Read => requests.reads.add(took),
            RequestKind::Write => requests.writes.add(took),
        }
        requests.rank(time.end, took, describe);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_within_a_tenth() {
        let mut latencies = RecentRequests::NONE.reads;
        assert_eq!(latencies.percentile(50), None);
        [Duration::ZERO, Duration::MAX].into_iter().for_each(|took| latencies.add(took));
        let earlier = latencies;
        (1..=100).for_each(|ms| latencies.add(Duration::from_millis(ms)));
        for percent in [1, 50, 99] {
            let found = latencies.since(&earlier).percentile(percent).unwrap();
            assert!(found.abs_diff(Duration::from_millis(percent)) <= found / 10, "{found:?}");
        }
    }

    #[test]
    fn the_slowest_stay_until_they_are_old() {
        let (mut requests, start) = (RecentRequests::NONE, Instant::now());
        let mut add = |ended, ms| {
            let (request, took) = (String::new(), Duration::from_millis(ms));
            requests.rank(ended, took, || SlowRequest {
                request,
                ended,
                took,
                stages: Vec::new(),
                error: None,
            });
            Vec::from_iter(requests.slowest.iter().map(|it| it.took.as_millis()))
        };
        (1..=20).for_each(|ms| drop(add(start, ms)));
        assert_eq!(add(start, 2), Vec::from_iter((11..=20).rev()));
        assert_eq!(add(start + RECENT, 2), [2]);
    }
}
