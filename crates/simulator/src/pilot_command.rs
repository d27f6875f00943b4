//! Runs `quorate-simulate --pilot`, `--founding` and `--copies`.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_simulator::{
    PilotReport, TraceMode, run_copies_seed, run_founding_seed, run_pilot_seed,
};

use crate::arguments::Arguments;
use crate::{Totals, save_trace, say, trace_mode};

/// Runs the selected seeds. Returns whether the result is as expected.
pub(crate) fn run(arguments: &Arguments) -> bool {
    if arguments.twice {
        return arguments.seeds.clone().all(|seed| run_twice(seed, arguments));
    }
    #[expect(clippy::disallowed_methods, reason = "measures real time")]
    let started = Instant::now();
    let (mut totals, mut events) = (Totals::default(), BTreeMap::<_, u64>::new());
    for seed in arguments.seeds.clone() {
        let mut run = run_seed(seed, arguments, trace_mode(arguments));
        for (event, count) in run.events {
            *events.entry(event).or_default() += count;
        }
        if !save_trace(&mut run.report, arguments) {
            return false;
        }
        if !totals.take(&run.report, arguments) {
            break;
        }
    }
    if let Some(checker) = arguments.expect {
        return totals.conclude_expected(checker);
    }
    for (event, count) in events {
        say(format_args!("  {count:>12}  {event}\n"));
    }
    totals.summarize(started.elapsed().as_secs_f64())
}

fn run_seed(seed: u64, arguments: &Arguments, trace: TraceMode) -> PilotReport {
    if arguments.copies {
        return run_copies_seed(seed, arguments.length, trace);
    }
    let run = if arguments.founding { run_founding_seed } else { run_pilot_seed };
    run(seed, arguments.length, trace)
}

fn run_twice(seed: u64, arguments: &Arguments) -> bool {
    let trace = || run_seed(seed, arguments, TraceMode::All).report.trace;
    let is_same = trace() == trace();
    say(format_args!(
        "seed {seed}: the runs {}\n",
        if is_same { "are the same" } else { "differ" }
    ));
    is_same
}
