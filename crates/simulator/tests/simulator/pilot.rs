//! Runs a few seeds of clusters under `consul agent`.

use std::collections::BTreeSet;

use quorate_simulator::{Length, PilotReport, TAIL_LINES, TraceMode, run_pilot_seed};

fn passing_run(seed: u64) -> PilotReport {
    let run = run_pilot_seed(seed, Length::default(), TraceMode::Tail(TAIL_LINES));
    assert!(run.report.violation.is_none(), "{}", run.report);
    run
}

#[test]
#[ignore = "slow"]
fn servers_form_one_cluster_and_judge_servers_and_agents() {
    let events =
        BTreeSet::from_iter((1..=10).flat_map(|seed| passing_run(seed).events.into_keys()));
    for event in [
        "fault: a server is replaced",
        "a learner is promoted",
        "a voter is removed",
        "a removed server discards its data",
        "an agent is failed",
        "an agent is revived",
    ] {
        assert!(events.contains(event), "never reached: {event}");
    }
}

/// This seed fails again with the patch `a_founder_forgets_its_earlier_sets`.
#[test]
fn a_founder_whose_set_has_grown_joins_the_first_quorum() {
    assert!(passing_run(83).events.contains_key("a founder with a grown set"));
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    let trace = || run_pilot_seed(1, Length::default(), TraceMode::All).report.trace;
    assert_eq!(trace(), trace());
}
