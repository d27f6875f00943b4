//! The simulator with a program's state machine.

use std::collections::HashSet;
use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate::testing::{Simulation, SimulationError};
use quorate::{Snapshot, StateMachine};

use crate::Counter;

/// `QUORATE_SEEDS=2000 cargo test --release -p quorate -- --ignored simulation::`
#[test]
#[ignore = "slow"]
fn the_librarys_snapshots_outlast_the_faults() {
    let seeds = quorate_fuzz::number("QUORATE_SEEDS", 12);
    let first = quorate_fuzz::number("QUORATE_FIRST_SEED", 1);
    let simulation = Simulation::<Counter>::new(|rng| rng.between(1, 200));
    let findings =
        Vec::from_iter((first..first + seeds).filter_map(|seed| simulation.run(seed..=seed).err()));
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
#[ignore = "slow"]
fn a_repair_may_ask_a_peer_that_has_no_snapshot_yet() {
    Simulation::<Counter>::new(|rng| rng.between(1, 200)).run(26..=26).unwrap();
}

#[test]
#[ignore = "slow"]
fn a_damaged_snapshot_stays_removed_after_a_power_failure() {
    Simulation::<Counter>::new(|rng| rng.between(1, 200)).run(35..=35).unwrap();
}

const HASH_ORDER: u8 = 0;
const LATE_GLOBAL: u8 = 1;
const FORGETFUL: u8 = 2;

#[derive(Default, PartialEq)]
struct Faulty<const BUG: u8> {
    names: HashSet<u64>,
    sum: u64,
}

impl<const BUG: u8> StateMachine for Faulty<BUG> {
    type Command = u64;
    type Response = Option<u64>;

    fn apply(&mut self, name: u64) -> Option<u64> {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        self.names.insert(name);
        self.sum += name;
        if BUG == LATE_GLOBAL {
            // Only after two instances have applied 200 commands side by side.
            self.sum += CALLS.fetch_add(1, Ordering::Relaxed).saturating_sub(400);
        }
        self.names.iter().next().copied().filter(|_| BUG == HASH_ORDER)
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of((self.names.clone(), if BUG == FORGETFUL { 0 } else { self.sum }))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        (self.names, self.sum) = Snapshot::read(input)?;
        Ok(())
    }
}

fn finding<const BUG: u8>() -> SimulationError {
    Simulation::<Faulty<BUG>>::new(|rng| rng.between(1, 50)).run(1..=1).unwrap_err()
}

#[test]
fn a_machine_that_is_not_deterministic_is_reported_as_such() {
    for error in [finding::<HASH_ORDER>(), finding::<LATE_GLOBAL>()] {
        assert!(matches!(error, SimulationError::NotDeterministic { seed: 1, .. }), "{error}");
    }
}

#[test]
fn an_incomplete_snapshot_and_a_broken_invariant_are_named() {
    assert!(matches!(finding::<FORGETFUL>(), SimulationError::Snapshot { .. }));
    let bounded = Simulation::<Counter>::new(|_| 1).invariant(|counter| counter.0 < 10);
    let error = bounded.run(1..=1).unwrap_err().to_string();
    assert_eq!(error, "seed 1: the invariant does not hold after command 10, 1");
}
