//! A stream has each change and message of a transaction, in its order.

use sql_tests::cluster::{connect, rows};

use super::consumer::Consumer;
use crate::{code, start};

const SCHEMA: &str = "CREATE TABLE t (a int PRIMARY KEY, b int UNIQUE);
    CREATE TABLE child (a int PRIMARY KEY, parent int REFERENCES t ON DELETE CASCADE);
    CREATE TABLE unpublished (a int);
    CREATE TABLE parts (a int PRIMARY KEY, b int) PARTITION BY LIST (a);
    CREATE TABLE part_1 PARTITION OF parts FOR VALUES IN (1);
    CREATE PUBLICATION p FOR TABLE t, child, parts WITH (publish_via_partition_root)";

/// Each transaction with its messages, apart from the descriptions of tables.
const STEPS: &[(&str, &str)] = &[
    ("INSERT INTO t VALUES (1, 1); DELETE FROM t WHERE a = 1", "I N(1,1); D K(1,null)"),
    (
        "INSERT INTO t VALUES (2, 2), (1, 1); UPDATE t SET b = 3 WHERE a = 2; UPDATE t SET b = 2 WHERE a = 2",
        "I N(2,2); I N(1,1); U N(2,3); U N(2,2)",
    ),
    (
        "UPDATE t SET b = 0 WHERE a = 1; UPDATE t SET b = 1 WHERE a = 2; UPDATE t SET b = 2 WHERE a = 1",
        "U N(1,0); U N(2,1); U N(1,2)",
    ),
    (
        "UPDATE t SET a = 5 WHERE a = 1; INSERT INTO t VALUES (1, 9); UPDATE t SET a = 6 WHERE a = 5; DELETE FROM t WHERE a = 6",
        "U K(1,null) N(5,2); I N(1,9); U K(5,null) N(6,2); D K(6,null)",
    ),
    (
        "INSERT INTO child VALUES (7, 1); UPDATE t SET b = 8 WHERE a = 2; DELETE FROM t WHERE a = 1",
        "I N(7,1); U N(2,8); D K(1,null); D K(7,null)",
    ),
    (
        "BEGIN; INSERT INTO t VALUES (3, 3); SAVEPOINT s; DELETE FROM t; TRUNCATE t, child;
         SELECT pg_logical_emit_message(true, 'undone', 'x'); ROLLBACK TO s;
         INSERT INTO t VALUES (3, 4) ON CONFLICT (a) DO UPDATE SET b = excluded.b; COMMIT",
        "I N(3,3); U N(3,4)",
    ),
    ("DELETE FROM t WHERE a = 3; DELETE FROM t WHERE a = 2", "D K(3,null); D K(2,null)"),
    (
        "INSERT INTO t VALUES (1, 1); TRUNCATE t, child; INSERT INTO t VALUES (1, 2); DELETE FROM t;
         TRUNCATE child; TRUNCATE t, child; INSERT INTO t VALUES (1, 3)",
        "I N(1,1); T 2; I N(1,2); D K(1,null); T 1; T 2; I N(1,3)",
    ),
    (
        "UPDATE t SET b = 4; SELECT pg_logical_emit_message(true, 'outbox', '\\x00ff'::bytea); UPDATE t SET b = 5",
        "U N(1,4); M outbox \\x00\\xff; U N(1,5)",
    ),
    ("INSERT INTO unpublished VALUES (1); SELECT pg_logical_emit_message(true, '', 'alone', true)", "M  alone"),
    // A later partition has the columns of its parent. Its earlier rows and its own truncation stay out.
    (
        "CREATE TABLE part_2 (b int, a int PRIMARY KEY); INSERT INTO part_2 VALUES (0, 3); INSERT INTO parts VALUES (1, 7)",
        "I N(1,7)",
    ),
    (
        "ALTER TABLE parts ATTACH PARTITION part_2 DEFAULT; UPDATE parts SET a = 2 WHERE a = 1",
        "D K(1,null); I N(2,7)",
    ),
    ("TRUNCATE part_2; INSERT INTO part_2 VALUES (8, 4)", "I N(4,8)"),
    ("TRUNCATE parts", "T 1"),
    // A change counts if its table was a partition at that time.
    (
        "INSERT INTO parts VALUES (1, 1); ALTER TABLE parts DETACH PARTITION part_1; UPDATE part_1 SET b = 2",
        "I N(1,1)",
    ),
    (
        "UPDATE part_1 SET b = 3; ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1); UPDATE part_1 SET b = 4",
        "U N(1,4)",
    ),
    (
        "UPDATE part_1 SET b = 5; ALTER TABLE parts DETACH PARTITION part_1; UPDATE part_1 SET b = 6;
         ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1); UPDATE part_1 SET b = 7",
        "U N(1,5); U N(1,7)",
    ),
    (
        "BEGIN; UPDATE part_1 SET b = 8; SAVEPOINT s; ALTER TABLE parts DETACH PARTITION part_1;
         ROLLBACK TO s; UPDATE part_1 SET b = 9; COMMIT",
        "U N(1,8); U N(1,9)",
    ),
    (
        "ALTER TABLE parts DETACH PARTITION part_1; TRUNCATE part_1; INSERT INTO parts VALUES (2, 1)",
        "I N(2,1)",
    ),
    (
        "BEGIN; INSERT INTO part_1 VALUES (1, 1); SAVEPOINT s; ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1);
         UPDATE part_1 SET b = 2; ROLLBACK TO s; UPDATE part_1 SET b = 3; DELETE FROM parts; COMMIT",
        "D K(2,null)",
    ),
    (
        "ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1); UPDATE part_1 SET b = 4;
         ALTER TABLE parts DETACH PARTITION part_1; UPDATE part_1 SET b = 5",
        "U N(1,4)",
    ),
    (
        "TRUNCATE part_1; INSERT INTO part_1 VALUES (1, 1); ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1);
         UPDATE part_1 SET b = 2; TRUNCATE parts",
        "U N(1,2); T 1",
    ),
    (
        "INSERT INTO parts VALUES (1, 1), (2, 2); TRUNCATE parts; INSERT INTO parts VALUES (1, 3); DROP TABLE part_1",
        "I N(1,1); I N(2,2); T 1; I N(1,3)",
    ),
    (
        "CREATE TABLE middle PARTITION OF parts FOR VALUES IN (1) PARTITION BY LIST (a);
         CREATE TABLE leaf PARTITION OF middle DEFAULT; INSERT INTO parts VALUES (1, 4);
         ALTER TABLE parts DETACH PARTITION middle; DELETE FROM leaf; DROP TABLE middle",
        "I N(1,4)",
    ),
    // This ATTACH adds a primary key, and so rewrites the table.
    (
        "CREATE TABLE part_1 (a int NOT NULL, b int); INSERT INTO part_1 VALUES (1, 5);
         ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1); UPDATE part_1 SET b = 6",
        "U N(1,6)",
    ),
    (
        "ALTER PUBLICATION p SET (publish_via_partition_root = false); INSERT INTO parts VALUES (5, 9)",
        "I N(9,5)",
    ),
    (
        "UPDATE part_1 SET b = 7; TRUNCATE parts; INSERT INTO parts VALUES (1, 8), (5, 8);
         ALTER TABLE parts DETACH PARTITION part_1; TRUNCATE part_1",
        "U N(1,7); T 2; I N(1,8); I N(8,5)",
    ),
    (
        "TRUNCATE part_1; INSERT INTO part_1 VALUES (1, 1); ALTER TABLE parts ATTACH PARTITION part_1 FOR VALUES IN (1);
         UPDATE part_1 SET b = 2",
        "U N(1,2)",
    ),
    (
        "DELETE FROM part_2; DROP TABLE part_2; INSERT INTO t VALUES (9, 9)",
        "D K(null,5); I N(9,9)",
    ),
];

pub(super) async fn changes(consumer: &mut Consumer) -> Vec<String> {
    let mut messages = consumer.transaction().await;
    messages.retain(|message| !message.starts_with('R'));
    messages
}

/// PostgreSQL passes this too.
pub(super) async fn check_order(port: u16) {
    let (session, mut consumer) = (&mut connect(port).await, Consumer::connect(port).await);
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    for (sql, _) in STEPS {
        rows(session, sql).await;
    }
    let emit = "SELECT pg_logical_emit_message(false, 'now', 'kept', true)";
    rows(session, "BEGIN").await;
    let position = rows(session, emit).await.remove(0);
    rows(session, "ROLLBACK").await;

    consumer.start("p").await.unwrap();
    for (sql, expected) in STEPS {
        assert_eq!(changes(&mut consumer).await.join("; "), *expected, "{sql}");
    }
    assert_eq!(consumer.message().await, "bare M now kept");
    assert_eq!(position, format!("{:X}/{:X}", consumer.position >> 32, consumer.position as u32));
    consumer.stop().await;
}

#[tokio::test]
async fn a_stream_has_each_change_in_its_order() {
    let cluster = start(1, &[]).await;
    check_order(cluster.nodes[0].port).await;
}

#[tokio::test]
async fn a_feed_keeps_the_net_effect_and_a_late_publication_gets_it() {
    let cluster = start(1, &[]).await;
    let (session, other) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    rows(session, "CREATE TABLE t (a int PRIMARY KEY, b int UNIQUE); CREATE PUBLICATION p").await;
    rows(session, "INSERT INTO t VALUES (1, 1), (2, 2)").await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    rows(session, "BEGIN; UPDATE t SET b = -b; UPDATE t SET b = 3 + b").await;
    rows(other, "ALTER PUBLICATION p ADD TABLE t").await;
    let after = rows(other, "SELECT quorate.current_position()").await.remove(0);
    rows(session, "UPDATE t SET b = 7 WHERE a = 1; INSERT INTO t VALUES (3, 2)").await;
    rows(session, "DELETE FROM t WHERE a = 3; COMMIT").await;

    consumer.start("p").await.unwrap();
    let swap = "D K(1,null); D K(2,null); I N(1,2); I N(2,1)";
    let logged = "U N(1,7); I N(3,2); D K(3,null)";
    assert_eq!(changes(&mut consumer).await.join("; "), format!("{swap}; {logged}"));
    let feed = format!(
        "SELECT operation, new FROM quorate.feed('t', after => {after}, until => quorate.current_position())
         WHERE new IS NOT NULL"
    );
    assert_eq!(
        rows(other, &feed).await,
        [r#"update|{"a": 2, "b": 1}"#, r#"insert|{"a": 1, "b": 7}"#]
    );
}

#[tokio::test]
async fn messages_have_a_limit_and_stay_in_their_database() {
    let cluster = start(1, &[]).await;
    let (session, mut consumer) =
        (&mut cluster.connect(0).await, Consumer::connect(cluster.nodes[0].port).await);
    rows(session, "CREATE PUBLICATION p").await;
    rows(session, "CREATE DATABASE other").await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let emit = |content: &str| format!("SELECT pg_logical_emit_message(true, 'p', {content})");
    assert_eq!(code(session.query(&emit("repeat('x', 3000000)")).await), "54000");
    assert_eq!(rows(session, &format!("{} IS NULL", emit("NULL::text"))).await, ["t"]);
    let url = sql_tests::cluster::url(cluster.nodes[0].port);
    let elsewhere = format!("{}/other", url.rsplit_once('/').unwrap().0).parse().unwrap();
    let mut elsewhere = quorate_sql_client::Connection::open(&elsewhere).await.unwrap();
    rows(&mut elsewhere, &emit("'foreign'")).await;
    rows(session, &emit("'own'")).await;
    consumer.start("p").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["M p own"]);
}
