//! Copied directories during an upgrade.

use testkit::DiskImage;

use super::{FILL, program, query, released_cluster, restart};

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
