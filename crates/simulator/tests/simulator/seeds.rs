use quorate_simulator::{
    Checker, Comparison, Counter, Counters, Focus, KvWorkload, Length, Options, Runner, Simulation,
    TraceMode, run_seed_of,
};

#[test]
#[ignore = "slow"]
fn seeds_keep_every_promise() {
    let mut counters = Counters::default();
    for seed in 1..=8 {
        let report = run_seed_of(seed, Length::default(), TraceMode::Off, KvWorkload::default());
        assert_eq!(report.violation, None, "seed {seed}");
        let length = Length::default();
        assert!(report.counters.value(Counter::Operations) >= length.operations_min as u64);
        assert!(report.ended_at_ms >= length.duration_ms_min);
        counters.merge(&report.counters);
    }
    // Eight seeds do not reach everything, but they must reach these.
    for counter in [
        Counter::MessagesDropped,
        Counter::PowerFailures,
        Counter::Restarts,
        Counter::LeadersElected,
        Counter::Loads,
        Counter::ReadsServed,
    ] {
        assert!(counters.value(counter) > 0, "{} was reached", counter.name());
    }
}

#[test]
#[ignore = "slow"]
fn queued_commands_keep_their_order() {
    let (length, mut counters) =
        (Length { duration_ms_min: 20_000, operations_min: 300 }, Counters::default());
    for seed in 1..=10 {
        let mut options = Options::draw(seed, length);
        Focus::Queues.apply(&mut options);
        let report = Simulation::new(options, KvWorkload::default(), TraceMode::Off).run();
        assert_eq!(report.violation, None, "seed {seed}");
        counters.merge(&report.counters);
    }
    for counter in [Counter::ProposalsSuperseded, Counter::ProposalsDropped] {
        assert!(counters.value(counter) > 0, "{} was reached", counter.name());
    }
}

#[test]
fn without_faults_nothing_fails() {
    let length = Length { duration_ms_min: 5000, operations_min: 200 };
    let mut options = Options::draw(1, length).without_faults();
    options.members = 3;
    let report = Simulation::new(options, KvWorkload::default(), TraceMode::Off).run();
    assert_eq!(report.violation, None);
    assert_eq!(report.counters.value(Counter::MessagesDropped), 0);
    assert_eq!(report.counters.value(Counter::OperationsUnknown), 0);
    assert!(report.counters.value(Counter::OperationsOk) > 150);
}

/// A cluster that accepts no writes is safe, but must be reported.
#[test]
fn a_cluster_without_progress_is_found() {
    let length = Length { duration_ms_min: 2000, operations_min: 10 };
    let mut options = Options::draw(1, length);
    options.raft.command_bytes_max = 0;
    let report = Simulation::new(options, KvWorkload::default(), TraceMode::Off).run();
    assert_eq!(report.violation.map(|violation| violation.checker), Some(Checker::Liveness));
}

#[test]
#[ignore = "slow"]
fn a_member_that_stays_slow_harms_no_one() {
    let (length, mut counters) =
        (Length { duration_ms_min: 2000, operations_min: 20 }, Counters::default());
    for seed in (10..=200).step_by(10) {
        let report = run_seed_of(seed, length, TraceMode::Off, KvWorkload::default());
        assert_eq!(report.violation, None, "seed {seed}");
        counters.merge(&report.counters);
    }
    assert!(counters.value(Counter::SlowMembers) >= 5, "enough seeds have a slow member");
}

/// A seed is useful only if its run can be repeated.
#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_run() {
    let length = Length { duration_ms_min: 20_000, operations_min: 100 };
    for seed in [2, 3] {
        for make in [KvWorkload::default, || KvWorkload::watched(1).with_leases()] {
            let comparison = Runner::new(make).length(length).compare_twice(seed);
            assert!(matches!(comparison, Comparison::Same { .. }), "seed {seed}: {comparison:?}");
        }
    }
}

#[test]
fn different_seeds_give_different_runs() {
    let length = Length { duration_ms_min: 2000, operations_min: 10 };
    let trace = |seed| run_seed_of(seed, length, TraceMode::All, KvWorkload::default()).trace;
    assert_ne!(trace(1), trace(2));
}

/// The group continues with one survivor and new members, even if old members return.
#[test]
#[ignore = "slow"]
fn a_group_recovers_from_a_lost_majority() {
    let report = run_seed_of(336, Length::default(), TraceMode::Off, KvWorkload::default());
    assert_eq!(report.violation, None);
    let counters = report.counters;
    for counter in [
        Counter::MajoritiesLost,
        Counter::GivenUpReturned,
        Counter::GivenUpReturnedEmpty,
        Counter::GivenUpRefused,
        Counter::GivenUpStopped,
        Counter::GivenUpReplaced,
    ] {
        assert!(counters.value(counter) > 0, "{} was reached", counter.name());
    }
}

#[test]
#[ignore = "slow"]
fn repaired_members_keep_every_promise() {
    let length = Length { duration_ms_min: 8000, operations_min: 60 };
    let make = || KvWorkload::default().focused(Some(Focus::Repairs));
    let mut counters = Counters::default();
    for seed in 1..=12 {
        let report = run_seed_of(seed, length, TraceMode::Off, make());
        assert_eq!(report.violation, None, "seed {seed}");
        counters.merge(&report.counters);
    }
    for path in ["to all members", "debts after damage", "states rebuilt", "states fetched"] {
        let is_reached =
            Counter::ALL.iter().any(|&it| it.name().contains(path) && counters.value(it) > 0);
        assert!(is_reached, "{path} was reached");
    }
    assert!(matches!(Runner::new(make).length(length).compare_twice(2), Comparison::Same { .. }));
}

#[test]
#[ignore = "slow"]
fn restores_of_running_members_lose_nothing_and_a_damaged_last_write_stays() {
    let (length, mut counters) =
        (Length { duration_ms_min: 2000, operations_min: 20 }, Counters::default());
    for seed in 1..=4 {
        let workload = KvWorkload::default().focused(Some(Focus::Restores));
        let report = run_seed_of(seed, length, TraceMode::Off, workload);
        assert_eq!(report.violation, None, "seed {seed}");
        counters.merge(&report.counters);
    }
    for counter in [Counter::LogsOutdated, Counter::LastWritesKept] {
        assert!(counters.value(counter) > 0, "{} was reached", counter.name());
    }
}
