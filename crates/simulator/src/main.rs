//! `quorate-simulate`: runs seeds of the simulated cluster and reports broken promises.

mod arguments;
mod explore_command;
mod pilot_command;

use std::fmt::Display;
use std::io::{ErrorKind, Write, stderr, stdout};
use std::process::ExitCode;
use std::time::Instant;

use arguments::Arguments;
use quorate_simulator::{
    Checker, Comparison, Counter, Counters, KvWorkload, RegistryWorkload, Report, Runner,
    TAIL_LINES, TraceMode, Workload, run_seed_of,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The results of several seeds.
#[derive(Default)]
struct Totals {
    counters: Counters,
    violations: u64,
    /// The seed at which the expected checker fired, and the number of seeds until then.
    expected_at: Option<(u64, u64)>,
}

fn main() -> ExitCode {
    let mut parser = lexopt::Parser::from_env();
    let explores = parser.try_raw_args().is_some_and(|raw| {
        raw.as_slice().first().is_some_and(|first| first.as_os_str() == "explore")
    });
    if explores {
        // Skips the word `explore`.
        let _ = parser.next();
        let parsed = explore_command::parse(parser);
        return execute(parsed, explore_command::HELP, "explore --help", explore_command::run);
    }
    execute(arguments::parse(parser), arguments::HELP, "--help", |arguments| run(&arguments))
}

/// Runs a parsed command line, which is empty for a request for help.
fn execute<A>(
    parsed: Result<Option<A>, impl Display>,
    help: &str,
    see: &str,
    run: impl FnOnce(A) -> bool,
) -> ExitCode {
    const USAGE_STATUS: u8 = 2;
    match parsed {
        Ok(Some(arguments)) => {
            if run(arguments) {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            }
        }
        Ok(None) => {
            say(help);
            ExitCode::SUCCESS
        }
        Err(error) => {
            let _ = writeln!(stderr(), "quorate-simulate: {error}; see {see}");
            ExitCode::from(USAGE_STATUS)
        }
    }
}

/// Runs the selected seeds. Returns whether the result is as expected.
fn run(arguments: &Arguments) -> bool {
    if arguments.pilot || arguments.founding || arguments.copies {
        pilot_command::run(arguments)
    } else if arguments.registry {
        run_workload(arguments, RegistryWorkload::default)
    } else {
        run_workload(arguments, || workload(arguments))
    }
}

fn run_workload<W: Workload>(arguments: &Arguments, make: impl Fn() -> W + Sync) -> bool {
    if arguments.twice {
        run_twice(arguments, make)
    } else if arguments.single && arguments.expect.is_none() {
        run_one(arguments, make())
    } else {
        run_many(arguments, make)
    }
}

fn workload(arguments: &Arguments) -> KvWorkload {
    /// The same for all runs, because watches depend on the run itself as well.
    const WATCH_SEED: u64 = 1;
    let watched =
        if arguments.watch { KvWorkload::watched(WATCH_SEED) } else { KvWorkload::default() };
    let workload = if arguments.leases { watched.with_leases() } else { watched };
    let workload = if arguments.users { workload.with_users() } else { workload };
    workload.focused(arguments.focus.map(|(_, focus)| focus))
}

fn run_one(arguments: &Arguments, workload: impl Workload) -> bool {
    let trace = trace_mode(arguments);
    let mut report = run_seed_of(arguments.seeds.start, arguments.length, trace, workload);
    if !save_trace(&mut report, arguments) {
        return false;
    }
    say(&report.counters);
    show(&report, arguments);
    report.violation.is_none()
}

fn trace_mode(arguments: &Arguments) -> TraceMode {
    match arguments.trace_file {
        Some(_) => TraceMode::All,
        None if arguments.trace => TraceMode::Print,
        None => TraceMode::Tail(TAIL_LINES),
    }
}

/// Writes the trace to the requested file, if any, and keeps its end. Returns whether it succeeded.
fn save_trace(report: &mut Report, arguments: &Arguments) -> bool {
    if let Some(path) = &arguments.trace_file {
        if let Err(error) = std::fs::write(path, report.trace.join("\n") + "\n") {
            let _ =
                writeln!(stderr(), "quorate-simulate: cannot write {}: {error}", path.display());
            return false;
        }
        report.trace.drain(..report.trace.len().saturating_sub(TAIL_LINES));
    }
    true
}

fn run_twice<W: Workload>(arguments: &Arguments, make: impl Fn() -> W) -> bool {
    let mut same = true;
    for seed in arguments.seeds.clone() {
        match Runner::new(&make).length(arguments.length).compare_twice(seed) {
            Comparison::Same { lines, checksum } => {
                say(format_args!(
                    "seed {seed}: twice the same {lines} lines, checksum {checksum:016x}\n"
                ));
            }
            Comparison::Different { line, first, second } => {
                say(format_args!("seed {seed}: the runs differ from line {line} on\n"));
                say(format_args!("  first:  {first}\n  second: {second}\n"));
                same = false;
            }
        }
    }
    same
}

fn run_many<W: Workload>(arguments: &Arguments, make: impl Fn() -> W + Sync) -> bool {
    let Arguments { seeds, length, threads, expect, .. } = arguments;
    #[expect(clippy::disallowed_methods, reason = "measures real time")]
    let started = Instant::now();
    let mut totals = Totals::default();
    let take = |report: Report| totals.take(&report, arguments);
    Runner::new(make).length(*length).threads(*threads).run_all(seeds.clone(), take);
    match expect {
        Some(checker) => totals.conclude_expected(*checker),
        None => totals.conclude(started.elapsed().as_secs_f64()),
    }
}

impl Totals {
    /// Adds the report of a seed. Returns whether to continue.
    fn take(&mut self, report: &Report, arguments: &Arguments) -> bool {
        /// Further violations are only counted.
        const VIOLATIONS_SHOWN_MAX: u64 = 5;
        self.counters.merge(&report.counters);
        let Some(violation) = &report.violation else { return true };
        self.violations += 1;
        if arguments.expect == Some(violation.checker) {
            say(format_args!("seed {}: {violation}\n", report.seed));
            self.expected_at = Some((report.seed, self.counters.value(Counter::Seeds)));
            return false;
        }
        if arguments.expect.is_none() && self.violations <= VIOLATIONS_SHOWN_MAX {
            show(report, arguments);
        }
        true
    }

    fn conclude_expected(&self, checker: Checker) -> bool {
        if let Some((seed, seeds)) = self.expected_at {
            say(format_args!("{checker} fired at seed {seed}, after {seeds} seeds\n"));
            return true;
        }
        let (seeds, others) = (self.counters.value(Counter::Seeds), self.violations);
        say(format_args!("{checker} did not fire in {seeds} seeds; {others} others did\n"));
        false
    }

    fn conclude(&self, seconds: f64) -> bool {
        say(&self.counters);
        for counter in self.counters.never_reached() {
            say(format_args!("never reached: {}\n", counter.name()));
        }
        self.summarize(seconds)
    }

    fn summarize(&self, seconds: f64) -> bool {
        let (seeds, violations) = (self.counters.value(Counter::Seeds), self.violations);
        let simulated_seconds = self.counters.value(Counter::SimulatedMs) as f64 / 1000.0;
        let speed = simulated_seconds / seconds.max(0.001);
        say(format_args!(
            "{seeds} seeds, {violations} violations, {seconds:.1} s; {speed:.0} simulated seconds a \
             second\n"
        ));
        violations == 0
    }
}

/// Prints the violation of a seed, if there is one, with the end of its trace.
fn show(report: &Report, arguments: &Arguments) {
    if report.violation.is_some() {
        say(format_args!("{report}\n"));
        say(format_args!("to see all of it: {}\n", arguments.trace_command(report.seed)));
    }
}

/// Writes to standard output. A reader may close it early, as `head` does. Other errors are
/// reported.
pub(crate) fn say(text: impl Display) {
    let mut out = stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let _ = writeln!(stderr(), "quorate-simulate: cannot write standard output: {error}");
        }
        _ => {}
    }
}
