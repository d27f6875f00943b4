//! Restarts and recoveries, as SQL clients see them.

use std::cell::Cell;

use futures_util::future::join_all;
use sql_tests::cluster::{Cluster, eventually, rows};
use testkit::http_client::get;
use testkit::process::{run, until};

use crate::start;

#[tokio::test]
async fn a_rolling_restart_fails_no_statement_on_the_other_nodes() {
    let mut cluster = start(3, &["--drain-delay=500ms", "--drain-timeout=1h"]).await;
    let create = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)";
    rows(&mut cluster.connect(0).await, create).await;
    let commits = Cell::new(0);
    for victim in 0..3 {
        let is_over = Cell::new(false);
        let sessions = join_all([1, 2].map(|offset| cluster.connect((victim + offset) % 3))).await;
        let writers = sessions.into_iter().map(async |mut session| {
            while !is_over.get() {
                for sql in ["BEGIN", "UPDATE t SET n = n + 1 WHERE id = 1", "COMMIT"] {
                    rows(&mut session, sql).await;
                }
                commits.update(|commits| commits + 1);
            }
        });
        let restarted = async {
            restart(&mut cluster, victim).await;
            is_over.set(true);
        };
        tokio::join!(join_all(writers), restarted);
    }
    let counts = rows(&mut cluster.connect(2).await, "SELECT n FROM t ORDER BY id").await;
    assert_eq!(counts, [commits.get().to_string(), "3".into()]);
}

/// Readiness fails first, then idle sessions close, and an open transaction may still commit.
async fn restart(cluster: &mut Cluster, index: usize) {
    let (_idle, mut busy) = (cluster.connect(index).await, cluster.connect(index).await);
    rows(&mut busy, "BEGIN; UPDATE t SET n = n + 1 WHERE id = 2").await;
    let (node, began) = (&mut cluster.nodes[index], std::time::Instant::now());
    node.running().terminate();
    until("/readyz", async || get(&node.http, "/readyz").await.body.contains("stopping")).await;
    until("the idle session to close", async || node.metric("sessions").await == 1).await;
    assert!(began.elapsed().as_millis() >= 500);
    rows(&mut busy, "COMMIT").await;
    assert_eq!(node.running().ended().await, Some(0));
    cluster.start_node(index);
    cluster.until_ready().await;
}

#[tokio::test]
async fn a_survivor_that_was_restarted_names_the_tables_and_recovers_them() {
    let mut cluster = start(3, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE orders (id serial PRIMARY KEY)").await;
    let refusal = run(cluster.admin("decommission 3")).await.stdout;
    assert!(refusal.contains("orders") && refusal.contains("cannot move"), "{refusal}");
    // From here on, every commit needs the survivor.
    cluster.nodes[2].kill();
    rows(session, "INSERT INTO orders DEFAULT VALUES").await;
    let position = rows(session, "SELECT quorate.current_position()").await.remove(0);
    cluster.nodes[0].running().terminate();
    cluster.nodes[0].running().ended().await;
    cluster.nodes[1].kill();
    cluster.start_node(0);
    until("the table's name", async || {
        run(cluster.admin("recover")).await.stdout.contains("orders")
    })
    .await;
    let ended = run(cluster.admin("recover 2 3 --accept-data-loss")).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    let sql =
        "INSERT INTO orders DEFAULT VALUES; CREATE TABLE more (); SELECT count(*) FROM orders";
    let session = &mut cluster.connect(0).await;
    assert_eq!(rows(session, sql).await, ["2"]);
    let feed = |after: &str| format!("SELECT FROM quorate.feed('orders', {after}) LIMIT 1");
    assert_eq!(crate::code(session.query(&feed(&position)).await), "72000");
    assert_eq!(rows(session, &feed("NULL")).await.len(), 1);
}

/// The second recovery founds the system range anew, so only the catalog knows of the first leap.
#[tokio::test]
async fn xmin_rises_after_each_loss_of_the_system_range() {
    let mut cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t (n int); SELECT xmin FROM t").await;
    let insert = "INSERT INTO t VALUES (1) RETURNING xmin";
    let mut last: u32 = rows(session, insert).await[0].parse().unwrap();
    for survivor in [1, 2] {
        cluster.add_node(&[&format!("--zone=z{survivor}")]).await;
        let session = &mut cluster.connect(survivor - 1).await;
        rows(session, &format!("ALTER SYSTEM SET quorate.zones = 'z{survivor}'")).await;
        let replicas = format!("SELECT replicas FROM quorate.nodes WHERE id >= {survivor}");
        eventually("the move", async || rows(session, &replicas).await == ["1", "1"]).await;
        cluster.nodes[survivor - 1].kill();
        let recover = format!("recover {survivor} --accept-data-loss");
        let has_recovered =
            async || run(cluster.nodes[survivor].admin(&recover)).await.status == Some(0);
        eventually("the recovery", has_recovered).await;
        let next = rows(&mut cluster.connect(survivor).await, insert).await[0].parse().unwrap();
        assert!(next > last + 1_000_000, "{next} follows {last}");
        last = next;
    }
}

#[tokio::test]
async fn a_node_that_cannot_reach_the_catalog_is_not_ready() {
    let mut cluster = start(1, &[]).await;
    cluster.add_node(&["--zone=far"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "ALTER SYSTEM SET quorate.zones = 'far'").await;
    let replicas = "SELECT replicas FROM quorate.nodes ORDER BY id";
    eventually("the move", async || rows(session, replicas).await == ["1", "1"]).await;
    cluster.nodes[1].kill();
    let ask = || get(&cluster.nodes[0].http, "/readyz");
    eventually("the reason", async || ask().await.body.contains("logins fail")).await;

    cluster.nodes[0].kill();
    cluster.start_node(0);
    eventually("the dry run", async || {
        let report = run(cluster.admin("recover")).await.stdout;
        report.contains("only another node can name") && report.contains("ROLES ARE LOST")
    })
    .await;
}
