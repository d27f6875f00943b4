//! Each change follows the publications at its moment in the transaction, and not those at the commit.

use sql_tests::cluster::{connect, rows};

use super::consumer::Consumer;
use super::order::changes;
use crate::start;

/// Each case begins with these objects. Its stream has the publications `p` and `q`.
const SCHEMA: &str = "CREATE SCHEMA s; CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t VALUES (1, 1), (2, 2);
    CREATE TABLE u (a int PRIMARY KEY); CREATE TABLE parts (a int PRIMARY KEY, b int) PARTITION BY LIST (a);
    CREATE TABLE part PARTITION OF parts FOR VALUES IN (7, 8); CREATE PUBLICATION p; CREATE PUBLICATION q";
const CLEAN: &str = "SELECT pg_drop_replication_slot('s'); DROP PUBLICATION IF EXISTS p, q, other;
    DROP SCHEMA s, public CASCADE; CREATE SCHEMA public";
const PUBLISH_T: &str = "ALTER PUBLICATION p ADD TABLE t";
const PUBLISH_S: &str = "ALTER PUBLICATION p ADD TABLES IN SCHEMA s";
const PUBLISH_PARTS: &str =
    "ALTER PUBLICATION p SET (publish_via_partition_root); ALTER PUBLICATION p ADD TABLE parts";

struct Case {
    /// Commits before the slot exists.
    setup: &'static str,
    transaction: &'static str,
    /// Apart from the descriptions of tables.
    messages: &'static str,
}

const CASES: &[Case] = &[
    // A table joins.
    Case { setup: "", transaction: "TRUNCATE t; ALTER PUBLICATION p ADD TABLE t", messages: "" },
    Case {
        setup: "",
        transaction: "DELETE FROM t WHERE a = 1; UPDATE t SET b = 0; INSERT INTO t VALUES (3, 3);
            ALTER PUBLICATION p ADD TABLE t; UPDATE t SET b = 4 WHERE a = 3; DELETE FROM t WHERE a = 2",
        messages: "U N(3,4); D K(2,null)",
    },
    Case {
        setup: "",
        transaction: "TRUNCATE t; INSERT INTO t VALUES (3, 3); ALTER PUBLICATION p SET TABLE t;
            INSERT INTO t VALUES (4, 4); TRUNCATE t; INSERT INTO t VALUES (5, 5)",
        messages: "I N(4,4); T 1; I N(5,5)",
    },
    // The rows of a new table, as from a migration or a dump. So many are loaded in bulk.
    Case {
        setup: "",
        transaction: "CREATE TABLE new (a int PRIMARY KEY); INSERT INTO new SELECT generate_series(1, 20000);
            ALTER PUBLICATION p ADD TABLE new; DELETE FROM new WHERE a = 9; INSERT INTO new VALUES (0)",
        messages: "D K(9); I N(0)",
    },
    Case {
        setup: "",
        transaction: "TRUNCATE t; ALTER PUBLICATION p ADD TABLES IN SCHEMA public; INSERT INTO t VALUES (3, 3)",
        messages: "I N(3,3)",
    },
    Case {
        setup: PUBLISH_S,
        transaction: "TRUNCATE t; INSERT INTO t VALUES (3, 3); ALTER TABLE t SET SCHEMA s; UPDATE s.t SET b = 4;
            ALTER TABLE s.t SET SCHEMA public; DELETE FROM t",
        messages: "U N(3,4)",
    },
    Case {
        setup: "ALTER TABLE t SET UNLOGGED; ALTER PUBLICATION p ADD TABLES IN SCHEMA public",
        transaction: "TRUNCATE t; INSERT INTO t VALUES (3, 3); ALTER TABLE t SET LOGGED; UPDATE t SET b = 4",
        messages: "U N(3,4)",
    },
    Case {
        setup: "ALTER PUBLICATION p SET (publish_via_partition_root)",
        transaction: "TRUNCATE parts; INSERT INTO parts VALUES (7, 7); ALTER PUBLICATION p ADD TABLE parts;
            INSERT INTO parts VALUES (8, 8)",
        messages: "I N(8,8)",
    },
    Case {
        setup: PUBLISH_PARTS,
        transaction: "DELETE FROM t WHERE a = 1; ALTER TABLE parts ATTACH PARTITION t DEFAULT; UPDATE t SET b = 3;
            ALTER TABLE parts DETACH PARTITION t; TRUNCATE t",
        messages: "U N(2,3)",
    },
    // A table leaves, and returns.
    Case {
        setup: PUBLISH_T,
        transaction: "ALTER PUBLICATION p DROP TABLE t; TRUNCATE t; INSERT INTO t VALUES (3, 3);
            ALTER PUBLICATION p ADD TABLE t",
        messages: "",
    },
    Case {
        setup: PUBLISH_T,
        transaction: "UPDATE t SET b = 3 WHERE a = 1; ALTER PUBLICATION p DROP TABLE t; DELETE FROM t WHERE a = 2;
            ALTER PUBLICATION p ADD TABLE t; UPDATE t SET b = 4",
        messages: "U N(1,3); U N(1,4)",
    },
    Case {
        setup: "DROP PUBLICATION p; CREATE PUBLICATION p FOR ALL TABLES",
        transaction: "INSERT INTO t VALUES (3, 3); DROP PUBLICATION p; TRUNCATE t, u;
            CREATE PUBLICATION p FOR ALL TABLES; INSERT INTO t VALUES (4, 4)",
        messages: "I N(3,3); I N(4,4)",
    },
    Case {
        setup: "",
        transaction: "BEGIN; TRUNCATE t; SAVEPOINT s; ALTER PUBLICATION p ADD TABLE t; INSERT INTO t VALUES (3, 3);
            ROLLBACK TO s; INSERT INTO t VALUES (4, 4); ALTER PUBLICATION p ADD TABLE t;
            INSERT INTO t VALUES (5, 5); COMMIT",
        messages: "I N(5,5)",
    },
    // A published table joins another publication.
    Case {
        setup: "CREATE PUBLICATION other FOR TABLE t",
        transaction: "TRUNCATE t; INSERT INTO t VALUES (3, 3); ALTER PUBLICATION p ADD TABLE t; UPDATE t SET b = 4",
        messages: "U N(3,4)",
    },
    Case {
        setup: PUBLISH_T,
        transaction: "DELETE FROM t WHERE a = 1; TRUNCATE t; INSERT INTO t VALUES (3, 3);
            CREATE PUBLICATION other FOR TABLE t; UPDATE t SET b = 4",
        messages: "D K(1,null); T 1; I N(3,3); U N(3,4)",
    },
    Case {
        setup: "ALTER PUBLICATION p ADD TABLE t WHERE (a = 1)",
        transaction: "UPDATE t SET b = 3; ALTER PUBLICATION q ADD TABLE t; DELETE FROM t WHERE a = 2",
        messages: "U N(1,3); D K(2,null)",
    },
    Case {
        setup: "ALTER PUBLICATION p ADD TABLE u; CREATE PUBLICATION other FOR TABLE t",
        transaction: "TRUNCATE t; INSERT INTO u VALUES (1); ALTER PUBLICATION p RENAME TO former;
            ALTER PUBLICATION other RENAME TO p; ALTER PUBLICATION former RENAME TO other;
            INSERT INTO t VALUES (3, 3); INSERT INTO u VALUES (2)",
        messages: "I N(1); I N(3,3)",
    },
    // An unrelated publication does not hide the transaction's new objects from a change.
    Case {
        setup: "CREATE TABLE registry (r regclass); ALTER PUBLICATION p ADD TABLE registry",
        transaction: "CREATE TABLE s.x (); INSERT INTO registry VALUES ('s.x'::regclass);
            CREATE PUBLICATION other FOR TABLE s.x",
        messages: "I N(s.x)",
    },
    // A subscriber has other OIDs, so objects travel by their whole names.
    Case {
        setup: "CREATE TABLE registry (r regrole, t regtype, f regprocedure); CREATE TYPE s.e AS ENUM ();
            CREATE FUNCTION s.f(int) RETURNS int RETURN 1; ALTER PUBLICATION p ADD TABLE registry",
        transaction: "INSERT INTO registry VALUES ('postgres', 's.e[]', 's.f(int)')",
        messages: "I N(postgres,s.e[],s.f(integer))",
    },
    // A table gets other columns, or another replica identity.
    Case {
        setup: PUBLISH_T,
        transaction: "INSERT INTO t VALUES (3, 3); ALTER TABLE t DROP b; INSERT INTO t VALUES (4);
            ALTER TABLE t ADD c int DEFAULT 7; INSERT INTO t VALUES (5)",
        messages: "I N(3,3); I N(4); I N(5,7)",
    },
    Case {
        setup: PUBLISH_T,
        transaction: "INSERT INTO t VALUES (3, 3); UPDATE t SET b = 9 WHERE a = 1; ALTER TABLE t DROP b;
            DELETE FROM t WHERE a = 3; UPDATE t SET a = 4 WHERE a = 1; UPDATE t SET a = 5 WHERE a = 4",
        messages: "I N(3,3); U N(1,9); D K(3); U K(1) N(4); U K(4) N(5)",
    },
    Case {
        setup: "ALTER TABLE u ADD g int GENERATED ALWAYS AS (-a) STORED; ALTER PUBLICATION p ADD TABLE u",
        transaction: "INSERT INTO u VALUES (1); ALTER TABLE u ALTER g DROP EXPRESSION;
            INSERT INTO u VALUES (2, 2)",
        messages: "I N(1); I N(2,2)",
    },
    Case {
        setup: PUBLISH_T,
        transaction: "DELETE FROM t WHERE a = 1; ALTER TABLE t REPLICA IDENTITY FULL; DELETE FROM t;
            ALTER TABLE t REPLICA IDENTITY NOTHING",
        messages: "D K(1,null); D O(2,2)",
    },
    Case {
        setup: PUBLISH_PARTS,
        transaction: "INSERT INTO parts VALUES (7, 1); ALTER TABLE parts DROP b; INSERT INTO parts VALUES (8)",
        messages: "I N(7,1); I N(8)",
    },
    Case {
        setup: "CREATE TYPE mood AS ENUM ('calm'); ALTER TABLE u ADD m mood[]; ALTER PUBLICATION p ADD TABLE u",
        transaction: "INSERT INTO u VALUES (1, '{calm}'); ALTER TYPE mood RENAME VALUE 'calm' TO 'wild';
            UPDATE u SET a = 2",
        messages: "Y public._mood; I N(1,{calm}); U K(1,null) N(2,{wild})",
    },
    // A table stays, on other terms.
    Case {
        setup: "ALTER PUBLICATION p ADD TABLE t WHERE (a = 1)",
        transaction: "UPDATE t SET b = 3; ALTER PUBLICATION p SET TABLE t WHERE (a = 2); DELETE FROM t",
        messages: "U N(1,3); D K(2,null)",
    },
    Case {
        setup: "ALTER PUBLICATION p ADD TABLE t (a)",
        transaction: "INSERT INTO t VALUES (3, 3); ALTER PUBLICATION p SET TABLE t; INSERT INTO t VALUES (4, 4)",
        messages: "I N(3); I N(4,4)",
    },
    Case {
        setup: "ALTER PUBLICATION p ADD TABLE t; ALTER PUBLICATION p SET (publish = 'insert')",
        transaction: "DELETE FROM t; TRUNCATE t; INSERT INTO t VALUES (3, 3);
            ALTER PUBLICATION p SET (publish = 'delete, truncate'); INSERT INTO t VALUES (4, 4);
            DELETE FROM t WHERE a = 3",
        messages: "I N(3,3); D K(3,null)",
    },
    Case {
        setup: PUBLISH_T,
        transaction: "ALTER PUBLICATION p SET (publish = 'insert'); TRUNCATE t;
            ALTER PUBLICATION p SET (publish = 'insert, update, delete, truncate')",
        messages: "",
    },
    Case {
        setup: "ALTER TABLE u ADD g int GENERATED ALWAYS AS (-a) STORED; ALTER PUBLICATION p ADD TABLE u",
        transaction: "INSERT INTO u VALUES (1); ALTER PUBLICATION p SET (publish_generated_columns = stored);
            INSERT INTO u VALUES (2)",
        messages: "I N(1); I N(2,-2)",
    },
    Case {
        setup: PUBLISH_PARTS,
        transaction: "TRUNCATE part; ALTER PUBLICATION p SET (publish_via_partition_root = false);
            INSERT INTO parts VALUES (7, 7)",
        messages: "I N(7,7)",
    },
    // One TRUNCATE stays one message, since its tables may reference each other.
    Case {
        setup: PUBLISH_T,
        transaction: "ALTER PUBLICATION p ADD TABLE u; TRUNCATE t, u, part; ALTER PUBLICATION p SET TABLE u, part",
        messages: "T 2",
    },
];

/// PostgreSQL passes this too.
pub(super) async fn check_moments(port: u16) {
    let (session, mut consumer) = (&mut connect(port).await, Consumer::connect(port).await);
    let mut failures = Vec::new();
    for Case { setup, transaction, messages } in CASES {
        rows(session, &format!("{SCHEMA}; {setup}")).await;
        rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
        rows(session, transaction).await;
        rows(session, "SELECT pg_logical_emit_message(true, 'the', 'end', true)").await;
        consumer.start("p,q").await.unwrap();
        let mut found = Vec::new();
        while found.pop_if(|last| last == "M the end").is_none() {
            found.extend(changes(&mut consumer).await);
        }
        if found.join("; ") != *messages {
            found.truncate(10);
            failures.push(format!("{transaction}\nsent {found:?}, and not {messages:?}"));
        }
        consumer.stop().await;
        consumer = Consumer::connect(port).await;
        rows(session, CLEAN).await;
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[tokio::test]
async fn each_change_has_the_names_of_its_moment() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE SCHEMA s; CREATE TABLE s.t (a int); CREATE PUBLICATION p FOR ALL TABLES")
        .await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let transaction = "INSERT INTO s.t VALUES (1); ALTER TABLE s.t RENAME a TO b;
        INSERT INTO s.t VALUES (2); ALTER TABLE s.t RENAME TO u;
        INSERT INTO s.u VALUES (3); ALTER SCHEMA s RENAME TO r; INSERT INTO r.u VALUES (4)";
    rows(session, transaction).await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    assert_eq!(
        consumer.transaction().await.join("; "),
        "R s.t d(a); I N(1); R s.t d(b); I N(2); R s.u d(b); I N(3); R r.u d(b); I N(4)"
    );
}

#[tokio::test]
async fn each_change_follows_the_publications_of_its_moment() {
    let cluster = start(1, &[]).await;
    check_moments(cluster.nodes[0].port).await;
}

#[tokio::test]
async fn that_needs_no_format_level_4() {
    let cluster = start(1, &["--hold-format-level=3"]).await;
    check_moments(cluster.nodes[0].port).await;
}

#[tokio::test]
async fn the_first_publication_omits_an_earlier_rewrite_and_keeps_a_later_truncation() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 1 AS a; CREATE TABLE u AS TABLE t").await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let transaction = "ALTER TABLE t ADD PRIMARY KEY (a); CREATE PUBLICATION p FOR ALL TABLES;
        INSERT INTO t VALUES (2); TRUNCATE u";
    rows(session, transaction).await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["I N(2)", "T 1"]);
}

#[tokio::test]
async fn a_later_regrouping_does_not_turn_that_rewrite_into_a_truncation() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 1 AS a; CREATE TABLE u AS TABLE t").await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let transaction = "ALTER TABLE t ADD PRIMARY KEY (a); CREATE PUBLICATION p FOR ALL TABLES;
        TRUNCATE u; CREATE PUBLICATION tmp; DROP PUBLICATION tmp";
    rows(session, transaction).await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["T 1"]);
}

/// A large transaction no longer has its first rows in its buffer.
#[tokio::test]
async fn flushed_rows_keep_a_column_that_is_dropped_before_their_next_change() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE PUBLICATION p FOR ALL TABLES").await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let transaction = "CREATE TABLE t (a int PRIMARY KEY, b int, filler text);
        INSERT INTO t SELECT n, -n, repeat('x', 4000) FROM generate_series(1, 3000) n;
        ALTER TABLE t DROP b; DELETE FROM t WHERE a = 1";
    rows(session, transaction).await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    let messages = changes(&mut consumer).await;
    assert!(messages[0].starts_with("I N(1,-1,x"));
    assert_eq!(messages[3000], "D K(1,null)");
}

/// The last truncation is only in the regrouping of its dropped table.
async fn truncations_with_restarts(port: u16) -> Vec<String> {
    let (session, mut consumer) = (&mut connect(port).await, Consumer::connect(port).await);
    rows(session, &format!("{SCHEMA}; ALTER PUBLICATION p ADD TABLE t, u")).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let transaction = "BEGIN; TRUNCATE t, u RESTART IDENTITY;
        SAVEPOINT s; TRUNCATE t RESTART IDENTITY; ROLLBACK TO s; TRUNCATE t;
        TRUNCATE u RESTART IDENTITY; DROP TABLE u; COMMIT";
    rows(session, transaction).await;
    consumer.start("p").await.unwrap();
    changes(&mut consumer).await
}

#[tokio::test]
async fn a_truncation_carries_restart_identity() {
    let cluster = start(1, &[]).await;
    let messages = truncations_with_restarts(cluster.nodes[0].port).await;
    assert_eq!(messages, ["T 2 flags 2", "T 1", "T 1 flags 2"]);
}

#[tokio::test]
async fn restart_identity_needs_format_level_4() {
    let cluster = start(1, &["--hold-format-level=3"]).await;
    assert_eq!(truncations_with_restarts(cluster.nodes[0].port).await, ["T 2", "T 1", "T 1"]);
}

/// A subscriber may have copied the table in between, with the rows that the truncation removes.
#[tokio::test]
async fn the_publication_of_another_transaction_gets_all_changes() {
    let cluster = start(1, &[]).await;
    let (session, other) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    rows(
        session,
        "BEGIN; TRUNCATE t; INSERT INTO t VALUES (3, 3); ALTER PUBLICATION q ADD TABLE t",
    )
    .await;
    rows(other, "ALTER PUBLICATION p ADD TABLES IN SCHEMA public").await;
    rows(session, "COMMIT").await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["T 1", "I N(3,3)"]);
}

/// The rewrite has no entry, and its regrouping is rolled back. It must not pass for a truncation.
#[tokio::test]
async fn a_publication_that_is_rolled_back_excuses_no_rewrite() {
    let cluster = start(1, &[]).await;
    let (writer, other) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    let tables = "CREATE TABLE t (a int); CREATE TABLE u (a int PRIMARY KEY); \
        INSERT INTO u VALUES (1)";
    rows(writer, tables).await;
    rows(writer, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let transaction = "BEGIN; ALTER TABLE t ADD PRIMARY KEY (a);
        SAVEPOINT s; CREATE PUBLICATION undone FOR ALL TABLES; ROLLBACK TO s; TRUNCATE u";
    rows(writer, transaction).await;
    rows(other, "CREATE PUBLICATION p FOR ALL TABLES").await;
    rows(writer, "COMMIT").await;
    let mut consumer = Consumer::connect(cluster.nodes[0].port).await;
    consumer.start("p").await.unwrap();
    assert_eq!(changes(&mut consumer).await, ["D K(1)"]);
}
