//! Runs a few seeds of first starts.

use std::collections::BTreeSet;

use quorate_simulator::{Length, TAIL_LINES, TraceMode, run_founding_seed};

#[test]
#[ignore = "slow"]
fn foundings_never_mix_and_splits_end() {
    // Only about one seed in ten has a second founding.
    let events = BTreeSet::from_iter((1..=120).flat_map(|seed| {
        let run = run_founding_seed(seed, Length::default(), TraceMode::Tail(TAIL_LINES));
        assert!(run.report.violation.is_none(), "{}", run.report);
        run.events.into_keys()
    }));
    for event in [
        "fault: a machine moves",
        "a founder waits",
        "two histories meet",
        "witnesses prove a caller",
        "a member with writes stays stopped",
        "a member without writes sets its data aside",
    ] {
        assert!(events.contains(event), "never reached: {event}");
    }
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    let trace = || run_founding_seed(1, Length::default(), TraceMode::All).report.trace;
    assert_eq!(trace(), trace());
}
