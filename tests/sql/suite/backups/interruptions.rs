//! Kills during backups and restores. The lowest rate keeps the work running until then.

use std::process::Stdio;

use quorate_sql_client::Connection;
use sql_tests::cluster::{Cluster, eventually, rows};
use testkit::process::Process;

use super::{command, fails, open, set, succeeds, until_true};
use crate::start;

/// Four blocks, which take a minute at that rate.
const TABLE: &str =
    "CREATE TABLE wide AS SELECT n, repeat(md5(n::text), 2000) body FROM generate_series(1, 60) n";
const INTACT: &str = "SELECT count(*) FROM wide WHERE body = repeat(md5(n::text), 2000)";
const COPYING: &str =
    "SELECT phase = 'copying rows' AND bytes_done > 0 FROM quorate.backup_progress";
const STAGED: &str = "SELECT sum(bytes) > 4500000 FROM quorate.ranges";

async fn begin_slowly(
    cluster: &Cluster,
    session: &mut Connection,
    line: &str,
    begun: &str,
) -> Process {
    set(session, "backup_rate", "64kB").await;
    let process =
        Process::start(command(cluster, line).stdout(Stdio::null()).stderr(Stdio::null()));
    until_true(session, begun).await;
    process
}

async fn restart(cluster: &mut Cluster) -> Connection {
    cluster.nodes[0].kill();
    cluster.start_node(0);
    cluster.until_ready().await;
    cluster.connect(0).await
}

#[tokio::test]
async fn a_killed_backup_does_not_count_and_a_killed_restore_is_erased() {
    let (mut cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    let (backup, restore) =
        (format!("backup {to}"), format!("restore {to} --database postgres --as copy"));
    rows(session, TABLE).await;
    set(session, "backup_hold", "0").await;
    drop(begin_slowly(&cluster, session, &backup, COPYING).await);
    until_true(session, "SELECT count(*) = 0 FROM quorate.backup_progress").await;
    fails(&cluster, &restore, "manifest is missing").await;
    set(session, "backup_rate", "1GB").await;
    succeeds(&cluster, &backup, "the full backup").await;

    let mut client = begin_slowly(&cluster, session, &restore, STAGED).await;
    cluster.nodes[0].flags.push("--history=1s".into());
    let session = &mut restart(&mut cluster).await;
    assert_eq!(client.ended().await, Some(1));
    // Only the table and the rules of time zones remain.
    until_true(session, "SELECT sum(bytes) BETWEEN 4020000 AND 4120000 FROM quorate.ranges").await;
    until_true(session, "SELECT count(*) = 0 FROM pg_database WHERE datname = 'copy'").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_work_outlasts_other_nodes_and_a_backup_includes_a_running_restore() {
    let (mut cluster, directory) = (start(3, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    rows(session, TABLE).await;
    succeeds(&cluster, &format!("backup {to}"), "").await;
    // The node of the session does the work, so the test kills another.
    let leader = rows(session, "SELECT leader FROM quorate.ranges WHERE table_name ~ 'wide'").await;
    let victim = leader[0].parse::<usize>().map_or(0, |node| node - 1);
    let worker = (victim + 1) % 3;
    let url = sql_tests::cluster::url(cluster.nodes[worker].port);
    let session = &mut cluster.connect(worker).await;
    let line = format!("restore {to} --database postgres --as copy --url {url}");
    let mut restore = begin_slowly(&cluster, session, &line, STAGED).await;
    let copying = "SELECT bool_or(phase ~ 'copying') FROM quorate.backup_progress";
    let mut backup =
        begin_slowly(&cluster, session, &format!("backup {to} --full --url {url}"), copying).await;
    cluster.nodes[victim].kill();
    eventually("a new rate", async || {
        session.query("ALTER SYSTEM RESET quorate.backup_rate").await.is_ok()
    })
    .await;
    eventually("both to end", async || !restore.is_running() && !backup.is_running()).await;
    assert_eq!([restore.ended().await, backup.ended().await], [Some(0); 2]);

    succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
    succeeds(&cluster, &format!("restore {to} --database copy --as third"), "").await;
    assert_eq!(rows(&mut open(&cluster, worker, "third").await, INTACT).await, ["60"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_backup_outlasts_a_stop_and_a_kill_of_its_node() {
    let (mut cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    rows(session, TABLE).await;
    set(session, "backup_rate", "64kB").await;
    let backup = testkit::process::run(command(&cluster, &format!("backup {to}")));
    let (ended, ()) = tokio::join!(backup, async {
        until_true(session, COPYING).await;
        rows(session, "DROP TABLE wide").await;
        cluster.nodes[0].running().terminate();
        cluster.nodes[0].process.take().unwrap().ended().await;
    });
    assert!(ended.stderr.contains("quorate sql backup --wait"), "{}", ended.stderr);
    cluster.start_node(0);
    cluster.until_ready().await;
    eventually("a successor", async || cluster.log(0).contains("resuming a backup")).await;

    set(&mut restart(&mut cluster).await, "backup_rate", "1GB").await;
    succeeds(&cluster, "backup --wait", "wrote and verified the full backup").await;
    succeeds(&cluster, "backup --cancel", "no backup is running").await;
    succeeds(&cluster, &format!("restore {to} --database postgres --table wide"), "").await;
    assert_eq!(rows(&mut cluster.connect(0).await, INTACT).await, ["60"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn all_nodes_load_a_restore_and_another_continues_it_after_a_kill() {
    let (mut cluster, directory) = (start(3, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(1).await);
    // A file has at most the size of a range.
    set(session, "range_max_bytes", "256kB").await;
    rows(session, TABLE).await;
    until_true(session, "SELECT count(*) > 12 FROM quorate.ranges").await;
    succeeds(&cluster, &format!("backup {to}"), "").await;

    let restore = format!("restore {to} --database postgres --as copy");
    let shared = "SELECT workers = '{1,2,3}' AND files > 1 FROM quorate.backup_progress";
    let mut client = begin_slowly(&cluster, session, &restore, shared).await;
    cluster.nodes[0].kill();
    assert_eq!(client.ended().await, Some(1));
    until_true(session, "SELECT phase = 'interrupted' FROM quorate.backup_progress").await;
    until_true(session, "SELECT count(*) = 0 FROM pg_database WHERE datname = 'copy'").await;

    set(session, "backup_rate", "1GB").await;
    succeeds(&cluster, &restore, "continued an interrupted restore").await;
    assert_eq!(rows(&mut open(&cluster, 2, "copy").await, INTACT).await, ["60"]);
}
