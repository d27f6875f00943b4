//! etcd 3.7.4 and its tools read databases that `quorate-etcd-file` writes, and the other way round.
//! `cargo xtask etcd-file` runs this test, and fails if Go is missing.

mod content;
mod round_trip;
mod session;

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_etcd_file::log::{Change, Entry, Request};
use quorate_etcd_file::{
    DataDirectory, Database, Error, KeyRecord, KeyValue, Layout, Lease, Metadata, Revision, Writer,
};
use serde_json::{Value, json};
use testkit::etcd_programs::{etcd, etcdctl, etcdutl};
use testkit::process::{Process, free_port, run, succeed, until};

const LEASE: i64 = 0x1234;
/// Enough for branches above branches.
const KEYS: i64 = 20_000;

/// Writes keys of different lengths, every tenth of them with a lease.
fn fill(writer: &mut Writer<'_>) -> Result<(), Error> {
    let metadata = Metadata {
        consistent_index: 7,
        term: 2,
        storage_version: Some("3.6.0".into()),
        ..Metadata::default()
    };
    let keys = (0..KEYS).map(|number| {
        let kv = KeyValue {
            key: format!("key-{number:05}").into(),
            create_revision: number + 2,
            mod_revision: number + 2,
            version: 1,
            value: vec![b'v'; usize::try_from(number % 300).expect("it is not negative")],
            lease: if number % 10 == 0 { LEASE } else { 0 },
        };
        let revision = Revision { main: number + 2, sub: 0 };
        Ok(KeyRecord { revision, is_tombstone: false, kv })
    });
    writer.write_etcd(&metadata, keys, [Ok(Lease { id: LEASE, ttl: 100_000, remaining_ttl: 0 })])
}

/// Runs a program that must succeed, and returns its output.
async fn output(program: &Path, line: &str) -> String {
    let mut command = Command::new(program);
    command.args(line.split(' '));
    succeed(command).await.stdout
}

#[tokio::test]
#[ignore = "needs Go: cargo xtask etcd-file"]
async fn etcd_reads_and_changes_a_written_database() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let snapshot = directory.path().join("snapshot.db");
    let layout = Layout::measure(fill).expect("it is valid");
    let mut file = File::create(&snapshot).expect("there is room");
    layout.write_snapshot(&mut file, fill).expect("it is valid");

    // This checks every page.
    let snapshot = snapshot.to_str().expect("UTF-8");
    let printed = output(&etcdutl(), &format!("snapshot status {snapshot} -w json")).await;
    let opened = Database::open(File::open(snapshot).expect("it is there"));
    let status = opened.and_then(|mut database| database.status()).expect("it is valid");
    let expected = json!({
        "hash": status.hash,
        "revision": KEYS + 1,
        "totalKey": KEYS,
        "totalSize": layout.bytes(),
        "version": "3.6.0",
    });
    assert_eq!(serde_json::from_str::<Value>(&printed).expect("JSON"), expected);

    let peer = format!("http://127.0.0.1:{}", free_port());
    let client = format!("http://127.0.0.1:{}", free_port());
    let data = directory.path().join("data");
    let shown = data.to_str().expect("UTF-8");
    let member = format!(
        "--name m1 --data-dir {shown} --initial-cluster m1={peer} \
         --initial-advertise-peer-urls {peer}"
    );
    output(&etcdutl(), &format!("snapshot restore {snapshot} {member}")).await;
    let mut command = Command::new(etcd());
    command.args(member.split(' ')).args(["--listen-peer-urls", &peer, "--log-level", "panic"]);
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    let mut etcd = Process::start(command.stdin(Stdio::null()));
    let all = format!("--endpoints {client} get key- --prefix --count-only --write-out fields");
    until("etcd to serve", async || {
        let mut command = Command::new(etcdctl());
        command.args(all.split(' '));
        run(command).await.stdout.contains(&format!("\"Count\" : {KEYS}\n"))
    })
    .await;

    let error = DataDirectory::open(&data, None).expect_err("etcd is running");
    assert!(error.to_string().contains("stop it first"), "{error}");

    // Most pages lose their records, or all of them.
    let ctl = |line: &str| format!("--endpoints {client} {line}");
    output(&etcdctl(), &ctl("del key-00100 key-19900")).await;
    output(&etcdctl(), &ctl(&format!("compaction {} --physical", KEYS + 2))).await;
    output(&etcdctl(), &ctl("put last one")).await;
    etcd.terminate();
    etcd.ended().await;

    let mut directory = DataDirectory::open(&data, None).expect("etcd wrote it");
    let records = directory.database().key_records().expect("it is valid");
    let keys = records.map(|record| record.expect("it is valid")).filter(|key| !key.is_tombstone);
    let keys = keys.count();
    let entries = directory.entries().expect("they continue the database");
    let puts = entries.filter(|entry| is_put(entry.as_ref().expect("it is valid")));
    assert_eq!(keys + puts.count(), 201, "200 old keys, and the last one");
}

fn is_put(entry: &Entry) -> bool {
    let Change::Request(request) = &entry.change else { return false };
    matches!(request.request, Some(Request::Put(_)))
}
