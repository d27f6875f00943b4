//! `SEEDS=100..200` runs 100 whole seeds on all cores. `TRACE=1` prints their events.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, mpsc};
use std::{env, thread};

use quorate_range_simulator::{Counters, Detail, MS, Micros, Report};

const COMMAND: &str = "cargo test -p quorate-sql-simulator --lib -- --ignored seeds_pass";
/// Unoptimised, a trigger that writes takes more than the 2 MiB of a test's thread. A node has far more.
const STACK_BYTES: usize = 16 << 20;

fn run_seed(seed: u64, length: Micros, detail: Detail) -> Report {
    let builder = thread::Builder::new().name(format!("seed {seed}")).stack_size(STACK_BYTES);
    builder.spawn(move || crate::run_seed(seed, length, detail)).unwrap().join().unwrap()
}

fn parse_seeds(text: &str) -> Option<Range<u64>> {
    let (first, end) = text.split_once("..")?;
    Some(first.parse().ok()?..end.parse().ok()?).filter(|seeds| !seeds.is_empty())
}

pub(super) fn chosen_seeds() -> Range<u64> {
    let seeds = env::var("SEEDS").map_or(Some(0..20), |text| parse_seeds(&text));
    seeds.expect("SEEDS must be FIRST..END, such as 7..8 for seed 7")
}

fn run_on_all_cores(seeds: Range<u64>, detail: Detail, mut judge: impl FnMut(u64, Report)) {
    let remaining = Mutex::new(seeds);
    let next_seed = || remaining.lock().unwrap().next();
    thread::scope(|scope| {
        let (sender, reports) = mpsc::channel();
        for sender in vec![sender; thread::available_parallelism().map_or(1, usize::from)] {
            scope.spawn(move || {
                while let Some(seed) = next_seed() {
                    sender.send((seed, run_seed(seed, 9000 * MS, detail))).unwrap();
                }
            });
        }
        reports.iter().for_each(|(seed, report)| judge(seed, report));
    });
}

#[test]
#[ignore = "takes seconds for each seed: cargo xtask sql-seeds"]
fn seeds_pass() {
    let seeds = chosen_seeds();
    let detail = if env::var("TRACE").is_ok() { Detail::Events } else { Detail::Off };
    let (mut counters, mut violations) = (Counters::default(), BTreeMap::new());
    run_on_all_cores(seeds.clone(), detail, |seed, report| {
        report.trace.iter().for_each(|line| println!("{line}"));
        counters.merge(&report.counters);
        violations.extend(report.violation.map(|violation| (seed, violation)));
    });
    println!("{counters}{} seeds, {} violations", seeds.count(), violations.len());
    let failures = Vec::from_iter(violations.iter().map(|(seed, violation)| {
        format!("seed {seed}: {violation}\n  repeat: SEEDS={seed}..{} TRACE=1 {COMMAND}", seed + 1)
    }));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_short_seed_passes_twice_in_the_same_way() {
    let [first, second] = [(); 2].map(|()| run_seed(1, 2500 * MS, Detail::Events));
    assert_eq!(first.violation, None);
    assert!(first == second);
    for name in ["sql: Transfer", "sql: AddEvents", "sql: Alter", "feed: commit"] {
        assert!(first.counters.get(name) > 0, "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn a_short_seed_builds_indexes_beside_foreign_keys() {
    let report = run_seed(2, 2500 * MS, Detail::Off);
    assert_eq!(report.violation, None);
    for name in ["sql: Play", "sql: BuildConcurrently"] {
        assert!(report.counters.get(name) > 0, "{name}");
    }
}

#[test]
fn a_short_seed_keeps_an_audit_table_by_triggers() {
    let report = run_seed(4, 2500 * MS, Detail::Off);
    assert_eq!(report.violation, None);
    for name in ["sql: Trade", "sql: Deliver", "sql: CheckShop", "sql: MoveParcels"] {
        assert!(report.counters.get(name) > 0, "{name}");
    }
}
