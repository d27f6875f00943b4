use quorate_simulator::{Counter, Counters, KvWorkload, Length, TraceMode, run_seed_of};

/// Clients grant and renew leases and let them expire, while leaders change and messages are lost.
/// More seeds: `quorate-simulate --leases`.
#[test]
#[ignore = "slow"]
fn leases_last_as_promised_under_all_leaders() {
    let mut sums = Counters::default();
    for seed in [1, 4, 5] {
        let workload = KvWorkload::default().with_leases();
        let report = run_seed_of(seed, Length::default(), TraceMode::Off, workload);
        assert_eq!(report.violation, None, "seed {seed}");
        sums.merge(&report.counters);
    }
    for counter in [
        Counter::LeasesGranted,
        Counter::LeasesPromised,
        Counter::LeasesForwarded,
        Counter::LeasesExpired,
        Counter::LeasesCounted,
        Counter::RenewalsWaited,
        Counter::LeasesMissed,
        Counter::LeasesOutlived,
    ] {
        assert!(sums.value(counter) > 0, "not reached: {}", counter.name());
    }
}

/// Requests of a leader arrive so late that another member leads. Answers arrive after their
/// receiver has restarted.
#[test]
#[ignore = "slow"]
fn late_requests_and_answers_after_a_restart_are_harmless() {
    let workload = KvWorkload::default().with_leases();
    let report = run_seed_of(23, Length::default(), TraceMode::Off, workload);
    assert_eq!(report.violation, None);
    let of_other_terms = report.counters.value(Counter::ExpiriesOfOthers);
    let of_other_lives = report.counters.value(Counter::AnswersOfOtherLives);
    assert!(of_other_terms > 0 && of_other_lives > 0, "{of_other_terms}, {of_other_lives}");
}

#[test]
fn the_same_seed_with_leases_gives_the_same_run() {
    let length = Length { duration_ms_min: 20_000, operations_min: 100 };
    let run = || {
        let workload = KvWorkload::watched(3).with_leases();
        run_seed_of(3, length, TraceMode::All, workload)
    };
    let (first, second) = (run(), run());
    assert_eq!(first.trace, second.trace);
    assert_eq!(first.counters, second.counters);
}
