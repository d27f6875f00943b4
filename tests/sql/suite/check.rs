//! `quorate sql check`.

use sql_tests::cluster::{Cluster, rows, url};
use testkit::process::{Ended, run};

use crate::start;

async fn check(cluster: &Cluster, node: usize, arguments: &[&str]) -> Ended {
    let url = url(cluster.nodes[node].port);
    run(cluster.nodes[node].program.command(&[&["check", "--url", &url], arguments].concat())).await
}

/// Ends a test with faults. The node must run this build.
pub(crate) async fn find_nothing(cluster: &Cluster, node: usize) {
    let ended = check(cluster, node, &["--quiet"]).await;
    assert_eq!(ended.status, Some(0), "{}{}", ended.stdout, ended.stderr);
}

#[tokio::test]
async fn the_command_checks_all_databases_and_names_rows_and_remedies() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    let schema = r#"CREATE TABLE parent (id int PRIMARY KEY) PARTITION BY HASH (id);
        CREATE TABLE part PARTITION OF parent FOR VALUES WITH (MODULUS 1, REMAINDER 0);
        CREATE TABLE "A child" (id int PRIMARY KEY, parent int CONSTRAINT link REFERENCES parent);
        CREATE VIEW seen AS TABLE parent"#;
    rows(session, schema).await;
    rows(session, "CREATE DATABASE other TEMPLATE template0").await;
    rows(session, "CREATE USER app PASSWORD 'app'").await;
    let healthy = check(&cluster, 0, &[]).await;
    assert_eq!(healthy.stdout, "checked 2 tables, and found 0 problems\n");
    assert!(healthy.stderr.contains("[2/2] table public.part in database postgres"));

    rows(session, r#"SET session_replication_role = replica; INSERT INTO "A child" VALUES (7, 1)"#)
        .await;
    let damaged = check(&cluster, 0, &["--quiet"]).await;
    let expected = "table public.\"A child\" in database postgres: missing parent in link
    WHERE id = '7': Key (parent)=(1) is not present in table \"parent\".
    Remedy: Insert the parent, or change or delete the row.\n";
    assert_eq!((damaged.status, &*damaged.stdout), (Some(3), expected));

    for (arguments, code, text) in [
        (&["parent", "part"][..], 0, "checked 1 table, and found 0 problems"),
        (&["\"A child\""], 3, "found 1 problem. Apply the remedies"),
        (&["--database", "other"], 0, "checked 0 tables"),
        (&["--database", "missing"], 1, "does not exist"),
        (&["--database", ""], 2, "a value is required"),
        (&["missing"], 1, "does not exist"),
        (&["a b"], 1, "cannot find the table a b: "),
        (&["seen"], 1, "seen is not a permanent table"),
    ] {
        let ended = check(&cluster, 0, arguments).await;
        let output = ended.stdout + &ended.stderr;
        assert!(ended.status == Some(code) && output.contains(text), "{arguments:?}: {output}");
    }

    // A table that was not checked must not pass for a healthy one.
    rows(session, "ALTER DATABASE other ALLOW_CONNECTIONS false").await;
    let closed = check(&cluster, 0, &[]).await;
    assert!(closed.status == Some(1) && closed.stderr.contains("cannot check database other"));
    rows(session, "DROP DATABASE other").await;
    let url = url(cluster.nodes[0].port).replace("postgres@", "app:app@");
    let refused = run(cluster.command(&["check", "--url", &url])).await;
    assert_eq!(refused.status, Some(1));
    assert!(refused.stderr.contains("2 further checks could not run"), "{}", refused.stderr);
}

#[tokio::test]
async fn the_command_counts_the_rows_whose_partition_it_cannot_check() {
    let cluster = start(1, &[]).await;
    let schema = "CREATE TABLE other (); CREATE FUNCTION shard(int) RETURNS int IMMUTABLE \
            LANGUAGE plpgsql AS 'BEGIN PERFORM FROM other; RETURN $1; END'; \
        CREATE TABLE t (a int) PARTITION BY LIST (shard(a)); \
        CREATE TABLE part PARTITION OF t FOR VALUES IN (1, 2); INSERT INTO t VALUES (1), (2)";
    rows(&mut cluster.connect(0).await, schema).await;
    let Ended { status, stderr: said, .. } = check(&cluster, 0, &["--quiet"]).await;
    assert_eq!(status, Some(1), "{said}");
    assert!(said.contains("1 further check could not run"), "{said}");
    assert!(said.contains(r#"table "part": did not check the partition of 2 of its"#), "{said}");
}
