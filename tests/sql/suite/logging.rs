//! What the log, the metrics and the doctor tell an operator.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;

use quorate_sql_client::messages::extendedquery::{Bind, Execute, Parse, Sync};
use quorate_sql_client::{Connection, Frontend};
use sql_tests::cluster::{Node, rows};
use testkit::process::{Process, run, until};

use crate::{code, send, start, waiting};

/// Waits for a line with all these parts.
async fn line(node: &Node, parts: &[&str]) {
    let matches = |line: &str| parts.iter().all(|part| line.contains(part));
    until(&format!("a line with {parts:?}"), async || node.log().lines().any(matches)).await;
}

async fn send_extended(session: &mut Connection, sql: &str, values: &[&'static str]) {
    let values = values.iter().map(|&value| Some(value.into())).collect();
    for message in [
        Frontend::Parse(Parse::new(None, sql.into(), vec![])),
        Frontend::Bind(Bind::new(None, None, vec![], values, vec![])),
        Frontend::Execute(Execute::new(None, 0)),
        Frontend::Sync(Sync::new()),
    ] {
        session.send(&message).unwrap();
    }
    session.flush().await.unwrap();
}

async fn extended(session: &mut Connection, sql: &str, values: &[&'static str]) -> String {
    send_extended(session, sql, values).await;
    code(session.answer().await)
}

async fn log_in(node: &Node, login: &str, rest: &str) -> String {
    let url = format!("postgres://{login}@{}/{rest}", node.client_address());
    code(Connection::open(&url.parse().unwrap()).await)
}

#[tokio::test]
async fn fetch_logs_the_statement_that_it_starts() {
    let cluster = start(1, &[]).await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    rows(session, "BEGIN; CREATE TABLE t (password text); SET log_statement = mod").await;
    let sql = "INSERT INTO t VALUES ($1) RETURNING password::int";
    let values = vec![Some("hunter2".into())];
    for message in [
        Frontend::Parse(Parse::new(None, sql.into(), vec![])),
        Frontend::Bind(Bind::new(Some("p".into()), None, vec![], values, vec![])),
    ] {
        session.send(&message).unwrap();
    }
    assert_eq!(extended(session, "MOVE p", &[]).await, "22P02");
    line(node, &["INFO statement", sql]).await;
    line(node, &["statement failed", sql]).await;
    assert!(!node.log().contains("hunter2"));
}

#[tokio::test]
async fn the_settings_choose_the_lines() {
    let cluster = start(1, &[]).await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    let commits = node.metric("commit_duration_seconds_count").await;
    for sql in [
        "CREATE TABLE t (id int PRIMARY KEY, quiet int); PREPARE p AS DELETE FROM t WHERE id = 9",
        "DO $$BEGIN RAISE NOTICE 'quiet'; RAISE WARNING E'a\\nforged'; END$$",
        "SET log_statement = ddl; INSERT INTO t (id, quiet) VALUES (1, 1); GRANT ALL ON t TO public",
        "UPDATE t SET quiet = 2 WHERE id = 1",
        "SET log_statement = mod; SET log_min_duration_statement = '1h'; SELECT 'quiet'; EXECUTE p",
    ] {
        rows(session, sql).await;
    }
    assert_eq!(node.metric("commit_duration_seconds_count").await, commits + 3);
    assert!(node.metric("statement_duration_seconds_count").await >= 11);
    assert!(node.metric("sync_duration_seconds_count").await >= 3);
    assert_eq!(extended(session, "INSERT INTO t VALUES ($1)", &["1"]).await, "23505");
    assert_eq!(extended(session, "SELECT $1, missing", &["quiet"]).await, "42703");
    assert_eq!(extended(session, "SELECT 1 / (length($1) - 5)", &["quiet"]).await, "22012");
    rows(session, "SET log_min_duration_statement = 0; SET log_parameter_max_length = 2").await;
    assert_eq!(extended(session, "SELECT $1", &["a quiet one"]).await, "ok");
    rows(session, "RESET ALL; SET work_mem = 64; SET log_temp_files = '1GB'").await;
    let sort = "FROM generate_series(1, 300) g ORDER BY repeat(g::text, 300)";
    rows(session, &format!("SELECT 'quiet' {sort}; SET log_temp_files = 0; SELECT {sort}")).await;
    assert_eq!(
        code(session.query("SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)").await),
        "57P01"
    );
    for parts in [
        ["WARN warning pid=", r#"user="postgres" database="postgres""#, r#"message="a\nforged""#],
        ["INFO statement", r#"command="GRANT""#, r#"statement="GRANT ALL ON t TO public""#],
        ["INFO statement", "EXECUTE p", r#"prepared="DELETE FROM t"#],
        ["INFO statement", "VALUES ($1)", r#"parameters="$1 = '1'""#],
        ["WARN statement failed", "Key (id)=(1)", "VALUES ($1)"],
        ["WARN statement failed", "code=42703", "SELECT $1, missing"],
        ["INFO duration", "stage=execute", "$1 = 'a ...'"],
        ["INFO temporary files", "bytes=", sort],
        ["WARN session ended", "code=57P01", "pg_sleep"],
    ] {
        line(node, &parts).await;
    }
    assert!(!node.log().contains("quiet"));
}

#[tokio::test]
async fn no_line_has_a_password() {
    let cluster = start(1, &[]).await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    let setup = "SET log_min_duration_statement = 0; SET log_parameter_max_length_on_error = -1;
        CREATE ROLE a; CREATE TABLE t (password text PRIMARY KEY); PREPARE p AS
        INSERT INTO t (password) VALUES ($1); CREATE FUNCTION f(text) RETURNS void LANGUAGE plpgsql AS
        $$BEGIN EXECUTE 'ALTER ROLE a PASSWORD ' || $1; EXCEPTION WHEN syntax_error THEN
        RAISE '%', SQLERRM; END$$";
    rows(session, setup).await;
    assert_eq!(extended(session, "SELECT f($1)", &["'hunter2'"]).await, "ok");
    assert_eq!(code(session.query("SELECT f('hunter2')").await), "P0001");
    rows(session, "SET log_statement = 'all'").await;
    for sql in [
        "create /**/ user b encrypted PASSWORD $x$hunter2$x$",
        "ALTER ROLE a PASSWORD hunter2",
        "ALTER ROLE a PASSWORD 'hunter2",
        "ALTER ROLE a PASSWORD 'it's hunter2'",
        "ALTER USER a WITH 'hunter2'",
        "DO $$BEGIN EXECUTE format('ALTER ROLE c PASSWORD %L', 'hunter2'); END$$",
        "DO $$BEGIN RAISE WARNING 'hunter2'; ALTER ROLE a PASSWORD 'hunter2'; END$$",
        "CREATE SUBSCRIPTION s CONNECTION 'host=h password=hunter2' PUBLICATION p",
        "SELECT 'postgres://a:hunter2@h/d'::int",
        "EXECUTE p('hunter2')",
        "EXECUTE p('hunter2'",
        r#"INSERT INTO t (password) VALUES ("hunter2")"#,
        r#"ALTER SYSTEM SET quorate.backup_recipients = "AGE-SECRET-KEY-1hunter2""#,
        "SELECT AGE-SECRET-KEY-hunter2",
    ] {
        let _ = session.query(sql).await;
        extended(session, sql, &[]).await;
    }
    extended(session, "SELECT $1::int AS password", &["hunter2"]).await;
    extended(session, "SELECT set_config($1, $2, false)", &["app.secret", "hunter2"]).await;
    assert_eq!(log_in(node, "postgres", "password%3Dhunter2").await, "3D000");
    line(node, &["login failed", "code=3D000"]).await;
    line(node, &["code=42710", "already exists", "create user b encrypted PASSWORD $1"]).await;
    assert_eq!(node.log().lines().find(|line| line.contains("hunter2")), None);
}

#[tokio::test]
async fn definitions_and_grants_are_logged_where_they_run() {
    let cluster = start(1, &[]).await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    let setup = "CREATE ROLE intern; CREATE TABLE api_tokens (a text); CREATE TABLE vault AS
        SELECT 'hunter' || 2 AS word; DO $$BEGIN CREATE TABLE quiet (); END$$;
        CREATE FUNCTION share() RETURNS void LANGUAGE sql AS 'GRANT INSERT ON api_tokens TO intern';
        CREATE FUNCTION run() RETURNS trigger LANGUAGE plpgsql AS
            $$BEGIN EXECUTE format(NEW.a, (TABLE vault)); RETURN NEW; END$$;
        CREATE TRIGGER run BEFORE INSERT ON api_tokens FOR EACH ROW EXECUTE FUNCTION run();
        SET log_statement = ddl; GRANT SELECT ON api_tokens TO intern; SELECT share();
        DO $$BEGIN PERFORM 'quiet'; CREATE TABLE made (); EXECUTE 'DROP TABLE made; CREATE SCHEMA s'; END$$";
    rows(session, setup).await;
    for pattern in [
        "COMMENT ON TABLE vault IS %L",
        "ALTER ROLE intern PASSWORD %L",
        "ALTER ROLE intern SET app.key TO %s",
        r#"ALTER DATABASE postgres SET app.key = "%s""#,
        "CREATE TABLE copied (a text DEFAULT %L)",
    ] {
        assert_eq!(extended(session, "INSERT INTO api_tokens VALUES ($1)", &[pattern]).await, "ok");
    }
    line(node, &["INFO statement", "GRANT SELECT ON api_tokens TO intern"]).await;
    for statement in [
        r#"command="GRANT" statement="GRANT INSERT ON api_tokens TO intern""#,
        r#"statement="CREATE TABLE made ()""#,
        r#"statement="DROP TABLE made""#,
        r#"statement="CREATE SCHEMA s""#,
        "ALTER ROLE intern PASSWORD $1",
        "ALTER ROLE intern SET app.key TO (hidden)",
        "CREATE TABLE copied (a text DEFAULT $1)",
    ] {
        line(node, &["INFO nested statement", r#"user="postgres""#, statement]).await;
    }
    assert!(!node.log().contains("hunter2") && !node.log().contains("quiet"), "{}", node.log());
}

#[tokio::test]
async fn a_support_bundle_has_every_node_but_no_secret_and_no_row() {
    let (mut cluster, directory) = (start(3, &[]).await, tempfile::tempdir().unwrap());
    let session = &mut cluster.connect(0).await;
    for sql in [
        "ALTER SYSTEM SET log_statement = 'all'",
        "ALTER SYSTEM SET app.key = 'hunter2'",
        "ALTER SYSTEM SET application_name = 'https://a:hunter2@example.com'",
        "CREATE ROLE ada PASSWORD 'hunter2'",
        "CREATE TABLE t (name text PRIMARY KEY); INSERT INTO t VALUES ('hunter2')",
    ] {
        rows(session, sql).await;
    }
    assert_eq!(code(session.query("INSERT INTO t VALUES ('hunter2')").await), "23505");
    // Without a quorum, a bundle matters most.
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    cluster.nodes[0].until_logged("node 3 does not answer").await;
    let path = directory.path().join("bundle.json");
    let doctor = || run(cluster.admin(&format!("doctor --bundle {}", path.display())));
    let ended = doctor().await;
    assert!(ended.stderr.contains("details of 1 of 3 nodes"), "{}", ended.stderr);
    assert!(ended.status == Some(1) && ended.stdout.contains("no quorum"), "{}", ended.stdout);

    let text = std::fs::read_to_string(&path).unwrap();
    for part in ["\"log_statement\": \"all\"", "quorate_sql_ready", "--data-dir", "no quorum for"] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    assert!(text.contains("\"text\": \"node 3 does not answer"), "{text}");
    for secret in ["hunter2", "SCRAM", sql_tests::cluster::S3_CREDENTIALS[1].1] {
        assert!(!text.contains(secret), "{secret} is in {text}");
    }
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0);
    assert!(doctor().await.stderr.contains("cannot use --bundle"));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
}

#[tokio::test]
async fn each_login_leaves_a_trace() {
    let cluster = start(1, &[]).await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    rows(session, "CREATE USER ada PASSWORD 'right'").await;
    rows(session, "ALTER SYSTEM SET log_connections = 'all'").await;
    rows(session, "ALTER SYSTEM SET log_disconnections = on").await;
    assert_eq!(log_in(node, "ada:wrong", "postgres").await, "28P01");
    assert_eq!(log_in(node, "a%0Ab:wrong", "postgres").await, "28P01");
    assert_eq!(log_in(node, "ada:right", "postgres").await, "ok");
    line(node, &["WARN login failed", r#"user="ada""#, "code=28P01"]).await;
    line(node, &["WARN login failed", r#"user="a\nb""#, "The role does not exist."]).await;
    line(node, &["connection authorized", r#"user="ada""#, "method=scram-sha-256"]).await;
    line(node, &["disconnection", r#"user="ada""#, "duration_ms="]).await;
    assert_eq!(node.metric("logins_failed_total").await, 2);
}

#[tokio::test]
async fn a_session_in_the_way_is_named_on_any_node() {
    let cluster = start(3, &["--history=1s"]).await;
    let (holder, waiter) = (&mut cluster.connect(1).await, &mut cluster.connect(0).await);
    let (node, pid) = (&cluster.nodes[0], &rows(holder, "SELECT pg_backend_pid()").await[0]);
    rows(
        holder,
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (); INSERT INTO t VALUES (1), (2)",
    )
    .await;
    rows(holder, "BEGIN; LOCK u; SELECT pg_advisory_lock(7); DELETE FROM t WHERE id = 1").await;
    rows(waiter, "SET log_lock_waits = on; SET deadlock_timeout = 1").await;
    let held = format!("holder_pids={pid} ");
    for [sql, lock] in
        [["TABLE u", "relation u"], ["SELECT pg_advisory_lock(7)", "advisory lock 7"]]
    {
        send_extended(waiter, sql, &[]).await;
        line(node, &["lock wait pid", lock, &held, "idle in transaction", &sql[..7]]).await;
        waiter.canceller().unwrap().cancel().await.unwrap();
        assert_eq!(code(waiter.answer().await), "57014");
        line(node, &["lock wait ended", lock]).await;
    }
    send(waiter, "BEGIN; DELETE FROM t WHERE id = 2; DELETE FROM t WHERE id = 1").await;
    line(node, &["lock wait pid", "row of relation t", &held]).await;
    rows(holder, "DELETE FROM t WHERE id = 2").await;
    assert_eq!(code(waiter.answer().await), "40P01");
    line(node, &["WARN deadlock pid"]).await;
    line(node, &["code=40P01", "WHERE id = 1"]).await;

    let remedy = format!("pg_terminate_backend({pid})");
    until("the finding", async || run(node.admin("doctor")).await.stdout.contains(&remedy)).await;
    assert!(cluster.nodes[1].metric("oldest_transaction_seconds").await >= 1);
    rows(holder, "COMMIT").await;
    assert_eq!(cluster.nodes[1].metric("oldest_transaction_seconds").await, 0);
}

#[tokio::test]
async fn a_flood_into_a_blocked_pipe_stops_nothing() {
    let (mut cluster, (reader, writer)) = (waiting(1, &[]), std::io::pipe().unwrap());
    cluster.nodes[0].kill();
    let mut command = cluster.nodes[0].command();
    command.args(["--disk-reserve=0", "--join", &cluster.nodes[0].peer]).stderr(writer);
    cluster.nodes[0].process = Some(Process::start(&mut command));
    let cluster = cluster.init().await;
    let (node, session) = (&cluster.nodes[0], &mut cluster.connect(0).await);
    // Each of these characters takes six bytes in the log.
    let flood = format!("SET a.b = '{}';", "\x01".repeat(1100)).repeat(400);
    rows(session, "SET log_statement = 'all'").await;
    while node.metric("log_lines_lost_total").await == 0 {
        rows(session, &flood).await;
    }
    let warnings =
        "DO $$BEGIN FOR i IN 1..1000 LOOP RAISE WARNING '%', repeat(chr(1), 200); END LOOP; END$$";
    while node.metric("log_lines_omitted_total").await == 0 {
        rows(session, warnings).await;
    }
    assert_eq!(log_in(node, "postgres", "missing").await, "3D000");
    rows(session, "CREATE TABLE t ()").await;

    let mut expected = vec!["login failed", "lost log lines", r#"lines omitted user="postgres""#];
    let mut lines = BufReader::new(reader).lines();
    while !expected.is_empty() {
        let line = lines.next().unwrap().unwrap();
        expected.retain(|part| !line.contains(part));
    }
}
