use std::sync::{Arc, Mutex};

use quorate_sql_types::work::{self, Supervisor, Upcoming};
use quorate_sql_types::{Result, SqlError, SqlState, stack};

const MANY_STEPS: usize = 1 << 20;

struct Cancels;

impl Supervisor for Cancels {
    fn check(&self, _: Upcoming) -> Result<()> {
        Err(SqlError::new(SqlState::QUERY_CANCELED, "cancelled"))
    }
}

#[test]
fn a_supervisor_ends_only_its_own_long_work() {
    assert_eq!(work::supervise(Arc::new(Cancels), || work::spend(10)), Ok(()));
    let endless = work::supervise(Arc::new(Cancels), || (0..u64::MAX).for_each(|_| work::spend(1)));
    assert_eq!(endless.unwrap_err().code, SqlState::QUERY_CANCELED);
    work::spend(MANY_STEPS);
}

#[test]
fn work_under_a_lock_ends_only_after_the_lock() {
    let shared = Mutex::new(0);
    let ended = work::supervise(Arc::new(Cancels), || {
        for _ in 0..2 {
            let mut count = work::lock(&shared);
            work::spend(MANY_STEPS);
            *count += 1;
            drop(count);
            work::spend(MANY_STEPS);
        }
    });
    assert!(ended.is_err());
    assert_eq!(*work::lock(&shared), 1);
}

#[test]
fn limited_work_has_its_own_steps_and_ignores_the_supervisor() {
    let results = work::supervise(Arc::new(Cancels), || {
        let mut steps_left = 2 * MANY_STEPS + 1;
        [(); 3].map(|()| work::within_steps(&mut steps_left, || work::spend(MANY_STEPS)))
    });
    assert_eq!(results, Ok([Some(()), Some(()), None]));
}

#[test]
#[should_panic = "a bug"]
fn a_panic_stays_a_panic() {
    let _ = work::supervise(Arc::new(Cancels), || panic!("a bug"));
}

#[test]
fn a_long_sort_can_stop_halfway_and_costs_about_a_step_for_each_item() {
    let count = work::PIECE_BYTES / size_of::<usize>() + 1;
    let shuffled = Vec::from_iter((0..count).map(|number| number * 7919 % count));
    let sorted_within = |mut steps| {
        let mut numbers = shuffled.clone();
        work::within_steps(&mut steps, || work::sort(&mut numbers));
        numbers
    };
    let halfway = sorted_within(count / 2);
    assert!(halfway != shuffled && !halfway.is_sorted());
    assert!(sorted_within(2 * count).into_iter().eq(0..count));
}

struct Permits;

impl Supervisor for Permits {
    fn check(&self, _: Upcoming) -> Result<()> {
        Ok(())
    }
}

/// Recurses until the visit fails.
fn descend(visit: fn() -> Result<()>) -> Result<()> {
    let frame = [0_u8; 4 << 10];
    visit()?;
    let result = descend(visit);
    std::hint::black_box(&frame);
    result
}

#[test]
fn endless_recursion_ends_within_the_stack_of_a_node() {
    let recurse = || {
        let checked = descend(|| stack::check().map(drop));
        assert_eq!(checked.unwrap_err().code, SqlState::STATEMENT_TOO_COMPLEX);
        let only_spends = || {
            work::spend(1);
            Ok(())
        };
        let unchecked = work::supervise(Arc::new(Permits), || descend(only_spends));
        assert_eq!(unchecked.unwrap_err().code, SqlState::STATEMENT_TOO_COMPLEX);
    };
    std::thread::Builder::new().stack_size(256 << 20).spawn(recurse).unwrap().join().unwrap();
}
