//! Encrypted backups, and buckets that fail.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use sql_tests::cluster::{Cluster, eventually, rows};
use testkit::process::{program, run};
use testkit::s3::Bucket;
use testkit::seaweed::Seaweed;

use super::{fails, open, set, succeeds, until_true};
use crate::{code, start};

const RETRYING: &str = "SELECT bool_or(phase ~ 'retrying') FROM quorate.backup_progress";

/// Returns the public key.
async fn make_key(cluster: &Cluster, file: &str) -> String {
    succeeds(cluster, &format!("backup-key {file}"), "age1").await.trim().into()
}

fn files_in<const N: usize>(directory: &Path, names: [&str; N]) -> [String; N] {
    names.map(|name| directory.join(name).display().to_string())
}

#[tokio::test]
async fn a_backup_needs_only_the_public_key_and_a_restore_the_right_secret_one() {
    let directory = tempfile::tempdir().unwrap();
    let [to, installed, old, new] =
        files_in(directory.path(), ["backups", "installed", "old", "new"]);
    let cluster = start(1, &["--backup-key-file", &installed]).await;
    let (session, backup) = (&mut cluster.connect(0).await, format!("backup {to}"));
    rows(session, "CREATE TABLE t AS SELECT 1").await;
    succeeds(&cluster, &backup, "the full backup").await;
    for file in [&old, &new] {
        set(session, "backup_recipients", &make_key(&cluster, file).await).await;
        succeeds(&cluster, &backup, "the full backup").await;
    }
    rows(session, "INSERT INTO t VALUES (2)").await;
    succeeds(&cluster, &backup, "the incremental backup").await;
    succeeds(&cluster, &format!("backups {to}"), "complete").await;
    fails(&cluster, &format!("backups {to} --verify"), "it is encrypted").await;

    let restore = format!("restore {to} --database postgres --as copy");
    fails(&cluster, &restore, "No such file").await;
    std::fs::copy(&old, &installed).unwrap();
    fails(&cluster, &restore, "wrong key").await;
    assert!(rows(session, "SELECT 1 FROM pg_database WHERE datname = 'copy'").await.is_empty());
    let both = [old, new].map(|file| std::fs::read_to_string(file).unwrap()).concat();
    std::fs::write(&installed, &both).unwrap();
    succeeds(&cluster, &format!("backups {to} --verify --backup-key-file {installed}"), "complete")
        .await;
    succeeds(&cluster, &restore, "restored").await;
    assert_eq!(rows(&mut open(&cluster, 0, "copy").await, "TABLE t ORDER BY 1").await, ["1", "2"]);

    let secret = both.lines().last().unwrap();
    let refused =
        session.query(&format!("ALTER SYSTEM SET quorate.backup_recipients = '{secret}'")).await;
    assert!(!format!("{refused:?}{}", cluster.log(0)).contains(secret));
    assert_eq!(code(refused), "22023");
}

#[tokio::test]
async fn buckets_that_differ_only_by_endpoint_have_their_own_chains() {
    let (cluster, first, second) = tokio::join!(start(1, &[]), Bucket::start(), Bucket::start());
    for expected in ["the full backup", "the incremental backup"] {
        for bucket in [&first, &second] {
            succeeds(&cluster, &format!("backup {}", bucket.location()), expected).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn retries_of_a_busy_bucket_are_visible_and_can_be_cancelled() {
    let (cluster, bucket) = tokio::join!(start(1, &[]), Bucket::start());
    let (session, backup) =
        (&mut cluster.connect(0).await, format!("backup {}", bucket.location()));
    bucket.state.is_busy.store(true, Relaxed);
    tokio::join!(fails(&cluster, &backup, "canceling"), async {
        until_true(session, RETRYING).await;
        let running = "FROM pg_stat_activity WHERE query ~ '^SELECT quorate.backup'";
        rows(session, &format!("SELECT pg_cancel_backend(pid) {running}")).await;
    });
    until_true(session, "SELECT count(*) = 0 FROM quorate.backup_progress").await;
    tokio::join!(succeeds(&cluster, &backup, "the full backup"), async {
        until_true(session, RETRYING).await;
        bucket.state.is_busy.store(false, Relaxed);
    });
    assert!(cluster.log(0).contains("a request to S3 failed; retrying"));
    set(session, "backup_retry_time", "1s").await;
    bucket.state.is_busy.store(true, Relaxed);
    fails(&cluster, &backup, "SlowDown").await;
}

#[tokio::test]
#[ignore = "needs SeaweedFS and age: cargo xtask s3-backups"]
async fn an_encrypted_backup_outlasts_an_outage_of_seaweedfs_and_the_kill_of_a_node() {
    const CONTENT: &str = "SELECT count(*), md5(string_agg(md5(b), '' ORDER BY id)) FROM t";
    let directory = tempfile::tempdir().unwrap();
    let [key, fetched, plain] = files_in(directory.path(), ["key", "fetched", "plain"]);
    let (mut cluster, mut weed) = tokio::join!(start(3, &[]), Seaweed::start());
    let (to, session) = (weed.location(), &mut cluster.connect(0).await);
    let noise = "SELECT id, gen_random_bytes(1024) AS b FROM generate_series(1, 20000) id";
    rows(session, &format!("CREATE TABLE t AS {noise}")).await;
    let (expected, public) = (rows(session, CONTENT).await, make_key(&cluster, &key).await);
    for (name, value) in
        [("recipients", &*public), ("rate", "512kB"), ("interval", "3650d"), ("to", &to)]
    {
        set(session, &format!("backup_{name}"), value).await;
    }
    until_true(session, "SELECT bytes_done > 10e6 FROM quorate.backup_progress").await;
    let first = weed.names().await.into_iter().find(|name| name.ends_with(".data")).unwrap();
    let begun = rows(session, "SELECT position FROM quorate.backups").await;

    // Requests hang until one times out. Then connections are refused for another minute.
    weed.process.as_ref().unwrap().pause();
    let logs = |cluster: &Cluster| String::from_iter((0..3).map(|index| cluster.log(index)));
    eventually("a retry", async || logs(&cluster).contains("no progress for 60 seconds")).await;
    weed.process = None;
    let victim: usize =
        rows(session, "SELECT node - 1 FROM quorate.backup_progress").await[0].parse().unwrap();
    let session = &mut cluster.connect((victim + 1) % 3).await;
    set(session, "backup_rate", "1GB").await;
    cluster.nodes[victim].kill();
    // Sleep (fault): the bucket refuses connections.
    tokio::time::sleep(Duration::from_secs(60)).await;
    weed.spawn();

    until_true(session, "SELECT bool_or(state = 'complete') FROM quorate.backups").await;
    assert_eq!(
        rows(session, "SELECT position FROM quorate.backups WHERE kind = 'full'").await,
        begun
    );
    drop(cluster);

    std::fs::write(&fetched, weed.fetch(&first).await.unwrap()).unwrap();
    let mut age = program(Path::new("age"));
    age.args(["--decrypt", "--identity", &key, "--output", &plain, &fetched]);
    assert_eq!(run(age).await.status, Some(0));
    let target = start(1, &["--backup-key-file", &key]).await;
    succeeds(&target, &format!("restore {to}"), "restored").await;
    assert_eq!(rows(&mut target.connect(0).await, CONTENT).await, expected);
}
