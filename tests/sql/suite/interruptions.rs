//! Cancelling, timeouts, and clients and nodes that go away.

use sql_tests::cluster::{Cluster, rows};
use testkit::process::until;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::{begin, code, send, start};

const ENDLESS: &str = "SELECT count(*) FROM generate_series(1, 1e15::bigint)";
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)";
const MANY: &str = "CREATE TABLE many AS SELECT generate_series(1, 2000) id";
const UPDATE: &str = "UPDATE t SET n = n + 1 WHERE id = 1";

async fn with_table(nodes: usize) -> Cluster {
    let cluster = start(nodes, &[]).await;
    rows(&mut cluster.connect(0).await, TABLE).await;
    cluster
}

#[tokio::test]
async fn an_interrupted_statement_changes_nothing_and_stalls_no_other() {
    let cluster = with_table(1).await;
    let (holder, session) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(holder, &format!("BEGIN; {UPDATE}; INSERT INTO t VALUES (2, 0)")).await;
    // The INSERT waits within its commit.
    let waiting = [UPDATE, "INSERT INTO t VALUES (2, 9)", "DROP TABLE t"];
    for sql in waiting.into_iter().chain([ENDLESS, "SELECT pg_sleep(1000)"]) {
        begin(&cluster, session, sql).await;
        rows(holder, "SELECT 1").await;
        session.canceller().unwrap().cancel().await.unwrap();
        assert_eq!(code(session.answer().await), "57014", "{sql}");
    }
    for (setting, expected) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
        let session = &mut cluster.connect(0).await;
        rows(session, &format!("SET {setting} = 50")).await;
        for sql in waiting {
            assert_eq!(code(session.query(sql).await), expected, "{sql}");
        }
    }
    rows(holder, "ROLLBACK").await;
    // A late request must not end the next statement.
    session.canceller().unwrap().cancel().await.unwrap();
    assert_eq!(rows(session, "TABLE t").await, ["1|0"]);
}

#[tokio::test]
async fn a_session_that_ends_frees_its_locks() {
    let cluster = with_table(1).await;
    let other = &mut cluster.connect(0).await;
    for (setting, expected) in
        [("idle_in_transaction_session_timeout", "25P03"), ("transaction_timeout", "25P04")]
    {
        let session = &mut cluster.connect(0).await;
        rows(session, &format!("BEGIN; {UPDATE}; SET {setting} = 50")).await;
        assert_eq!(code(session.answer().await), expected);
        rows(other, UPDATE).await;
    }
    let mut vanishing = cluster.connect(0).await;
    rows(&mut vanishing, &format!("BEGIN; {UPDATE}")).await;
    begin(&cluster, &mut vanishing, ENDLESS).await;
    drop(vanishing);
    assert_eq!(rows(other, &format!("{UPDATE} RETURNING n")).await, ["3"]);
    rows(other, "SET idle_session_timeout = 50").await;
    assert_eq!(code(other.answer().await), "57P05");
}

#[tokio::test]
async fn a_stopping_node_lets_a_transaction_commit() {
    let mut cluster = with_table(3).await;
    let (idle, busy) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    let endless = &mut cluster.connect(0).await;
    rows(busy, &format!("BEGIN; {UPDATE}")).await;
    rows(endless, "SELECT pg_advisory_lock(1)").await;
    begin(&cluster, endless, "SELECT pg_sleep(1000)").await;
    cluster.nodes[0].running().terminate();
    assert_eq!(code(idle.answer().await), "57P01");
    rows(busy, "COMMIT").await;
    assert_eq!([code(busy.answer().await), code(endless.answer().await)], ["57P01"; 2]);
    assert_eq!(cluster.nodes[0].running().ended().await, Some(0));
    let after = "SELECT n, pg_try_advisory_lock(1) FROM t";
    assert_eq!(rows(&mut cluster.connect(1).await, after).await, ["1|t"]);
}

#[tokio::test]
async fn schema_and_rows_outlast_all_nodes() {
    let mut cluster = with_table(3).await;
    cluster.nodes[2].kill();
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE UNIQUE INDEX ON t (n); CREATE VIEW v AS SELECT n + 7 FROM t").await;
    cluster.nodes[1].kill();
    let error = session.query("TABLE v").await.unwrap_err().to_string();
    assert!(error.contains("cannot reach nodes 2, 3"), "{error}");
    cluster.nodes[0].kill();
    (0..3).for_each(|index| cluster.start_node(index));
    cluster.until_ready().await;
    let session = &mut cluster.connect(2).await;
    assert_eq!(code(session.query("INSERT INTO t VALUES (2, 0)").await), "23505");
    assert_eq!(rows(session, "TABLE v").await, ["7"]);
    crate::check::find_nothing(&cluster, 0).await;
}

#[tokio::test]
async fn another_node_finds_the_blocker_and_ends_it() {
    let cluster = start(3, &[]).await;
    let (mut waiter, mut holder) = (cluster.connect(0).await, cluster.connect(1).await);
    let operator = &mut cluster.connect(2).await;
    rows(
        &mut holder,
        "CREATE TABLE t AS SELECT 1; CREATE TEMP TABLE own AS SELECT 1 FROM pg_advisory_lock(1)",
    )
    .await;
    rows(&mut holder, "BEGIN; DELETE FROM t").await;
    for (action, outcome) in [
        ("pg_cancel_backend(pid)", "57014"),
        ("pg_terminate_backend((pg_blocking_pids(pid))[1])", "ok"),
    ] {
        let sql = format!("SELECT {action} FROM pg_stat_activity WHERE wait_event = 'tuple'");
        let signalled = until("the signal", async || rows(operator, &sql).await == ["t"]);
        assert_eq!(code(tokio::join!(waiter.query("DELETE FROM t"), signalled).0), outcome);
    }
    assert_ne!(code(holder.query("SELECT").await), "ok");
    let cleaned = "SELECT pg_try_advisory_lock(1), count(*) FROM pg_class WHERE relname = 'own'";
    until("the cleanup", async || rows(operator, cleaned).await == ["t|0"]).await;
}

/// Each would compute for minutes without a single yield.
fn costly_statements() -> Vec<String> {
    let sum = |term: &str| vec![term; 900].join(" + ");
    let on_row = sum("sign(factorial(30000 + id))");
    vec![
        format!("SELECT {on_row} FROM t WHERE id = 1"),
        format!("SELECT {}", sum("sign(factorial(30000))")),
        format!(
            "SELECT count(*) FROM many WHERE {} > 0",
            vec!["id * 1e9000 / 7e4000"; 60].join("+")
        ),
        format!("CREATE INDEX ON t (({on_row}))"),
        format!("CREATE INDEX CONCURRENTLY ON t (({on_row}))"),
        format!("ALTER TABLE t ADD g numeric GENERATED ALWAYS AS ({on_row}) STORED"),
        format!("ALTER TABLE t ADD CHECK ({on_row} > 0)"),
        format!("SELECT jsonb_path_query('1e30000', '{}')", vec!["$ * $ / $"; 60].join("+")),
        "SELECT array_fill(1e100000 + id, '{1000}')::text FROM t".into(),
    ]
}

#[tokio::test]
async fn a_timeout_ends_a_statement_that_never_yields() {
    let cluster = with_table(1).await;
    let session = &mut cluster.connect(0).await;
    rows(session, &format!("{MANY}; SET statement_timeout = 200")).await;
    for sql in costly_statements() {
        assert_eq!(code(session.query(&sql).await), "57014", "{sql:.40}");
    }
    // No plan has kept the error as the value of a constant, and no change has remained.
    rows(session, "RESET statement_timeout").await;
    rows(session, &format!("PREPARE p AS SELECT sign(factorial(3000)), * FROM t; {UPDATE}")).await;
    assert_eq!(rows(session, "EXECUTE p").await, ["1|1|1"]);
}

#[tokio::test]
async fn a_timeout_or_a_cancel_ends_an_endless_routine() {
    const SPIN: &str = "CREATE FUNCTION spin(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS
        'BEGIN WHILE n > 0 LOOP END LOOP; RETURN n; EXCEPTION WHEN OTHERS THEN RETURN 0; END';
        CREATE INDEX ON t (spin(n))";
    let cluster = with_table(1).await;
    let (watcher, session) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(session, SPIN).await;
    for sql in [
        "DO 'BEGIN LOOP END LOOP; END'",
        "DO 'BEGIN LOOP BEGIN PERFORM spin(1); EXCEPTION WHEN OTHERS THEN END; END LOOP; END'",
        "INSERT INTO t VALUES (2, 1)",
        "CREATE INDEX ON t (spin(id))",
    ] {
        send(session, sql).await;
        let running = format!("SELECT state FROM pg_stat_activity WHERE query = $${sql}$$");
        until("the statement", async || rows(watcher, &running).await == ["active"]).await;
        session.canceller().unwrap().cancel().await.unwrap();
        assert_eq!(code(session.answer().await), "57014", "{sql}");

        rows(session, "SET statement_timeout = 200").await;
        assert_eq!(code(session.query(sql).await), "57014", "{sql}");
        rows(session, "RESET statement_timeout").await;
    }
    // This would hang if the second index had remained.
    rows(session, "INSERT INTO t VALUES (2, 0)").await;
}

#[tokio::test]
async fn statements_that_never_yield_stop_no_login_read_or_cancel() {
    let cluster = start(3, &["--client-threads=1"]).await;
    rows(&mut cluster.connect(0).await, &format!("{TABLE}; {MANY}")).await;
    // Two of the nodes send the filter of the third statement to a remote range.
    let (statements, mut sessions) = (costly_statements(), Vec::new());
    for (node, statement) in [(0, 0), (0, 2), (1, 1), (1, 2), (2, 2)] {
        let session = sessions.push_mut(cluster.connect(node).await);
        send(session, &statements[statement]).await;
    }
    let running =
        "SELECT count(*) FROM pg_stat_activity WHERE length(query) > 500 AND state = 'active'";
    for node in 0..3 {
        let session = &mut cluster.connect(node).await;
        until("the statements", async || rows(session, running).await == ["5"]).await;
        assert_eq!(rows(session, &format!("{UPDATE} RETURNING n")).await, [(node + 1).to_string()]);
    }
    for session in &mut sessions {
        session.canceller().unwrap().cancel().await.unwrap();
        assert_eq!(code(session.answer().await), "57014");
    }
}

#[tokio::test]
async fn a_filter_that_is_too_costly_for_a_range_gives_the_same_rows() {
    let cluster = start(3, &[]).await;
    let table = "CREATE TABLE t AS SELECT repeat('x', 1000000 + n) s FROM generate_series(1, 3) n";
    rows(&mut cluster.connect(0).await, table).await;
    for (node, terms) in (0..3).flat_map(|node| [1, 10, 100].map(|terms| (node, terms))) {
        let sum = vec!["length(s)"; terms].join(" + ");
        let query = format!("SELECT count(*) FROM t WHERE {sum} > {}", terms * 1_000_001);
        assert_eq!(rows(&mut cluster.connect(node).await, &query).await, ["2"]);
    }
}

#[tokio::test]
async fn a_client_that_never_pauses_passes_its_slot_on() {
    let cluster = start(1, &["--client-threads=1"]).await;
    let mut socket = TcpStream::connect(("127.0.0.1", cluster.nodes[0].port)).await.unwrap();
    socket.write_all(b"\0\0\0\x17\0\x03\0\0user\0postgres\0\0").await.unwrap();
    // Flush has no answer, so the node never waits for this client.
    let flushes = b"H\0\0\0\x04".repeat(1 << 16);
    let flood = tokio::spawn(async move { while socket.write_all(&flushes).await.is_ok() {} });
    let long = "SELECT count(*) FROM generate_series(1, 100000)";
    for _ in 0..3 {
        assert_eq!(rows(&mut cluster.connect(0).await, long).await, ["100000"]);
    }
    assert!(!flood.is_finished());
    flood.abort();
}
