//! Percentiles of latencies. A failure counts as slower than any answer, so that a member that
//! refuses requests does not look fast.

use std::time::{Duration, Instant};

/// One put at a fixed rate.
pub(crate) struct Sample {
    /// When the put was due, even if it was sent later. So a stall affects all puts that were due
    /// in it.
    pub(crate) due: Instant,
    /// Time from then to the acknowledgement; `None` for a failure.
    pub(crate) latency: Option<Duration>,
}

/// The percentiles of many puts.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) count: usize,
    pub(crate) failed: usize,
    /// In milliseconds; infinite if the percentile is a failure.
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) max_ms: f64,
}

impl Summary {
    /// Summarises the puts that were due in this period.
    pub(crate) fn of(samples: &[Sample], from: Instant, to: Instant) -> Self {
        let within = samples.iter().filter(|sample| (from..to).contains(&sample.due));
        let mut latencies_ms: Vec<f64> = within.map(Sample::latency_ms).collect();
        latencies_ms.sort_unstable_by(f64::total_cmp);
        let count = latencies_ms.len();
        let at = |percent: usize| {
            // The nearest-rank percentile.
            let rank = (count * percent).div_ceil(100).max(1);
            latencies_ms.get(rank - 1).copied().unwrap_or(f64::NAN)
        };
        let failed = latencies_ms.iter().filter(|latency| latency.is_infinite()).count();
        Self { count, failed, p50_ms: at(50), p99_ms: at(99), max_ms: at(100) }
    }
}

/// The 99th percentile and the maximum of each second, to show when stalls happened.
pub(crate) fn by_second(samples: &[Sample], from: Instant, to: Instant) -> String {
    let second = Duration::from_secs(1);
    let starts = (0u32..).map(|number| from + second * number).take_while(|start| *start < to);
    let cells = starts.map(|start| {
        let Summary { p99_ms, max_ms, .. } = Summary::of(samples, start, start + second);
        format!("{p99_ms:.0}/{max_ms:.0}")
    });
    cells.collect::<Vec<_>>().join(" ")
}

impl Sample {
    fn latency_ms(&self) -> f64 {
        self.latency.map_or(f64::INFINITY, |latency| latency.as_secs_f64() * 1e3)
    }
}

/// A table cell: median, 99th percentile, maximum, count, and failures if any.
impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { count, failed, p50_ms, p99_ms, max_ms } = self;
        write!(f, "{p50_ms:.1} / {p99_ms:.1} / {max_ms:.1} ms of {count}")?;
        if *failed > 0 { write!(f, ", {failed} failed") } else { Ok(()) }
    }
}
