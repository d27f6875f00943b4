//! Who gets a session.

use std::time::Duration;

use quorate_sql_client::{ClientError, Connection};
use sql_tests::cluster::{Cluster, rows};
use tempfile::TempDir;
use testkit::http_client::ask;
use testkit::process::{self, until};

use crate::{code, start, waiting};

/// Has `ca.pem`, and certificates with keys for the node `n` and the user `app`.
pub(crate) fn certificates() -> TempDir {
    let (path, lifetime) = (tempfile::tempdir().unwrap(), Duration::from_hours(1));
    let directory = quorate_certificates::Directory::new(path.path().to_owned());
    directory.create_authorities(lifetime).unwrap();
    directory
        .create_member(&"n".parse().unwrap(), &["127.0.0.1".parse().unwrap()], lifetime)
        .unwrap();
    directory.create_client(&"app".parse().unwrap(), lifetime).unwrap();
    path
}

/// Nodes with TLS, whose user `postgres` has the password `first`.
pub(crate) async fn secured(count: usize) -> (Cluster, TempDir) {
    let files = certificates();
    std::fs::write(files.path().join("password"), "\u{feff}first\r\n").unwrap();
    let flags =
        [("cert", "n.pem"), ("key", "n.key"), ("trusted-ca", "ca.pem"), ("password", "password")]
            .map(|(flag, name)| format!("--{flag}-file={}", files.path().join(name).display()));
    let cluster = waiting(count, &flags.each_ref().map(String::as_str));
    cluster.found().await;
    // `/readyz` needs TLS too.
    for index in 0..count {
        until("a login", async || open(&cluster, index, "postgres:first", "").await.is_ok()).await;
    }
    (cluster, files)
}

pub(crate) async fn open(
    cluster: &Cluster,
    index: usize,
    login: &str,
    query: &str,
) -> Result<Connection, ClientError> {
    let url =
        format!("postgres://{login}@127.0.0.1:{}/postgres?{query}", cluster.nodes[index].port);
    Connection::open(&url.parse()?).await
}

#[tokio::test]
async fn a_password_counts_on_every_node_from_its_commit() {
    let (cluster, _files) = secured(3).await;
    assert!(matches!(open(&cluster, 0, "postgres", "").await, Err(ClientError::NoPassword)));
    let users = "ALTER USER postgres PASSWORD 'second'; CREATE USER app PASSWORD 'gr\u{fc}n'; \
        CREATE USER keyless; CREATE ROLE team PASSWORD 'x'; \
        CREATE USER former PASSWORD 'x' VALID UNTIL '2001-01-01'; \
        CREATE USER limited PASSWORD 'x' CONNECTION LIMIT 0; CREATE USER barred PASSWORD 'x'; \
        REVOKE CONNECT ON DATABASE postgres FROM PUBLIC; GRANT CONNECT ON DATABASE postgres TO app";
    let admin = &mut open(&cluster, 0, "postgres:first", "").await.unwrap();
    rows(admin, users).await;
    rows(admin, "CREATE DATABASE closed ALLOW_CONNECTIONS false").await;
    rows(admin, "CREATE DATABASE crowded CONNECTION LIMIT 0").await;
    for (login, query, expected) in [
        ("postgres:first", "", "28P01"),
        ("postgres:second", "", "ok"),
        ("app:gru\u{308}n", "", "ok"),
        ("app:second", "", "28P01"),
        ("keyless:first", "", "28P01"),
        ("stranger:first", "dbname=none", "28P01"),
        ("team:x", "", "28000"),
        ("former:x", "", "28P01"),
        ("limited:x", "", "53300"),
        ("barred:x", "", "42501"),
        ("barred:x", "dbname=crowded", "53300"),
        ("postgres:second", "dbname=crowded", "ok"),
        ("postgres:second", "dbname=closed", "55000"),
        ("app:gr\u{fc}n", "options=-crole=postgres", "42501"),
        ("app:gr\u{fc}n", "options=-csession_authorization=postgres", "42501"),
        ("postgres:second", "dbname=none", "3D000"),
        ("postgres:second", "options=-cis_superuser=on", "55P02"),
        ("postgres:second", "options=-cstatment_timeout=1", "42704"),
    ] {
        assert_eq!(code(open(&cluster, 2, login, query).await), expected, "{login} {query}");
    }
}

#[tokio::test]
async fn a_password_that_the_first_release_hashed_otherwise_still_counts() {
    let cluster = start(1, &[]).await;
    let users =
        "CREATE USER old PASSWORD 'pass\u{4ee4}\u{548c}'; CREATE USER new PASSWORD 'pass\u{32ff}'";
    rows(&mut cluster.connect(0).await, users).await;
    for (login, expected) in [
        ("old:pass\u{32ff}", "ok"),
        ("new:pass\u{32ff}", "ok"),
        ("new:pass\u{4ee4}\u{548c}", "28P01"),
        ("old:fail\u{32ff}", "28P01"),
    ] {
        assert_eq!(code(open(&cluster, 0, login, "").await), expected, "{login}");
    }
}

#[tokio::test]
async fn loopback_trusts_only_postgres_until_it_has_a_password() {
    let cluster = start(1, &[]).await;
    let users = "CREATE USER keyless SUPERUSER; ALTER USER postgres PASSWORD 'x'";
    rows(&mut cluster.connect(0).await, users).await;
    for user in ["keyless", "stranger", "postgres"] {
        assert!(
            matches!(open(&cluster, 0, user, "").await, Err(ClientError::NoPassword)),
            "{user}"
        );
    }
}

#[tokio::test]
async fn tls_proves_the_node() {
    let ((cluster, ours), foreign) = (secured(1).await, certificates());
    for (authority, is_trusted) in [(&ours, true), (&foreign, false)] {
        let query =
            format!("sslmode=verify-full&sslrootcert={}/ca.pem", authority.path().display());
        assert_eq!(open(&cluster, 0, "postgres:first", &query).await.is_ok(), is_trusted);
    }
}

#[tokio::test]
async fn a_url_can_have_a_certificate_and_demand_a_binding() {
    let ((cluster, files), foreign) = (secured(1).await, certificates());
    let [files, foreign] = [&files, &foreign].map(|directory| directory.path().display());
    let admin = &mut open(&cluster, 0, "postgres:first", "channel_binding=require").await.unwrap();
    rows(admin, "CREATE USER app").await;
    let certificate = format!("sslcert={files}/app.pem&sslkey={files}/app.key");
    for query in [
        certificate.clone(),
        format!("{certificate}&sslmode=verify-ca&sslrootcert={files}/ca.pem"),
        format!("{certificate}&target_session_attrs=read-write&keepalives=1"),
    ] {
        let session = &mut open(&cluster, 0, "app", &query).await.unwrap();
        assert_eq!(rows(session, "SELECT system_user").await, ["cert:app"]);
    }
    for (query, error) in [
        (format!("sslmode=verify-ca&sslrootcert={foreign}/ca.pem"), "certificate"),
        ("channel_binding=require".into(), "channel_binding requires"),
        ("target_session_attrs=standby".into(), "target_session_attrs"),
    ] {
        let refusal = open(&cluster, 0, "app", &format!("{certificate}&{query}")).await.err();
        assert!(refusal.is_some_and(|refusal| refusal.to_string().contains(error)), "{query}");
    }
}

#[tokio::test]
async fn only_a_superuser_can_let_copy_skip_checks() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE ROLE app; CREATE TABLE t (n int CHECK (n > 0))").await;
    rows(session, "SET quorate.copy_skips_checks = on").await;
    assert_eq!(code(session.query("INSERT INTO t VALUES (0)").await), "23514");
    assert_eq!(
        code(session.query("SET ROLE app; SET quorate.copy_skips_checks = on").await),
        "42501"
    );
}

#[tokio::test]
async fn a_session_reports_how_it_has_logged_in() {
    let (cluster, _certificates) = secured(1).await;
    let session = &mut open(&cluster, 0, "postgres:first", "sslmode=require").await.unwrap();
    let sql = "SELECT concat_ws(' ', system_user, current_setting('ssl'), ssl, version) \
               FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    assert_eq!(rows(session, sql).await, ["scram-sha-256:postgres on t TLSv1.3"]);
}

#[tokio::test]
async fn a_shared_plan_gives_no_rights() {
    let cluster = start(1, &[]).await;
    let owner = &mut cluster.connect(0).await;
    rows(owner, "CREATE USER app PASSWORD 'x'; CREATE TABLE secrets (a int)").await;
    let mut app = open(&cluster, 0, "app:x", "").await.unwrap();
    for sql in
        ["TABLE secrets", "COPY secrets TO STDOUT", "EXPLAIN TABLE secrets", "TABLE quorate.ranges"]
    {
        for _ in 0..3 {
            rows(owner, sql).await;
        }
        assert_eq!(code(app.query(sql).await), "42501", "{sql}");
    }
    assert_eq!(code(app.query("SET SESSION AUTHORIZATION postgres").await), "42501");
}

#[tokio::test]
async fn a_full_node_still_admits_postgres() {
    let cluster = waiting(1, &["--max-connections=1"]);
    until("a refusal", async || code(open(&cluster, 0, "postgres", "").await) == "57P03").await;
    let cluster = cluster.init().await;
    assert!(matches!(
        open(&cluster, 0, "postgres", "sslmode=require").await,
        Err(ClientError::NoTls)
    ));
    let mut first = cluster.connect(0).await;
    rows(&mut first, "CREATE USER app PASSWORD 'x'; CREATE USER dba SUPERUSER PASSWORD 'x'").await;
    assert_eq!(code(open(&cluster, 0, "app:x", "").await), "53300");
    assert_eq!(code(open(&cluster, 0, "dba:x", "").await), "ok");
    drop((cluster.connect(0).await, first));
    until("a free place", async || open(&cluster, 0, "app:x", "").await.is_ok()).await;
}

#[tokio::test]
async fn a_node_refuses_an_unprotected_port() {
    let (none, directory) = (waiting(0, &[]), tempfile::tempdir().unwrap());
    for (flag, expected) in [
        // No machine has this address.
        ("--sql-address=192.0.2.1:5432", "pass --cert-file and --key-file"),
        ("--password-file=/dev/null", "must have one line"),
    ] {
        let mut command =
            none.command(&["start", flag, "--data-dir", directory.path().to_str().unwrap()]);
        command.args(
            ["peer", "http"].map(|it| format!("--{it}-address=127.0.0.1:{}", process::free_port())),
        );
        let ended = process::run(command).await;
        assert!(ended.status == Some(1) && ended.stderr.contains(expected), "{}", ended.stderr);
    }
}

#[tokio::test]
async fn the_http_port_serves_only_the_pages_of_listed_sites() {
    let cluster = waiting(1, &["--cors=https://good.example"]);
    let node = &cluster.nodes[0];
    node.until_page("/livez", 200, "").await;
    let browser = ("User-Agent", "Mozilla/5.0");
    for (path, header, status, allowed) in [
        ("/livez", ("Origin", "https://good.example"), 200, Some("https://good.example")),
        ("/livez", ("Origin", "https://bad.example"), 403, None),
        ("/livez", ("Host", "bad.example"), 421, None),
        ("/console", ("Host", "good.example"), 200, None),
    ] {
        let answer = ask(&node.http, "GET", path, &[browser, header], "").await;
        let found = (answer.status, answer.header("access-control-allow-origin"));
        assert_eq!(found, (status, allowed), "{path} {header:?}");
    }
}
