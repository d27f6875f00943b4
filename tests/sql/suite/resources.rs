//! Caches, limits and memory.

use std::collections::BTreeSet;
use std::process::Command;

use quorate_sql_client::messages::extendedquery::{Bind, Execute, Parse, Sync};
use quorate_sql_client::{Backend, Connection, Frontend};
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
    ] {
        assert_eq!(code(session.query(&sql).await), expected, "{}", &sql[..30]);
    }
    let mut codes = Vec::new();
    while codes.last().is_none_or(|last| last == "ok") {
        let statement = format!("PREPARE p{} AS {}", codes.len(), long(60_000));
        codes.push(code(session.query(&statement).await));
    }
    assert!(codes.len() > 100 && codes.ends_with(&["53200".into()]), "{codes:?}");
    rows(session, "DEALLOCATE ALL").await;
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

#[tokio::test]
async fn idle_cursors_leave_memory_for_other_sessions() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let reader = &mut cluster.connect(0).await;
    rows(reader, "CREATE TABLE t AS SELECT repeat('x', 2000) s FROM generate_series(1, 600)").await;
    let mut hoarders = Vec::new();
    for _ in 0..6 {
        let session = hoarders.push_mut(cluster.connect(0).await);
        rows(session, "BEGIN").await;
        // Each takes ever smaller parts, until it gets nothing more.
        let mut cursors = (0..).map(|number| format!("c{number}"));
        for bytes in [4_000_000, 200_000] {
            let refusal = loop {
                let (name, value) =
                    (cursors.next().unwrap(), format!("repeat(left(s, 1), {bytes})"));
                let open =
                    format!("DECLARE {name} CURSOR FOR SELECT {value} FROM t LIMIT 2; MOVE {name}");
                if let refused @ Err(_) = session.query(&format!("SAVEPOINT s; {open}")).await {
                    break code(refused);
                }
            };
            assert_eq!(refusal, "53200");
            rows(session, "ROLLBACK TO s").await;
        }
    }
    assert_eq!(rows(reader, "SELECT s FROM t ORDER BY s").await.len(), 600);
    assert_eq!(rows(reader, "SELECT length(repeat(s, 1000)) FROM t LIMIT 1").await, ["2000000"]);
    drop(hoarders);
    eventually("free memory", async || cluster.nodes[0].metric("work_bytes").await == 0).await;
}

#[tokio::test]
async fn prepared_statements_keep_only_their_texts() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 1 a").await;
    // Each plan has a constant of 1 MB.
    for number in 0..40 {
        let query = format!("SELECT {number} + $1, * FROM t WHERE a::text < repeat('x', 1000000)");
        rows(session, &format!("PREPARE p{number} AS {query}")).await;
    }
    assert!(cluster.nodes[0].metric("work_bytes").await < 1 << 20);
    for number in [0, 39, 39, 39] {
        let expected = format!("{}|1", number + 2);
        assert_eq!(rows(session, &format!("EXECUTE p{number} (2)")).await, [expected]);
    }
    // The client still relies on the columns that it was told at first.
    rows(session, "ALTER TABLE t ADD b int").await;
    assert_eq!(code(session.query("EXECUTE p39 (2)").await), "0A000");
    rows(session, "DEALLOCATE p39; DEALLOCATE ALL").await;
    assert_eq!(cluster.nodes[0].metric("work_bytes").await, 0);
}

#[tokio::test]
async fn large_statements_that_wait_delay_only_large_ones_and_can_be_ended() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let (holder, other) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(holder, "CREATE TABLE locked (s text); CREATE TABLE other (s text)").await;
    rows(holder, "BEGIN; LOCK locked").await;
    let insert = |table, bytes| format!("INSERT INTO {table} VALUES ('{}')", "x".repeat(bytes));
    let mut waiters = Vec::new();
    for _ in 0..6 {
        let waiter = waiters.push_mut(cluster.connect(0).await);
        begin(&cluster, waiter, &insert("locked", 1_000_000)).await;
    }
    rows(other, "SET statement_timeout = '3s'").await;
    rows(other, &insert("other", 70_000)).await;
    rows(other, "SET statement_timeout = 50").await;
    assert_eq!(code(other.query(&insert("other", 5_000_000)).await), "57014");
    rows(holder, "COMMIT").await;
    for waiter in &mut waiters {
        assert_eq!(code(waiter.answer().await), "ok");
    }
}

#[tokio::test]
async fn a_computation_beyond_the_memory_fails_alone() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 'ab' s FROM generate_series(1, 60)").await;
    for sql in [
        "SELECT length(repeat('x', 60000000))",
        "SELECT length(repeat(s, 30000000)) FROM t",
        // No estimate covers the tree into which the text is parsed.
        "SELECT jsonb_typeof(('{' || repeat('\"\":0,', 490000) || '\"\":0}')::jsonb)",
    ] {
        assert_eq!(code(session.query(sql).await), "53200", "{sql}");
    }
    // One page of these rows would take 60 MB.
    rows(session, "ALTER TABLE t ADD g text GENERATED ALWAYS AS (repeat(s, 500000)) STORED").await;
    assert_eq!(cluster.nodes[0].metric("work_bytes").await, 0);
}

#[tokio::test]
async fn all_that_a_transaction_keeps_counts_and_it_can_always_end() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(
        session,
        &format!("CREATE TABLE t AS SELECT 1 a; SET my.large = '{}'", "x".repeat(60_000)),
    )
    .await;
    let constant = "SELECT a FROM t WHERE a::text < repeat('x', 4000000)";
    let split = "SELECT string_to_table(repeat('x', 30000), NULL)";
    // Each holds about 4 MB: a plan, the rows of a function, and copies of the settings.
    for holder in ["portal", "function", "savepoints"] {
        rows(session, "BEGIN").await;
        let mut outcome = String::from("ok");
        for number in 0..30 {
            let sql = match holder {
                "portal" => constant.into(),
                "function" => format!("DECLARE c{number} CURSOR FOR {split}; MOVE c{number}"),
                _ => "SAVEPOINT s; SET my.small = 1;".repeat(30),
            };
            outcome = match holder {
                "portal" => run_extended(session, &format!("p{number}"), &sql).await,
                _ => code(session.query(&sql).await),
            };
            if outcome != "ok" {
                break;
            }
        }
        assert_eq!(outcome, "53200", "{holder}");
        assert_eq!(run_extended(session, "", "ROLLBACK").await, "ok");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_large_bind_frees_its_message_before_the_statement_runs() {
    let cluster = start(1, &["--memory=256MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let sql = "SELECT sum(length(part)) FROM (SELECT array_agg($1::text || n) parts \
               FROM generate_series(1, 4) n) whole, unnest(parts) part";
    let parameters = vec![Some(vec![b'x'; 8 << 20].into())];
    for message in [
        Frontend::Parse(Parse::new(None, sql.into(), Vec::new())),
        Frontend::Bind(Bind::new(None, None, Vec::new(), parameters, Vec::new())),
        Frontend::Execute(Execute::new(None, 0)),
        Frontend::Sync(Sync::new()),
    ] {
        session.send(&message).unwrap();
    }
    session.flush().await.unwrap();
    assert_eq!(code(session.answer().await), "ok");
}

/// Asks for one row, as a driver with a fetch size does. Returns the SQLSTATE, or `ok`.
async fn run_extended(session: &mut Connection, portal: &str, sql: &str) -> String {
    let portal = || Some(portal.to_owned());
    for message in [
        Frontend::Parse(Parse::new(None, sql.into(), Vec::new())),
        Frontend::Bind(Bind::new(portal(), None, Vec::new(), Vec::new(), Vec::new())),
        Frontend::Execute(Execute::new(portal(), 1)),
        Frontend::Sync(Sync::new()),
    ] {
        session.send(&message).unwrap();
    }
    session.flush().await.unwrap();
    code(session.answer().await)
}

#[tokio::test]
#[ignore = "slow"]
async fn large_values_are_read_a_few_at_a_time() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let table =
        "CREATE TABLE t AS SELECT 0 n, repeat('x', 3000000) body FROM generate_series(1, 14)";
    rows(session, table).await;
    rows(session, "UPDATE t SET n = octet_length(body)").await;
    assert_eq!(
        rows(session, "SELECT sum(n) FROM t WHERE n = octet_length(body)").await,
        ["42000000"]
    );
    let too_large = "INSERT INTO t VALUES (0, repeat('x', 256 << 20))";
    assert_eq!(code(session.query(too_large).await), "53200");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_largest_value_makes_the_round_trip() {
    let cluster = start(1, &["--memory=8GiB"]).await;
    let (session, value) = (&mut cluster.connect(0).await, "0123456789abcdef".repeat(16 << 20));
    rows(session, &format!("CREATE TABLE t (body text); INSERT INTO t VALUES ('{value}')")).await;
    assert!(rows(session, "TABLE t").await == [value], "the value has changed");
    assert_eq!(code(session.query("UPDATE t SET body = body || 'x'").await), "54000");
}

/// Makes a row of about 1 MB from values that are too small to leave the row.
struct Padding {
    columns: String,
    values: String,
}

impl Padding {
    fn new() -> Self {
        const COLUMNS: usize = 1200;
        let columns = Vec::from_iter((0..COLUMNS).map(|number| format!("pad{number} text")));
        Self { columns: columns.join(", "), values: ["repeat('x', 900)"; COLUMNS].join(", ") }
    }
}

#[tokio::test]
async fn wide_rows_are_locked_a_few_at_a_time() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let session = &mut cluster.connect(0).await;
    let Padding { columns, values } = Padding::new();
    let tables = format!(
        "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1); \
        CREATE TABLE wide (id int PRIMARY KEY, n int, \
            parent int REFERENCES parent ON UPDATE CASCADE ON DELETE CASCADE, {columns}); \
        INSERT INTO wide SELECT g, -g, 1, {values} FROM generate_series(1, 48) g"
    );
    rows(session, &tables).await;
    for order in ["id", "n", "id * 7 % 48"] {
        let select = format!("SELECT id FROM wide ORDER BY {order}");
        let expected = rows(session, &select).await;
        for wait in ["", "SKIP LOCKED"] {
            assert_eq!(rows(session, &format!("{select} FOR UPDATE {wait}")).await, expected);
        }
    }
    let twice = "generate_series(1, 96) g";
    let update =
        format!("UPDATE wide SET n = n + 1 FROM {twice} WHERE id = 1 + g % 48 RETURNING 1");
    assert_eq!(rows(session, &update).await.len(), 48);
    let merge = "MERGE INTO wide USING generate_series(1, 50) g ON id = g \
        WHEN MATCHED THEN UPDATE SET n = n + id WHEN NOT MATCHED THEN INSERT VALUES (g, 1, 1)";
    rows(session, merge).await;
    rows(session, "UPDATE parent SET id = 2").await;
    assert_eq!(rows(session, "SELECT sum(n), sum(parent) FROM wide").await, ["50|100"]);
    let children = "CREATE TABLE child (id int REFERENCES wide ON DELETE CASCADE); \
        INSERT INTO child SELECT generate_series(1, 50)";
    rows(session, children).await;
    assert_eq!(
        code(session.query("INSERT INTO child SELECT generate_series(1, 51)").await),
        "23503"
    );
    rows(session, "CREATE INDEX CONCURRENTLY ON wide (n)").await;
    assert_eq!(rows(session, "SELECT count(*) FROM wide WHERE n = 1").await, ["50"]);
    rows(session, "DELETE FROM parent").await;
    assert_eq!(rows(session, "SELECT count(*) FROM wide").await, ["0"]);
}

#[tokio::test]
async fn updates_of_wide_rows_through_one_index_do_not_deadlock() {
    let cluster = start(1, &[]).await;
    let (first, second) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    let Padding { columns, values } = Padding::new();
    let table = format!(
        "CREATE TABLE t (id int PRIMARY KEY, k int, n int, {columns}); CREATE INDEX ON t (k); \
        INSERT INTO t SELECT g, 4 - g, 0, {values} FROM generate_series(1, 3) g; \
        INSERT INTO t SELECT g, g, 0 FROM generate_series(10, 2000) g; ANALYZE t (id, k, n)"
    );
    rows(first, &table).await;
    // The first update stops at its first row, and must have locked the others by then.
    rows(second, "SELECT pg_advisory_lock(1)").await;
    let update =
        "UPDATE t SET n = length(pg_advisory_xact_lock(1 + n)::text) WHERE k BETWEEN 1 AND 3";
    crate::send(first, update).await;
    let waits = "SELECT count(*) FROM pg_locks WHERE NOT granted";
    let observer = || async { rows(&mut cluster.connect(0).await, waits).await == ["1"] };
    eventually("the update waits", observer).await;
    assert_eq!(code(second.query("SELECT FROM t WHERE id = 2 FOR UPDATE NOWAIT").await), "55P03");
    rows(second, "SELECT pg_advisory_unlock(1)").await;
    assert_eq!(code(first.answer().await), "ok");
}

#[tokio::test]
async fn definitions_have_limits_and_one_session_leaves_room_for_others() {
    let cluster = start(1, &["--memory=128MiB"]).await;
    let (greedy, other) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    let fill = |kind: &str, ending: &str| {
        format!(
            "DO $$ BEGIN FOR n IN 1..99 LOOP EXECUTE format('CREATE {kind} VIEW v%s AS SELECT %s', n, \
             (SELECT string_agg('1 AS c' || c, ',') FROM generate_series(1, 1600) c)); {ending} END LOOP; END $$"
        )
    };
    // Uncommitted definitions count for their session, and committed ones for the node.
    assert_eq!(code(greedy.query(&fill("", "")).await), "53200");
    assert_eq!(code(greedy.query(&fill("TEMPORARY", "COMMIT;")).await), "54000");
    assert_eq!(code(other.query("CREATE TEMPORARY TABLE t (); CREATE TABLE u ()").await), "ok");
    rows(greedy, "DISCARD TEMP").await;
    assert_eq!(code(greedy.query(&fill("", "COMMIT;")).await), "54000");
    let usual =
        "CREATE TEMPORARY TABLE more (); TRUNCATE u; INSERT INTO u DEFAULT VALUES; DROP VIEW v1";
    assert_eq!(code(other.query(usual).await), "ok");
}
