//! Upgrades in which nodes are down, join or leave.

use super::*;

const SECOND_CLUSTER: &str = "has met a second cluster";

/// Five nodes with five replicas. The last is down while the others are upgraded, and then returns.
async fn with_one_old_node() -> Cluster {
    let mut cluster = released_cluster(5).await;
    set(&cluster, "replicas", "5").await;
    query(&cluster, FILL).await;
    until_true(&cluster, "SELECT bool_and(cardinality(replicas) = 5) FROM quorate.ranges").await;
    cluster.nodes[4].kill();
    for index in 0..4 {
        restart(&mut cluster, index, program()).await;
    }
    query(&cluster, "CREATE TABLE later AS SELECT id FROM t").await;
    check_level_stays(&cluster, "start or decommission node 5").await;

    restart(&mut cluster, 4, released()).await;
    assert_eq!(rows(&mut cluster.connect(4).await, "SELECT count(*) FROM later").await, ["1000"]);
    check_level_stays(&cluster, "upgrade node 5").await;
    let known = "SELECT known_level FROM quorate.nodes ORDER BY id";
    let levels = [LEVEL, LEVEL, LEVEL, LEVEL, released_level()].map(|level| level.to_string());
    eventually(known, async || query(&cluster, known).await == levels).await;
    check_replicas_agree(&cluster).await;
    cluster
}

async fn check_rise(cluster: &Cluster) {
    for node in cluster.nodes.iter().filter(|node| node.process.is_some()) {
        until_risen(node).await;
    }
    check_replicas_agree(cluster).await;
    assert_eq!(query(cluster, "SELECT count(*) FROM t").await, ["1000"]);
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn the_level_waits_for_the_upgrade_of_an_absent_node() {
    let mut cluster = with_one_old_node().await;
    restart(&mut cluster, 4, program()).await;
    check_rise(&cluster).await;
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn the_level_waits_for_the_decommission_of_an_absent_node() {
    let mut cluster = with_one_old_node().await;
    cluster.nodes[4].kill();
    set(&cluster, "replicas", "3").await;
    let ended = run(cluster.admin("decommission 5 --force")).await;
    assert_eq!(ended.status, Some(0), "{}{}", ended.stdout, ended.stderr);
    check_rise(&cluster).await;

    // The old program can join again only if it knows the level.
    std::fs::remove_dir_all(cluster.nodes[4].data_directory()).unwrap();
    cluster.start_node(4);
    if upgrade_raises_level() {
        cluster.nodes[4].until_logged(&format!("has protocol version {LEVEL}.1")).await;
        assert_eq!(query(&cluster, "SELECT count(*) FROM quorate.nodes").await, ["4"]);
    } else {
        cluster.until_ready().await;
        until_true(&cluster, "SELECT count(*) = 5 FROM quorate.nodes").await;
        assert_eq!(rows(&mut cluster.connect(4).await, "SELECT count(*) FROM t").await, ["1000"]);
    }
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn snapshots_splits_and_merges_work_between_releases() {
    for [founder, joiner] in [[released(), program()], [program(), released()]] {
        let mut cluster = Cluster::prepare(joiner, 1, &[]);
        if founder.prefix.is_empty() {
            cluster.nodes[0].flags.push(hold_released_level());
        }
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
        eventually("a merge", async || total(&cluster, "merges_total").await > 0).await;
        check_replicas_agree(&cluster).await;
    }
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_second_cluster_of_the_old_program_is_noticed() {
    let mut cluster = crate::start(2, &[]).await;
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    start_old_program_alone(&mut cluster.nodes[0]);
    cluster.until_ready().await;
    cluster.start_node(1);
    until_diagnosed(&cluster.nodes[1], SECOND_CLUSTER).await;
    // Release 0.3.0 stops at the first call. Later ones need calls from most voters.
    let reaction = if released_level() == 1 {
        assert_eq!(cluster.nodes[0].ended().await, Some(4));
        "a separate cluster of one"
    } else {
        until_diagnosed(&cluster.nodes[0], SECOND_CLUSTER).await;
        cluster.nodes[0].kill();
        SECOND_CLUSTER
    };

    // While a peer runs, its calls reach the empty node.
    start_old_program_alone(&mut cluster.nodes[0]);
    if upgrade_raises_level() {
        cluster.nodes[1].until_logged("does not know this cluster's formats").await;
    }
    eventually("a recall, or the same reaction if the call came late", async || {
        let log = cluster.nodes[0].latest_log();
        log.contains("joining it as a new node") || log.contains(reaction)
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

/// They have a quorum among themselves, so they would serve beside the recovered cluster.
#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn lost_nodes_of_the_old_program_stop_when_they_return_after_the_rise() {
    let mut cluster = released_cluster(3).await;
    restart(&mut cluster, 0, program()).await;
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    eventually("the recovery", async || {
        run(cluster.nodes[0].admin("recover 2 3 --accept-data-loss")).await.status == Some(0)
    })
    .await;
    if upgrade_raises_level() {
        cluster.nodes[0].until_logged(&format!("has risen to format level {LEVEL}")).await;
    }
    cluster.start_node(1);
    cluster.start_node(2);
    for lost in &mut cluster.nodes[1..] {
        assert_eq!(lost.ended().await, Some(4));
        assert!(lost.latest_log().contains("is no longer part of its cluster"));
    }
}
