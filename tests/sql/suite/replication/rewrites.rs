//! A rewrite removes no row from a subscriber, which can have rows and columns of its own.

use sql_tests::cluster::rows;

use super::consumer::Consumer;
use super::order::changes;
use crate::{code, start};

const SCHEMA: &str = "CREATE TABLE keyed (a int PRIMARY KEY); CREATE TABLE bare (a int);
    CREATE TABLE unused (a int); CREATE TABLE later (a int);
    CREATE TABLE parts (a int PRIMARY KEY, b int) PARTITION BY LIST (a);
    CREATE TABLE part PARTITION OF parts DEFAULT;
    INSERT INTO keyed VALUES (1); INSERT INTO bare VALUES (2); INSERT INTO later VALUES (3);
    INSERT INTO parts VALUES (4, 5);
    CREATE TABLE parent (a int UNIQUE); CREATE TABLE child (a int PRIMARY KEY REFERENCES parent (a));
    INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1);
    CREATE TABLE other (a int PRIMARY KEY); CREATE PUBLICATION q FOR TABLE other;
    CREATE TABLE doubles (a int); INSERT INTO doubles VALUES (8), (8);
    CREATE PUBLICATION p FOR TABLE keyed, bare, unused, parts, parent, child, doubles
        WITH (publish_via_partition_root)";

/// Each transaction with its messages, or with the code of its refusal.
const STEPS: &[(&str, Result<&str, &str>)] = &[
    // Values with the same text need no message, and so no identity.
    ("ALTER TABLE keyed ALTER a TYPE numeric", Ok("")),
    ("ALTER TABLE bare ALTER a TYPE text; ALTER TABLE bare ADD PRIMARY KEY (a)", Ok("")),
    ("ALTER TABLE bare DROP CONSTRAINT bare_pkey", Ok("")),
    ("ALTER TABLE unused ADD PRIMARY KEY (a); INSERT INTO unused VALUES (7)", Ok("I N(7)")),
    ("ALTER TABLE later ALTER a TYPE text; ALTER PUBLICATION p ADD TABLE later", Ok("")),
    // New values arrive as updates.
    ("ALTER TABLE parts ALTER b TYPE int USING b + 1", Ok("U N(4,6)")),
    ("ALTER TABLE keyed ADD b serial, ALTER a TYPE int", Ok("U N(1,1)")),
    ("ALTER TABLE keyed ADD c serial UNIQUE", Ok("U N(1,1,1)")),
    // A subscriber could not apply these.
    ("ALTER TABLE keyed ALTER a TYPE numeric USING a + 1", Err("0A000")),
    ("ALTER TABLE keyed ALTER c TYPE int USING c + 1", Err("0A000")),
    ("ALTER TABLE bare ADD b serial PRIMARY KEY", Err("0A000")),
    ("ALTER TABLE bare ADD b serial", Err("55000")),
    ("ALTER TABLE bare REPLICA IDENTITY FULL; ALTER TABLE bare ADD b serial", Err("55000")),
    ("ALTER TABLE keyed DROP c", Ok("")),
    // All other changes keep their places.
    (
        "INSERT INTO keyed VALUES (2, 2); DELETE FROM keyed WHERE a = 2; UPDATE keyed SET a = 3;
         ALTER TABLE keyed ALTER b TYPE text USING b || 'x'; UPDATE keyed SET a = 4;
         ALTER TABLE keyed ALTER a TYPE int8; INSERT INTO keyed VALUES (5, 'y')",
        Ok("I N(2,2); D K(2,null); U K(1,null) N(3,1); U N(3,1x); U K(3,null) N(4,1x); I N(5,y)"),
    ),
    (
        "UPDATE parts SET b = 7; ALTER TABLE parts ALTER b TYPE text USING -b;
         ALTER TABLE parts REPLICA IDENTITY NOTHING",
        Ok("U N(4,7); U N(4,-7)"),
    ),
    (
        "BEGIN; DELETE FROM keyed WHERE a = 5; SAVEPOINT s; ALTER TABLE keyed ALTER b TYPE int USING 0;
         ROLLBACK TO s; COMMIT",
        Ok("D K(5,null)"),
    ),
    (
        "ALTER TABLE doubles REPLICA IDENTITY FULL; DELETE FROM doubles;
         ALTER TABLE doubles ADD PRIMARY KEY (a); INSERT INTO doubles VALUES (8)",
        Ok("D O(8); D O(8); I N(8)"),
    ),
    // So do truncations.
    (
        "INSERT INTO later VALUES (1); ALTER TABLE keyed ALTER a TYPE int; TRUNCATE later",
        Ok("I N(1); T 1"),
    ),
    (
        "INSERT INTO keyed VALUES (6, '6'); TRUNCATE keyed; INSERT INTO keyed VALUES (7, '1');
         ALTER TABLE keyed ALTER b TYPE int USING 2; TRUNCATE keyed",
        Ok("I N(6,6); T 1; I N(7,1); U N(7,2); T 1"),
    ),
    ("TRUNCATE parts; ALTER TABLE parts ALTER b TYPE int USING 1", Ok("T 1")),
    // A table can join or return to the publication after its truncation.
    ("CREATE TABLE joining (a int); INSERT INTO later VALUES (2)", Ok("I N(2)")),
    (
        "INSERT INTO later VALUES (5); TRUNCATE later, joining; INSERT INTO later VALUES (3);
         ALTER PUBLICATION p ADD TABLE joining",
        Ok("I N(5); T 1; I N(3)"),
    ),
    (
        "ALTER PUBLICATION p DROP TABLE later; TRUNCATE later; INSERT INTO later VALUES (4);
         ALTER PUBLICATION p ADD TABLE later; INSERT INTO later VALUES (6)",
        Ok("I N(6)"),
    ),
    // A subscriber can truncate a parent only together with its child.
    ("ALTER TABLE other ALTER a TYPE text; TRUNCATE parent, child", Ok("T 2")),
    ("INSERT INTO parent VALUES (2); INSERT INTO child VALUES (2)", Ok("I N(2); I N(2)")),
    ("TRUNCATE parent, child; ALTER TABLE child ADD b serial", Ok("T 2")),
    ("INSERT INTO parent VALUES (3); INSERT INTO child VALUES (3, 3)", Ok("I N(3); I N(3,3)")),
    (
        "ALTER TABLE child DROP CONSTRAINT child_a_fkey; TRUNCATE parent;
         ALTER TABLE child ALTER a TYPE text",
        Ok("T 1"),
    ),
    ("ALTER TABLE child ALTER b TYPE int USING 4; DROP TABLE child", Ok("U N(3,4)")),
    // The table can be new, and be rewritten several times.
    (
        "CREATE TABLE fresh (a int PRIMARY KEY, b numeric); ALTER PUBLICATION p ADD TABLE fresh;
         INSERT INTO fresh VALUES (1, 1); ALTER TABLE fresh ALTER b TYPE numeric USING b + 1;
         INSERT INTO fresh VALUES (2, 5); ALTER TABLE fresh ALTER a TYPE int8;
         DELETE FROM fresh WHERE a = 2; ALTER TABLE fresh ALTER b TYPE numeric USING b + 1",
        Ok("I N(1,1); U N(1,2); I N(2,5); D K(2,null); U N(1,3)"),
    ),
    // A value can be equal, and still have another text.
    ("ALTER TABLE fresh ALTER b TYPE numeric(5, 1)", Ok("U N(1,3.0)")),
    (
        "CREATE TYPE pair AS (x int); ALTER TABLE fresh ALTER b TYPE pair USING ROW(4)",
        Ok("Y public.pair; U N(1,(4))"),
    ),
    ("ALTER TYPE pair ADD ATTRIBUTE y int", Ok("U N(1,(4,))")),
    ("ALTER TYPE pair DROP ATTRIBUTE y", Ok("U N(1,(4))")),
    // The identity can be a key for just this statement.
    ("ALTER TABLE fresh DROP b, REPLICA IDENTITY FULL", Ok("")),
    (
        "ALTER TABLE fresh REPLICA IDENTITY DEFAULT; ALTER TABLE fresh ADD c serial;
         ALTER TABLE fresh REPLICA IDENTITY FULL",
        Ok("U N(1,1)"),
    ),
    // A row could enter or leave a filter.
    ("ALTER TABLE unused ADD b int GENERATED ALWAYS AS (a) STORED", Ok("")),
    ("ALTER PUBLICATION q ADD TABLE unused WHERE (b > 0)", Ok("")),
    ("ALTER TABLE unused ALTER b SET EXPRESSION AS (-a)", Err("0A000")),
    // A publication without updates gets no new values, and one with only updates gets them.
    ("ALTER PUBLICATION p SET (publish = 'insert'); ALTER TABLE bare ADD b serial", Ok("")),
    ("ALTER PUBLICATION p SET (publish = 'update'); ALTER TABLE doubles ADD b serial", Err("55000")),
    ("ALTER TABLE doubles REPLICA IDENTITY DEFAULT; ALTER PUBLICATION p SET (publish = 'update')", Ok("")),
    ("ALTER TABLE doubles ADD b serial", Ok("U N(8,1)")),
];

#[tokio::test]
async fn a_rewrite_arrives_as_updates_or_is_refused() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    for &(sql, expected) in STEPS {
        match expected {
            Ok(messages) => {
                rows(session, sql).await;
                if !messages.is_empty() {
                    assert_eq!(changes(&mut consumer).await.join("; "), messages, "{sql}");
                }
            }
            Err(refusal) => assert_eq!(code(session.query(sql).await), refusal, "{sql}"),
        }
    }
}

#[tokio::test]
async fn a_rewrite_sends_many_rows_and_large_values() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    let schema = "CREATE TABLE t AS SELECT a, 'x' AS b FROM generate_series(1, 5000) a;
        UPDATE t SET b = repeat('x', 3000000) WHERE a = 1;
        ALTER TABLE t ADD PRIMARY KEY (a); CREATE PUBLICATION p FOR TABLE t";
    rows(session, schema).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    rows(session, "ALTER TABLE t ALTER b TYPE text USING b || 'y'").await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    let messages = changes(&mut consumer).await;
    let expected = Vec::from_iter((2..=5000).map(|a| format!("U N({a},xy)")));
    assert!(messages[1..] == expected);
    assert!(messages[0].starts_with("U N(1,") && !messages[0].contains("unchanged"));
}

#[tokio::test]
async fn a_published_table_is_not_rewritten_below_format_level_4() {
    let cluster = start(1, &["--hold-format-level=3"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 1 AS a; CREATE PUBLICATION p FOR TABLE t").await;
    let rewrite = "ALTER TABLE t ADD PRIMARY KEY (a)";
    assert_eq!(code(session.query(rewrite).await), "55000");
    rows(session, "DROP PUBLICATION p").await;
    // A slot would lose this insert.
    let publish = "CREATE PUBLICATION p FOR TABLE t";
    let sql =
        format!("{publish}; INSERT INTO t VALUES (2); DROP PUBLICATION p; {rewrite}; {publish}");
    assert_eq!(code(session.query(&sql).await), "55000");
    rows(session, rewrite).await;
}

/// Release 0.5.0 commits a rewrite as a new storage without an entry, and with the rows as inserts.
/// Below level 4, a truncation leaves the same if another table is rewritten and then published.
#[tokio::test]
async fn a_new_storage_without_an_entry_ends_the_stream_if_it_may_be_a_rewrite() {
    let cluster = start(1, &["--hold-format-level=3"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    let steps = [
        ("TRUNCATE keyed; INSERT INTO keyed VALUES (2)", Err("keyed")),
        ("TRUNCATE parts; INSERT INTO parts VALUES (4, 6)", Err("part")),
        ("TRUNCATE bare; INSERT INTO bare VALUES (3)", Err("bare")),
        // No row has lived on in these.
        ("TRUNCATE keyed", Ok("D K(2)")),
        ("TRUNCATE keyed; INSERT INTO keyed VALUES (3)", Ok("I N(3)")),
        ("TRUNCATE parts", Ok("D K(4,null)")),
        // A subscriber could not apply the deletes of a table without an identity.
        ("TRUNCATE bare", Ok("T 1")),
        // Nor could it truncate a parent without its child.
        ("TRUNCATE parent, child", Ok("T 2")),
    ];
    for (number, (sql, expected)) in steps.into_iter().enumerate() {
        let new = format!("new{number}");
        rows(session, &format!("CREATE TABLE {new} (a int); INSERT INTO {new} VALUES (1)")).await;
        let hide =
            format!("ALTER TABLE {new} ADD PRIMARY KEY (a); ALTER PUBLICATION q ADD TABLE {new}");
        rows(session, &format!("{hide}; {sql}")).await;
        match expected {
            Ok(messages) => assert_eq!(changes(&mut consumer).await.join("; "), messages, "{sql}"),
            Err(table) => {
                let error = consumer.connection.answer().await.expect_err(sql);
                assert_eq!(error.sqlstate(), Some("55000"), "{sql}");
                let error = error.to_string();
                let (_, rest) =
                    error.split_once(&format!("\"{table}\" at position ")).expect(&error);
                let position = rest.split_whitespace().next().unwrap();
                rows(session, &format!("SELECT pg_replication_slot_advance('s', '{position}')"))
                    .await;
                consumer.start("p").await.unwrap();
            }
        }
    }
    // A truncation with an entry needs no guess.
    rows(session, "TRUNCATE keyed; INSERT INTO keyed VALUES (4)").await;
    assert_eq!(changes(&mut consumer).await, ["T 1", "I N(4)"]);
}
