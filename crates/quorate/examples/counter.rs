//! A replicated counter. Start three processes, each with its own directory and address:
//!
//! ```sh
//! peers="127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103"
//! cargo run -p quorate --example counter -- data/1 127.0.0.1:7101 $peers
//! ```
//!
//! Type `increment` or `count` in any of them. For a fourth member, type `add 127.0.0.1:7104`, and
//! start it with the same peers.

use std::io::{self, Read};

use quorate::{Config, Snapshot, StateMachine, blocking::Member};

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 = self.0.wrapping_add(amount);
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|count| self.0 = count)
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, peers @ ..] = &arguments[..] else {
        return Err("usage: counter DIRECTORY ADDRESS PEER...".into());
    };
    // The state is tiny, so snapshots can be frequent and the log short.
    let config = Config::new(directory, address, peers).snapshot_after_bytes(4096);
    let member = Member::start(config, Counter::default)?;
    for line in io::stdin().lines() {
        match line?.split_whitespace().collect::<Vec<_>>()[..] {
            // With a ticket, the call can retry after a change of leader without counting twice.
            ["increment"] => {
                println!("{:?}", member.ticket().and_then(|it| member.propose_once(it, &1)))
            }
            ["count"] => println!("{:?}", member.read(|counter| counter.0)),
            ["add", address] => println!("{:?}", member.add_voter(address)),
            _ => println!("type increment, count, or add ADDRESS"),
        }
    }
    Ok(())
}
