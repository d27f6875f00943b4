//! Slots, through the failures of nodes.

use sql_tests::cluster::{eventually, rows};

use super::consumer::Consumer;
use super::order::changes;
use crate::{code, start};

const SCHEMA: &str = "CREATE TABLE t (a int PRIMARY KEY); CREATE PUBLICATION p FOR ALL TABLES";
const CREATE: &str = "SELECT * FROM pg_create_logical_replication_slot('s', 'pgoutput')";
const DROP: &str = "SELECT pg_drop_replication_slot('s')";

#[tokio::test]
async fn another_node_takes_over_from_a_silent_one() {
    let mut cluster = start(3, &[]).await;
    let session = &mut cluster.connect(0).await;
    let mut first = Consumer::connect(cluster.nodes[2].port).await;
    for sql in [SCHEMA, CREATE, "INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)"] {
        rows(session, sql).await;
    }
    rows(&mut first.connection, "CREATE_REPLICATION_SLOT brief TEMPORARY LOGICAL pgoutput").await;
    first.start("p").await.unwrap();
    assert_eq!(first.transaction().await[1..], ["I N(1)"]);
    first.stop().await;
    first.start("p").await.unwrap();
    let streams = "SELECT slot_name FROM pg_replication_slots JOIN pg_stat_replication ON pid = active_pid \
        WHERE NOT temporary";
    eventually("the stream to appear", async || rows(session, streams).await == ["s"]).await;

    cluster.nodes[2].running().pause();
    let mut second = None;
    eventually("the takeover", async || {
        let Ok(consumer) = Consumer::connect_as(cluster.nodes[1].port, "postgres").await else {
            return false;
        };
        second.insert(consumer).start("p").await.is_ok()
    })
    .await;
    assert_eq!(second.unwrap().transaction().await[1..], ["I N(2)"]);
    // Each node notices the silence by itself.
    let slots = "SELECT slot_name FROM pg_replication_slots";
    eventually("the temporary slot to end", async || rows(session, slots).await == ["s"]).await;
    cluster.nodes[2].running().resume();
    // The pause may also have timed out one of its requests.
    let error = code(first.connection.answer().await);
    assert!(["55006", "58000", "40003"].contains(&&*error), "{error}");
}

#[tokio::test]
async fn history_outlasts_a_restart_up_to_its_limit() {
    let mut cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    for sql in [SCHEMA, CREATE, "INSERT INTO t VALUES (1)", "DELETE FROM t"] {
        rows(session, sql).await;
    }
    (cluster.nodes[0].process, cluster.nodes[0].flags) = (None, vec!["--history=1s".into()]);
    cluster.start_node(0);
    cluster.until_ready().await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    eventually("collection to have its turn", async || node.metric("slot_lag_seconds").await >= 3)
        .await;
    let mut consumer = Consumer::connect(node.port).await;
    consumer.start("p").await.unwrap();
    assert_eq!(consumer.transaction().await[1..], ["I N(1)"]);

    rows(session, "ALTER SYSTEM SET quorate.slot_max_lag = '1s'").await;
    assert_eq!(code(consumer.connection.answer().await), "55000");
    // PostHog looks for "slot has been invalidated", and Electric for the whole start of this detail.
    let refusal = consumer.start("p").await.unwrap_err();
    let detail = "DETAIL: This replication slot has been invalidated due to ";
    assert!(refusal.to_string().contains(detail), "{refusal}");
    assert_eq!(refusal.sqlstate(), Some("55000"));
    assert_eq!(rows(session, "SELECT wal_status FROM pg_replication_slots").await, ["lost"]);
    eventually("the metric", async || node.metric("slots_lost").await == 1).await;
    let findings = testkit::process::run(node.admin("doctor")).await.stdout;
    assert!(findings.contains("pg_drop_replication_slot"), "{findings}");
    rows(session, DROP).await;
}

#[tokio::test]
async fn a_slot_needs_the_attribute_and_has_one_user() {
    let cluster = start(1, &[]).await;
    let (port, session) = (cluster.nodes[0].port, &mut cluster.connect(0).await);
    for (sql, expected) in [
        (SCHEMA, "ok"),
        ("CREATE USER app PASSWORD 'secret'", "ok"),
        (&format!("SET ROLE app; {CREATE}"), "42501"),
        ("IDENTIFY_SYSTEM", "42601"),
        (&CREATE.replace("'s'", "'S'"), "42602"),
        (DROP, "42704"),
        (CREATE, "ok"),
        (CREATE, "42710"),
        ("SELECT pg_replication_slot_advance('s', '0/1')", "55000"),
        ("INSERT INTO t VALUES (1)", "ok"),
        ("SELECT pg_replication_slot_advance('s', 'FFFFFFFF/0')", "ok"),
        ("INSERT INTO t VALUES (2)", "ok"),
    ] {
        assert_eq!(code(session.query(sql).await), expected, "{sql}");
    }
    assert_eq!(code(Consumer::connect_as(port, "app").await), "42501");
    rows(session, "ALTER USER app REPLICATION").await;
    let mut consumer = Consumer::connect_as(port, "app").await.unwrap();
    consumer.start("p").await.unwrap();
    assert_eq!(consumer.transaction().await[1..], ["I N(2)"]);
    let mut rival = Consumer::connect(port).await;
    let (started, dropped) = tokio::join!(rival.start("p"), session.query(DROP));
    assert_eq!([code(started), code(dropped)], ["55006"; 2]);
    rows(session, "ALTER USER app NOREPLICATION").await;
    rows(&mut rival.connection, "DROP_REPLICATION_SLOT s WAIT").await;
    assert_eq!(code(consumer.connection.answer().await), "42501");
}

#[tokio::test]
async fn row_security_stops_a_stream_until_its_role_is_exempt() {
    let cluster = start(1, &[]).await;
    let (port, session) = (cluster.nodes[0].port, &mut cluster.connect(0).await);
    for sql in [SCHEMA, "CREATE USER app REPLICATION PASSWORD 'secret'", CREATE] {
        rows(session, sql).await;
    }
    let mut consumer = Consumer::connect_as(port, "app").await.unwrap();
    consumer.start("p").await.unwrap();
    rows(session, "ALTER TABLE t ENABLE ROW LEVEL SECURITY; INSERT INTO t VALUES (1)").await;
    assert_eq!(code(consumer.connection.answer().await), "42501");
    rows(session, "ALTER USER app BYPASSRLS").await;
    consumer.start("p").await.unwrap();
    assert_eq!(consumer.transaction().await[1..], ["I N(1)"]);
}

#[tokio::test]
async fn the_stream_begins_where_the_snapshot_ends() {
    let cluster = start(1, &[]).await;
    let (session, mut consumer) =
        (&mut cluster.connect(0).await, Consumer::connect(cluster.nodes[0].port).await);
    let (own, begin) =
        (&mut consumer.connection, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY");
    rows(session, &format!("{SCHEMA}; INSERT INTO t VALUES (1)")).await;
    let exported = rows(own, "CREATE_REPLICATION_SLOT e LOGICAL pgoutput").await;
    let create = "CREATE_REPLICATION_SLOT s LOGICAL pgoutput (SNAPSHOT 'use')";
    assert_eq!(code(own.query(create).await), "25000");
    rows(own, begin).await;
    rows(own, create).await;
    rows(session, "INSERT INTO t VALUES (2)").await;
    assert_eq!(rows(own, "TABLE t").await, ["1"]);
    let name = exported[0].split('|').nth(2).unwrap();
    assert_eq!(
        rows(session, &format!("{begin}; SET TRANSACTION SNAPSHOT '{name}'; TABLE t")).await,
        ["1"]
    );
    rows(own, "COMMIT").await;
    consumer.start("p").await.unwrap();
    assert_eq!(consumer.transaction().await[1..], ["I N(2)"]);
}

#[tokio::test]
async fn a_stream_follows_its_publication_through_a_rename() {
    let cluster = start(1, &[]).await;
    let (session, mut consumer) =
        (&mut cluster.connect(0).await, Consumer::connect(cluster.nodes[0].port).await);
    rows(session, SCHEMA).await;
    rows(session, CREATE).await;
    consumer.start("p").await.unwrap();
    rows(session, "ALTER PUBLICATION p RENAME TO q").await;
    rows(session, "INSERT INTO t VALUES (1)").await;
    assert_eq!(changes(&mut consumer).await, ["I N(1)"]);
    consumer.stop().await;

    rows(session, "INSERT INTO t VALUES (2)").await;
    rows(session, "ALTER PUBLICATION q RENAME TO r").await;
    rows(session, "INSERT INTO t VALUES (3)").await;
    consumer.start("r").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["I N(2)"]);
    assert_eq!(changes(&mut consumer).await, ["I N(3)"]);
}

#[tokio::test]
async fn a_dropped_publication_holds_its_slot_until_the_user_moves_it() {
    let cluster = start(1, &[]).await;
    let (session, mut consumer) =
        (&mut cluster.connect(0).await, Consumer::connect(cluster.nodes[0].port).await);
    let publish = "CREATE PUBLICATION p FOR ALL TABLES";
    rows(session, SCHEMA).await;
    rows(session, CREATE).await;
    consumer.start("p").await.unwrap();
    // One transaction leaves no gap.
    rows(session, &format!("DROP PUBLICATION p; {publish}")).await;
    rows(session, "INSERT INTO t VALUES (1)").await;
    assert_eq!(changes(&mut consumer).await, ["I N(1)"]);

    for sql in
        ["DROP PUBLICATION p", "INSERT INTO t VALUES (2)", publish, "INSERT INTO t VALUES (3)"]
    {
        rows(session, sql).await;
    }
    assert_eq!(code(consumer.connection.answer().await), "42704");
    consumer.start("p").await.unwrap();
    let error = consumer.connection.answer().await.err().unwrap().to_string();
    let position = error.split(' ').skip_while(|word| *word != "position").nth(1).unwrap();
    rows(session, &format!("SELECT pg_replication_slot_advance('s', '{position}')")).await;
    consumer.start("p").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["I N(3)"]);
}
