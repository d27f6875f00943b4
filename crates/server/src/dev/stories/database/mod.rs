//! Makes the moves of the database's stories. The page shows what the nodes have answered, and a
//! story fails if that differs from its text.
//!
//! A story runs four or six ordinary nodes. To kill a coordinator between two messages, it delays
//! them by 0.4 s.

mod library;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Cast;
use crate::dev::model::{Note, Wanted};
use crate::dev::sql::{Database, Model, Range, Session};
pub(super) use library::STORIES;

pub(super) const ZONES: [&str; 3] = ["east", "west", "north"];
const PATIENCE: Duration = Duration::from_secs(120);
const ATTEMPTS: usize = 5;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// The node that runs the transfers, and the delay of its messages during a commit.
const COORDINATOR: usize = 4;
const COMMIT_DELAY_MS: u64 = 400;
const TRANSFER: &str = "BEGIN; UPDATE checking SET balance = balance - 30 WHERE id = 1; \
                        UPDATE savings SET balance = balance + 30 WHERE id = 1";
const RECOVERIES: &str = "quorate_sql_recoveries_total";

/// Statements must be safe to repeat.
#[derive(Clone, Copy, Debug)]
pub(super) enum Move {
    /// Runs statements without showing them.
    Prepare(&'static str),
    /// Runs a statement on a node, and shows its answer.
    Run(usize, &'static str),
    /// Also requires this answer.
    Expect(usize, &'static str, &'static str),
    /// These three take a zone.
    Add(&'static str),
    Kill(&'static str),
    Start(&'static str),
    BeginTransfer,
    /// Commits the transfer, and kills its coordinator meanwhile.
    Crash(Moment),
    /// Shows how many abandoned transactions the founders have settled.
    CountRecoveries,
    Until(Fact),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    BeforeDecision,
    AfterDecision,
}

/// What a survey can show.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fact {
    /// The orders have at least this many ranges.
    Ranges(usize),
    /// The node stores some orders.
    Holds(usize),
    /// The node leads a range of the table.
    Leads(usize, &'static str),
    /// Every range is healthy, at rest, and in three zones.
    Spread,
    /// Every range of orders lacks a replica.
    UnderReplicated,
    /// Every range of orders has three replicas, all on running nodes.
    Replaced,
}

impl Fact {
    fn holds(self, Model { nodes, survey, problem, .. }: &Model) -> bool {
        let of = |table: &'static str| {
            survey.ranges.iter().filter(move |range| range.table.contains(table))
        };
        let is_spread = |range: &Range| {
            let zones = BTreeSet::from_iter(range.replicas.iter().map(|&node| nodes[node].zone));
            range.health == "healthy" && range.learners.is_empty() && zones.len() == ZONES.len()
        };
        let runs = |&node: &usize| nodes[node].wanted == Wanted::Running;
        match self {
            _ if problem.is_some() => false,
            Self::Ranges(count) => of("orders").count() >= count,
            Self::Holds(node) => of("orders").any(|range| range.replicas.contains(&(node - 1))),
            Self::Leads(node, table) => of(table).any(|range| range.leader == Some(node - 1)),
            Self::Spread => survey.ranges.iter().all(is_spread),
            Self::UnderReplicated => of("orders").all(|range| range.health == "under-replicated"),
            Self::Replaced => of("orders")
                .all(|range| range.replicas.len() == 3 && range.replicas.iter().all(runs)),
        }
    }
}

pub(super) struct Actors {
    database: Arc<Database>,
    /// The session with the open transfer.
    transfer: Option<Session>,
}

impl Cast for Actors {
    type Move = Move;

    async fn play(&mut self, moves: &[Move]) -> Result<(), String> {
        for &next in moves {
            let late = |_| format!("{next:?} did not end within {} s", PATIENCE.as_secs());
            timeout(PATIENCE, self.make(next)).await.map_err(late)??;
        }
        // The picture must not lag behind the answers.
        self.database.survey().await;
        Ok(())
    }
}

impl Actors {
    pub(super) fn new(database: Arc<Database>) -> Self {
        database.change(|model| model.watchers += 1);
        Self { database, transfer: None }
    }

    async fn make(&mut self, next: Move) -> Result<(), String> {
        self.database.until(Model::is_settled).await;
        match next {
            Move::Prepare(sql) => drop(self.insist(1, sql).await?),
            Move::Run(node, sql) => self.show(node, sql, &self.insist(node, sql).await?),
            Move::Expect(node, sql, expected) => {
                let answer = self.insist(node, sql).await?;
                self.show(node, sql, &answer);
                if answer != expected {
                    return Err(format!("n{node} answered {answer}, and not {expected}"));
                }
            }
            Move::Add(zone) => _ = self.database.add(zone).map_err(|error| error.to_string())?,
            Move::Kill(zone) => self.want(zone, Wanted::Stopped, "killed"),
            Move::Start(zone) => self.want(zone, Wanted::Running, "started"),
            Move::BeginTransfer => {
                let mut session = self.open(COORDINATOR).await?;
                self.show(COORDINATOR, TRANSFER, &session.run(TRANSFER).await?.text());
                self.transfer = Some(session);
            }
            Move::Crash(moment) => self.crash(moment).await?,
            Move::CountRecoveries => self.count_recoveries().await?,
            Move::Until(fact) => {
                self.database.survey().await;
                self.database.until(|model| fact.holds(model)).await;
            }
        }
        Ok(())
    }

    async fn open(&self, node: usize) -> Result<Session, String> {
        Session::open(&self.database.read(|model| model.nodes[node - 1].url())).await
    }

    /// Tries again as an application would, and shows each failure.
    async fn insist(&self, node: usize, sql: &str) -> Result<String, String> {
        for _ in 0..ATTEMPTS {
            match async { self.open(node).await?.run(sql).await }.await {
                Ok(answer) => return Ok(answer.text()),
                Err(error) => self.show(node, sql, &error),
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(format!("a statement failed {ATTEMPTS} times on n{node}"))
    }

    fn show(&self, node: usize, request: &str, answer: &str) {
        let note = Note::new(format!("n{node}: `{request}` → {answer}"));
        self.database.change(|model| model.answers.push(note));
    }

    fn want(&self, zone: &str, wanted: Wanted, done: &str) {
        self.database.change(|model| {
            let mut names = Vec::new();
            for node in model.nodes.iter_mut().filter(|node| node.zone == zone) {
                (node.wanted, node.delay_ms) = (wanted, 0);
                names.push(node.name.clone());
            }
            model.note(format!("{done} {}", names.join(" and ")));
        });
    }

    /// Slow links leave time for a kill between two messages of the commit.
    async fn crash(&mut self, moment: Moment) -> Result<(), String> {
        const HOME: &str = "SELECT balance FROM checking WHERE id = 1";
        let mut transfer = self.transfer.take().ok_or("no transfer is open")?;
        let mut observer = self.open(1).await?;
        let before = observer.run(HOME).await?.text();
        let zone = self.database.read(|model| model.nodes[COORDINATOR - 1].zone);
        self.database.change(|model| {
            model.nodes[COORDINATOR - 1].delay_ms = COMMIT_DELAY_MS;
            model.note(format!("delayed the messages of n{COORDINATOR} by {COMMIT_DELAY_MS} ms"));
        });
        let kill = async {
            match moment {
                // The provisional write arrives after one delay, and the decision after three.
                Moment::BeforeDecision => sleep(Duration::from_millis(2 * COMMIT_DELAY_MS)).await,
                Moment::AfterDecision => {
                    while observer.run(HOME).await?.text() == before {
                        sleep(POLL_PAUSE).await;
                    }
                }
            }
            self.want(zone, Wanted::Stopped, "killed");
            Ok::<(), String>(())
        };
        let commit =
            async {
                let answer =
                    transfer.run("COMMIT").await.map_or_else(|error| error, |answer| answer.text());
                self.show(COORDINATOR, "COMMIT", &answer);
                match self.database.read(|model| model.nodes[COORDINATOR - 1].wanted) {
                    Wanted::Stopped => Ok(()),
                    _ => Err("COMMIT ended before the kill, as on a busy machine: start again"
                        .to_owned()),
                }
            };
        tokio::try_join!(commit, kill).map(drop)
    }

    async fn count_recoveries(&self) -> Result<(), String> {
        let mut result = Err("no node reports that it has settled the transaction".to_owned());
        for (number, node) in
            (1..).zip(self.database.read(|model| model.nodes[..ZONES.len()].to_vec()))
        {
            let page = node.get("/metrics").await.map_err(|error| error.to_string())?;
            let count = page.lines().find_map(|line| line.strip_prefix(RECOVERIES)).map(str::trim);
            if let Some(count) = count.filter(|count| *count != "0") {
                self.show(number, RECOVERIES, &format!("{count} (abandoned transactions settled)"));
                result = Ok(());
            }
        }
        result
    }
}
