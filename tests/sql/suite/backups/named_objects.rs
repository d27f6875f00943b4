//! A restored value of a type such as `regclass` names what it named before. Otherwise the restore
//! fails, unless the user has allowed that.

use sql_tests::cluster::rows;

use super::{fails, open, succeeds};
use crate::start;

#[tokio::test]
async fn the_values_of_a_table_follow_the_names() {
    let (source, target) = tokio::join!(start(1, &[]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    let (to, theirs) = (directory.path().display(), &mut source.connect(0).await);
    let schema = "CREATE TABLE sessions (id int PRIMARY KEY); CREATE TABLE invoices ();
        CREATE ROLE clerk; CREATE TYPE mood AS ENUM ('ok'); CREATE SCHEMA sales;
        CREATE FUNCTION f(mood) RETURNS int RETURN 1;
        CREATE TABLE jobs (target regclass PRIMARY KEY, types regtype[], handler regprocedure,
            owner regrole, home regnamespace) PARTITION BY LIST (target);
        CREATE TABLE first PARTITION OF jobs FOR VALUES IN ('sessions');
        CREATE TABLE rest PARTITION OF jobs DEFAULT;
        INSERT INTO jobs VALUES ('sessions', '{mood[], invoices, int}', 'f(mood)', 'clerk', 'sales');
        INSERT INTO jobs VALUES ('jobs'), ('sessions_pkey'), ('pg_class')";
    rows(theirs, schema).await;
    succeeds(&source, &format!("backup {to}"), "").await;
    let jobs = |name| format!("SELECT * FROM {name} ORDER BY target::text");
    let expected = rows(theirs, &jobs("jobs")).await;
    let restore = format!("restore {to} --database postgres --table jobs");
    succeeds(&source, &format!("{restore} --as beside"), "restored").await;
    assert_eq!(rows(theirs, &jobs("beside")).await, expected);

    // Another order gives these objects each other's OIDs.
    let ours = &mut target.connect(0).await;
    rows(ours, "CREATE TABLE invoices ()").await;
    fails(&target, &restore, "table public.sessions is missing").await;
    let others = "CREATE SCHEMA sales; CREATE TYPE mood AS ENUM ('ok');
        CREATE FUNCTION f(mood) RETURNS int RETURN 2; CREATE TABLE sessions (id int PRIMARY KEY)";
    rows(ours, others).await;
    fails(&target, &restore, "role clerk is missing").await;
    rows(ours, "CREATE ROLE clerk").await;
    succeeds(&target, &restore, "restored").await;
    assert_eq!(rows(ours, &jobs("jobs")).await, expected);
    let found = "SELECT tableoid::regclass FROM jobs WHERE target = 'sessions'::regclass";
    assert_eq!(rows(ours, found).await, ["first"]);
    crate::check::find_nothing(&target, 0).await;
}

#[tokio::test]
async fn the_oid_of_a_dropped_table_names_no_other() {
    let (source, target) = tokio::join!(start(1, &[]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    let (to, theirs) = (directory.path().display(), &mut source.connect(0).await);
    let schema = "CREATE TABLE gone (); CREATE TABLE stale AS SELECT 'gone'::regclass";
    rows(theirs, &format!("{schema}; DROP TABLE gone")).await;
    succeeds(&source, &format!("backup {to}"), "").await;
    let restore = format!("restore {to} --database postgres --table stale");
    succeeds(&source, &format!("{restore} --as beside"), "restored").await;
    assert_eq!(rows(theirs, "TABLE beside").await, rows(theirs, "TABLE stale").await);
    rows(&mut target.connect(0).await, "CREATE TABLE invoices ()").await;
    fails(&target, &restore, "now names table public.invoices").await;
}

/// Its values must keep their numbers, since these choose the partition.
const HASHED: &str = "CREATE TABLE hashed (target regclass) PARTITION BY HASH (target);
    CREATE TABLE bucket PARTITION OF hashed FOR VALUES WITH (MODULUS 1, REMAINDER 0);
    INSERT INTO hashed VALUES ('pg_class'), ('hashed')";

#[tokio::test]
async fn a_database_returns_only_if_its_values_can_follow_their_objects() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    rows(session, HASHED).await;
    succeeds(&cluster, &format!("backup {to}"), "").await;
    let restore = |name| format!("restore {to} --database postgres --as {name}");
    let loss = "in table \"bucket\" loses its meaning";
    fails(&cluster, &restore("copy"), loss).await;
    succeeds(&cluster, &restore("lossy --allow-unmatched-oids"), loss).await;

    rows(session, "DELETE FROM hashed WHERE target = 'hashed'::regclass").await;
    succeeds(&cluster, &format!("backup {to}"), "").await;
    assert!(!succeeds(&cluster, &restore("copy"), "restored").await.contains("WARNING"));
    assert_eq!(rows(&mut open(&cluster, 0, "copy").await, "TABLE hashed").await, ["pg_class"]);
}

#[tokio::test]
async fn a_refused_cluster_returns_with_consent_and_loads_no_row_twice() {
    let (source, target) = tokio::join!(start(1, &[]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    let (to, theirs) = (directory.path().display(), &mut source.connect(0).await);
    rows(theirs, &format!("{HASHED}; CREATE TABLE plain AS SELECT 'hashed'::regclass")).await;
    succeeds(&source, &format!("backup {to}"), "").await;
    // The cluster is empty, but has used the source's OIDs.
    rows(&mut target.connect(0).await, "CREATE TABLE tried (); DROP TABLE tried").await;

    let refusal = fails(&target, &format!("restore {to}"), "--allow-unmatched-oids").await;
    let again = format!("restore {to} --allow-unmatched-oids");
    let report = succeeds(&target, &again, "continued an interrupted restore").await;
    for table in ["bucket", "plain"] {
        let loss = format!("in table \"{table}\" loses its meaning");
        assert!(refusal.contains(&loss) && report.contains(&loss), "{refusal}\n{report}");
    }
    let numbers = "SELECT target::oid FROM hashed ORDER BY 1";
    assert_eq!(rows(&mut target.connect(0).await, numbers).await, rows(theirs, numbers).await);
    crate::check::find_nothing(&target, 0).await;
}

#[tokio::test]
async fn the_arrays_in_the_constants_of_a_table_follow_the_names() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    let schema = "CREATE TABLE orders (); CREATE TYPE mood AS ENUM ('ok');
        CREATE TABLE jobs (targets regclass[] DEFAULT '{orders, pg_class}', types regtype[] DEFAULT '{mood}')";
    rows(session, schema).await;
    succeeds(&cluster, &format!("backup {to}"), "").await;
    rows(session, "DROP TABLE orders").await;
    let restore = |name| format!("restore {to} --database postgres --table jobs --as {name}");
    let loss =
        "a constant in table public.jobs loses its meaning, because table public.orders is missing";
    fails(&cluster, &restore("copy --dry-run"), loss).await;
    succeeds(&cluster, &restore("lossy --allow-unmatched-oids"), loss).await;

    rows(session, "CREATE TABLE orders ()").await;
    succeeds(&cluster, &restore("copy"), "restored").await;
    let defaults = rows(session, "INSERT INTO copy DEFAULT VALUES RETURNING *").await;
    assert_eq!(defaults, ["{orders,pg_class}|{mood}"]);
}
