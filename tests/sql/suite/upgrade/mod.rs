//! Upgrades from the released program in `QUORATE_RELEASED`, node by node. `QUORATE_RELEASED_LEVEL`
//! is its format level. If this build has the same level, nothing rises and the way back stays open.

mod absence;
mod copies;
mod damage;
mod rolling;

use std::path::Path;
use std::time::Duration;

use sql_tests::cluster::{Cluster, Node, eventually, rows};
use testkit::database::Program;
use testkit::process::run;

use crate::program;

const HOLD: &str = "--hold-format-level=1";
/// The highest format level that this build knows.
const LEVEL: u64 = 3;
/// Several of the rounds in which nodes look for a higher level.
const ROUNDS: Duration = Duration::from_secs(2);
const FILL: &str = "CREATE TABLE t (id int PRIMARY KEY, note text); \
    INSERT INTO t SELECT id, repeat('x', 500) FROM generate_series(1, 1000) id";

fn released() -> Program {
    let path = std::env::var("QUORATE_RELEASED").expect("QUORATE_RELEASED names a program");
    Program { prefix: &["sql"], ..Program::sql(Path::new(&path)) }
}

fn released_level() -> u64 {
    let level = std::env::var("QUORATE_RELEASED_LEVEL").ok().and_then(|text| text.parse().ok());
    level.expect("QUORATE_RELEASED_LEVEL is the format level of the released database")
}

fn upgrade_raises_level() -> bool {
    released_level() < LEVEL
}

fn hold_released_level() -> String {
    format!("--hold-format-level={}", released_level())
}

/// What a node logs when it gives up going back below this level.
fn requirement(level: u64) -> String {
    format!("now requires format level {level}")
}

fn check_all_can_go_back(cluster: &Cluster) {
    for level in released_level() + 1..=LEVEL {
        assert!(!cluster.nodes.iter().any(|node| node.log().contains(&requirement(level))));
    }
}

/// Nodes of the released program, which compare their replicas all the time.
async fn released_cluster(count: usize) -> Cluster {
    let mut cluster = Cluster::prepare(released(), count, &[]);
    (0..count).for_each(|index| cluster.start_node(index));
    let cluster = cluster.init().await;
    set(&cluster, "check_interval", "1s").await;
    cluster
}

async fn query(cluster: &Cluster, sql: &str) -> Vec<String> {
    rows(&mut cluster.connect(0).await, sql).await
}

async fn until_true(cluster: &Cluster, sql: &str) {
    eventually(sql, async || query(cluster, sql).await == ["t"]).await;
}

async fn set(cluster: &Cluster, name: &str, value: &str) {
    query(cluster, &format!("ALTER SYSTEM SET quorate.{name} = '{value}'")).await;
}

/// Does not wait until the node is ready.
async fn replace_program(cluster: &mut Cluster, index: usize, program: Program) {
    if cluster.nodes[index].process.is_some() {
        assert_eq!(cluster.nodes[index].stop().await, Some(0));
    }
    cluster.nodes[index].program = program;
    cluster.start_node(index);
}

async fn restart(cluster: &mut Cluster, index: usize, program: Program) {
    replace_program(cluster, index, program).await;
    cluster.until_ready().await;
}

async fn until_diagnosed(node: &Node, text: &str) {
    eventually(text, async || run(node.admin("doctor")).await.stdout.contains(text)).await;
}

/// Every node can still go back. If a rise is pending, the first node's doctor has this remedy.
async fn check_level_stays(cluster: &Cluster, remedy: &str) {
    // Sleep (timer): no event shows a round that leaves the level as it is.
    tokio::time::sleep(ROUNDS).await;
    if upgrade_raises_level() {
        until_diagnosed(&cluster.nodes[0], remedy).await;
    } else {
        let report = run(cluster.nodes[0].admin("doctor")).await.stdout;
        assert!(report.contains(&format!("format level {LEVEL}")), "{report}");
        assert!(!report.contains("the upgrade from format level"), "{report}");
    }
    assert_eq!(cluster.nodes[0].metric("format_level").await, released_level());
    check_all_can_go_back(cluster);
}

pub(crate) async fn until_risen(node: &Node) {
    eventually("the latest format level", async || {
        node.metric("format_level").await == LEVEL
            && node.metric("format_level_pending_replicas").await == 0
    })
    .await;
}

/// Sums up a metric of the running nodes.
async fn total(cluster: &Cluster, name: &str) -> u64 {
    let mut sum = 0;
    for node in cluster.nodes.iter().filter(|node| node.process.is_some()) {
        sum += node.metric(name).await;
    }
    sum
}

/// Waits for some comparisons. No node has ever found a difference, damage or a strange frame.
async fn check_replicas_agree(cluster: &Cluster) {
    let before = total(cluster, "replica_checks_total").await;
    eventually("comparisons", async || total(cluster, "replica_checks_total").await > before + 2)
        .await;
    for node in &cluster.nodes {
        for sign in ["contents", "damaged", "malformed", "cannot talk to", "has format"] {
            assert!(!node.log().contains(sign), "{} has logged {sign:?}", node.name());
        }
    }
}

#[tokio::test]
async fn a_new_cluster_starts_at_the_level_that_its_founder_offers() {
    let levels = "SELECT format_level, known_level, required_level, holds_level FROM quorate.nodes";
    let mut held = Cluster::prepare(program(), 1, &[]);
    held.nodes[0].flags.push(HOLD.into());
    held.start_node(0);
    let (mut held, free) = tokio::join!(held.init(), crate::start(1, &[]));
    assert_eq!(query(&free, levels).await, ["3|3|3|f"]);
    assert_eq!(query(&held, levels).await, ["1|3|1|t"]);
    until_diagnosed(&held.nodes[0], "remove --hold-format-level from node 1").await;

    held.nodes[0].flags.clear();
    restart(&mut held, 0, program()).await;
    until_risen(&held.nodes[0]).await;
    held.nodes[0].flags.push(HOLD.into());
    restart(&mut held, 0, program()).await;
    eventually("the level", async || query(&held, levels).await == ["3|3|3|f"]).await;
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_released_view_keeps_calling_a_function_that_a_system_column_now_hides() {
    if released_level() < 2 {
        // That release has no functions.
        return;
    }
    let mut cluster = released_cluster(1).await;
    let schema =
        "CREATE TABLE t AS SELECT 1 AS id; CREATE FUNCTION xmin(t) RETURNS text RETURN 'called';
        CREATE VIEW v AS SELECT t.xmin AS a, (t).xmin AS b FROM t";
    query(&cluster, schema).await;
    restart(&mut cluster, 0, program()).await;
    assert_eq!(query(&cluster, "SELECT a || b FROM v").await, ["calledcalled"]);
    assert_eq!(query(&cluster, "SELECT pg_typeof(t.xmin) FROM t").await, ["xid"]);
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_released_grant_on_pg_largeobject_opens_no_object() {
    let mut cluster = released_cluster(1).await;
    let grants = "CREATE ROLE alice; CREATE ROLE bob; GRANT SELECT ON pg_largeobject TO alice;
        GRANT SELECT (data) ON pg_largeobject TO bob";
    query(&cluster, grants).await;
    restart(&mut cluster, 0, program()).await;
    for role in ["alice", "bob"] {
        let read = format!("SET ROLE {role}; SELECT data FROM pg_largeobject");
        assert_eq!(crate::code(cluster.connect(0).await.query(&read).await), "42501", "{role}");
    }
    // pg_dump would write a GRANT that fails.
    let listed = "SELECT count(relacl) + count(attacl) FROM pg_class c
        JOIN pg_attribute ON attrelid = c.oid WHERE relname = 'pg_largeobject'";
    assert_eq!(query(&cluster, listed).await, ["0"]);
}

#[tokio::test]
async fn level_2_runs_the_check_but_stores_no_call_of_it() {
    let cluster = crate::start(1, &["--hold-format-level=2"]).await;
    let session = &mut cluster.connect(0).await;
    for (statement, expected) in [
        ("CREATE TABLE t (id int PRIMARY KEY); SELECT quorate.check_table('t')", "ok"),
        ("CREATE VIEW v AS SELECT * FROM quorate.check_table('t')", "55000"),
        ("CREATE EXTENSION amcheck", "55000"),
    ] {
        assert_eq!(crate::code(session.query(statement).await), expected, "{statement}");
    }
}

#[tokio::test]
async fn level_1_stores_no_routine_and_no_trigger() {
    let cluster = crate::start(1, &[HOLD]).await;
    let session = &mut cluster.connect(0).await;
    let trigger = "CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW
        EXECUTE FUNCTION suppress_redundant_updates_trigger()";
    for (statement, expected) in [
        ("CREATE TABLE t (id int PRIMARY KEY REFERENCES t)", "ok"),
        ("ALTER TABLE t ENABLE TRIGGER ALL, DISABLE TRIGGER USER", "ok"),
        ("CREATE VIEW old AS SELECT 'trigger'::regtype", "ok"),
        ("CREATE FUNCTION f() RETURNS int RETURN 1", "55000"),
        ("CREATE AGGREGATE a(text) (sfunc = btrim, stype = text)", "55000"),
        ("CREATE CAST (uuid AS date) WITH INOUT", "55000"),
        ("CREATE POLICY p ON t", "55000"),
        ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "55000"),
        ("CREATE VIEW v AS WITH RECURSIVE a AS (TABLE b), b AS (SELECT 1) TABLE a", "55000"),
        (trigger, "55000"),
        ("SELECT xmin FROM t", "55000"),
        ("CREATE VIEW v AS SELECT xmin FROM pg_class", "55000"),
        ("ALTER TABLE t ADD place tid", "55000"),
        ("CREATE VIEW v AS SELECT id(t) FROM t", "55000"),
        ("ALTER TABLE t DISABLE TRIGGER ALL", "55000"),
        ("ALTER TABLE t ADD names refcursor[]", "55000"),
        ("CREATE TABLE u AS SELECT 'a'::refcursor", "55000"),
        ("CREATE VIEW v AS SELECT 'a'::refcursor::text", "55000"),
    ] {
        assert_eq!(crate::code(session.query(statement).await), expected, "{statement}");
    }
}

#[tokio::test]
async fn level_1_stores_only_the_sql_json_that_its_release_can_read() {
    let cluster = crate::start(1, &[HOLD]).await;
    let session = &mut cluster.connect(0).await;
    for (query, expected) in [
        (
            "SELECT JSON_ARRAY(1 RETURNING text), 'a' IS JSON, JSON_OBJECTAGG(1: '2' FORMAT JSON)",
            "ok",
        ),
        ("SELECT JSON_ARRAY(1 RETURNING char(3))", "55000"),
        ("SELECT JSON_ARRAY(SELECT 1)", "55000"),
        ("SELECT 'a'::bytea IS JSON", "55000"),
        ("SELECT JSON('1')", "55000"),
        ("SELECT JSON_SCALAR(1)", "55000"),
        ("SELECT '1'::jsonb @? '$ ? (exists(@.datetime(\"YYYY\")))'", "55000"),
        ("SELECT JSON_SERIALIZE('1')", "55000"),
        ("SELECT JSON_VALUE('1', '$')", "55000"),
        ("SELECT * FROM JSON_TABLE('1', '$' COLUMNS (a int))", "55000"),
    ] {
        let view = format!("DROP VIEW IF EXISTS v; CREATE VIEW v AS {query}");
        assert_eq!(crate::code(session.query(&view).await), expected, "{query}");
    }
}
