//! Backups across format levels.

use super::*;
use crate::start;

const HELD: &[&str] = &["--hold-format-level", "1"];

#[tokio::test]
async fn a_backup_of_each_level_is_restored_at_the_other() {
    let mut source = start(1, HELD).await;
    let schema = "CREATE TYPE mood AS ENUM ('calm'); \
                  CREATE TABLE t (id serial PRIMARY KEY, mood mood DEFAULT 'calm'); \
                  CREATE VIEW v AS SELECT count(mood) FROM t";
    rows(&mut source.connect(0).await, schema).await;
    for (flags, count) in [(&[][..], "1"), (HELD, "2")] {
        let location = source.nodes[0].directory().join("backups").display().to_string();
        rows(&mut source.connect(0).await, &format!("SELECT quorate.backup('{location}')")).await;
        let target = start(1, flags).await;
        rows(&mut target.connect(0).await, &format!("SELECT quorate.restore('{location}')")).await;
        let mut session = target.connect(0).await;
        rows(&mut session, "INSERT INTO t DEFAULT VALUES").await;
        assert_eq!(rows(&mut session, "SELECT * FROM v").await, [count]);
        source = target;
    }
}

#[tokio::test]
async fn a_whole_row_from_level_1_keeps_its_columns() {
    let (source, target) = tokio::join!(start(1, HELD), start(1, &[]));
    let schema = "CREATE TABLE t (a int, CHECK (t IS NOT NULL)); \
                  CREATE UNIQUE INDEX ON t (a) WHERE t IS NOT NULL; INSERT INTO t VALUES (1)";
    rows(&mut source.connect(0).await, schema).await;
    let location = source.nodes[0].directory().join("backups").display().to_string();
    rows(&mut source.connect(0).await, &format!("SELECT quorate.backup('{location}')")).await;
    rows(&mut target.connect(0).await, &format!("SELECT quorate.restore('{location}')")).await;

    let mut session = target.connect(0).await;
    rows(&mut session, "ALTER TABLE t ADD b int; INSERT INTO t VALUES (2, NULL)").await;
    assert_eq!(crate::code(session.query("INSERT INTO t VALUES (1, NULL)").await), "23505");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_chain_continues_across_the_rise_of_the_level() {
    let (mut cluster, directory) =
        (Cluster::prepare(crate::program(), 1, &[]), tempfile::tempdir().unwrap());
    cluster.nodes[0].flags.extend(HELD.iter().map(|flag| (*flag).to_owned()));
    cluster.start_node(0);
    let mut cluster = cluster.init().await;
    let to = directory.path().display();
    rows(&mut cluster.connect(0).await, "CREATE TABLE t AS SELECT 1 n").await;
    succeeds(&cluster, &format!("backup {to}"), "the full backup").await;
    cluster.nodes[0].kill();
    cluster.nodes[0].flags.retain(|flag| !HELD.contains(&flag.as_str()));
    cluster.start_node(0);
    cluster.until_ready().await;
    crate::upgrade::until_risen(&cluster.nodes[0]).await;

    let session = &mut cluster.connect(0).await;
    rows(session, "INSERT INTO t VALUES (2)").await;
    succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
    assert_eq!(files_in(directory.path(), &["index"]).len(), 1);
    succeeds(&cluster, &format!("restore {to} --database postgres --table t --as u"), "").await;
    assert_eq!(rows(session, "SELECT sum(n) FROM u").await, ["3"]);
}
