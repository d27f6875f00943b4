//! Uses the library as programs do: through its public API, with real threads, files and sockets.

mod addresses;
mod batches;
mod calls;
mod copies;
mod counter_example;
mod damage;
mod following;
mod guide;
mod healing;
mod hosts;
mod journal;
mod large_state;
mod leadership;
mod membership;
mod processes;
mod recovery;
mod second_group;
mod simulation;
mod slow_member;
mod sqlite_example;
mod starts;
mod stored;
mod trio;

use std::io::{self, Read};
use std::time::{Duration, Instant};

use quorate::blocking::Member;
use quorate::{Snapshot, StateMachine};
use testkit_core::{PATIENCE, free_address};

#[derive(Default, PartialEq)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|count| self.0 = count)
    }
}

/// Repeats a call that a busy machine may delay beyond its timeout.
fn eventually<T, E: std::fmt::Debug>(mut call: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call() {
            Ok(result) => return result,
            Err(error) => assert!(Instant::now() < deadline, "{error:?}"),
        }
        // Only the pause between two looks: no result depends on its length.
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(|| holds().then_some(()).ok_or(what));
}

/// Adds 1, this many times.
fn increment(member: &Member<Counter>, times: u64) {
    let mut ticket = eventually(|| member.ticket());
    for _ in 0..times {
        eventually(|| member.propose_once(ticket, &1));
        ticket = ticket.next();
    }
}

fn count(member: &Member<Counter>) -> u64 {
    eventually(|| member.read(|counter| counter.0))
}

/// The names in the snapshot directory of a member.
fn snapshots(directory: &std::path::Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory.join("snapshots")).into_iter().flatten();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// The format levels of those snapshots.
fn levels(directory: &std::path::Path) -> Vec<u8> {
    let read = |name: String| std::fs::read(directory.join("snapshots").join(name)).ok();
    snapshots(directory).into_iter().filter_map(|name| read(name)?.get(6).copied()).collect()
}

fn free_addresses<const COUNT: usize>() -> [String; COUNT] {
    [(); COUNT].map(|()| free_address())
}
