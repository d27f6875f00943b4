//! A stream leaves out a value that an update has kept, but only above 2 MiB.

use sql_tests::cluster::{connect, rows, url};
use testkit::process::run;

use super::consumer::Consumer;
use super::order::changes;
use crate::{code, start};

pub(super) const OMITTED_LENGTH: usize = 2_100_000;
/// PostgreSQL must not compress the values into their rows.
const SCHEMA: &str = "CREATE TABLE t (a int PRIMARY KEY, n int, body text STORAGE EXTERNAL);
    CREATE FUNCTION long(text) RETURNS text RETURN repeat($1, LENGTH);
    CREATE PUBLICATION p FOR TABLE t";
/// Each transaction with its messages. `x*` stands for a large value, and `x?` for a kept one.
const STEPS: &[(&str, &str)] = &[
    ("INSERT INTO t VALUES (1, 0, long('x'))", "I N(1,0,x*)"),
    ("UPDATE t SET n = 1", "U N(1,1,x?)"),
    ("UPDATE t SET a = 2", "U K(1,null,null) N(2,1,x?)"),
    (
        "UPDATE t SET body = long('y'); UPDATE t SET n = 2; UPDATE t SET body = long('z')",
        "U N(2,1,y*); U N(2,2,y?); U N(2,2,z*)",
    ),
    (
        "INSERT INTO t VALUES (3, 0, long('x')); DELETE FROM t WHERE a = 3",
        "I N(3,0,x*); D K(3,null,null)",
    ),
    ("ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET n = 3", "U O(2,2,z*) N(2,3,z?)"),
    (
        "UPDATE t SET n = 4; UPDATE t SET body = long('x'); DELETE FROM t",
        "U O(2,3,z*) N(2,4,z?); U O(2,4,z*) N(2,4,x*); D O(2,4,x*)",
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

pub(super) async fn check_large_values(port: u16, length: usize) {
    let (session, mut consumer) = (&mut connect(port).await, Consumer::connect(port).await);
    rows(session, &SCHEMA.replace("LENGTH", &length.to_string())).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    for (sql, _) in STEPS {
        rows(session, sql).await;
    }
    consumer.start("p").await.unwrap();
    for (sql, expected) in STEPS {
        let mut found = changes(&mut consumer).await.join("; ");
        let mut expected = (*expected).to_owned();
        for letter in ["x", "y", "z"] {
            let whole = format!("{letter}*");
            let kept = if length < OMITTED_LENGTH { whole.as_str() } else { "unchanged" };
            found = found.replace(&letter.repeat(length), &whole);
            expected = expected.replace(&format!("{letter}?"), kept);
        }
        assert_eq!(found, expected, "{sql}");
    }
    consumer.stop().await;
}

#[tokio::test]
async fn a_stream_repeats_unchanged_values_up_to_2_mib() {
    let cluster = start(1, &[]).await;
    check_large_values(cluster.nodes[0].port, 40_000).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_stream_marks_unchanged_large_values() {
    let cluster = start(1, &[]).await;
    check_large_values(cluster.nodes[0].port, OMITTED_LENGTH).await;
}

/// Each value fits into the node's memory, but a feed or a slot cannot hold the whole row several times.
#[tokio::test]
async fn a_wide_row_blocks_neither_a_feed_with_placeholders_nor_a_slot() {
    const LENGTH: usize = 4_050_000;
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let schema = "CREATE TABLE t (id int PRIMARY KEY, n int, a text, b text, c text);
        ALTER TABLE t REPLICA IDENTITY FULL; CREATE PUBLICATION p FOR TABLE t; INSERT INTO t VALUES (1, 0)";
    rows(session, schema).await;
    let position = rows(session, "SELECT quorate.current_position()").await.remove(0);
    for column in ["a", "b", "c"] {
        rows(session, &format!("UPDATE t SET {column} = repeat('{column}', {LENGTH})")).await;
    }
    let whole = format!("SELECT * FROM quorate.feed('t', {position}, quorate.current_position())");
    assert_eq!(code(session.query(&whole).await), "54000");
    let (url, after) = (url(cluster.nodes[0].port), format!("--after={position}"));
    let words = ["feed", "t", "--url", &url, &after, "--until=now", "--placeholders"];
    let ended = run(cluster.command(&words[..6])).await;
    assert!(ended.status == Some(1) && !ended.stdout.contains("omitted"), "{}", ended.stderr);
    let ended = run(cluster.command(&words)).await;
    assert!(ended.status == Some(0) && ended.stdout.contains("omitted"), "{}", ended.stderr);
    let whole = whole.replace("())", "(), placeholders => true)");
    assert_eq!(rows(session, &whole).await.iter().filter(|row| row.len() > LENGTH).count(), 3);
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let position = rows(session, "SELECT quorate.current_position()").await.remove(0);
    rows(session, "UPDATE t SET n = 1").await;
    rows(session, "INSERT INTO t VALUES (2, 0)").await;

    let feed = |filter| {
        format!(
            "SELECT operation, new->'n', length(new->>'a'), new->'c', old->'a' FROM quorate.feed('t', \
             {position}, quorate.current_position(), {filter}, placeholders => true) \
             WHERE table_name IS NOT NULL"
        )
    };
    let omitted = format!(r#"{{"quorate.omitted_bytes": {}}}"#, LENGTH + 5);
    let update = format!("update|1|{LENGTH}|{omitted}|{omitted}");
    assert_eq!(rows(session, &feed("NULL")).await, [&update, "insert|0||null|"]);
    assert_eq!(rows(session, &feed("$$c LIKE 'cc%'$$")).await, [update]);

    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    let mut found = changes(&mut consumer).await.join("; ");
    for letter in ["a", "b", "c"] {
        found = found.replace(&letter.repeat(LENGTH), letter);
    }
    assert_eq!(found, "U O(1,0,a,b,c) N(1,1,unchanged,unchanged,unchanged)");
    assert_eq!(changes(&mut consumer).await, ["I N(2,0,null,null,null)"]);
}

#[tokio::test]
async fn a_value_that_grows_as_json_gets_a_placeholder() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let long = "x".repeat(63);
    let schema = format!(
        "CREATE TYPE label AS ENUM ('{long}'); CREATE TYPE field AS ({long} int);
         CREATE TABLE t (id int PRIMARY KEY, j json, labels label[], fields field[], b jsonb)"
    );
    rows(session, &schema).await;
    let position = rows(session, "SELECT quorate.current_position()").await.remove(0);
    let values = [
        ("j", "('[' || repeat('1e131071,', 400) || '1]')::json"),
        ("labels", "array_fill(enum_first(NULL::label), '{100000}')"),
        ("fields", "array_fill(ROW(NULL)::field, '{60000}')"),
        // These fit.
        ("j", "to_json(repeat('1e131071,', 400))"),
        ("b", "('[' || repeat('1,', 500000) || '1]')::jsonb"),
    ];
    for (id, (column, value)) in values.iter().enumerate() {
        rows(session, &format!("INSERT INTO t (id, {column}) VALUES ({id}, {value})")).await;
    }
    let feed = format!(
        "SELECT new::text LIKE '%omitted%' FROM quorate.feed('t', {position}, \
         quorate.current_position(), placeholders => true) WHERE table_name IS NOT NULL"
    );
    assert_eq!(rows(session, &feed).await, ["t", "t", "t", "f", "f"]);
}

/// An element takes a few bytes in the row, and its label 63.
#[tokio::test]
async fn a_value_that_grows_as_text_does_not_block_a_slot() {
    const ELEMENTS: usize = 300_000;
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let label = "x".repeat(63);
    let schema = format!(
        "CREATE TYPE label AS ENUM ('{label}'); CREATE PUBLICATION p FOR ALL TABLES;
         CREATE TABLE t (id int PRIMARY KEY, labels label[], few int[])"
    );
    rows(session, &schema).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let labels = format!("array_fill(enum_first(NULL::label), '{{{ELEMENTS}}}')");
    rows(session, &format!("INSERT INTO t VALUES (1, {labels}, '{{1,NULL}}')")).await;

    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    let found = changes(&mut consumer).await.join("; ");
    let found = found.replace(&vec![label; ELEMENTS].join(","), "labels");
    assert_eq!(found, "Y public._label; I N(1,{labels},{1,NULL})");

    (consumer.position, consumer.is_binary) = (0, true);
    consumer.stop().await;
    consumer.start("p").await.unwrap();
    let length = 20 + ELEMENTS * (4 + 63);
    assert_eq!(changes(&mut consumer).await[1], format!("I N(4 bytes,{length} bytes,32 bytes)"));
}
