//! Runs a few seeds with copied disks. `crates/simulator/mutants` shows that each rule is needed.

use std::collections::BTreeSet;

use quorate_raft::unstarted::Unstarted;
use quorate_simulator::{Bounds, Length, Start, TAIL_LINES, TraceMode, explore, run_copies_seed};

#[test]
#[ignore = "slow"]
fn copies_hurt_no_cluster() {
    let events = BTreeSet::from_iter((1..=10).flat_map(|seed| {
        let run = run_copies_seed(seed, Length::default(), TraceMode::Tail(TAIL_LINES));
        assert!(run.report.violation.is_none(), "{}", run.report);
        run.events.into_keys()
    }));
    for event in [
        "a copy fetches a state",
        "a duplicate exits",
        "a fork is reported",
        "a handshake is interrupted",
        "a member is being removed",
        "a recovery is refused",
        "an operator vouches",
        "an outdated directory starts again",
    ] {
        assert!(events.contains(event), "never reached: {event}");
    }
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    let trace = || run_copies_seed(2, Length::default(), TraceMode::All).report.trace;
    assert_eq!(trace(), trace());
}

#[test]
#[ignore = "slow"]
fn a_copy_is_safe_in_every_order_of_an_election_a_write_and_a_removal() {
    let empty =
        Bounds { terms: 1, commands: 0, crashes: 0, slow_disks: false, ..Bounds::default() };
    let led = Bounds { start: Start::Led, ..empty.clone() };
    let changes = vec!["-3".parse().expect("a change")];
    for bounds in [empty, Bounds { commands: 1, ..led.clone() }, Bounds { changes, ..led }] {
        let exploration = explore(Bounds { copies: 1, ..bounds }, &mut |_| {});
        assert_eq!((exploration.violation, exploration.complete), (None, true));
    }
}

/// A promotion without a record would let the copy vote twice in term 2.
#[test]
fn a_copy_may_skip_an_unstarted_learner_in_every_order_of_events() {
    let bounds = Bounds {
        voters: 2,
        learners: 1,
        unstarted: Unstarted::Skipped,
        changes: vec!["P3".parse().expect("a change")],
        start: Start::Led,
        terms: 2,
        commands: 0,
        crashes: 0,
        copies: 1,
        slow_disks: false,
        ..Bounds::default()
    };
    let exploration = explore(bounds, &mut |_| {});
    assert_eq!((exploration.violation, exploration.complete), (None, true));
}
