//! A stream leaves out a large value that an update has kept.

use sql_tests::cluster::{connect, rows};

use super::consumer::Consumer;
use super::order::changes;
use crate::start;

const LENGTH: usize = 70_000;
/// PostgreSQL must not compress the values into their rows.
const SCHEMA: &str = "CREATE TABLE t (a int PRIMARY KEY, n int, body text STORAGE EXTERNAL);
    CREATE FUNCTION long(text) RETURNS text RETURN repeat($1, 70000);
    CREATE PUBLICATION p FOR TABLE t";
/// Each transaction with its messages. `x*` stands for a large value.
const STEPS: &[(&str, &str)] = &[
    ("INSERT INTO t VALUES (1, 0, long('x'))", "I N(1,0,x*)"),
    ("UPDATE t SET n = 1", "U N(1,1,unchanged)"),
    ("UPDATE t SET a = 2", "U K(1,null,null) N(2,1,unchanged)"),
    (
        "UPDATE t SET body = long('y'); UPDATE t SET n = 2; UPDATE t SET body = long('z')",
        "U N(2,1,y*); U N(2,2,unchanged); U N(2,2,z*)",
    ),
    (
        "INSERT INTO t VALUES (3, 0, long('x')); DELETE FROM t WHERE a = 3",
        "I N(3,0,x*); D K(3,null,null)",
    ),
    ("ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET n = 3", "U O(2,2,z*) N(2,3,unchanged)"),
    (
        "UPDATE t SET n = 4; UPDATE t SET body = long('x'); DELETE FROM t",
        "U O(2,3,z*) N(2,4,unchanged); U O(2,4,z*) N(2,4,x*); D O(2,4,x*)",
    ),
    (
        "INSERT INTO t VALUES (1, 0, long('x')); TRUNCATE t; INSERT INTO t VALUES (1, 0, long('y'))",
        "I N(1,0,x*); T 1; I N(1,0,y*)",
    ),
    (
        "ALTER PUBLICATION p SET TABLE t WHERE (n > 0 AND body <> ''); UPDATE t SET n = 1",
        "I N(1,1,y*)",
    ),
];

pub(super) async fn check_large_values(port: u16) {
    let (session, mut consumer) = (&mut connect(port).await, Consumer::connect(port).await);
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    for (sql, _) in STEPS {
        rows(session, sql).await;
    }
    consumer.start("p").await.unwrap();
    for (sql, expected) in STEPS {
        let mut found = changes(&mut consumer).await.join("; ");
        for letter in ["x", "y", "z"] {
            found = found.replace(&letter.repeat(LENGTH), &format!("{letter}*"));
        }
        assert_eq!(found, *expected, "{sql}");
    }
    consumer.stop().await;
}

#[tokio::test]
async fn a_stream_marks_unchanged_large_values() {
    let cluster = start(1, &[]).await;
    check_large_values(cluster.nodes[0].port).await;
}
