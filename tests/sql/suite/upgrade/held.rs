//! Upgrades of a cluster that release 0.5.0 still holds at level 2.

use super::*;
use crate::released::low_level::check_waits;

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn an_upgraded_node_votes_but_serves_no_sql_until_the_hold_ends() {
    let mut cluster = held_cluster().await;
    query(&cluster, FILL).await;
    replace_program(&mut cluster, 1, program()).await;
    check_waits(&cluster.nodes[1], "remove --hold-format-level from node 1").await;
    cluster.nodes[0].until_diagnosed("serves no clients").await;

    // The released nodes serve with its vote.
    assert_eq!(cluster.nodes[2].stop().await, Some(0));
    query(&cluster, "DELETE FROM t WHERE id > 900").await;
    // The stop passes the system range to the upgraded node, which makes no backups.
    replace_program(&mut cluster, 0, released()).await;
    cluster.nodes[0].until_page("/readyz", 200, "").await;
    let backups = tempfile::tempdir().unwrap();
    set(&cluster, "backup_to", backups.path().to_str().unwrap()).await;
    until_true(&cluster, "SELECT bool_or(state = 'complete') FROM quorate.backups").await;

    cluster.start_node(2);
    restart(&mut cluster, 1, released()).await;
    assert_eq!(rows(&mut cluster.connect(1).await, "SELECT count(*) FROM t").await, ["900"]);

    replace_program(&mut cluster, 1, program()).await;
    cluster.nodes[1].until_page("/readyz", 503, "remove --hold-format-level").await;
    cluster.nodes[0].flags.clear();
    restart(&mut cluster, 0, released()).await;
    until_level(&cluster.nodes[1], RELEASED_LEVEL).await;
    assert_eq!(rows(&mut cluster.connect(1).await, "SELECT count(*) FROM t").await, ["900"]);
    check_replicas_agree(&cluster).await;
}

/// They have a quorum among themselves, so they would serve beside the recovered cluster.
#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn lost_nodes_of_the_released_program_stop_when_they_return_after_the_rise() {
    let mut cluster = held_cluster().await;
    query(&cluster, "CREATE TABLE kept AS SELECT 7 AS id").await;
    replace_program(&mut cluster, 2, program()).await;
    cluster.nodes[2].until_page("/readyz", 503, "remove --hold-format-level").await;
    check_replicas_agree(&cluster).await;
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    eventually("the recovery", async || {
        cluster.nodes[2].run("recover 1 2 --accept-data-loss").await.status == Some(0)
    })
    .await;
    cluster.until_ready().await;
    until_risen(&cluster.nodes[2]).await;
    assert_eq!(rows(&mut cluster.connect(2).await, "TABLE kept").await, ["7"]);
    cluster.start_node(0);
    cluster.start_node(1);
    for lost in &mut cluster.nodes[..2] {
        lost.until_stopped_for_good("is no longer part of its cluster").await;
    }
}
