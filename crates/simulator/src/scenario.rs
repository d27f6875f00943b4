//! What the scenarios `pilot`, `founding` and `copies` share: a clock that advances in fixed steps,
//! the random numbers, the trace and the report.
//!
//! Each scenario keeps its own machines and network, because they model different things: lossy
//! packets between servers and agents, or connections that a handshake binds to one disk.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::Rng;
use crate::checkers::Verdict;
use crate::counters::{Counter, Counters};
use crate::simulation::Report;
use crate::trace::{Trace, TraceMode};
use crate::violation::Violation;

/// The result of [`run_pilot_seed`](crate::run_pilot_seed),
/// [`run_founding_seed`](crate::run_founding_seed) and [`run_copies_seed`](crate::run_copies_seed).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PilotReport {
    /// The violation and the trace. Its counters have only the seed and its duration.
    pub report: Report,
    /// How often each fault and decision occurred. The names may change.
    pub events: BTreeMap<&'static str, u64>,
}

/// The run of one seed.
pub(crate) struct Run {
    pub(crate) now_ms: u64,
    pub(crate) rng: Rng,
    pub(crate) trace: Trace,
    seed: u64,
    events: BTreeMap<&'static str, u64>,
    serial_last: u64,
}

impl Run {
    pub(crate) fn new(seed: u64, trace: TraceMode) -> Self {
        Self {
            now_ms: 0,
            rng: Rng::new(seed),
            trace: Trace::new(trace),
            seed,
            events: BTreeMap::new(),
            serial_last: 0,
        }
    }

    pub(crate) fn advance(&mut self, step_ms: u64) {
        self.now_ms += step_ms;
        self.trace.now_ms = self.now_ms;
    }

    /// Counts an event, and adds it to the trace.
    pub(crate) fn note(&mut self, event: &'static str, details: impl Display) {
        *self.events.entry(event).or_default() += 1;
        self.trace.line(format_args!("{event}: {details}"));
    }

    /// A number that is higher than that of every earlier call.
    pub(crate) fn serial(&mut self) -> u64 {
        self.serial_last += 1;
        self.serial_last
    }

    pub(crate) fn into_report(self, verdict: Verdict) -> PilotReport {
        let mut counters = Counters::default();
        counters.count(Counter::Seeds);
        counters.add(Counter::SimulatedMs, self.now_ms);
        let report = Report {
            seed: self.seed,
            violation: verdict.err(),
            ended_at_ms: self.now_ms,
            counters,
            trace: self.trace.lines.into(),
        };
        PilotReport { report, events: self.events }
    }
}

/// Turns a failed assertion of the simulated code into a violation.
pub(crate) fn catch_panic(simulate: impl FnOnce() -> Verdict) -> Verdict {
    catch_unwind(AssertUnwindSafe(simulate))
        .unwrap_or_else(|panic| Err(Violation::of_panic(&*panic)))
}
