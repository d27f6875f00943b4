//! Upgrades in which nodes are down, join or leave.

use super::*;

const SECOND_CLUSTER: &str = "has met a second cluster";

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn an_absent_node_returns_with_the_released_program_and_is_replaced() {
    let mut cluster = released_cluster(3).await;
    query(&cluster, FILL).await;
    cluster.nodes[2].kill();
    for index in 0..2 {
        restart(&mut cluster, index, program()).await;
    }
    query(&cluster, "CREATE TABLE later AS SELECT id FROM t").await;
    restart(&mut cluster, 2, released()).await;
    assert_eq!(rows(&mut cluster.connect(2).await, "SELECT count(*) FROM later").await, ["1000"]);
    check_replicas_agree(&cluster).await;

    cluster.nodes[2].kill();
    cluster.add_node(&[]).await;
    let ended = run(cluster.admin("decommission 3")).await;
    assert_eq!(ended.status, Some(0), "{}{}", ended.stdout, ended.stderr);
    assert_eq!(rows(&mut cluster.connect(3).await, "SELECT count(*) FROM later").await, ["1000"]);
    cluster.start_node(2);
    cluster.nodes[2].until_stopped_for_good("is no longer part of its cluster").await;
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn snapshots_splits_and_merges_work_between_releases() {
    for [founder, joiner] in [[released(), program()], [program(), released()]] {
        let mut cluster = Cluster::prepare(joiner, 1, &[]);
        cluster.nodes[0].flags.push(HOLD.into());
        replace_program(&mut cluster, 0, founder).await;
        let mut cluster = cluster.init().await;
        set(&cluster, "check_interval", "1s").await;
        query(&cluster, FILL).await;
        cluster.add_node(&[]).await;
        cluster.add_node(&[]).await;
        until_true(&cluster, "SELECT bool_and(cardinality(replicas) = 3) FROM quorate.ranges")
            .await;
        set(&cluster, "range_max_bytes", "256kB").await;
        until_true(&cluster, "SELECT count(*) > 3 FROM quorate.ranges").await;
        check_replicas_agree(&cluster).await;
        set(&cluster, "range_max_bytes", "64MB").await;
        set(&cluster, "merge_delay", "1s").await;
        eventually("a merge", async || cluster.total("merges_total").await > 0).await;
        check_replicas_agree(&cluster).await;
    }
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_second_cluster_of_the_old_program_is_noticed() {
    let mut cluster = crate::start(2, &[HOLD]).await;
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    start_old_program_alone(&mut cluster.nodes[0]);
    cluster.until_ready().await;
    cluster.start_node(1);
    cluster.nodes[1].until_diagnosed(SECOND_CLUSTER).await;
    cluster.nodes[0].until_diagnosed(SECOND_CLUSTER).await;
    cluster.nodes[0].kill();

    // While a peer runs, its calls reach the empty node.
    start_old_program_alone(&mut cluster.nodes[0]);
    eventually("a recall, or the same reaction if the call came late", async || {
        let log = cluster.nodes[0].latest_log();
        log.contains("joining it as a new node") || log.contains(SECOND_CLUSTER)
    })
    .await;
}

/// With an empty directory, and without `--join`.
fn start_old_program_alone(wiped: &mut Node) {
    std::fs::remove_dir_all(wiped.data_directory()).unwrap();
    wiped.program = released();
    let mut without_join = wiped.command();
    wiped.spawn(&mut without_join);
}
