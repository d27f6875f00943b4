//! Scheduled backups to an imitation of S3.

use std::sync::atomic::Ordering::Relaxed;

use sql_tests::cluster::{S3_CREDENTIALS, eventually, rows};
use testkit::process::run;
use testkit::s3::Bucket;

use super::{fails, set, succeeds, until_true};
use crate::{code, start};

#[tokio::test]
#[ignore = "slow"]
async fn the_schedule_outlasts_a_node_that_is_killed_during_its_backup() {
    let (mut cluster, bucket) = tokio::join!(start(3, &[]), Bucket::start());
    let (to, session) = (bucket.location(), &mut cluster.connect(0).await);
    rows(session, "CREATE TABLE t AS SELECT repeat('x', 1000000) FROM generate_series(1, 3)").await;
    for (name, value) in
        [("rate", "64kB"), ("interval", "1s"), ("full_interval", "1s"), ("keep", "1"), ("to", &to)]
    {
        set(session, &format!("backup_{name}"), value).await;
    }
    until_true(session, "SELECT count(*) = 1 FROM quorate.backup_progress").await;
    let victim = rows(session, "SELECT node - 1 FROM quorate.backup_progress").await[0]
        .parse::<usize>()
        .unwrap();
    let session = &mut cluster.connect((victim + 1) % 3).await;
    cluster.nodes[victim].kill();
    eventually("a new rate", async || {
        session.query("ALTER SYSTEM RESET quorate.backup_rate").await.is_ok()
    })
    .await;
    // The restart shows at once that the job has ended.
    cluster.start_node(victim);
    until_true(session, "SELECT bool_or(state = 'complete') FROM quorate.backups").await;
    let mut first = bucket.names();
    // The note of the retention also covers later chains.
    first.retain(|name| !name.contains("-keep-"));
    eventually("the first chain to expire", async || bucket.names().is_disjoint(&first)).await;
    drop(cluster);

    let target = start(1, &[]).await;
    succeeds(&target, &format!("backups {to} --verify"), "complete").await;
    succeeds(&target, &format!("restore {to}"), "makes no backups until").await;
    let query = "SELECT sum(length(repeat)), current_setting('quorate.backup_to') FROM t";
    assert_eq!(rows(&mut target.connect(0).await, query).await, ["3000000|"]);
}

#[tokio::test]
async fn a_failing_bucket_is_reported_without_credentials() {
    let (cluster, bucket) = tokio::join!(start(1, &[]), Bucket::start());
    let (to, session) = (bucket.location(), &mut cluster.connect(0).await);
    for wrong in
        [&to.replace("http://", "http://user:hidden@"), &format!("{to}&secret=hidden"), "relative"]
    {
        let refused =
            session.query(&format!("ALTER SYSTEM SET quorate.backup_to = '{wrong}'")).await;
        assert!(!format!("{refused:?}").contains("hidden") && code(refused) == "22023", "{wrong}");
    }
    bucket.state.flips_bits.store(true, Relaxed);
    fails(&cluster, &format!("backup {to}"), "differs from what was written").await;
    assert_eq!(bucket.names().first(), None);
    bucket.state.flips_bits.store(false, Relaxed);

    bucket.state.denies_access.store(true, Relaxed);
    set(session, "backup_interval", "1s").await;
    set(session, "backup_to", &to).await;
    let node = &cluster.nodes[0];
    eventually("the log", async || cluster.log(0).contains("the scheduled backup failed")).await;
    eventually("the metric", async || node.metric("backup_failing").await == 1).await;
    for text in [
        run(cluster.admin("doctor")).await.stdout,
        fails(&cluster, "backups", "").await,
        cluster.log(0),
    ] {
        assert!(
            text.contains("Denied") && !S3_CREDENTIALS.iter().any(|(_, it)| text.contains(it)),
            "{text}"
        );
    }
    bucket.state.denies_access.store(false, Relaxed);
    eventually("a backup", async || node.metric("backup_failing").await == 0).await;
    assert!(node.metric("backup_bytes").await > 0);
}
