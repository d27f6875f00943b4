//! Tests a state machine of your own under all faults of the simulator.
//!
//! The state machine here is a bank. Clients transfer money between accounts, so the total must
//! never change. To test yours, replace two things:
//!
//! 1. `Bank`, the state machine that all members run;
//! 2. `Transfers`, the commands of its clients and what must always hold.
//!
//! ```sh
//! cargo run --release -p quorate-simulator --example simulate_your_machine                     # 50 seeds
//! cargo run --release -p quorate-simulator --example simulate_your_machine -- --buggy          # finds a bug
//! cargo run --release -p quorate-simulator --example simulate_your_machine -- --buggy --seed 2 # shows it
//! ```
//!
//! Each seed is another cluster, with its own size, timeouts and faults. The same seed always gives
//! the same run.

use std::convert::Infallible;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use lexopt::{Arg, ValueExt};
use quorate_raft::{EntryId, RequestId};
use quorate_replica::StateMachine;
use quorate_simulator::{
    Commands, InMemory, Length, Report, Rng, Runner, TAIL_LINES, TraceMode, run_seed_of,
};

const ACCOUNTS: usize = 8;
const FIRST_BALANCE: u64 = 100;

/// Whether the bank has a bug, for a demonstration.
static BUGGY: AtomicBool = AtomicBool::new(false);

/// The state machine. Every member has one, and applies the same commands in the same order.
struct Bank {
    balances: [u64; ACCOUNTS],
}

/// The response to a transfer.
#[derive(Clone, Debug, PartialEq)]
enum Transfer {
    Done,
    NotEnough { balance: u64 },
    Malformed,
}

/// The state with which each member starts.
impl Default for Bank {
    fn default() -> Self {
        Self { balances: [FIRST_BALANCE; ACCOUNTS] }
    }
}

impl StateMachine for Bank {
    type Response = Transfer;
    /// This machine never fails, and keeps nothing on disk.
    type Error = Infallible;
    type Staged = Infallible;

    /// Executes a command, which has three bytes: the payer, the payee and the amount.
    fn apply(&mut self, _: EntryId, _: RequestId, command: &[u8]) -> Result<Transfer, Infallible> {
        // Clients may send anything, so a malformed command must not cause a panic.
        let &[from, to, amount] = command else { return Ok(Transfer::Malformed) };
        let (from, to, amount) = (usize::from(from), usize::from(to), u64::from(amount));
        if from >= ACCOUNTS || to >= ACCOUNTS {
            return Ok(Transfer::Malformed);
        }
        let (payer, payee) = (self.balances[from], self.balances[to]);
        if payer < amount {
            return Ok(Transfer::NotEnough { balance: payer });
        }
        self.balances[from] = payer - amount;
        if BUGGY.load(Ordering::Relaxed) {
            // Creates money if both accounts are the same, because `payee` is the old balance.
            self.balances[to] = payee + amount;
        } else {
            self.balances[to] += amount;
        }
        Ok(Transfer::Done)
    }

    /// Returns a hash of the state (FNV-1a), by which the simulator compares members. It must be
    /// the same on every machine and in every build.
    fn digest(&self) -> u64 {
        let bytes = self.balances.iter().flat_map(|balance| balance.to_le_bytes());
        bytes.fold(0xCBF2_9CE4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3)
        })
    }

    /// Installs a snapshot, which only machines with a state on disk receive.
    fn install(&mut self, staged: Infallible) -> Result<(), Infallible> {
        match staged {}
    }
}

/// The commands of the bank's clients.
struct Transfers;

impl Commands for Transfers {
    type Machine = Bank;

    /// Draws a command. Use only `rng` for random choices, so that a seed can be repeated.
    fn draw(&mut self, rng: &mut Rng) -> Vec<u8> {
        let (from, to) = (rng.position(ACCOUNTS) as u8, rng.position(ACCOUNTS) as u8);
        vec![from, to, rng.between(1, FIRST_BALANCE) as u8]
    }

    /// Checks the invariant. The simulator calls this after every command, for every member.
    fn check(&self, bank: &Bank) -> Result<(), String> {
        let (sum, expected) = (bank.balances.iter().sum::<u64>(), FIRST_BALANCE * ACCOUNTS as u64);
        if sum == expected { Ok(()) } else { Err(format!("{sum} on all accounts, not {expected}")) }
    }
}

/// The minimum length of a run: half a minute with faults, and 300 operations.
const LENGTH: Length = Length { duration_ms_min: 30_000, operations_min: 300 };

fn main() -> Result<ExitCode, lexopt::Error> {
    let (mut seed, mut count) = (None, 50);
    let mut arguments = lexopt::Parser::from_env();
    while let Some(argument) = arguments.next()? {
        match argument {
            Arg::Long("buggy") => BUGGY.store(true, Ordering::Relaxed),
            Arg::Long("seed") => seed = Some(arguments.value()?.parse()?),
            Arg::Long("count") => count = arguments.value()?.parse()?,
            other => return Err(other.unexpected()),
        }
    }
    let passed = match seed {
        Some(seed) => run_one(seed),
        None => run_many(count),
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one seed, and prints what happened before a violation.
fn run_one(seed: u64) -> bool {
    let trace = TraceMode::Tail(TAIL_LINES);
    let report = run_seed_of(seed, LENGTH, trace, InMemory(Transfers));
    println!("{report}\n\n{}", report.counters);
    report.violation.is_none()
}

/// Runs many seeds on two threads, until one of them fails.
fn run_many(count: u64) -> bool {
    let mut failed: Option<Report> = None;
    let runner = Runner::new(|| InMemory(Transfers)).length(LENGTH).threads(2);
    runner.run_all(1..count + 1, |report| {
        if report.violation.is_some() {
            failed = Some(report);
        }
        failed.is_none()
    });
    match &failed {
        Some(report) => {
            println!("{report}\nto see it again, with the same flags: --seed {}", report.seed);
        }
        None => println!("{count} seeds: no promise was broken"),
    }
    failed.is_none()
}
