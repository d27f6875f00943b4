//! Restores into a cluster that has roles, settings or tables of its own.

use std::time::{Duration, Instant};

use sql_tests::cluster::rows;

use super::{fails, open, set, succeeds, until_true};
use crate::start;

const ROLES: &str = "SELECT rolname, rolinherit, rolcanlogin, rolpassword IS NOT NULL
    FROM pg_authid WHERE rolname IN ('app', 'keeper') ORDER BY 1";
const TABLE: &str = "SELECT relowner::regrole, reltuples FROM pg_class WHERE relname = 't'";

#[tokio::test]
async fn roles_meet_their_namesakes_and_only_a_rule_with_an_obstacle_gets_a_warning() {
    let (source, target) = tokio::join!(start(1, &[]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    let (to, theirs) = (directory.path().display(), &mut source.connect(0).await);
    let objects = "CREATE USER app PASSWORD 'x'; CREATE USER keeper PASSWORD 'x';
        CREATE TABLE t WITH (replicas = 1) AS SELECT generate_series(1, 7); ANALYZE t;
        ALTER TABLE t OWNER TO app; GRANT SELECT ON t TO keeper";
    rows(theirs, objects).await;
    set(theirs, "merge_delay", "1h").await;
    succeeds(&source, &format!("backup {to}"), "").await;
    let ours = &mut target.connect(0).await;
    rows(ours, "CREATE ROLE earlier; CREATE ROLE app").await;
    let report = succeeds(&target, &format!("restore {to} --dry-run"), "can restore").await;
    assert!(!report.contains("WARNING"), "{report}");

    // One database leaves the present role as it is, and adds the missing one with only its name.
    let restore = format!("restore {to} --database postgres --as copy");
    let report = succeeds(&target, &restore, "\"keeper\" is missing").await;
    assert!(!report.contains("\"app\""), "{report}");
    assert_eq!(rows(ours, ROLES).await, ["app|t|f|f", "keeper|t|f|f"]);
    assert_eq!(rows(&mut open(&target, 0, "copy").await, TABLE).await, ["app|7"]);
    rows(ours, "DROP DATABASE copy WITH (FORCE)").await;

    // A cluster brings the attributes and the passwords.
    set(theirs, "zones", "moon").await;
    succeeds(&source, &format!("backup {to}"), "").await;
    succeeds(&target, &format!("restore {to} --dry-run"), "no node is in zone").await;
    succeeds(&target, &format!("restore {to} --no-placement"), "restored").await;
    assert_eq!(rows(ours, ROLES).await, ["app|t|t|t", "keeper|t|t|t"]);
    assert_eq!(rows(ours, TABLE).await, ["app|7"]);
    assert_ne!(rows(ours, "SHOW quorate.zones").await, ["moon"]);
}

#[tokio::test]
async fn a_table_that_appears_during_a_restore_is_not_replaced() {
    const FINISHING: &str = "SELECT phase = 'finishing' FROM quorate.backup_progress";
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    rows(session, "CREATE TABLE t AS SELECT 1").await;
    rows(session, "CREATE DATABASE copy").await;
    succeeds(&cluster, &format!("backup {to}"), "").await;
    let creator = &mut open(&cluster, 0, "copy").await;
    rows(creator, "BEGIN; CREATE TABLE mine AS SELECT 'stays'").await;
    let restore = format!("restore {to} --database postgres --as copy");
    tokio::join!(fails(&cluster, &restore, "already exists, and is not empty"), async {
        until_true(session, FINISHING).await;
        rows(creator, "COMMIT").await;
    });
    assert_eq!(rows(creator, "TABLE mine").await, ["stays"]);
}

#[tokio::test]
async fn a_restore_beside_other_data_keeps_to_the_rate() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    let noise = "SELECT gen_random_bytes(1024) FROM generate_series(1, 128)";
    rows(session, &format!("CREATE TABLE t AS {noise}")).await;
    succeeds(&cluster, &format!("backup {to}"), "").await;
    set(session, "backup_rate", "64kB").await;
    let began = Instant::now();
    succeeds(&cluster, &format!("restore {to} --database postgres --as copy"), "restored").await;
    assert!(began.elapsed() >= Duration::from_secs(2));
}
