//! Streams outlast the repair of their member. No client here opens a stream twice.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use quorate_api::proto::v3lockpb::lock_client::LockClient;
use quorate_api::proto::v3lockpb::{LockRequest, UnlockRequest};
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb as wire;
use testkit::process::until;
use tokio::sync::mpsc;
use tokio::time::interval;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::lease::grant;
use crate::repair::{
    MARK, REPAIRED, SCRUB_OFTEN, filled, find_damage_under_load, flip, repair, restart_with,
};
use crate::watch::{Watch, key};

const LONG_S: i64 = 600;

/// A keep-alive stream to member 0.
struct Renewals(mpsc::Sender<wire::LeaseKeepAliveRequest>, Streaming<wire::LeaseKeepAliveResponse>);

impl Renewals {
    async fn open(cluster: &Cluster) -> Self {
        let (requests, receiver) = mpsc::channel(1);
        let answers = cluster.lease(0).lease_keep_alive(ReceiverStream::new(receiver)).await;
        Self(requests, answers.expect("a stream").into_inner())
    }

    async fn renew(&mut self, id: i64) -> Result<i64, Status> {
        self.0.send(wire::LeaseKeepAliveRequest { id }).await.expect("the stream is open");
        Ok(self.1.message().await?.expect("an answer").ttl)
    }
}

async fn values(watch: &mut Watch, count: usize) -> Vec<String> {
    let records = watch.events(count).await.into_iter().filter_map(|event| event.kv);
    records.map(|record| String::from_utf8_lossy(&record.value).into_owned()).collect()
}

/// Adds more than a connection and the member buffer, so that a backup waits for its client.
async fn enlarge(cluster: &Cluster) {
    for number in 0..10 {
        cluster.put(0, &format!("large{number}"), &"x".repeat(1 << 20)).await;
    }
    // On a busy machine, the first backups time out while the members write all that.
    let is_written =
        async || cluster.maintenance(0).snapshot(wire::SnapshotRequest {}).await.is_ok();
    until("a flush", is_written).await;
}

async fn begin_backup(cluster: &Cluster) -> Streaming<wire::SnapshotResponse> {
    cluster.maintenance(0).snapshot(wire::SnapshotRequest {}).await.expect("begun").into_inner()
}

/// Reads to the end of a backup, which is its checksum.
async fn rest_of(mut backup: Streaming<wire::SnapshotResponse>) -> Vec<u8> {
    let (mut bytes, mut last) = (Vec::new(), 0);
    while let Some(message) = backup.message().await.expect("the backup continues") {
        bytes.extend_from_slice(&message.blob);
        last = message.blob.len();
    }
    assert_eq!(last, 32);
    bytes
}

#[tokio::test]
#[ignore = "slow"]
async fn a_watch_that_finds_damage_gets_every_event() {
    find_damage_under_load(async |cluster| {
        let mut watch = Watch::open(cluster, 0).await;
        watch.create(wire::WatchCreateRequest { start_revision: 2, ..key("key") }).await;
        assert_eq!(values(&mut watch, 2).await, [MARK, "newer"]);
        cluster.put(1, "key", "after the repair").await;
        assert_eq!(values(&mut watch, 1).await, ["after the repair"]);
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_backup_that_finds_damage_gets_the_value_of_a_peer() {
    find_damage_under_load(async |cluster| {
        let bytes = rest_of(begin_backup(cluster).await).await;
        assert!(bytes.windows(MARK.len()).any(|it| it == MARK.as_bytes()));
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn watches_renewals_locks_and_backups_outlast_a_repair() {
    let mut cluster = filled().await;
    enlarge(&cluster).await;
    restart_with(&mut cluster, SCRUB_OFTEN).await;
    let (mut watch, mut renewals) =
        (Watch::open(&cluster, 0).await, Renewals::open(&cluster).await);
    watch.create(key("key")).await;
    for id in [1, 2] {
        grant(&cluster, 0, id, LONG_S).await;
        assert_eq!(renewals.renew(id).await.expect("renewed"), LONG_S);
    }
    let locks = |member| LockClient::new(cluster.channel(member));
    let lock = |lease| LockRequest { name: "lock".into(), lease };
    let held = locks(1).lock(lock(1)).await.expect("it is free").into_inner();
    // The cluster's own channel has a timeout, which a slow pass of the scrubber exceeds.
    let mut waiter = LockClient::connect(cluster.client_url(0)).await.expect("it listens");
    let waiting = tokio::spawn(async move { waiter.lock(lock(2)).await });
    until("the waiter", async || cluster.everything(0, "lock").await.len() == 2).await;
    let mut backup = begin_backup(&cluster).await;
    backup.message().await.expect("its first bytes");
    cluster.put(0, "key", "before").await;

    repair(&cluster, "store", async {
        cluster.put(1, "key", "during").await;
        assert_eq!(renewals.renew(2).await.expect("renewed"), LONG_S);
    })
    .await;
    cluster.put(1, "key", "after").await;
    assert_eq!(cluster.get(0, "key").await.expect("it serves"), Some("after".into()));
    assert_eq!(values(&mut watch, 3).await, ["before", "during", "after"]);
    assert!(rest_of(backup).await.len() > 10 << 20);
    assert!(!waiting.is_finished());
    locks(1).unlock(UnlockRequest { key: held.key }).await.expect("unlocked");
    waiting.await.expect("no panic").expect("it gets the lock");
}

#[tokio::test]
#[ignore = "writes 6 GB: cargo xtask large-repair"]
async fn a_member_with_a_gigabyte_serves_during_its_repair() {
    let (cluster, padding) = (Cluster::start(3).await, ".".repeat(1_000_000));
    for number in 0..1000 {
        let mark = if number == 300 { MARK } else { "" };
        cluster.put(0, &format!("large{number}"), &format!("{mark}{padding}{mark}")).await;
    }
    let is_flushed =
        async || cluster.status(0).await.is_ok_and(|it| it.db_size_in_use > 1_000_000_000);
    until("a flush", is_flushed).await;
    let mut watch = Watch::open(&cluster, 0).await;
    watch.create(key("key")).await;
    flip(&cluster, 0, "store");

    let began = Instant::now();
    let value = cluster.get(0, "large300").await.expect("a peer has it").expect("it exists");
    assert!(value.starts_with(MARK.as_bytes()) && value.ends_with(MARK.as_bytes()));
    println!("the damaged value arrived after {:.1?}", began.elapsed());
    let (mut pace, mut puts) = (interval(Duration::from_millis(20)), 0);
    while !cluster.log(0).contains(REPAIRED) {
        cluster.put(0, "key", &puts.to_string()).await;
        assert_eq!(values(&mut watch, 1).await, [puts.to_string()]);
        cluster.get(0, &format!("large{}", puts % 1000)).await.expect("it serves");
        puts += 1;
        pace.tick().await;
    }
    println!("repaired after {:.1?}, beside {puts} puts, reads and events", began.elapsed());
    assert!(puts > 0);
}

/// Damages the second copy of the header of member 0's first segment.
fn damage_a_header(cluster: &Cluster) {
    let files = fs::read_dir(cluster.data_directory(0).join("log")).expect("a directory");
    let paths = files.map(|entry| entry.expect("an entry").path());
    let segment = paths.filter(|it| it.extension().is_some_and(|it| it == "segment")).min();
    let segment = fs::File::options().write(true).open(segment.expect("a segment"));
    segment.expect("a file").write_all_at(b"damaged", 4096).expect("written");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_watch_outlasts_the_repair_of_a_header() {
    let mut cluster = filled().await;
    restart_with(&mut cluster, SCRUB_OFTEN).await;
    let mut watch = Watch::open(&cluster, 0).await;
    watch.create(key("key")).await;
    cluster.put(0, "key", "before").await;
    damage_a_header(&cluster);
    until("the repair", async || cluster.log(0).contains(REPAIRED)).await;
    cluster.put(0, "key", "after").await;
    assert_eq!(values(&mut watch, 2).await, ["before", "after"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_backups_give_way_to_a_new_one() {
    let cluster = Cluster::start(1).await;
    enlarge(&cluster).await;
    let mut unread = Vec::new();
    until("a third backup", async || {
        unread.extend(cluster.maintenance(0).snapshot(wire::SnapshotRequest {}).await);
        unread.len() == 3
    })
    .await;
    assert!(cluster.log(0).contains("another backup took its place"));
}
