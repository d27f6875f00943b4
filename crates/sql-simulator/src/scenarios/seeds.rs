//! `SEEDS=100..200` runs whole seeds, which are slow in a debug build. `TRACE=1` explains them.

use std::env;

use quorate_range_simulator::{Counters, Detail, MS};

use crate::run_seed;

#[test]
#[ignore = "takes seconds for each seed"]
fn seeds_pass() {
    let seeds = env::var("SEEDS").unwrap_or_else(|_| "0..20".into());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let detail = if env::var("TRACE").is_ok() { Detail::Events } else { Detail::Off };
    let (mut counters, mut failed) = (Counters::default(), Vec::new());
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let report = run_seed(seed, 9000 * MS, detail);
        report.trace.iter().for_each(|line| println!("{line}"));
        counters.merge(&report.counters);
        failed.extend(report.violation.map(|violation| format!("seed {seed}: {violation}")));
    }
    println!("{counters}");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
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
fn a_short_seed_builds_indexes_beside_foreign_keys() {
    let report = run_seed(2, 2500 * MS, Detail::Off);
    assert_eq!(report.violation, None);
    for name in ["sql: Play", "sql: BuildConcurrently"] {
        assert!(report.counters.get(name) > 0, "{name}");
    }
}
