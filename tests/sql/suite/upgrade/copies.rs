//! Copied directories during an upgrade.

use testkit::DiskImage;
use testkit::proxy::Proxy;

use super::{FILL, Node, eventually, program, query, released, released_cluster, restart};

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn an_upgraded_node_returns_from_a_copy_among_released_ones() {
    let mut cluster = released_cluster(3).await;
    restart(&mut cluster, 2, program()).await;
    assert!(!cluster.log(2).contains("outdated copy"), "a released directory is not doubtful");
    cluster.nodes[2].kill();
    let directory = cluster.nodes[2].data_directory();
    let image = DiskImage::take(&directory);
    restart(&mut cluster, 2, program()).await;
    cluster.nodes[1].stop().await;
    query(&cluster, FILL).await;

    cluster.nodes.iter_mut().for_each(|node| node.kill());
    image.copy_to(&directory);
    cluster.start_node(1);
    cluster.start_node(2);
    cluster.nodes[2].until_logged("waits for node 1").await;
    cluster.start_node(0);
    cluster.nodes[2].until_logged("trusted again").await;
    cluster.until_ready().await;
    assert_eq!(query(&cluster, "SELECT count(*) FROM t").await, ["1000"]);
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_copy_from_before_the_upgrade_waits_for_the_node_with_its_write() {
    let mut cluster = released_cluster(3).await;
    cluster.nodes[2].kill();
    let directory = cluster.nodes[2].data_directory();
    let image = DiskImage::take(&directory);
    for index in (0..3).rev() {
        restart(&mut cluster, index, program()).await;
    }
    cluster.nodes[1].stop().await;
    query(&cluster, FILL).await;

    cluster.nodes.iter_mut().for_each(|node| node.kill());
    image.copy_to(&directory);
    cluster.start_node(1);
    cluster.start_node(2);
    cluster.nodes[2].until_logged("waits for node 1").await;
    cluster.start_node(0);
    cluster.until_ready().await;
    assert_eq!(query(&cluster, "SELECT count(*) FROM t").await, ["1000"]);
}

async fn until_all_answer(node: &Node, relayed: u64) {
    eventually(&format!("all nodes answer, {relayed} of them through a relay"), async || {
        node.metric("nodes_unreachable").await == 0 && node.metric("nodes_relayed").await == relayed
    })
    .await;
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn a_node_keeps_its_relay_after_an_upgrade_and_after_going_back() {
    let mut cluster = released_cluster(3).await;
    // Only node 3 dials node 2, so this address carries one link.
    let (address, target) = (testkit::process::free_address(), cluster.nodes[1].peer.clone());
    cluster.nodes[1].flags.push(format!("--advertise-address={address}"));
    for release in [program(), released()] {
        let link = Proxy::start(&address, &[&target]).await;
        restart(&mut cluster, 1, program()).await;
        // With the old address, node 3 would bypass the proxy.
        cluster.nodes[2].until_page("/status", 200, &address).await;
        restart(&mut cluster, 2, release).await;
        // Node 3 can be ready without this link, but only a handshake shows its epoch to node 2.
        until_all_answer(&cluster.nodes[1], 0).await;
        link.close().await;
        until_all_answer(&cluster.nodes[1], 1).await;
    }
}
