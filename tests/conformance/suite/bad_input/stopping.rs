//! A stopping member transfers leadership, finishes its current requests and loses no data.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use testkit::cluster::{Cluster, put};
use testkit::process::until;
use tokio::task::JoinSet;

use super::{QUICK, assert_contains, assert_no_panic};

const WRITERS: usize = 8;

/// Writes numbered keys on the member until `stop` is set, and records the acknowledged ones.
async fn write(
    mut kv: testkit::cluster::proto::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
    numbers: Arc<AtomicU64>,
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    stop: Arc<AtomicBool>,
) {
    while !stop.load(Ordering::Relaxed) {
        let key = format!("put/{:08}", numbers.fetch_add(1, Ordering::Relaxed));
        if kv.put(put(key.clone(), "v".to_owned())).await.is_ok() {
            acknowledged.lock().expect("no writer panics").insert(key);
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_stopping_leader_transfers_leadership_and_loses_nothing() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let leader = cluster.leader().await;
    let (numbers, acknowledged, stop) =
        (Arc::default(), Arc::<Mutex<BTreeSet<String>>>::default(), Arc::default());
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write(
            cluster.kv(writer % 3),
            Arc::clone(&numbers),
            Arc::clone(&acknowledged),
            Arc::clone(&stop),
        ));
    }
    let count = || acknowledged.lock().expect("no writer panics").len();
    until("a load", async || count() > 50).await;
    // The writers go on, so a member that waited for a pause would never stop.
    assert_eq!(cluster.stop(leader).await, Some(0));
    let log = cluster.log(leader);
    let (_before, after) = log.split_once("stopping").expect("it says so");
    assert_contains(after, &["role=\"follower\""]);
    let at_stop = count();
    until("the others to continue", async || count() > at_stop + 50).await;
    stop.store(true, Ordering::Relaxed);
    writers.join_all().await;

    cluster.start_member(leader);
    cluster.wait_until_it_serves(leader).await;
    let acknowledged = acknowledged.lock().expect("no writer panics").clone();
    for index in 0..3 {
        cluster.wait_until_caught_up(index).await;
        let held: BTreeSet<String> = cluster
            .everything(index, "put/")
            .await
            .into_iter()
            .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
            .collect();
        let lost: Vec<_> = acknowledged.difference(&held).collect();
        assert!(lost.is_empty(), "acknowledged and not on m{index}: {lost:?}");
    }
    assert_no_panic(&cluster);
}

/// Without a majority, there is no member to take over, so the member must not wait.
#[tokio::test]
async fn a_member_without_a_majority_stops_too() {
    let mut cluster = Cluster::prepare(3, QUICK);
    cluster.start_member(0);
    until("it to answer", async || cluster.status(0).await.is_ok()).await;
    assert_eq!(cluster.stop(0).await, Some(0));
    assert_no_panic(&cluster);
}
