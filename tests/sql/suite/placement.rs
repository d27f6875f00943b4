//! What SQL does about rules, nodes that leave, and forced recoveries.

use quorate_sql_client::Connection;
use sql_tests::cluster::{Cluster, rows};
use testkit::process::{run, until};

use crate::{code, start};

async fn becomes(session: &mut Connection, sql: &str, expected: &str) {
    until(sql, async || rows(session, sql).await == [expected]).await;
}

/// Waits until exactly these nodes have the ranges that meet the condition.
async fn lands(session: &mut Connection, condition: &str, nodes: &str) {
    let sql = format!("SELECT DISTINCT replicas FROM quorate.ranges WHERE {condition}");
    becomes(session, &sql, nodes).await;
}

async fn warnings(session: &mut Connection, sql: &str) -> Vec<String> {
    let notices = session.query(sql).await.unwrap().notices;
    notices.iter().map(|notice| notice.field(b'M').unwrap().to_owned()).collect()
}

/// Node 1 in the zone a, which it has entered with a restart, and node 2 in the zone b.
async fn two_zones() -> Cluster {
    let mut cluster = start(1, &[]).await;
    cluster.nodes[0].kill();
    cluster.nodes[0].flags = vec!["--zone=a".into()];
    cluster.start_node(0);
    cluster.add_node(&["--zone=b"]).await;
    cluster
}

async fn lose_second_node(cluster: &mut Cluster) -> Connection {
    cluster.nodes[1].kill();
    let recover =
        async || run(cluster.admin("recover 2 --accept-data-loss")).await.status == Some(0);
    until("the recovery", recover).await;
    cluster.connect(0).await
}

#[tokio::test]
async fn a_rule_covers_all_storages_and_a_lost_sequence_asks_for_its_value() {
    let mut cluster = two_zones().await;
    let session = &mut cluster.connect(0).await;
    let create =
        "CREATE TABLE t (id serial PRIMARY KEY, n int) WITH (replicas = 2, zones = 'b, A')";
    assert_eq!(
        warnings(session, create).await,
        [
            "no node is in zone \"A\"",
            "2 replicas need 2 nodes, but the permitted zones have 1",
            "2 replicas survive no more failures than 1"
        ]
    );
    becomes(session, "SELECT count(*) > 0 FROM quorate.obstacles WHERE table_name = 't'", "t")
        .await;
    assert_eq!(
        warnings(session, "ALTER SYSTEM SET quorate.replicas = 1").await,
        ["a single replica is lost with its node"]
    );
    assert!(warnings(session, "ALTER SYSTEM SET quorate.move_rate = '32MB'").await.is_empty());
    rows(session, "ALTER SYSTEM SET quorate.zones = a").await;
    assert_eq!(code(session.query("ALTER SYSTEM SET quorate.leader_zone = b").await), "22023");
    rows(session, "ALTER TABLE t RESET (replicas); CREATE TABLE other AS SELECT 1").await;
    rows(session, "TRUNCATE t; CREATE INDEX ON t (n); INSERT INTO t DEFAULT VALUES").await;
    lands(session, "'t' = ANY (tables) OR start_key = '/t_id_seq/min'", "{2}").await;
    lands(session, "'other' = ANY (tables) OR start_key = '/min'", "{1}").await;

    let session = &mut lose_second_node(&mut cluster).await;
    assert_eq!(code(session.query("INSERT INTO t DEFAULT VALUES").await), "XX001");
    let repair = "SELECT setval('t_id_seq', 7); INSERT INTO t (n) TABLE other; TABLE t";
    assert_eq!(rows(session, repair).await, ["8|1"]);
}

#[tokio::test]
async fn an_emptied_catalog_repeats_no_storage_or_row_id() {
    let mut cluster = two_zones().await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE old WITH (zones = a) AS SELECT 'old'").await;
    let old = rows(session, "SELECT 'old'::regclass::oid").await.remove(0);
    rows(session, "ALTER SYSTEM SET quorate.replicas = 1").await;
    rows(session, "ALTER SYSTEM SET quorate.zones = b").await;
    lands(session, "start_key = '/min'", "{2}").await;
    lands(session, "table_name = 'old'", "{1}").await;

    let session = &mut lose_second_node(&mut cluster).await;
    assert_eq!(code(session.query("TABLE old").await), "42P01");
    rows(session, "BEGIN; CREATE TABLE new AS SELECT 'new'; COMMIT").await;
    assert_eq!(rows(session, "TABLE new").await, ["new"]);
    assert_eq!(rows(session, &format!("SELECT 'new'::regclass::oid > {old}")).await, ["t"]);
    // The border of a split shows a row ID, which begins with the epoch.
    rows(session, "ALTER SYSTEM SET quorate.range_max_bytes = '16kB'").await;
    rows(session, "INSERT INTO new SELECT repeat('x', 1000) FROM generate_series(1, 20)").await;
    let epochs =
        "SELECT min(substring(start_key FROM '^/new/([0-9]+)')::int) > 100 FROM quorate.ranges";
    becomes(session, epochs, "t").await;
    // The rules of the new catalog replace those of the old one.
    rows(session, "ALTER TABLE new SET (zones = c)").await;
    becomes(session, "SELECT DISTINCT table_name FROM quorate.obstacles", "new").await;
}

#[tokio::test]
async fn row_security_hides_the_borders_of_ranges() {
    let cluster = crate::start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "ALTER SYSTEM SET quorate.range_max_bytes = '16kB'").await;
    rows(session, "CREATE TABLE t AS SELECT repeat('x', 1000) FROM generate_series(1, 40)").await;
    let shown = "SELECT bool_or(start_key || end_key ~ '/t/[0-9]') FROM quorate.ranges";
    rows(session, "SET ROLE pg_read_all_data").await;
    becomes(session, shown, "t").await;
    rows(session, "RESET ROLE; ALTER TABLE t ENABLE ROW LEVEL SECURITY").await;
    rows(session, "SET ROLE pg_read_all_data").await;
    becomes(session, shown, "f").await;
}

#[tokio::test]
async fn a_node_that_has_left_loses_its_locks_and_temporary_tables() {
    let mut cluster = start(4, &[]).await;
    let (session, leaving) = (&mut cluster.connect(0).await, &mut cluster.connect(3).await);
    rows(leaving, "CREATE TEMP TABLE gone (); SELECT pg_advisory_lock(1)").await;
    rows(session, "CREATE TEMP TABLE kept ()").await;
    cluster.nodes[3].kill();
    let ended = run(cluster.admin("decommission 4")).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    assert_eq!(rows(session, "SELECT pg_try_advisory_lock(1)").await, ["t"]);
    becomes(session, "SELECT relname FROM pg_class WHERE relpersistence = 't'", "kept").await;
}
