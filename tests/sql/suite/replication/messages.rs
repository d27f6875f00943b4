//! The messages of a stream.

use quorate_sql_client::{Connection, Target};
use sql_tests::cluster::{connect, rows, url};

use super::consumer::Consumer;
use crate::{code, start};

const SCHEMA: &str = "CREATE TYPE mood AS ENUM ('ok');
    CREATE TABLE t (a int PRIMARY KEY, b mood, g int GENERATED ALWAYS AS (-a) STORED);
    CREATE TABLE part (a int PRIMARY KEY, secret int, b int);
    CREATE TABLE other (a int);
    CREATE PUBLICATION p FOR TABLE t, part (a, b) WHERE (a > 10);
    CREATE PUBLICATION q FOR TABLE part (a, b) WHERE (a = 1) WITH (publish = 'insert')";

/// Each transaction with its messages.
const STEPS: &[(&str, &str)] = &[
    ("INSERT INTO t VALUES (1, 'ok')", "Y public.mood; R public.t d(*a,b); I N(1,ok)"),
    ("UPDATE t SET a = 2", "U K(1,null) N(2,ok)"),
    ("UPDATE t SET b = NULL", "U N(2,null)"),
    ("INSERT INTO other VALUES (1); INSERT INTO part VALUES (2, 0, 2)", ""),
    ("INSERT INTO part VALUES (1, 0, 1)", "R public.part d(*a,b); I N(1,1)"),
    ("DELETE FROM part WHERE a = 1", ""),
    ("UPDATE part SET a = 12", "I N(12,2)"),
    ("UPDATE part SET a = 3", "D K(12,null)"),
    ("ALTER TABLE t DROP g, DROP b, ADD c int DEFAULT 7, REPLICA IDENTITY FULL", ""),
    ("UPDATE t SET c = 8", "R public.t f(*a,*c); U O(2,7) N(2,8)"),
    ("DELETE FROM t", "D O(2,8)"),
    ("ALTER PUBLICATION q ADD TABLE other", ""),
    ("INSERT INTO other VALUES (2)", "R public.other d(a); I N(2)"),
];

/// PostgreSQL passes this too.
pub(super) async fn check_steps(port: u16) {
    let (session, mut consumer) = (&mut connect(port).await, Consumer::connect(port).await);
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    for (sql, _) in STEPS {
        rows(session, sql).await;
    }
    consumer.start("p, q").await.unwrap();
    for (sql, expected) in STEPS.iter().filter(|(_, expected)| !expected.is_empty()) {
        assert_eq!(consumer.transaction().await.join("; "), *expected, "{sql}");
    }
    rows(session, "TRUNCATE t, part, other; INSERT INTO t VALUES (5)").await;
    let mut messages = consumer.transaction().await;
    messages.retain(|it| !it.starts_with('R'));
    assert_eq!(messages, ["T 2", "I N(5,7)"]);
    consumer.stop().await;
}

#[tokio::test]
async fn each_commit_follows_the_publications_and_columns_of_its_time() {
    let cluster = start(1, &[]).await;
    check_steps(cluster.nodes[0].port).await;
}

#[tokio::test]
async fn a_restart_among_the_rows_repeats_the_transaction_with_the_same_positions() {
    let cluster = start(1, &[]).await;
    let (session, mut consumer) =
        (&mut cluster.connect(0).await, Consumer::connect(cluster.nodes[0].port).await);
    rows(session, "CREATE TABLE t (a int PRIMARY KEY, b text); CREATE PUBLICATION p FOR TABLE t")
        .await;
    rows(&mut consumer.connection, "CREATE_REPLICATION_SLOT s TEMPORARY LOGICAL pgoutput").await;
    // These rows need a file.
    rows(session, "INSERT INTO t SELECT a, repeat('x', 50000) FROM generate_series(1, 50) a").await;
    assert_eq!(code(consumer.start("misspelt").await), "42704");
    let mut positions = Vec::new();
    for count in [1, 20, 50] {
        consumer.start("p").await.unwrap();
        assert_eq!(
            [consumer.message().await, consumer.message().await],
            ["B", "R public.t d(*a,b)"]
        );
        let earlier = std::mem::take(&mut positions);
        for row in 1..=count {
            assert!(consumer.message().await == format!("I N({row},{})", "x".repeat(50_000)));
            positions.push(consumer.position);
        }
        assert!(positions.starts_with(&earlier) && positions.is_sorted_by(|a, b| a < b));
        consumer.stop().await;
    }
    consumer.position = u64::MAX;
    assert_eq!(code(consumer.start("p").await), "22023");
}

#[tokio::test]
async fn a_stream_has_the_encoding_of_its_connection() {
    let cluster = start(1, &[]).await;
    let port = cluster.nodes[0].port;
    let session = &mut connect(port).await;
    rows(session, "CREATE TABLE café (né text); CREATE PUBLICATION p FOR TABLE café").await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    // In LATIN1, these two characters have the bytes that the consumer reads as one.
    rows(session, "INSERT INTO café VALUES ('Ã©')").await;

    let mut target: Target = url(port).parse().unwrap();
    target.parameters.insert("replication".into(), "database".into());
    target.parameters.insert("client_encoding".into(), "latin1".into());
    let mut consumer = Consumer {
        connection: Connection::open(&target).await.unwrap(),
        position: 0,
        is_binary: false,
    };
    consumer.start("p").await.unwrap();
    assert_eq!(consumer.transaction().await, ["R public.café d(né)", "I N(é)"]);
}
