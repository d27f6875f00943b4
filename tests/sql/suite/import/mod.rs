//! `quorate sql import`, from a real PostgreSQL.

mod arrival;
mod check;
mod compare;
mod departures;
mod endings;
mod harm;
mod interruptions;
mod large_objects;
mod libpq;
mod migrations;
mod older;
mod refusals;
mod rights;
mod settings;
mod way_back;

use std::process::{Command, Stdio};

use quorate_sql_client::{ClientError, Connection};
use sql_tests::cluster::{Cluster, connect, eventually, rows};
use sql_tests::postgres::Postgres;
use testkit::process::run;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout};

use crate::{code, start};

const SETTINGS: &str = "--fsync=off --wal-level=logical --max-prepared-transactions=1";
const SHOP: &str = include_str!("shop.sql");
const CHANGES: &str = include_str!("changes.sql");
/// As on a managed service, the import's user has the rights of the owner, but is no superuser.
const MOVER: &str = "CREATE USER mover REPLICATION BYPASSRLS IN ROLE postgres, pg_signal_backend";
/// An application's user, who owns nothing.
const CLERK: &str = "CREATE USER clerk IN ROLE pg_read_all_data, pg_write_all_data";
const SMALL: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE log (n int); \
    INSERT INTO t VALUES (1, 0), (2, 0)";

/// The database `shop` on both sides.
struct Move {
    postgres: Postgres,
    cluster: Cluster,
    source_url: String,
}

/// Dropping it kills the command.
struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

fn shop_url(port: u16) -> String {
    format!("postgres://postgres@127.0.0.1:{port}/shop")
}

fn url_for(user: &str, port: u16) -> String {
    shop_url(port).replace("postgres@", &format!("{user}@"))
}

async fn open_shop(port: u16) -> Connection {
    log_in("postgres", port).await.unwrap()
}

async fn log_in(user: &str, port: u16) -> Result<Connection, ClientError> {
    Connection::open(&url_for(user, port).parse().unwrap()).await
}

impl Move {
    async fn prepare(schema: &str) -> Self {
        // On the way back PostgreSQL logs in, and it may run as another user.
        let (postgres, cluster) =
            tokio::join!(Postgres::start(0, SETTINGS), start(1, &["--insecure"]));
        let create = "CREATE DATABASE shop TEMPLATE template0 LOCALE 'C.UTF-8'";
        rows(&mut connect(postgres.port).await, create).await;
        rows(&mut open_shop(postgres.port).await, &format!("{MOVER}; {CLERK}; {schema}")).await;
        Self { source_url: url_for("mover", postgres.port), postgres, cluster }
    }

    fn import_as(&mut self, user: &str) {
        self.source_url = url_for(user, self.postgres.port);
    }

    async fn clerk(&self) -> Result<Connection, ClientError> {
        log_in("clerk", self.postgres.port).await
    }

    /// Waits until the copy gives this answer.
    async fn until_copied(&self, sql: &str, expected: &str) {
        let target = &mut self.target().await;
        let expected = [[Some(expected.to_owned())]];
        eventually(sql, async || target.query(sql).await.is_ok_and(|found| found.rows == expected))
            .await;
    }

    async fn source(&self) -> Connection {
        open_shop(self.postgres.port).await
    }

    async fn target(&self) -> Connection {
        open_shop(self.cluster.nodes[0].port).await
    }

    fn command(&self, flags: &[&str]) -> Command {
        let mut command = self.cluster.command(&["import", &self.source_url]);
        command.args(flags).env("QUORATE_SQL_URL", shop_url(self.cluster.nodes[0].port));
        command
    }

    fn spawn(&self, flags: &[&str]) -> Running {
        let mut command = tokio::process::Command::from(self.command(flags));
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        // SAFETY: signal is safe after a fork. Under `nohup`, the command would ignore a hang-up.
        unsafe {
            command.pre_exec(|| {
                libc::signal(libc::SIGHUP, libc::SIG_DFL);
                Ok(())
            });
        }
        let mut child = command.spawn().unwrap();
        Running { lines: BufReader::new(child.stdout.take().unwrap()).lines(), child }
    }

    async fn following(&self) -> Running {
        self.spawn(&["--follow", "--watch=0"]).until("Following").await
    }

    /// Runs a command, which must end with this status and print this text.
    async fn expect(&self, flags: &[&str], status: i32, text: &str) {
        let ended = run(self.command(flags)).await;
        let output = ended.stdout + &ended.stderr;
        assert!(ended.status == Some(status) && output.contains(text), "{flags:?}: {output}");
    }

    async fn switch(&self) {
        self.switch_with(&[]).await;
    }

    async fn switch_with(&self, flags: &[&str]) {
        self.expect(&[&["--switch", "--watch=0"], flags].concat(), 0, "Switched").await;
        self.assert_equal().await;
        self.assert_clean().await;
    }

    /// Does not rely on the import's own comparison.
    async fn assert_equal(&self) {
        let (source, target) = (&mut self.source().await, &mut self.target().await);
        let reads = "SELECT format('SELECT %s FROM %s', CASE relkind WHEN 'S' \
            THEN 'last_value, is_called' ELSE '*' END, oid::regclass) \
            FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'm', 'S')";
        let catalogs = [
            // PostgreSQL 14 calls the copies of a trigger on partitions internal.
            "SELECT tgrelid::regclass, tgname, tgenabled FROM pg_trigger \
                WHERE NOT tgisinternal OR tgconstraint = 0",
            "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'",
            "SELECT nspname FROM pg_namespace WHERE nspname ~ 'import'",
            "SELECT rolpassword FROM pg_authid WHERE rolname = 'app'",
            "SELECT upper('é'), current_setting('app.mode', true)",
        ];
        for sql in rows(source, reads).await.iter().map(String::as_str).chain(catalogs) {
            let (mut theirs, mut ours) = (rows(source, sql).await, rows(target, sql).await);
            theirs.sort();
            ours.sort();
            assert_eq!(ours, theirs, "{sql}");
        }
    }

    async fn assert_clean(&self) {
        let traces = "SELECT slot_name FROM pg_replication_slots \
            UNION SELECT pubname FROM pg_publication \
            UNION SELECT relname FROM pg_class WHERE relreplident = 'f'";
        assert_eq!(rows(&mut self.source().await, traces).await, [""; 0]);
    }
}

impl Running {
    async fn until(self, text: &str) -> Self {
        self.until_any(&[text]).await
    }

    async fn until_any(mut self, texts: &[&str]) -> Self {
        while let Some(line) = self.lines.next_line().await.unwrap() {
            println!("{line}");
            if texts.iter().any(|text| line.contains(text)) {
                return self;
            }
        }
        panic!("no line has {texts:?}: {:?}", self.child.wait_with_output().await);
    }

    fn signal(&self, signal: libc::c_int) {
        let id = libc::pid_t::try_from(self.child.id().unwrap()).unwrap();
        // SAFETY: kill has no memory effects, and the child has not been waited for.
        unsafe { libc::kill(id, signal) };
    }

    async fn ends(self, status: i32, error: &str) {
        let ended = self.child.wait_with_output().await.unwrap();
        let has_error = String::from_utf8_lossy(&ended.stderr).contains(error);
        assert!(ended.status.code() == Some(status) && has_error, "{ended:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_database_moves_with_every_kind_of_change() {
    let mut shop = Move::prepare(SHOP).await;
    shop.import_as("postgres");
    let (follower, source) = (shop.following().await, &mut shop.source().await);
    let write = "INSERT INTO accounts DEFAULT VALUES RETURNING id";
    assert_eq!(code(shop.target().await.query(write).await), "25006");
    rows(source, CHANGES).await;
    // Maintenance and temporary tables are no change of the schema.
    for sql in ["VACUUM FULL log", "REINDEX TABLE CONCURRENTLY accounts", "CREATE TEMP TABLE x ()"]
    {
        rows(source, sql).await;
    }
    shop.switch().await;
    follower.ends(0, "").await;

    assert!(source.query(write).await.is_err());
    assert_eq!(code(shop.source().await.query(write).await), "25006");
    assert_eq!(rows(&mut shop.target().await, write).await, ["13"]);
    assert_eq!(code(log_in("app:newer", shop.postgres.port).await), "53300");
    let app = &mut log_in("app:newer", shop.cluster.nodes[0].port).await.unwrap();
    let sql = "SELECT count(*), current_setting('search_path') FROM accounts";
    assert_eq!(rows(app, sql).await, [r#"10|"$user", "Odd, one", public"#]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_transaction_can_exceed_a_batch() {
    let shop = Move::prepare(SMALL).await;
    let _follower = shop.following().await;
    let sql = "INSERT INTO t SELECT n, 0 FROM generate_series(3, 50000) n; \
        INSERT INTO log SELECT n % 700 FROM generate_series(1, 2000) n; \
        UPDATE t SET id = -id WHERE id % 50 = 0";
    rows(&mut shop.source().await, sql).await;
    shop.expect(&["--compare"], 0, "All 52000 rows are equal").await;
    rows(&mut shop.source().await, "UPDATE log SET n = n + 1").await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_owner_with_an_md5_password_needs_no_superuser() {
    let owner = "SET password_encryption = md5; CREATE USER boss REPLICATION PASSWORD 'p w'; \
        ALTER DATABASE shop OWNER TO boss; SET ROLE boss";
    let mut shop = Move::prepare(&format!("{owner}; {SMALL}")).await;
    let path = rows(&mut shop.source().await, "SHOW hba_file").await.remove(0);
    std::fs::write(path, "host all boss all md5\nhost all postgres all trust\n").unwrap();
    shop.postgres.crash(SETTINGS).await;
    shop.import_as("boss");
    shop.expect(&["--follow"], 1, "set QUORATE_SOURCE_PASSWORD").await;
    shop.import_as("boss:p%20w");
    shop.fails_with(&["--follow"], &["CONFIGURATION FILES: the user cannot read them"]).await;
    let follower = shop.spawn(&["--follow", "--skip=CONFIGURATION FILES"]);
    follower.until("boss needs a new password").await.until("Following").await;
    rows(&mut shop.source().await, "INSERT INTO log VALUES (1); UPDATE log SET n = 2").await;
    shop.fails_with(&["--switch"], &["PASSWORD boss", "PASSWORD clerk", "PASSWORD mover"]).await;
    let passwords = "ALTER USER boss PASSWORD 'new'; ALTER USER clerk PASSWORD 'new'";
    rows(&mut shop.cluster.connect(0).await, passwords).await;
    shop.switch_with(&["--skip=PASSWORD mover"]).await;
}
