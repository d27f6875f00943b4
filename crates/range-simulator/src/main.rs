//! `quorate-simulate-ranges`: runs seeds of a simulated database and reports broken promises.

use std::fmt::Display;
use std::io::{ErrorKind, Write, stdout};
use std::num::{NonZeroU8, NonZeroU64, NonZeroUsize};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Instant;

use lexopt::{Arg, Parser, ValueExt};
use quorate_range_simulator::{Counters, Detail, MS, Report, measure_work, run_seed};

const HELP: &str = "\
Runs real nodes of the database on a simulated network, clock and disk, seed by seed, and checks
every read. The same seed always gives the same run. See crates/range-simulator/design/simulator.md.

Usage: quorate-simulate-ranges [OPTIONS]

  --seed N      run only this seed
  --trace       print faults, calls of clients, and changes of replicas; needs --seed
  --messages    like --trace, with every message between nodes
  --twice       run each seed twice and compare the traces
  --count N     run this many seeds (20)
  --from N      first seed of --count (1)
  --threads N   run this many seeds at a time (2)
  --fail-fast   stop at the first violation
  --scale N     run no seed, but count the work of N nodes under load; may be repeated
  --help        print this help

Exit status: 0 no violation; 1 otherwise; 2 invalid command line.";

struct Arguments {
    seeds: Range<u64>,
    threads: usize,
    detail: Detail,
    twice: bool,
    fail_fast: bool,
    scales: Vec<usize>,
}

fn main() -> ExitCode {
    match parse(Parser::from_env()) {
        Ok(None) => say(HELP),
        Ok(Some(arguments)) => {
            let passed = match arguments.twice {
                _ if !arguments.scales.is_empty() => arguments.scales.into_iter().all(show_work),
                true => arguments.seeds.into_iter().all(repeats),
                false => run(&arguments),
            };
            if !passed {
                return ExitCode::FAILURE;
            }
        }
        Err(error) => {
            eprintln!("quorate-simulate-ranges: {error}; see --help");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}

/// Returns `None` for a request for help.
fn parse(mut parser: Parser) -> Result<Option<Arguments>, lexopt::Error> {
    let (mut from, mut count, mut threads) = (1_u64, 20, 2);
    let (mut detail, mut twice, mut fail_fast) = (Detail::Off, false, false);
    let mut scales = Vec::new();
    while let Some(argument) = parser.next()? {
        match argument {
            Arg::Long("seed") => (from, count) = (parser.value()?.parse()?, 1),
            Arg::Long("from") => from = parser.value()?.parse()?,
            Arg::Long("count") => count = parser.value()?.parse::<NonZeroU64>()?.get(),
            Arg::Long("threads") => threads = parser.value()?.parse::<NonZeroUsize>()?.get(),
            Arg::Long("trace") => detail = detail.max(Detail::Events),
            Arg::Long("messages") => detail = Detail::Messages,
            Arg::Long("scale") => scales.push(parser.value()?.parse::<NonZeroU8>()?.get().into()),
            Arg::Long("twice") => twice = true,
            Arg::Long("fail-fast") => fail_fast = true,
            Arg::Long("help") | Arg::Short('h') => return Ok(None),
            _ => return Err(argument.unexpected()),
        }
    }
    if detail != Detail::Off && count > 1 {
        return Err("a trace needs --seed".into());
    }
    let seeds = from..from.checked_add(count).ok_or("the last seed is too large")?;
    Ok(Some(Arguments { seeds, threads, detail, twice, fail_fast, scales }))
}

/// Returns whether all seeds passed.
fn run(arguments: &Arguments) -> bool {
    #[expect(clippy::disallowed_methods, reason = "measures real time")]
    let started = Instant::now();
    let (mut totals, mut seeds, mut failed) = (Counters::default(), 0, Vec::new());
    let remaining = Mutex::new(arguments.seeds.clone());
    let next_seed = || remaining.lock().expect("no holder panics").next();
    thread::scope(|scope| {
        let (sender, reports) = mpsc::sync_channel(0);
        for _ in arguments.seeds.clone().take(arguments.threads) {
            let sender = sender.clone();
            scope.spawn(move || {
                while let Some(seed) = next_seed() {
                    let report = run_seed(seed, arguments.detail);
                    let is_last = arguments.fail_fast && report.violation.is_some();
                    if sender.send((seed, report)).is_err() || is_last {
                        break;
                    }
                }
            });
        }
        drop(sender);
        for (seed, Report { violation, counters, trace }) in reports {
            seeds += 1;
            totals.merge(&counters);
            trace.iter().for_each(say);
            if let Some(violation) = violation {
                say(format_args!("seed {seed}: {violation}"));
                failed.push(seed);
                if arguments.fail_fast {
                    break;
                }
            }
        }
    });
    let seconds = started.elapsed().as_secs_f64();
    say(format_args!("{totals}{seeds} seeds, {} violations, {seconds:.1} s", failed.len()));
    if let (Some(seed), Detail::Off) = (failed.first(), arguments.detail) {
        say(format_args!("to see all of it: quorate-simulate-ranges --seed {seed} --trace"));
    }
    failed.is_empty()
}

/// Returns whether the seed passes twice in the same way.
fn repeats(seed: u64) -> bool {
    let [first, second] = [(); 2].map(|()| run_seed(seed, Detail::Messages));
    let same = first.trace.iter().zip(&second.trace).take_while(|(a, b)| a == b).count();
    if first != second {
        say(format_args!("seed {seed}: the runs differ after line {same}"));
        [first, second].iter().filter_map(|report| report.trace.get(same)).for_each(say);
        return false;
    }
    say(format_args!("seed {seed}: twice the same {same} lines"));
    first.violation.inspect(|violation| say(format_args!("seed {seed}: {violation}"))).is_none()
}

/// Returns whether the cluster carried its load.
fn show_work(nodes: usize) -> bool {
    // At most 5,000 transactions.
    let time = 20_000 * MS / nodes.max(10) as u64;
    let Ok(work) = measure_work(nodes, time).map_err(say) else { return false };
    say(format_args!("{nodes} nodes, {} transactions", work.transactions));
    say("  for each transaction     mean  system leader  busiest other");
    for (name, it) in [
        ("messages", work.messages),
        ("with timestamps", work.all_messages),
        ("syncs", work.syncs),
        ("bytes", work.bytes),
    ] {
        say(format_args!(
            "  {name:20}{:9.1}{:15.1}{:15.1}",
            it.mean, it.system_leader, it.busiest_other
        ));
    }
    say(format_args!("  heartbeats a second from each node: {:.0}", work.heartbeats_per_second));
    say(format_args!("  calls a second for timestamps: {:.0}", work.timestamp_calls_per_second));
    true
}

/// Prints a line. A reader may close standard output early, as `head` does.
fn say(line: impl Display) {
    if let Err(error) = writeln!(stdout(), "{line}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        eprintln!("quorate-simulate-ranges: cannot write standard output: {error}");
    }
}
