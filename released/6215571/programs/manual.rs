//! The fragments in `docs/embedding/`, with the definitions that they take for granted.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use quorate::{Config, Error, Snapshot, StateMachine, blocking::Member};
use quorate_disk::Disk;
use quorate_raft::{Recovered, SnapshotMeta};
use quorate_wal::contract::{FaultyDisk, OnDisk};
use quorate_wal::{Identity, Wal, WalConfig, WalError};

#[derive(Default, PartialEq)]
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

struct MyLog;

impl OnDisk for MyLog {
    type Log = Wal;

    fn create(&self, disk: Arc<dyn Disk>, first: &SnapshotMeta) -> Result<Wal, WalError> {
        let identity = Identity { cluster: 7, member: 1, incarnation: 1 };
        Wal::create(disk, Path::new("log"), identity, first, WalConfig::default())
    }

    fn open(&self, disk: Arc<dyn Disk>) -> Result<Option<(Wal, Recovered)>, WalError> {
        if !Wal::exists(&*disk, Path::new("log"))? {
            return Ok(None);
        }
        Wal::open(disk, Path::new("log"), 7, 1, WalConfig::default()).map(Some)
    }
}

fn propose_with_tickets(member: Member<Counter>) -> Result<(), Error> {
    let mut ticket = member.ticket()?;
    for amount in [1, 2, 3] {
        let total = loop {
            match member.propose_once(ticket, &amount) {
                Err(Error::OutcomeUnknown | Error::Unavailable | Error::Overloaded) => continue,
                result => break result?,
            }
        };
        println!("{total}");
        ticket = ticket.next();
    }
    Ok(())
}

async fn recover(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    let recovery = quorate::Recovery::open(&config, Counter::default)?;
    println!("{:?}: the count will be {}", recovery.position(), recovery.state().0);
    recovery.force()?;
    let member = quorate::Member::start(config, Counter::default).await?;
    Ok(())
}

fn the_count_outlasts_its_leader() -> Result<(), quorate::Error> {
    let mut cluster = quorate::testing::Cluster::start(3, Counter::default);
    let leader = cluster.leader();
    cluster.partition(&[leader]);
    let other = cluster.member(cluster.leader());
    other.propose_once(other.ticket()?, &5)?;

    cluster.heal();
    cluster.restart(leader);
    assert_eq!(cluster.member(leader).read(|counter| counter.0)?, 5);
    Ok(())
}

fn the_counter_survives_faults() {
    quorate::testing::Simulation::<Counter>::new(|rng| rng.between(1, 100))
        .invariant(|counter| counter.0 < 1_000_000)
        .run(1..=20)
        .unwrap();
}

fn my_log_keeps_the_contract() {
    quorate_wal::contract::check_all(|| FaultyDisk::new(MyLog)).unwrap();
}

fn main() -> Result<(), Error> {
    the_count_outlasts_its_leader()
}
