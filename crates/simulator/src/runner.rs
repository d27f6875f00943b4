//! Runs seeds, several at a time. Each run uses one thread.

use std::ops::Range;
use std::sync::Mutex;

use crate::options::{Length, Options};
use crate::simulation::{Report, Simulation};
use crate::trace::{TraceMode, checksum};
use crate::workload::Workload;

/// The trace lines that are kept of a failed run.
pub const TAIL_LINES: usize = 60;

/// Runs one seed.
pub fn run_seed_of<W: Workload>(
    seed: u64,
    length: Length,
    trace: TraceMode,
    workload: W,
) -> Report {
    let mut options = Options::draw(seed, length);
    workload.adjust(&mut options);
    Simulation::new(options, workload, trace).run()
}

/// Runs seeds, each with a new workload.
pub struct Runner<F> {
    make: F,
    length: Length,
    threads: usize,
}

impl<W: Workload, F: Fn() -> W> Runner<F> {
    /// `make` creates the workload of each run.
    pub fn new(make: F) -> Self {
        Self { make, length: Length::default(), threads: 1 }
    }

    /// Sets the minimum length of each run.
    #[must_use]
    pub fn length(self, length: Length) -> Self {
        Self { length, ..self }
    }

    /// Sets how many seeds run at a time; one by default.
    #[must_use]
    pub fn threads(self, threads: usize) -> Self {
        Self { threads, ..self }
    }

    /// Runs one seed. If it fails, runs it again to record the end of its trace.
    pub fn run(&self, seed: u64) -> Report {
        let report = self.trace(seed, TraceMode::Off);
        if report.violation.is_none() {
            return report;
        }
        self.trace(seed, TraceMode::Tail(TAIL_LINES))
    }

    /// [Runs](Self::run) these seeds. `each` receives the reports, in no particular order. If it
    /// returns false, no further seeds are started.
    pub fn run_all(&self, seeds: Range<u64>, each: impl FnMut(Report) -> bool + Send)
    where
        F: Sync,
    {
        let (left, each) = (Mutex::new(seeds), Mutex::new(each));
        let left = || left.lock().expect("a range does not panic");
        let next = || left().next();
        let run = || {
            while let Some(seed) = next() {
                let report = self.run(seed);
                if !each.lock().is_ok_and(|mut each| each(report)) {
                    *left() = 0..0;
                }
            }
        };
        std::thread::scope(|scope| (0..self.threads).for_each(|_| drop(scope.spawn(run))));
    }

    /// Runs a seed twice, and compares the traces.
    pub fn compare_twice(&self, seed: u64) -> Comparison {
        let lines = || self.trace(seed, TraceMode::All).trace;
        compare(&lines(), &lines())
    }

    fn trace(&self, seed: u64, trace: TraceMode) -> Report {
        run_seed_of(seed, self.length, trace, (self.make)())
    }
}

/// The result of running a seed twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// Both runs have the same trace.
    Same {
        /// The number of lines.
        lines: usize,
        /// The checksum of the trace.
        checksum: u64,
    },
    /// The traces differ.
    Different {
        /// The first different line, counted from 1.
        line: usize,
        /// This line in the first run.
        first: String,
        /// This line in the second run.
        second: String,
    },
}

fn compare(first: &[String], second: &[String]) -> Comparison {
    if first == second {
        return Comparison::Same { lines: first.len(), checksum: checksum(first) };
    }
    let same = first.iter().zip(second).take_while(|(a, b)| a == b).count();
    let at = |lines: &[String]| lines.get(same).cloned().unwrap_or_else(|| "(the end)".to_owned());
    Comparison::Different { line: same + 1, first: at(first), second: at(second) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_difference_is_named() {
        let lines = |text: &[&str]| text.iter().map(|&line| line.to_owned()).collect::<Vec<_>>();
        let found = compare(&lines(&["a", "b"]), &lines(&["a", "c"]));
        let expected =
            Comparison::Different { line: 2, first: "b".to_owned(), second: "c".to_owned() };
        assert_eq!(found, expected);
        let found = compare(&lines(&["a"]), &lines(&["a", "c"]));
        assert!(matches!(found, Comparison::Different { line: 2, .. }));
    }
}
