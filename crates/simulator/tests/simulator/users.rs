use quorate_simulator::{Counter, KvWorkload, Length, TraceMode, run_seed_of};

/// Permissions and alarms change while clients use the store. No member may allow more or less than
/// the model does at the same place in the log. More seeds: `quorate-simulate --users`.
#[test]
#[ignore = "slow"]
fn permissions_and_alarms_count_at_their_place_in_the_log() {
    let (mut for_users, mut for_alarms) = (0, 0);
    for seed in [1, 4, 5] {
        let workload = KvWorkload::default().with_leases().with_users();
        let report = run_seed_of(seed, Length::default(), TraceMode::Off, workload);
        assert_eq!(report.violation, None, "seed {seed}");
        for_users += report.counters.value(Counter::RefusedForUsers);
        for_alarms += report.counters.value(Counter::RefusedForAlarms);
    }
    assert!(for_users > 0 && for_alarms > 0, "{for_users}, {for_alarms}");
}
