//! Queries beside migrations: on the protocol, and through five drivers beside PostgreSQL.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use futures_util::future::join_all;
use quorate_sql_client::messages::extendedquery::{Bind, Execute, Parse, Sync};
use quorate_sql_client::{Backend, Connection, Frontend, Report};
use sql_tests::cluster::{connect, eventually, rows};
use sql_tests::postgres::Postgres;
use sql_tests::programs::{command, output};

use crate::start;

/// Each program in `tools/sql-drivers` repeats the statements in `work`, and counts its rounds in
/// `clients`. It prints its name, the phase, the statement's name and the SQLSTATE of each failure.
/// `block` runs in a transaction, and `ROUND` makes a text that the driver has not prepared before.
const SCHEMA: &str = "CREATE TABLE items (id int PRIMARY KEY, hits int, price int);
    INSERT INTO items SELECT id, 0, id FROM generate_series(0, 19) id;
    CREATE VIEW cheap AS SELECT id, price FROM items;
    CREATE TABLE clients (name text PRIMARY KEY, rounds int DEFAULT 0, phase text DEFAULT 'busy');
    INSERT INTO clients (name) VALUES ('psycopg'), ('pgx'), ('jdbc'), ('node-pg'), ('postgres.js');
    CREATE TABLE work (name, text) AS VALUES
        ('named', 'SELECT id, hits FROM items WHERE id = $1'),
        ('star', 'SELECT * FROM items WHERE id = $1'),
        ('fresh', 'SELECT *, ROUND FROM items WHERE id = $1'),
        ('view', 'SELECT * FROM cheap WHERE id = $1'),
        ('update', 'UPDATE items SET hits = hits + 1 WHERE id = $1 RETURNING *'),
        ('block', 'SELECT * FROM items WHERE id = $1 FOR UPDATE')";
/// They run five times. The sleep lets all clients meet the lock.
const MIGRATIONS: [&str; 10] = [
    "ALTER TABLE items ADD note text NOT NULL DEFAULT 'new'; SELECT pg_sleep(0.05)",
    "CREATE INDEX CONCURRENTLY by_note ON items (note)",
    "ALTER TABLE items RENAME note TO remark; SELECT pg_sleep(0.05)",
    "ALTER TABLE items ALTER remark TYPE varchar(9) USING upper(remark); SELECT pg_sleep(0.05)",
    "ALTER TABLE items ADD CONSTRAINT counted CHECK (hits >= 0) NOT VALID",
    "ALTER TABLE items VALIDATE CONSTRAINT counted",
    "DROP VIEW cheap; CREATE VIEW cheap AS SELECT id, price FROM items; SELECT pg_sleep(0.05)",
    "ALTER TABLE items DROP remark, DROP CONSTRAINT counted; SELECT pg_sleep(0.05)",
    "DROP VIEW cheap; ALTER TABLE items RENAME TO former;
     CREATE TABLE items (LIKE former INCLUDING ALL); INSERT INTO items TABLE former; DROP TABLE former;
     CREATE VIEW cheap AS SELECT id, price FROM items",
    "ALTER TABLE items ADD extra_# int; SELECT pg_sleep(0.05)",
];
/// The folder of each client, what installs it, and what runs it. `BUILD` outlasts the test.
const CLIENTS: [[&str; 3]; 5] = [
    [
        "python",
        "python3 -m venv BUILD; BUILD/bin/pip install -q -r requirements.txt",
        "BUILD/bin/python migrations.py",
    ],
    ["go", "go build -o BUILD/migrations ./migrations", "BUILD/migrations"],
    [
        "java",
        "mvn -q dependency:copy -Dartifact=org.postgresql:postgresql:42.7.15 -DoutputDirectory=BUILD",
        "java -XX:TieredStopAtLevel=1 -cp BUILD/* Migrations.java",
    ],
    ["node", "npm ci", "node migrations.mjs node-pg"],
    ["node", "", "node migrations.mjs postgres.js"],
];

fn in_folder(folder: &str, line: &str) -> Command {
    let build = Path::new(env!("CARGO_TARGET_TMPDIR")).join("sql-drivers").join(folder);
    let mut command = command(&line.replace("BUILD", build.to_str().unwrap()));
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/sql-drivers");
    command.current_dir(sources.join(folder));
    command
}

/// Drivers prepare a statement on the server after five runs, so each must make more rounds.
async fn await_rounds(session: &mut Connection) {
    let reached =
        rows(session, "SELECT string_agg(format('(%L, %s)', name, rounds + 7), ',') FROM clients")
            .await;
    let behind = format!(
        "SELECT FROM clients JOIN (VALUES {}) AS goal (name, due) USING (name) WHERE rounds < due",
        reached[0]
    );
    eventually("all clients", async || rows(session, &behind).await.is_empty()).await;
}

/// The kinds of errors. Those of the phase `last` have outlasted the migrations.
async fn errors_under_migrations(migrator_port: u16, client_ports: &[u16]) -> BTreeSet<String> {
    let session = &mut connect(migrator_port).await;
    rows(session, SCHEMA).await;
    let clients =
        CLIENTS.iter().zip(client_ports.iter().cycle()).map(|([folder, _, line], port)| {
            let mut client = in_folder(folder, line);
            client.envs([
                ("PGHOST", "127.0.0.1"),
                ("PGUSER", "postgres"),
                ("PGPORT", &port.to_string()),
            ]);
            output(client)
        });
    let migrate = async {
        for (number, migration) in MIGRATIONS.iter().cycle().take(50).enumerate() {
            await_rounds(session).await;
            rows(session, &migration.replace('#', &number.to_string())).await;
        }
        await_rounds(session).await;
        rows(session, "UPDATE clients SET phase = 'last'").await;
    };
    let (printed, ()) = tokio::join!(join_all(clients), migrate);
    printed.iter().flat_map(|text| text.lines()).map(Into::into).collect()
}

#[tokio::test]
#[ignore = "needs Go, Java, Node and Python: cargo xtask sql-drivers"]
async fn drivers_get_only_the_errors_that_postgresql_gives() {
    for [folder, install, _] in CLIENTS {
        for line in install.split_terminator("; ") {
            output(in_folder(folder, line)).await;
        }
    }
    let postgres = Postgres::start(0, "--fsync=off").await;
    let mut theirs = errors_under_migrations(postgres.port, &[postgres.port]).await;
    let cluster = start(3, &[]).await;
    let ports = Vec::from_iter(cluster.nodes.iter().map(|node| node.port));
    let ours = errors_under_migrations(ports[0], &ports).await;
    println!("PostgreSQL: {theirs:?}\nQuorate: {ours:?}");
    assert!(theirs.contains("pgx busy star 0A000"), "the migrations change results");
    // pgx prepares a new text in a transaction of its own. A migration can commit before the
    // execution, in PostgreSQL too, but few runs meet that moment.
    theirs.insert("pgx busy fresh 0A000".into());
    assert_eq!(Vec::from_iter(ours.difference(&theirs)), [""; 0]);
}

async fn send_query(session: &mut Connection, name: Option<&str>, sql: Option<&str>) {
    let name = name.map(String::from);
    if let Some(sql) = sql {
        session.send(&Frontend::Parse(Parse::new(name.clone(), sql.into(), Vec::new()))).unwrap();
    }
    session
        .send(&Frontend::Bind(Bind::new(None, name, Vec::new(), Vec::new(), Vec::new())))
        .unwrap();
    session.send(&Frontend::Execute(Execute::new(None, 0))).unwrap();
    session.send(&Frontend::Sync(Sync::new())).unwrap();
    session.flush().await.unwrap();
}

/// The width of each row, or the code and the routine of the error.
async fn outcome(session: &mut Connection) -> String {
    let mut outcome = String::new();
    loop {
        match session.receive().await.unwrap() {
            Backend::DataRow(row) => outcome += &row.field_count.to_string(),
            Backend::ErrorResponse(error) => {
                let report = Report(error.fields);
                outcome += &b"CR".map(|letter| report.field(letter).unwrap_or_default()).join(" ");
            }
            Backend::ReadyForQuery(_) => return outcome,
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_query_behind_a_migration_gets_the_new_columns_or_an_error_that_drivers_know() {
    let cluster = start(1, &[]).await;
    let [migrator, client, watcher] =
        &mut [cluster.connect(0).await, cluster.connect(0).await, cluster.connect(0).await];
    rows(migrator, "CREATE TABLE users (id int, age int); INSERT INTO users VALUES (1)").await;
    for (name, sql) in [("all", "TABLE users"), ("set", "UPDATE users SET age = id")] {
        send_query(client, Some(name), Some(sql)).await;
        outcome(client).await;
    }
    for (migration, name, sql, expected) in [
        ("ADD a int", None, Some("TABLE users"), "3"),
        ("ADD b int", None, Some("SELECT b FROM users"), "1"),
        ("ADD d int", None, Some("COPY users (d) TO STDOUT"), ""),
        ("ADD c int", Some("all"), None, "0A000 RevalidateCachedQuery"),
        ("ALTER age TYPE uuid USING NULL", Some("set"), None, "42804 transformAssignedExpr"),
    ] {
        rows(migrator, &format!("BEGIN; ALTER TABLE users {migration}")).await;
        send_query(client, name, sql).await;
        let waiting = "SELECT FROM pg_locks WHERE NOT granted";
        eventually("the wait", async || rows(watcher, waiting).await.len() == 1).await;
        rows(migrator, "COMMIT").await;
        assert_eq!(outcome(client).await, expected, "{migration}");
    }
    send_query(client, Some("missing"), None).await;
    assert_eq!(outcome(client).await, "26000 FetchPreparedStatement");
}

#[tokio::test]
async fn a_session_is_active_while_its_parse_or_bind_waits() {
    let cluster = start(1, &[]).await;
    let (client, migrator) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    let watcher = &mut cluster.connect(0).await;
    rows(client, "CREATE TABLE t AS SELECT 1").await;
    for sql in [Some("TABLE t"), None] {
        rows(client, "SELECT 'earlier'").await;
        rows(migrator, "BEGIN; LOCK t").await;
        send_query(client, Some("read"), sql).await;
        let waiting = "SELECT state, query FROM pg_stat_activity WHERE wait_event = 'relation'";
        eventually("the wait", async || rows(watcher, waiting).await == ["active|TABLE t"]).await;
        rows(migrator, "COMMIT").await;
        assert_eq!(outcome(client).await, "1");
    }
}

#[tokio::test]
async fn the_locks_of_parse_leave_the_modes_of_the_transaction_open() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 1").await;
    let position = rows(session, "SELECT quorate.current_position()").await.remove(0);
    rows(session, "INSERT INTO t VALUES (2)").await;
    let other = &mut cluster.connect(0).await;
    for (setting, expected) in [
        ("TRANSACTION ISOLATION LEVEL REPEATABLE READ".to_owned(), "2"),
        (format!("LOCAL quorate.read_at = '{position}'"), "1"),
    ] {
        rows(session, "BEGIN").await;
        session.send(&Frontend::Parse(Parse::new(None, "TABLE t".into(), Vec::new()))).unwrap();
        rows(session, &format!("SET {setting}; TABLE t")).await;
        rows(other, "INSERT INTO t VALUES (3)").await;
        assert_eq!(rows(session, "SELECT count(*) FROM t").await, [expected]);
        rows(session, "COMMIT").await;
    }
}

#[tokio::test]
async fn a_reply_that_fails_after_its_commit_does_not_deny_the_commit() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t (id int)").await;
    // The statement's own encoding cannot show the name of its column.
    let insert =
        "INSERT INTO t VALUES (1) RETURNING set_config('client_encoding', 'LATIN1', false) AS 日本";
    assert_eq!(crate::code(session.query(insert).await), "40003");
    assert_eq!(rows(session, "TABLE t").await, ["1"]);
}
