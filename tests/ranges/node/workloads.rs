//! Runs the requests of workloads on a node's transactions, as SQL's statements would.

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use quorate_range_cluster::Node;
use quorate_range_placement::{Policy, RangeId, Rule, Span};
use quorate_range_txn::{
    self as txn, Error, Existing, Isolation, LockMode, ScanOptions, Transaction,
};
use ranges::protocol::{Failure, Figures, Level, Request, Response, Row, Step};

/// One connection.
pub(crate) struct Session {
    node: Node,
    held: Mutex<Vec<Transaction>>,
}

impl Session {
    pub(crate) fn new(node: Node) -> Self {
        Self { node, held: Mutex::default() }
    }

    pub(crate) async fn answer(&self, request: Request) -> Result<Response, Failure> {
        let failure = |error: Error| Failure {
            sqlstate: error.sqlstate().to_owned(),
            message: error.to_string(),
        };
        match request {
            Request::Put(key, value) => {
                self.node.transactions().put(key, value).await.map_err(failure)?;
            }
            Request::Transact(level, steps) => {
                let (transaction, rows) =
                    Box::pin(self.run(level, steps)).await.map_err(failure)?;
                Box::pin(transaction.commit()).await.map_err(failure)?;
                return Ok(rows);
            }
            Request::Hold(level, steps) => {
                let (transaction, rows) =
                    Box::pin(self.run(level, steps)).await.map_err(failure)?;
                self.held.lock().unwrap().push(transaction);
                return Ok(rows);
            }
            Request::Split(key) => {
                Box::pin(self.node.split(key.into())).await.map_err(Failure::unknown)?;
            }
            Request::Spread => {
                for range in self.node.status().replicas.iter().map(|replica| &replica.descriptor) {
                    self.node.transfer(
                        range.id,
                        range.replicas[range.id.0 as usize % range.replicas.len()].node,
                    );
                }
            }
            Request::Confine(zones) => {
                let (version, default) =
                    (self.node.runtime().unix_ms(), Rule { zones, ..Rule::default() });
                let policy = Policy { version, default, ..Policy::default() };
                Box::pin(self.node.set_policy(policy)).await.map_err(Failure::unknown)?;
            }
            Request::Figures => return Ok(Response::Figures(self.figures())),
        }
        Ok(Response::Done)
    }

    async fn run(&self, level: Level, steps: Vec<Step>) -> Result<(Transaction, Response), Error> {
        let mut transaction = self.node.transactions().begin(match level {
            Level::ReadCommitted => Isolation::ReadCommitted,
            Level::RepeatableRead => Isolation::RepeatableRead,
            Level::Serializable => Isolation::Serializable,
        });
        let mut rows = Vec::new();
        for step in steps {
            transaction.begin_statement()?;
            rows.push(run_step(&mut transaction, step).await?);
        }
        Ok((transaction, Response::Rows(rows)))
    }

    fn figures(&self) -> Figures {
        let (status, states) = (self.node.status(), self.node.states().all());
        let of_keys = states.iter().filter(|state| state.descriptor.id != RangeId::SYSTEM);
        Figures {
            replicas: status.replicas.len(),
            leaderless: status.replicas.iter().filter(|replica| replica.leader.is_none()).count(),
            applied: of_keys.map(|state| state.last.index.0).sum(),
            snapshots: status.host.snapshots,
        }
    }
}

async fn run_step(transaction: &mut Transaction, step: Step) -> Result<Vec<Row>, Error> {
    let all = ScanOptions::default();
    match step {
        Step::Get(key) => return Ok(transaction.get(key).await?.iter().map(text).collect()),
        Step::Scan(prefix) => {
            return Ok(transaction.scan(span(&prefix), all).await?.iter().map(text).collect());
        }
        Step::Count(prefix) => {
            let (mut cursor, mut count) = (transaction.cursor(span(&prefix), all).await?, 0);
            while let Some(page) = transaction.next_page(&mut cursor).await? {
                count += page.len();
            }
            return Ok(vec![(prefix, count.to_string())]);
        }
        Step::Add(key, amount) => {
            update(transaction, key, |old| (old.parse().unwrap_or(0) + amount).to_string()).await?;
        }
        Step::Append(key, number) => {
            update(transaction, key, |old| format!("{old}{number} ")).await?;
        }
        Step::Delete(prefix) => {
            let mut cursor = transaction.cursor(span(&prefix), all).await?;
            while let Some(page) = transaction.next_page(&mut cursor).await? {
                for row in page {
                    transaction.delete_blind(row.key).await?;
                }
            }
        }
        Step::Flush => transaction.flush().await?,
        // Sleep (pace): the workload keeps its transaction open.
        Step::Sleep(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
        Step::Load { prefix, rows, value_bytes, is_sorted } => {
            // Each value has memory of its own, as a client's would.
            let row = |number: u64| {
                (
                    Bytes::from(format!("{prefix}{number:016x}")),
                    Bytes::from(vec![b'v'; value_bytes]),
                )
            };
            if is_sorted {
                transaction.write_sorted(rows.map(row), Existing::Replace).await?;
            } else {
                for (key, value) in rows.map(u64::reverse_bits).map(row) {
                    transaction.put_blind(key, value).await?;
                }
            }
        }
    }
    Ok(Vec::new())
}

async fn update(
    transaction: &mut Transaction,
    key: String,
    change: impl FnOnce(String) -> String,
) -> Result<(), Error> {
    let old = transaction.lock_for_write(key.clone(), LockMode::NoKeyUpdate).await?;
    transaction.put(key, change(old.map(|row| text(&row).1).unwrap_or_default())).await
}

/// No text has the byte 255.
fn span(prefix: &str) -> Span {
    Span::new(prefix.to_owned(), [prefix.as_bytes(), &[0xff]].concat())
}

fn text(row: &txn::Row) -> Row {
    [&row.key, &row.value].map(|bytes| String::from_utf8_lossy(bytes).into_owned()).into()
}
