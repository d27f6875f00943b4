//! Snapshots that sessions share, and stale reads without a quorum.

use quorate_sql_client::Connection;
use sql_tests::cluster::{eventually, rows};

use crate::code;

#[tokio::test]
async fn other_nodes_import_a_snapshot_and_the_last_node_still_reads() {
    let mut cluster = crate::start(3, &[]).await;
    let (a, b) = (&mut cluster.connect(0).await, &mut cluster.connect(1).await);
    rows(a, "CREATE TABLE t (n int); INSERT INTO t VALUES (1)").await;
    rows(a, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t").await;
    rows(b, "UPDATE t SET n = 2").await;
    let name = rows(a, "SELECT pg_export_snapshot()").await.remove(0);
    let import = format!("SET TRANSACTION SNAPSHOT '{name}'");
    let level = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";
    assert_eq!(rows(b, &format!("{level}; {import}; TABLE t")).await, ["1"]);
    for (sql, expected) in [
        (format!("{level}; {import}; DELETE FROM t"), "40001"),
        (format!("{level}; TABLE t; {import}"), "25001"),
        (format!("{import}; TABLE t"), "0A000"),
        (format!("{level}; SET TRANSACTION SNAPSHOT 'x'"), "22023"),
    ] {
        assert_eq!(code(b.query(&sql).await), expected, "{sql}");
    }

    let mut target = cluster.nodes[2].target();
    target.parameters.insert("options".into(), "-c quorate.max_staleness=1h".into());
    let stale = &mut Connection::open(&target).await.unwrap();
    // A second new value shows that the replica closes timestamps by itself.
    for n in ["3", "4"] {
        rows(b, &format!("UPDATE t SET n = {n}")).await;
        eventually("the new row", async || rows(stale, "TABLE t").await == [n]).await;
    }
    (cluster.nodes[0].process, cluster.nodes[1].process) = (None, None);
    let stale = &mut Connection::open(&target).await.unwrap();
    assert_eq!(rows(stale, "SELECT n >= 3 FROM t").await, ["t"]);
    // Sleep (timer): even the newest data must be older than the bound of 1 ms.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    assert_eq!(code(stale.query("SET quorate.max_staleness = 1; TABLE t").await), "58000");
}

/// The workers of pg_dump never read the catalog themselves.
#[tokio::test]
async fn an_imported_snapshot_does_not_take_a_new_table_for_the_old_one() {
    let cluster = crate::start(1, &[]).await;
    let (mut leader, mut worker) = tokio::join!(cluster.connect(0), cluster.connect(0));
    rows(&mut leader, "CREATE TABLE u AS SELECT 1 id").await;
    rows(&mut leader, "BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    let name = rows(&mut leader, "SELECT pg_export_snapshot()").await.remove(0);
    rows(&mut worker, "ALTER TABLE u RENAME TO former; CREATE TABLE u AS TABLE former").await;
    rows(&mut worker, "BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    rows(&mut worker, &format!("SET TRANSACTION SNAPSHOT '{name}'")).await;
    assert_eq!(rows(&mut worker, "TABLE former").await, ["1"]);
    assert_eq!(code(worker.query("TABLE u").await), "40001");
}
