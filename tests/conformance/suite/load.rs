//! A steady load of puts, and a check that no acknowledged put is lost, whatever happens to the
//! cluster meanwhile.

use std::error::Error as _;
use std::ops::Range;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use testkit::cluster::proto::etcdserverpb::kv_client::KvClient;
use testkit::cluster::{Cluster, put};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::transport::Channel;

/// Puts a second.
const RATE: u64 = 500;
/// Maximum number of unanswered puts. Beyond it, the load waits.
const IN_FLIGHT_MAX: usize = 5000;
pub(crate) const PREFIX: &str = "put/";

/// The results of the load.
#[derive(Default)]
pub(crate) struct Record {
    /// The numbers of the acknowledged puts, with their times.
    acknowledged: Mutex<Vec<(u64, Instant)>>,
    /// When the failed puts were sent, and their errors.
    failed: Mutex<Vec<(Instant, String)>>,
    /// Notified at every acknowledgement.
    progress: Notify,
    stop: AtomicBool,
}

impl Record {
    /// Stops the load.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// The errors of the puts that were sent in this time.
    pub(crate) fn failures(&self, during: &Range<Instant>) -> Vec<String> {
        let failed = self.failed.lock().expect("no writer panics");
        failed
            .iter()
            .filter(|(at, _)| during.contains(at))
            .map(|(_, error)| error.clone())
            .collect()
    }

    fn note(&self, number: u64) {
        self.acknowledged.lock().expect("no writer panics").push((number, Instant::now()));
        self.progress.notify_waiters();
    }

    /// Waits until a put is acknowledged after this time.
    pub(crate) async fn wait_for_success_after(&self, after: Instant) {
        loop {
            let notified = self.progress.notified();
            let latest = self.acknowledged.lock().expect("no writer panics").last().copied();
            if latest.is_some_and(|(_, at)| at > after) {
                return;
            }
            notified.await;
        }
    }
}

/// Puts numbered keys at a fixed rate, each once, on all members in turn, even if some are down.
/// Returns the number of puts.
pub(crate) async fn load(clients: Vec<KvClient<Channel>>, record: Arc<Record>) -> u64 {
    load_at(RATE, clients, record).await
}

/// As [`load`], with this many puts a second.
pub(crate) async fn load_at(
    rate: u64,
    clients: Vec<KvClient<Channel>>,
    record: Arc<Record>,
) -> u64 {
    let mut ticks = interval(Duration::from_micros(1_000_000 / rate));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut puts = JoinSet::new();
    let mut number = 0;
    for mut client in clients.iter().cycle().cloned() {
        if record.stop.load(Ordering::Relaxed) {
            break;
        }
        ticks.tick().await;
        while puts.len() >= IN_FLIGHT_MAX {
            puts.join_next().await;
        }
        while puts.try_join_next().is_some() {}
        number += 1;
        let (this, record) = (number, Arc::clone(&record));
        puts.spawn(async move {
            // A failed put may or may not have been applied.
            let sent = Instant::now();
            let request = put(format!("{PREFIX}{this:09}"), this.to_string());
            let mut result = client.put(request.clone()).await;
            if result.as_ref().is_err_and(is_unprocessed) {
                result = client.put(request).await;
            }
            match result {
                Ok(_) => record.note(this),
                Err(status) => record
                    .failed
                    .lock()
                    .expect("no writer panics")
                    .push((sent, status.message().to_owned())),
            }
        });
    }
    puts.join_all().await;
    number
}

/// Whether the connection closed before the member took the request. gRPC's own libraries then send
/// it once more, unseen by the caller (gRFC A6, "transparent retries"); tonic does not.
fn is_unprocessed(status: &tonic::Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(|error| {
        let is_after_goaway =
            |error: &h2::Error| error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR);
        error.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || error.downcast_ref().is_some_and(is_after_goaway)
    })
}

/// Checks that every member has every acknowledged put, and that all members have the same keys.
pub(crate) async fn verify(cluster: &Cluster, members: &[usize], record: &Record) {
    for &index in members {
        cluster.wait_until_caught_up(index).await;
    }
    let first = cluster.everything(members[0], PREFIX).await;
    for &index in &members[1..] {
        assert!(
            cluster.everything(index, PREFIX).await == first,
            "m{index} differs from the first"
        );
    }
    let held: std::collections::BTreeMap<&[u8], &[u8]> =
        first.iter().map(|kv| (&kv.key[..], &kv.value[..])).collect();
    let acknowledged = record.acknowledged.lock().expect("no writer panics");
    for (number, _) in acknowledged.iter() {
        let key = format!("{PREFIX}{number:09}");
        let value = held.get(key.as_bytes()).copied();
        assert_eq!(value, Some(number.to_string().as_bytes()), "{key} was acknowledged");
    }
    println!("{} puts acknowledged, all of them on every member", acknowledged.len());
}

/// The longest time without an acknowledgement, starting with the last one before `from`.
pub(crate) fn longest_silence(record: &Record, from: Instant) -> Duration {
    let acknowledged = record.acknowledged.lock().expect("no writer panics");
    let first = acknowledged.partition_point(|&(_, at)| at < from).saturating_sub(1);
    let times = acknowledged[first..].iter().map(|&(_, at)| at);
    times.clone().zip(times.skip(1)).map(|(a, b)| b - a).max().unwrap_or_default()
}
