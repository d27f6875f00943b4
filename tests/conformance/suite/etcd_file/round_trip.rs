//! From a real etcd to Quorate and back to a real etcd, by snapshot file and by data directory.
//! `QUORATE_ROUND_TRIP_KEYS` sets the size.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate_api::proto::etcdserverpb as wire;
use quorate_etcd_file::DataDirectory;
use testkit::cluster::Cluster;
use testkit::etcd_programs::{etcd, etcdctl, etcdutl};
use testkit::process::{Process, program, until};
use wire::lease_client::LeaseClient;
use wire::request_op::Request as Operation;

use super::content::Content;
use super::output;
use super::session::Session;
use crate::number;

/// Keys that a transaction writes.
const BATCH: usize = 50;
/// Leases have the IDs from 1 to this.
const LEASES: i64 = 20;
const FLAGS: &[&str] = &["--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=200"];
const ACCESS: [&str; 11] = [
    "user add root:root",
    "user grant-role root root",
    "user add alice:alice",
    "user add bob:bob",
    "user add certified --no-password",
    "role add app",
    "role grant-permission app readwrite key/ --prefix",
    "role grant-permission app write other",
    "role grant-permission app read z --from-key",
    "user grant-role alice app",
    "auth enable",
];

fn quorate() -> &'static Path {
    testkit::program_path()
}

/// Starts etcd with the ports and the directory of a prepared member.
fn start_etcd(place: &Cluster) -> Process {
    let mut command = program(&etcd());
    // Its database must lag behind its log when it is killed.
    command.args(place.command(0).get_args().skip(1)).arg("--backend-batch-interval=1h");
    Process::start(command.stderr(Stdio::null()))
}

async fn root(place: &Cluster) -> Session {
    let log_in = async || Session::of(place.channel(0), "root").await;
    until("the password of root to work", async || log_in().await.is_ok()).await;
    log_in().await.expect("it has worked")
}

async fn as_root(client: &Path, place: &Cluster, line: &str) {
    output(client, &format!("--endpoints {} --user root:root {line}", place.client_url(0))).await;
}

async fn save(client: &Path, place: &Cluster) -> PathBuf {
    let file = place.directory().join("backup.db");
    as_root(client, place, &format!("snapshot save {}", file.display())).await;
    file
}

/// Prepares a member with the content of `source`.
async fn restore(tool: &Path, command: &str, source: &Path) -> Cluster {
    let place = Cluster::prepare(1, FLAGS);
    let (data, peer) = (place.data_directory(0), place.peer_url(0));
    let member =
        format!("--name m0 --initial-cluster m0={peer} --initial-advertise-peer-urls {peer}");
    let line = format!("{command} {} --data-dir {} {member}", source.display(), data.display());
    output(tool, &line).await;
    place
}

fn key(number: usize) -> String {
    format!("key/{number:09}")
}

/// Runs a transaction, and returns its revision.
async fn write(root: &Session, operations: impl IntoIterator<Item = Operation>) -> i64 {
    let success = operations.into_iter().map(|request| wire::RequestOp { request: Some(request) });
    let request = wire::TxnRequest { success: success.collect(), ..Default::default() };
    let answer = root.kv().txn(root.signed(request)).await.expect("it is valid");
    answer.into_inner().header.expect("a header").revision
}

/// Puts every `step`th key. Some values are empty, some are longer than a page, some have a lease.
async fn put(root: &Session, keys: Range<usize>, step: usize) {
    let put = |&number: &usize| {
        let mixed = number + step;
        let bytes = if mixed.is_multiple_of(499) { 9000 } else { mixed % 200 };
        let lease = if mixed.is_multiple_of(13) { mixed as i64 % LEASES + 1 } else { 0 };
        let (key, value) = (key(number).into(), vec![mixed as u8; bytes].into());
        Operation::RequestPut(wire::PutRequest { key, value, lease, ..Default::default() })
    };
    for batch in keys.step_by(step).collect::<Vec<_>>().chunks(BATCH) {
        write(root, batch.iter().map(put)).await;
    }
}

async fn delete(root: &Session, keys: Range<usize>) -> i64 {
    let (key, range_end) = (key(keys.start).into(), key(keys.end).into());
    let request = wire::DeleteRangeRequest { key, range_end, prev_kv: false };
    write(root, [Operation::RequestDeleteRange(request)]).await
}

async fn grant(root: &Session, id: i64) {
    let request = root.signed(wire::LeaseGrantRequest { id, ttl: 100_000 + id });
    LeaseClient::new(root.channel.clone()).lease_grant(request).await.expect("it is new");
}

/// Leaves at least `keys` keys, with history, leases and users. Returns the compact revision.
async fn fill(place: &Cluster, keys: usize) -> i64 {
    for line in ACCESS {
        output(&etcdctl(), &format!("--endpoints {} {line}", place.client_url(0))).await;
    }
    let root = root(place).await;
    for id in 1..=LEASES {
        grant(&root, id).await;
    }
    let tenth = keys / 10;
    put(&root, 0..5 * tenth, 1).await;
    put(&root, 0..5 * tenth, 3).await;
    delete(&root, 0..tenth / 4).await;
    // Deletions at the compact revision itself are kept for watchers.
    let compacted = delete(&root, tenth..tenth + tenth / 4).await;
    put(&root, 5 * tenth..keys + tenth, 1).await;
    put(&root, 0..keys, 2).await;
    as_root(&etcdctl(), place, &format!("compaction {compacted} --physical")).await;
    delete(&root, 6 * tenth..6 * tenth + tenth / 4).await;
    as_root(&etcdctl(), place, "lease revoke 1").await;
    grant(&root, 1).await;
    put(&root, 0..keys, 7).await;
    compacted
}

/// Starts an imported member, and takes its data back to etcd, before and after some writes.
async fn there_and_back(mut there: Cluster, expected: &Content, compacted: i64) {
    there.start_member(0);
    let session = root(&there).await;
    Content::read(&session, compacted).await.assert_equals(expected, "in Quorate");
    back_in_etcd(&there, compacted).await.assert_equals(expected, "back in etcd");

    put(&session, 0..10 * BATCH, 5).await;
    let later = delete(&session, BATCH..2 * BATCH).await;
    put(&session, 0..10 * BATCH, 4).await;
    as_root(quorate(), &there, &format!("compaction {later}")).await;
    let changed = Content::read(&session, later).await;
    back_in_etcd(&there, later).await.assert_equals(&changed, "in etcd after writes to Quorate");
    let (keys, events, revision) = (expected.keys, expected.events.len(), expected.revision);
    println!("equal: {keys} keys, {events} events, revisions {compacted} to {revision}");
}

async fn back_in_etcd(there: &Cluster, compacted: i64) -> Content {
    let back = restore(&etcdutl(), "snapshot restore", &save(quorate(), there).await).await;
    let _etcd = start_etcd(&back);
    Content::read(&root(&back).await, compacted).await
}

/// The checksums of all files below a directory.
fn checksums(path: &Path) -> BTreeMap<PathBuf, u32> {
    match fs::read_dir(path) {
        Ok(names) => names.flat_map(|name| checksums(&name.expect("a name").path())).collect(),
        Err(_) => [(path.to_owned(), crc32c::crc32c(&fs::read(path).expect("a file")))].into(),
    }
}

#[tokio::test]
#[ignore = "needs Go: cargo xtask etcd-file"]
async fn a_round_trip_keeps_every_revision() {
    let keys = number("QUORATE_ROUND_TRIP_KEYS", 1000);
    let first = Cluster::prepare(1, FLAGS);
    let etcd = start_etcd(&first);
    first.wait_until_it_serves(0).await;
    let compacted = fill(&first, keys).await;
    let session = root(&first).await;
    let saved = Content::read(&session, compacted).await;
    assert!(saved.keys >= keys, "{}", saved.keys);
    let file = save(&etcdctl(), &first).await;

    put(&session, 0..keys, 11).await;
    as_root(&etcdctl(), &first, "user grant-role bob app").await;
    grant(&session, LEASES + 1).await;
    put(&session, keys - 4 * BATCH..keys, 2).await;
    let acknowledged = delete(&session, keys - BATCH..keys).await;
    // kill -9, before any read: some reads make etcd write its database.
    drop(etcd);
    let data = first.data_directory(0);
    let before = checksums(&data);
    let stored = DataDirectory::open(&data, None).and_then(|mut data| data.database().status());
    assert!(stored.expect("etcd wrote it").revision < acknowledged, "the log has more");
    let from_directory = restore(quorate(), "import", &data).await;
    assert_eq!(checksums(&data), before);
    let etcd = start_etcd(&first);
    let recovered = Content::read(&root(&first).await, compacted).await;
    assert_eq!(recovered.revision, acknowledged);
    drop(etcd);

    there_and_back(restore(quorate(), "import", &file).await, &saved, compacted).await;
    there_and_back(from_directory, &recovered, compacted).await;
}
