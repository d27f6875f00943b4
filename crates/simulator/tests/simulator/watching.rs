use quorate_simulator::{Counter, Counters, KvWorkload, Length, TraceMode, run_seed_of};

/// Clients watch while members crash, lag, compact and receive snapshots. More seeds:
/// `quorate-simulate --watch`.
#[test]
#[ignore = "slow"]
fn watchers_receive_every_change_despite_faults() {
    let mut sums = Counters::default();
    for seed in [17, 20] {
        let workload = KvWorkload::watched(seed);
        let report = run_seed_of(seed, Length::default(), TraceMode::Off, workload);
        assert_eq!(report.violation, None, "seed {seed}");
        sums.merge(&report.counters);
    }
    for counter in [
        Counter::WatchersTold,
        Counter::WatchersResumed,
        Counter::WatchersCompacted,
        Counter::WatchersProgress,
        Counter::WatchersCold,
        Counter::WatchersInstalled,
    ] {
        assert!(sums.value(counter) > 0, "not reached: {}", counter.name());
    }
}

#[test]
fn the_same_seed_with_watchers_gives_the_same_run() {
    let length = Length { duration_ms_min: 20_000, operations_min: 100 };
    let run = || run_seed_of(3, length, TraceMode::Tail(50), KvWorkload::watched(3));
    let (first, second) = (run(), run());
    assert_eq!(first.counters, second.counters);
    assert_eq!(first.ended_at_ms, second.ended_at_ms);
}
