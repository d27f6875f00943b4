//! Explores the smallest groups in which reads, snapshots and forwards meet a change of leader or a
//! crash. The step `explorer` of the gate has wider bounds.

use quorate_simulator::{Bounds, Start, explore};

fn pair() -> Bounds {
    Bounds {
        voters: 2,
        start: Start::Led,
        terms: 1,
        commands: 0,
        crashes: 0,
        slow_disks: false,
        ..Bounds::default()
    }
}

/// Returns the number of distinct messages, which shows that a bound has an effect.
fn messages(bounds: Bounds) -> usize {
    let exploration = explore(bounds, &mut |_| {});
    assert_eq!((exploration.violation, exploration.complete), (None, true));
    exploration.messages
}

#[test]
fn reads_of_two_voters_outlast_a_change_of_leader() {
    let without = Bounds { terms: 2, ..pair() };
    assert!(messages(Bounds { reads: 1, ..without.clone() }) > messages(without));
}

#[test]
fn a_learner_joins_by_a_snapshot_and_may_crash_at_any_step() {
    let without = Bounds {
        voters: 1,
        changes: vec!["L2".parse().expect("a change")],
        crashes: 1,
        crash_only: Some(2),
        slow_disks: true,
        ..pair()
    };
    assert!(messages(Bounds { compactions: 1, ..without.clone() }) > messages(without));
}

#[test]
fn a_forward_is_applied_once_or_truly_refused() {
    let without = Bounds { terms: 2, commands: 1, overload: true, ..pair() };
    assert!(messages(Bounds { forwards: true, ..without.clone() }) > messages(without));
}
