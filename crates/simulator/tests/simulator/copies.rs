//! Runs a few seeds with copied disks, with all rules and without each.

use std::collections::BTreeSet;

use quorate_simulator::{
    Bounds, Checker, CopyRule, Length, Start, TAIL_LINES, TraceMode, explore, run_copies_seed,
};

#[test]
#[ignore = "slow"]
fn copies_hurt_no_cluster() {
    let events = BTreeSet::from_iter((1..=10).flat_map(|seed| {
        let run = run_copies_seed(seed, Length::default(), TraceMode::Tail(TAIL_LINES), &[]);
        assert!(run.report.violation.is_none(), "{}", run.report);
        run.events.into_keys()
    }));
    for event in [
        "a copy fetches a state",
        "a duplicate exits",
        "a fork is reported",
        "a member is being removed",
        "a recovery is refused",
        "an operator vouches",
        "an outdated directory starts again",
    ] {
        assert!(events.contains(event), "never reached: {event}");
    }
}

#[test]
#[ignore = "slow"]
fn each_rule_is_needed() {
    // Each search begins at a seed that once failed, and continues with seeds of the same story.
    for (rule, first, checker) in [
        (CopyRule::Probes, 1, Checker::Liveness),
        (CopyRule::Doubt, 46, Checker::LeaderCompleteness),
        (CopyRule::StoredDoubt, 4, Checker::Fault),
        (CopyRule::Epochs, 36, Checker::Fault),
        (CopyRule::ReceiverEpochs, 2, Checker::Liveness),
        (CopyRule::Elections, 9, Checker::LogMatching),
        (CopyRule::Confirmation, 1, Checker::Invariant),
        (CopyRule::RecoveryGuard, 30, Checker::LeaderCompleteness),
    ] {
        let is_caught = (first..1000).step_by(10).any(|seed| {
            let run = run_copies_seed(seed, Length::default(), TraceMode::Off, &[rule]);
            run.report.violation.is_some_and(|violation| violation.checker == checker)
        });
        assert!(is_caught, "{checker} never fires without {rule:?}");
    }
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    let trace = || run_copies_seed(2, Length::default(), TraceMode::All, &[]).report.trace;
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
