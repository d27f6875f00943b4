//! A load of puts at a constant rate, and how the cluster copes with it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_api::proto::etcdserverpb::PutRequest;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::connection::{describe, unavailable};
use super::credentials::Connection;
use super::{Client, Result};

#[derive(Clone, Debug)]
pub struct Load {
    pub puts_per_second: u32,
    /// Puts in progress at a time, at most.
    pub clients: usize,
    /// How long puts become due.
    pub duration: Duration,
    /// The prefix of the keys.
    pub prefix: Vec<u8>,
    /// Bytes of each key after the prefix.
    pub key_bytes: usize,
    pub value_bytes: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Measured {
    /// Successful puts.
    pub puts: u64,
    /// Successful puts per second, until the last answer.
    pub puts_per_second: f64,
    pub slowest_seconds: f64,
    /// Standard deviation of the seconds that puts took.
    pub deviation_seconds: f64,
    /// How many puts failed, by error.
    pub errors: BTreeMap<String, u64>,
}

#[derive(Default)]
struct Sums {
    puts: u64,
    slowest: f64,
    seconds: f64,
    squares: f64,
    errors: BTreeMap<String, u64>,
}

impl Client {
    /// Runs a load on all members that answer, in turn.
    ///
    /// # Errors
    /// No member answers.
    pub async fn run_load(&self, load: Load) -> Result<Measured> {
        let (deadline, mut attempts, mut connections) = (self.deadline(), Vec::new(), Vec::new());
        for endpoint in &self.endpoints {
            match self.probe(endpoint, deadline).await {
                Ok((connection, _)) => connections.push(connection),
                Err(error) => attempts.push(error),
            }
        }
        if connections.is_empty() {
            return Err(unavailable(attempts));
        }
        let (load, next, started) = (Arc::new(load), Arc::new(AtomicU64::new(0)), Instant::now());
        let workers = connections.iter().cycle().take(load.clients);
        let mut workers: JoinSet<Sums> = workers
            .map(|connection| put_when_due(connection.clone(), load.clone(), next.clone(), started))
            .collect();
        let mut total = Sums::default();
        while let Some(sums) = workers.join_next().await {
            total.add(sums.expect("a worker neither panics nor is cancelled"));
        }
        Ok(total.measured(started.elapsed()))
    }
}

/// Sends one put after the other. Each takes the next due time, so late puts are made up for.
async fn put_when_due(
    connection: Connection,
    load: Arc<Load>,
    next: Arc<AtomicU64>,
    started: Instant,
) -> Sums {
    let mut client = KvClient::new(connection);
    let value = bytes::Bytes::from(vec![0; load.value_bytes]);
    let mut sums = Sums::default();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let due = Duration::from_secs_f64(number as f64 / f64::from(load.puts_per_second));
        if due >= load.duration || started.elapsed() >= load.duration {
            return sums;
        }
        sleep_until(started + due).await;
        let digits = format!("{number:0width$}", width = load.key_bytes);
        let key = [&load.prefix[..], digits.as_bytes()].concat().into();
        let sent = Instant::now();
        match client.put(PutRequest { key, value: value.clone(), ..Default::default() }).await {
            Ok(_) => sums.count(sent.elapsed().as_secs_f64()),
            Err(status) => *sums.errors.entry(describe(&status)).or_default() += 1,
        }
    }
}

impl Sums {
    fn count(&mut self, seconds: f64) {
        self.puts += 1;
        self.slowest = self.slowest.max(seconds);
        self.seconds += seconds;
        self.squares += seconds * seconds;
    }

    fn add(&mut self, other: Self) {
        self.puts += other.puts;
        self.slowest = self.slowest.max(other.slowest);
        self.seconds += other.seconds;
        self.squares += other.squares;
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }

    fn measured(self, elapsed: Duration) -> Measured {
        let puts = (self.puts as f64).max(1.0);
        let mean = self.seconds / puts;
        Measured {
            puts: self.puts,
            puts_per_second: self.puts as f64 / elapsed.as_secs_f64(),
            slowest_seconds: self.slowest,
            deviation_seconds: (self.squares / puts - mean * mean).max(0.0).sqrt(),
            errors: self.errors,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sums_of_all_workers_count_together() {
        let mut total = Sums::default();
        for seconds in [[1.0, 3.0], [1.0, 3.0]] {
            let mut worker = Sums::default();
            seconds.iter().for_each(|seconds| worker.count(*seconds));
            worker.errors.insert("late".to_owned(), 2);
            total.add(worker);
        }
        let expected = Measured {
            puts: 4,
            puts_per_second: 2.0,
            slowest_seconds: 3.0,
            deviation_seconds: 1.0,
            errors: BTreeMap::from([("late".to_owned(), 4)]),
        };
        assert_eq!(total.measured(Duration::from_secs(2)), expected);
    }
}
