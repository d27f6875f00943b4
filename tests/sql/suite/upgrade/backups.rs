//! Backups that the released program has begun.

use sql_tests::cluster::{Cluster, rows};

use super::{released, until_risen};
use crate::backups::{files_in, succeeds};

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_chain_of_level_1_continues_after_the_upgrade() {
    let (mut cluster, directory) =
        (Cluster::prepare(released(), 1, &[]), tempfile::tempdir().unwrap());
    cluster.nodes[0].flags.push("--hold-format-level=1".into());
    cluster.start_node(0);
    let mut cluster = cluster.init().await;
    let to = directory.path().display();
    rows(&mut cluster.connect(0).await, "CREATE TABLE t AS SELECT 1 n").await;
    rows(&mut cluster.connect(0).await, &format!("SELECT quorate.backup('{to}')")).await;
    cluster.nodes[0].kill();
    cluster.nodes[0].flags.retain(|flag| !flag.starts_with("--hold-format-level"));
    cluster.nodes[0].program = crate::program();
    cluster.start_node(0);
    cluster.until_ready().await;
    until_risen(&cluster.nodes[0]).await;

    let session = &mut cluster.connect(0).await;
    rows(session, "INSERT INTO t VALUES (2)").await;
    succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
    assert_eq!(files_in(directory.path(), &["index"]).len(), 1);
    succeeds(&cluster, &format!("restore {to} --database postgres --table t --as u"), "").await;
    assert_eq!(rows(session, "SELECT sum(n) FROM u").await, ["3"]);
}
