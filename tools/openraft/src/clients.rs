//! The clients, and the two ways in which their commands reach openraft.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinSet;

use crate::{Command, Failure, Raft, Several, Total};

pub(crate) const BATCH_COMMANDS_MAX: usize = 4096;
/// The leader can sync one batch while the followers sync the other. More would split the
/// commands among more syncs.
const BATCHES_IN_FLIGHT_MAX: usize = 2;

pub(crate) type Waiting<C> = (C, oneshot::Sender<Total>);

#[derive(Clone)]
pub(crate) enum Proposer<C> {
    /// Each command is an entry. openraft syncs and sends the waiting entries together.
    Direct(Raft),
    /// Waiting commands share an entry.
    Batching(mpsc::Sender<Waiting<C>>),
}

impl<C: Command> Proposer<C> {
    pub(crate) fn batching(raft: &Raft) -> Self {
        let (sender, queue) = mpsc::channel(BATCH_COMMANDS_MAX);
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..BATCHES_IN_FLIGHT_MAX {
            tokio::spawn(propose_batches(raft.clone(), Arc::clone(&queue)));
        }
        Self::Batching(sender)
    }

    async fn propose(&self, command: C) -> Result<Total, Failure> {
        match self {
            Self::Direct(raft) => {
                match raft.client_write(C::entry(Several::One(command))).await?.data {
                    Several::One(total) => Ok(total),
                    Several::Many(_) => Err("one command has several answers".into()),
                }
            }
            Self::Batching(queue) => {
                let (answer, answered) = oneshot::channel();
                queue.send((command, answer)).await?;
                Ok(answered.await.map_err(|_| "the command's batch failed")?)
            }
        }
    }
}

async fn propose_batches<C: Command>(raft: Raft, queue: Arc<Mutex<mpsc::Receiver<Waiting<C>>>>) {
    let mut waiting = Vec::new();
    while queue.lock().await.recv_many(&mut waiting, BATCH_COMMANDS_MAX).await > 0 {
        let (commands, answers): (Vec<_>, Vec<_>) = waiting.drain(..).unzip();
        match raft.client_write(C::entry(Several::Many(commands))).await.map(|written| written.data)
        {
            Ok(Several::Many(totals)) => {
                for (answer, total) in answers.into_iter().zip(totals) {
                    // A client is gone only after another one has failed the measurement.
                    let _ = answer.send(total);
                }
            }
            failed => eprintln!("cannot commit a batch: {failed:?}"),
        }
    }
}

/// Runs the clients for this time. Returns the commits a second, and their median latency.
pub(crate) async fn measure<C: Command>(
    proposer: &Proposer<C>,
    clients: u32,
    duration: Duration,
) -> Result<(f64, Duration), Failure> {
    let (began, mut running) = (Instant::now(), JoinSet::new());
    for _ in 0..clients {
        running.spawn(run_client(proposer.clone(), began + duration));
    }
    let mut latencies = Vec::new();
    while let Some(client) = running.join_next().await {
        latencies.append(&mut client??);
    }
    let rate = latencies.len() as f64 / began.elapsed().as_secs_f64();
    let middle = latencies.len() / 2;
    Ok((rate, *latencies.select_nth_unstable(middle).1))
}

/// Returns the latency of each command.
async fn run_client<C: Command>(
    proposer: Proposer<C>,
    end: Instant,
) -> Result<Vec<Duration>, Failure> {
    let mut latencies = Vec::new();
    loop {
        let began = Instant::now();
        if began >= end {
            return Ok(latencies);
        }
        proposer.propose(C::SAMPLE).await?;
        latencies.push(began.elapsed());
    }
}
