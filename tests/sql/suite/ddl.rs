//! DDL that no logic file can hold: it needs two databases, a wait, or a very long statement.

use sql_tests::cluster::{eventually, rows};

use crate::backups::open;
use crate::{code, send, start};

const TOO_LARGE: &str = "54000";

fn list(count: usize, separator: &str, item: fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(item)).join(separator)
}

#[tokio::test]
#[ignore = "slow"]
async fn each_limit_admits_its_value_and_no_more() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    let columns = |count| list(count, ", ", |n| format!("c{n}"));
    let table = |count| format!("CREATE TABLE t ({} int)", columns(count).replace(',', " int,"));
    let index = |count| format!("CREATE INDEX ON t (c99, c98) INCLUDE ({})", columns(count - 2));
    let keys = |count| format!("CREATE TABLE u (n int, {})", vec!["UNIQUE (n)"; count].join(", "));
    let comment = |bytes| format!("COMMENT ON TABLE t IS '{}'", "x".repeat(bytes));
    let settings = |count| list(count, "; ", |n| format!("ALTER ROLE app SET app.s{n} = 1"));
    rows(session, "CREATE ROLE app").await;
    let limits: [(&dyn Fn(usize) -> String, _, _); _] = [
        (&table, 1600, "54011"),
        (&index, 32, "54011"),
        (&keys, 4096, TOO_LARGE),
        (&comment, 1 << 20, TOO_LARGE),
        (&settings, 1000, TOO_LARGE),
    ];
    for (statement, limit, refusal) in limits {
        assert_eq!(code(session.query(&statement(limit + 1)).await), refusal, "{limit}");
        assert_eq!(code(session.query(&statement(limit)).await), "ok", "{limit}");
    }
}

#[tokio::test]
async fn a_session_leaves_other_databases_and_temporary_schemas_alone() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE ROLE app").await;
    rows(session, "CREATE DATABASE shop").await;
    let mut shop = open(&cluster, 0, "shop").await;
    rows(&mut shop, "CREATE TABLE t (); ALTER TABLE t OWNER TO app").await;
    rows(&mut shop, "CREATE TABLE u (); GRANT SELECT ON u TO app; CREATE TEMP TABLE mine ()").await;
    rows(session, "REASSIGN OWNED BY app TO postgres; DROP OWNED BY app").await;
    let kept = "SELECT relowner::regrole, has_table_privilege('app', 'u', 'SELECT')
        FROM pg_class WHERE relname = 't'";
    assert_eq!(rows(&mut shop, kept).await, ["app|t"]);
    assert_eq!(code(session.query("DROP ROLE app").await), "2BP01");

    let schema = rows(&mut shop, "SELECT pg_my_temp_schema()::regnamespace").await.remove(0);
    let create = format!("CREATE TABLE {schema}.theirs ()");
    assert_eq!(code(open(&cluster, 0, "shop").await.query(&create).await), "42P16");

    rows(session, "DROP DATABASE shop WITH (FORCE)").await;
    rows(session, "DROP ROLE app").await;
}

#[tokio::test]
async fn a_cascade_reaches_a_dependent_for_which_it_has_waited_during_other_ddl() {
    const WAITING: &str = "SELECT FROM pg_stat_activity WHERE wait_event = 'relation'";
    let cluster = start(1, &[]).await;
    let (reader, dropper) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(reader, "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (p int REFERENCES p)").await;
    rows(reader, "BEGIN; TABLE c; CREATE TABLE unrelated ()").await;
    send(dropper, "DROP TABLE p CASCADE").await;
    let observer = &mut cluster.connect(0).await;
    eventually("the wait", async || !rows(observer, WAITING).await.is_empty()).await;
    rows(reader, "COMMIT").await;
    let notices = dropper.answer().await.unwrap().notices;
    assert_eq!(notices[0].field(b'M'), Some("drop cascades to constraint c_p_fkey on table c"));
    rows(reader, "INSERT INTO c VALUES (1)").await;
}

#[tokio::test]
async fn a_parent_does_not_look_for_its_children_in_an_unfinished_index() {
    const BEGUN: &str = "SELECT FROM pg_index WHERE NOT indisvalid";
    let cluster = start(1, &[]).await;
    let (writer, builder) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(writer, "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (p int REFERENCES p)").await;
    rows(writer, "INSERT INTO p VALUES (1); INSERT INTO c VALUES (1)").await;
    rows(writer, "BEGIN; INSERT INTO c VALUES (NULL)").await;
    send(builder, "CREATE INDEX CONCURRENTLY ON c (p)").await;
    let deleter = &mut cluster.connect(0).await;
    eventually("the index", async || !rows(deleter, BEGUN).await.is_empty()).await;
    assert_eq!(code(deleter.query("DELETE FROM p").await), "23503");
}

#[tokio::test]
async fn template1_manages_the_cluster_and_stays_empty() {
    let cluster = start(1, &[]).await;
    let session = &mut open(&cluster, 0, "template1").await;
    let own = "SELECT datname || upper('é') FROM pg_stat_activity WHERE pid = pg_backend_pid()";
    assert_eq!(rows(session, own).await, ["template1É"]);
    for object in ["TABLE t ()", "TEMP TABLE t ()", "SCHEMA s", "EXTENSION citext"] {
        assert_eq!(code(session.query(&format!("CREATE {object}")).await), "0A000", "{object}");
    }
    for statement in
        ["CREATE USER app PASSWORD 'app'", "DROP DATABASE postgres", "CREATE DATABASE shop"]
    {
        rows(session, statement).await;
    }
    let log_in = async |database: &str| {
        let mut target = cluster.nodes[0].target();
        target.password = Some("app".into());
        target.parameters.insert("user".into(), "app".into());
        target.parameters.insert("database".into(), database.into());
        code(quorate_sql_client::Connection::open(&target).await)
    };
    assert_eq!(log_in("template0").await, "55000");
    assert_eq!(log_in("template1").await, "ok");
    rows(session, "REVOKE CONNECT ON DATABASE shop FROM public").await;
    assert_eq!(log_in("template1").await, "42501");
}
