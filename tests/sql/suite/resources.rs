//! Caches, limits and memory.

use std::collections::BTreeSet;
use std::process::Command;

use quorate_sql_client::{Backend, Connection};
use sql_tests::cluster::{Cluster, eventually, rows, url};

use crate::{begin, code, program, start};

#[tokio::test]
async fn sessions_share_a_plan_until_the_schema_changes() {
    let cluster = start(3, &[]).await;
    let (remote, plans) =
        (&mut cluster.connect(1).await, || cluster.nodes[0].metric("plans_total"));
    rows(remote, "CREATE TABLE t AS SELECT 1").await;
    for _ in 0..10 {
        assert_eq!(rows(&mut cluster.connect(0).await, "TABLE t").await, ["1"]);
    }
    assert!(plans().await < 5);
    let session = &mut cluster.connect(0).await;
    rows(remote, "DROP TABLE t; CREATE TABLE t AS SELECT 'a' a, 'b' b").await;
    assert_eq!(rows(session, "TABLE t").await, ["a|b"]);
}

#[tokio::test]
async fn an_endless_result_streams() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    begin(&cluster, session, "SELECT repeat('x', 1000) FROM generate_series(1, 1e15::bigint)")
        .await;
    session.receive().await.unwrap();
    assert!(matches!(session.receive().await.unwrap(), Backend::DataRow(_)));
    session.canceller().unwrap().cancel().await.unwrap();
    assert_eq!(code(session.answer().await), "57014");
}

#[tokio::test]
async fn a_large_sort_uses_files() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let sort = "SET work_mem = '1GB'; SELECT n FROM generate_series(1, 20000) n \
        ORDER BY (20000 - n) || repeat('x', 10000) OFFSET 19999";
    assert_eq!(rows(&mut cluster.connect(0).await, sort).await, ["19991"]);
    assert!(cluster.nodes[0].metric("temporary_files_total").await > 0);
    assert_eq!(cluster.nodes[0].metric("work_bytes").await, 0);
}

#[tokio::test]
async fn a_session_survives_its_limits() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let long = |bytes| format!("SELECT length('{}')", "x".repeat(bytes));
    let many = |statement: &str| {
        String::from_iter((0..1001).map(|n| statement.replace('#', &n.to_string())))
    };
    for (sql, expected) in [
        (long(6 << 20), "54000"),
        (format!("SELECT 1 IN (0{})", ",0".repeat(100_000)), "54001"),
        (format!("SELECT {}1{}", "(".repeat(50_000), ")".repeat(50_000)), "54001"),
        (many("DECLARE c# CURSOR FOR SELECT;"), "54000"),
        (many(&format!("SET my.s# = '{}';", "x".repeat(200))), "54000"),
        (many(&format!("PREPARE p# AS {};", long(200))), "53200"),
    ] {
        assert_eq!(code(session.query(&sql).await), expected, "{}", &sql[..30]);
    }
    // Together these exceed the room for large messages, so each must return its share.
    for _ in 0..3 {
        assert_eq!(rows(session, &long(4 << 20)).await, ["4194304"]);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn statements_on_several_threads_lose_no_update() {
    let mut cluster = start(3, &["--client-threads=4"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT generate_series(0, 2) id, 0 n").await;
    let add = async |client: usize| {
        let session = &mut cluster.connect(client % 3).await;
        for round in 0..15 {
            rows(session, &format!("UPDATE t SET n = n + 1 WHERE id = {}", round % 3)).await;
        }
    };
    futures_util::future::join_all((0..12).map(&add)).await;
    assert_eq!(rows(session, "SELECT n FROM t").await, ["60"; 3]);
    if cfg!(target_os = "linux") {
        let threads = std::fs::read_dir(format!("/proc/{}/task", cluster.nodes[0].running().id()));
        let names = threads.unwrap().flat_map(|it| std::fs::read(it?.path().join("comm")));
        assert!(names.filter(|name| name == b"tasks\n").count() >= 4);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn clients_cannot_use_up_the_files_of_the_storage() {
    let mut cluster = Cluster::prepare(program(), 1, &[]);
    let (start, mut limited) = (cluster.nodes[0].command(), Command::new("sh"));
    limited.args(["-c", r#"ulimit -n 128 && exec "$@" --disk-reserve=0"#, "sh"]);
    cluster.nodes[0].spawn(limited.arg(start.get_program()).args(start.get_args()));
    cluster.until_ready().await;
    let (writer, reader) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(writer, "CREATE TABLE t (a int)").await;

    rows(reader, "SET work_mem = '64kB'; BEGIN").await;
    let mut outcomes = BTreeSet::new();
    for cursor in 0..128 {
        let sort = "SELECT repeat('x', 100) || n FROM generate_series(1, 1500) n ORDER BY 1";
        let sql = format!("SAVEPOINT s; DECLARE c{cursor} CURSOR FOR {sort}; FETCH c{cursor}");
        let result = reader.query(&sql).await;
        if result.is_err() {
            rows(reader, "ROLLBACK TO s").await;
        }
        outcomes.insert(code(result));
    }
    assert_eq!(Vec::from_iter(outcomes), ["53000", "ok"]);

    let mut sessions = Vec::new();
    let refusal = loop {
        match Connection::open(&url(cluster.nodes[0].port).parse().unwrap()).await {
            Ok(session) => sessions.push(session),
            refused => break code(refused),
        }
    };
    assert_eq!(refusal, "53300");
    let flushes = || cluster.nodes[0].metric("flushes_total");
    let before = flushes().await;
    rows(writer, "INSERT INTO t VALUES (1)").await;
    eventually("a flush", async || flushes().await > before).await;
}
