//! The clients that run during the faults, and the checks of what they saw.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_fuzz::Random;
use ranges::client::Client;
use ranges::protocol::{Failure, Level, Row, Step};
use testkit::process::until;
use tokio::task::JoinSet;

use crate::history::{self, Anomaly, Attempt, End, Operation};

/// Accounts, and ranges for lists.
pub(super) const SLOTS: usize = 32;
const CLIENTS_PER_NODE: usize = 4;
/// Lists in use at a time. They are few, so that transactions conflict.
const ACTIVE_LISTS: usize = 8;
/// Ticks of the clock after which a new list replaces the oldest, so that lists stay short.
const TICKS_PER_LIST: u64 = 100;
/// Commits between two faults.
const PROGRESS: u64 = 50;

#[derive(Default)]
struct Shared {
    /// Orders the beginnings and ends of transactions, and gives the numbers to append.
    clock: AtomicU64,
    commits: AtomicU64,
    audits: AtomicU64,
    is_over: AtomicBool,
    history: Mutex<Vec<Attempt>>,
    /// By SQLSTATE.
    failures: Mutex<BTreeMap<String, u64>>,
}

pub(super) struct Workloads {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

impl Workloads {
    pub(super) fn start(addresses: impl Iterator<Item = String>, pace: Duration) -> Self {
        let shared = Arc::<Shared>::default();
        let addresses = addresses.flat_map(|address| vec![address; CLIENTS_PER_NODE]);
        let client =
            |(address, seed)| Arc::clone(&shared).run_client(address, Random::new(seed), pace);
        Self { clients: addresses.zip(1..).map(client).collect(), shared }
    }

    pub(super) async fn until_progress(&self) {
        let goal = self.shared.commits.load(SeqCst) + PROGRESS;
        until("transactions to commit", async || self.shared.commits.load(SeqCst) >= goal).await;
    }

    /// Ends the clients, and compares their history with the final state.
    pub(super) async fn check(self, client: &Client) {
        let Self { shared, clients } = self;
        shared.is_over.store(true, SeqCst);
        clients.join_all().await;
        let mut rows = client.run(Step::Scan(String::new())).await.expect("the cluster has healed");
        rows.retain(|(key, _)| !key.contains('~'));
        let (lists, accounts): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|row| row.0.contains("list"));
        assert_eq!(sum(&accounts), 0, "{accounts:?}");
        let lists = lists.into_iter().map(|(key, value)| (key, numbers(&value))).collect();
        let history = shared.history.lock().unwrap();
        if let Err(anomaly) = history::check(&history, &lists) {
            let involved = match &anomaly {
                Anomaly::Cycle(cycle) => cycle.clone(),
                Anomaly::Lost(at)
                | Anomaly::Revived(at)
                | Anomaly::Torn(at)
                | Anomaly::Diverged(at) => vec![*at],
                Anomaly::Invented(_) => Vec::new(),
            };
            panic!("{anomaly:?}: {:?}", Vec::from_iter(involved.iter().map(|&at| &history[at])));
        }
        let Shared { commits, audits, failures, .. } = &*shared;
        assert!(audits.load(SeqCst) > 0 && !accounts.is_empty() && !lists.is_empty());
        println!(
            "{commits:?} commits, {audits:?} audits; failures: {:?}",
            failures.lock().unwrap()
        );
    }
}

impl Shared {
    async fn run_client(self: Arc<Self>, address: String, mut random: Random, pace: Duration) {
        let mut connection: Option<Client> = None;
        while !self.is_over.load(SeqCst) {
            // Sleep (pace): this limits the length of the history.
            tokio::time::sleep(pace).await;
            let Some(client) = connection.as_ref().filter(|client| !client.is_closed()) else {
                connection = Client::connect(&address).await;
                continue;
            };
            let result = match random.below(20) {
                0 => self.audit(client).await,
                1..8 => transfer(client, &mut random).await,
                _ => self.use_lists(client, &mut random).await,
            };
            match result {
                Ok(()) => drop(self.commits.fetch_add(1, SeqCst)),
                Err(failure) => {
                    let expected = ["40001", "40003", "40P01", "58000", "72000"];
                    assert!(expected.contains(&failure.sqlstate.as_str()), "{failure:?}");
                    *self.failures.lock().unwrap().entry(failure.sqlstate).or_default() += 1;
                }
            }
        }
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst)
    }

    async fn audit(&self, client: &Client) -> Result<(), Failure> {
        let steps = (0..SLOTS).map(|slot| Step::Get(account(slot))).collect();
        let accounts = client.transact(Level::RepeatableRead, steps).await?.concat();
        assert_eq!(sum(&accounts), 0, "{accounts:?}");
        self.audits.fetch_add(1, SeqCst);
        Ok(())
    }

    async fn use_lists(&self, client: &Client, random: &mut Random) -> Result<(), Failure> {
        let began = self.tick();
        let oldest = (began / TICKS_PER_LIST) as usize;
        let lists =
            BTreeSet::from_iter((0..=random.below(4)).map(|_| oldest + random.below(ACTIVE_LISTS)));
        let steps = Vec::from_iter(lists.into_iter().map(|list| {
            // Neighbours share a range, so that some commits take one round.
            let key = format!("{:02}/list/{list}", list / 2 % SLOTS);
            if random.below(2) == 0 { Step::Get(key) } else { Step::Append(key, self.tick()) }
        }));
        // A single statement must be strictly serializable at every level.
        let level = if steps.len() == 1 { Level::ReadCommitted } else { Level::Serializable };
        let result = client.transact(level, steps.clone()).await;
        let end = match &result {
            Ok(_) => End::Committed(self.tick()),
            Err(failure) if failure.is_unknown() => End::Unknown,
            Err(_) => End::Failed,
        };
        let operations =
            steps.into_iter().enumerate().filter_map(|(at, step)| match (step, &result) {
                (Step::Append(key, number), _) => Some(Operation::Append(key, number)),
                (Step::Get(key), Ok(rows)) => Some(Operation::Read(
                    key,
                    rows[at].iter().flat_map(|row| numbers(&row.1)).collect(),
                )),
                _ => None,
            });
        self.history.lock().unwrap().push(Attempt { began, end, operations: operations.collect() });
        result.map(drop)
    }
}

/// Locks in any order, so that deadlocks occur.
async fn transfer(client: &Client, random: &mut Random) -> Result<(), Failure> {
    let amount = 1 + random.below(100) as i64;
    let steps = [amount, -amount].map(|amount| Step::Add(account(random.below(SLOTS)), amount));
    let level = *random.choose(&[Level::ReadCommitted, Level::RepeatableRead, Level::Serializable]);
    client.transact(level, steps.into()).await.map(drop)
}

fn account(slot: usize) -> String {
    format!("{slot:02}/bank/account")
}

fn sum(accounts: &[Row]) -> i64 {
    accounts.iter().map(|(_, balance)| balance.parse::<i64>().expect("a balance")).sum()
}

fn numbers(list: &str) -> Vec<u64> {
    list.split_whitespace().map(|number| number.parse().expect("a number")).collect()
}
