//! The pace of a load.

use quorate_range_txn::parts::Pace;

/// The limits of the interval between entries.
const INTERVAL_MS_MIN: u64 = 2;
const INTERVAL_MS_MAX: u64 = 10;

#[test]
fn queues_slow_a_load_down_but_distance_does_not() {
    let mut pace = Pace::default();
    let mut after = |rounds, answers_ms: [u64; 3]| {
        (0..rounds).for_each(|_| pace.adjust(answers_ms.into()));
        pace.interval_ms
    };
    assert_eq!(after(5, [30, 31, 32]), INTERVAL_MS_MIN);
    assert_eq!(after(1, [30, 45, 32]), 2 * INTERVAL_MS_MIN);
    assert_eq!(after(9, [30, 45, 32]), INTERVAL_MS_MAX);
    assert_eq!(after(40, [60, 61, 62]), INTERVAL_MS_MIN);
}
