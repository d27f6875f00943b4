//! Feeds, slots and `xmin` after the cluster has started from copies.

use quorate_net::mark::Decision;
use quorate_sql_client::{Backend, Connection};
use sql_tests::cluster::{Cluster, Node, rows};
use testkit::DiskImage;

use super::log_in;
use crate::feeds::copy;
use crate::replication::consumer::Consumer;
use crate::{code, start};

const SCHEMA: &str = "CREATE TABLE t (a int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t";

/// What the consumers of a feed and of the slot have stored.
struct Positions {
    feed: String,
    slot: u64,
}

async fn publisher(nodes: usize) -> Cluster {
    let cluster = start(nodes, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, SCHEMA).await;
    rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
    cluster
}

async fn insert_and_consume(node: &Node, value: u32) -> Positions {
    let session = &mut log_in(node).await;
    rows(session, &format!("INSERT INTO t VALUES ({value})")).await;
    let mut consumer = Consumer::connect(node.port).await;
    consumer.start("p").await.unwrap();
    while !consumer.transaction().await.contains(&format!("I N({value})")) {}
    consumer.stop().await;
    let feed = rows(session, "SELECT quorate.current_position()").await.remove(0);
    Positions { feed, slot: consumer.position }
}

async fn resume_feed(session: &mut Connection, Positions { feed, .. }: &Positions) -> String {
    let query =
        format!("SELECT * FROM quorate.feed(after => {feed}, until => quorate.current_position())");
    code(session.query(&query).await)
}

async fn resume_slot(node: &Node, position: u64) -> String {
    let mut consumer = Consumer { position, ..Consumer::connect(node.port).await };
    code(consumer.start("p").await)
}

async fn images_of_stopped(cluster: &mut Cluster) -> Vec<DiskImage> {
    let mut images = Vec::new();
    for node in &mut cluster.nodes {
        node.stop().await;
        images.push(DiskImage::take(&node.data_directory()));
    }
    images
}

async fn start_from(cluster: &mut Cluster, images: &[DiskImage]) -> Connection {
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for (node, image) in cluster.nodes.iter_mut().zip(images) {
        image.copy_to(&node.data_directory());
        node.start();
    }
    cluster.until_ready().await;
    log_in(&cluster.nodes[0]).await
}

#[tokio::test]
async fn snapshots_of_running_nodes_end_all_positions_and_slots() {
    for count in [1, 3] {
        let mut cluster = publisher(count).await;
        rows(&mut cluster.connect(0).await, "SELECT xmin FROM t").await;
        insert_and_consume(&cluster.nodes[0], 1).await;
        cluster.nodes.iter_mut().for_each(|node| node.running().pause());
        let images = Vec::from_iter(
            cluster.nodes.iter().map(|node| DiskImage::take(&node.data_directory())),
        );
        cluster.nodes.iter_mut().for_each(|node| node.running().resume());
        let lost = insert_and_consume(&cluster.nodes[0], 2).await;
        let insert = "INSERT INTO t VALUES (3) RETURNING xmin";
        let xmin =
            async |session: &mut Connection| rows(session, insert).await[0].parse::<u32>().unwrap();
        let lost_xmin = xmin(&mut cluster.connect(0).await).await;

        let session = &mut start_from(&mut cluster, &images).await;
        assert_eq!(resume_feed(session, &lost).await, "72000");
        assert_eq!(resume_slot(&cluster.nodes[count - 1], lost.slot).await, "55000");
        assert!(xmin(session).await > lost_xmin + 1_000_000);

        rows(session, "SELECT pg_drop_replication_slot('s')").await;
        rows(session, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
        let new = insert_and_consume(&cluster.nodes[0], 4).await;
        // A restart in place is no further rollback.
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        cluster.nodes.iter_mut().for_each(Node::start);
        cluster.until_ready().await;
        assert_eq!(resume_feed(&mut log_in(&cluster.nodes[0]).await, &new).await, "ok");
        assert_eq!(resume_slot(&cluster.nodes[0], new.slot).await, "ok");
    }
}

#[tokio::test]
async fn a_move_of_all_nodes_keeps_positions_and_slots() {
    let mut cluster = publisher(3).await;
    let kept = insert_and_consume(&cluster.nodes[0], 1).await;
    let images = images_of_stopped(&mut cluster).await;
    let session = &mut start_from(&mut cluster, &images).await;
    assert_eq!(resume_feed(session, &kept).await, "ok");
    assert_eq!(resume_slot(&cluster.nodes[0], 0).await, "55000");
    assert_eq!(resume_slot(&cluster.nodes[0], kept.slot).await, "ok");
}

#[tokio::test]
async fn an_outdated_copy_of_a_stopped_node_refuses_only_later_positions() {
    // The reservation of timestamps in the copy has run out.
    roll_back_after("SELECT pg_sleep(3)").await;
}

#[tokio::test]
async fn a_copy_that_starts_within_its_reservation_refuses_later_positions_too() {
    roll_back_after("SELECT 1").await;
}

async fn roll_back_after(pause: &str) {
    let mut cluster = publisher(1).await;
    let kept = insert_and_consume(&cluster.nodes[0], 1).await;
    let images = images_of_stopped(&mut cluster).await;
    cluster.nodes[0].start();
    let lost = insert_and_consume(&cluster.nodes[0], 2).await;
    rows(&mut log_in(&cluster.nodes[0]).await, pause).await;

    let session = &mut start_from(&mut cluster, &images).await;
    assert_eq!(resume_feed(session, &lost).await, "72000");
    assert_eq!(resume_slot(&cluster.nodes[0], lost.slot).await, "72000");
    assert_eq!(resume_feed(session, &kept).await, "ok");
    assert_eq!(resume_slot(&cluster.nodes[0], kept.slot).await, "ok");
}

#[tokio::test]
async fn one_copy_of_a_crashed_node_counts_despite_an_early_confirmation() {
    let mut cluster = publisher(3).await;
    let earlier = insert_and_consume(&cluster.nodes[0], 1).await;
    cluster.nodes[2].kill();
    cluster.nodes[0].stop().await;
    cluster.nodes[1].stop().await;
    for node in &cluster.nodes {
        DiskImage::take(&node.data_directory()).copy_to(&node.data_directory());
    }
    cluster.nodes[0].start();
    cluster.nodes[0].until_logged("quorate copy vouch").await;
    Decision::Confirm.make(&cluster.nodes[0].data_directory()).unwrap();
    // Sleep (timer): the node looks for decisions twice a second, and must not act on this one yet.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.until_ready().await;
    assert_eq!(resume_feed(&mut log_in(&cluster.nodes[2]).await, &earlier).await, "72000");
}

/// Only the first node runs on.
async fn vouch_for_a_copy(cluster: &mut Cluster) {
    cluster.nodes[2].kill();
    let copied = &mut cluster.nodes[1];
    copied.stop().await;
    DiskImage::take(&copied.data_directory()).copy_to(&copied.data_directory());
    copied.start();
    copied.until_logged("quorate copy vouch").await;
    Decision::Vouch.make(&copied.data_directory()).unwrap();
}

/// No other reader makes the feed's node look for a rollback.
#[tokio::test]
async fn an_open_feed_hands_out_no_position_after_a_vouch() {
    let mut cluster = publisher(3).await;
    let follower = &mut cluster.connect(0).await;
    let mut feed = copy(follower, "SELECT position FROM quorate.feed(progress => '1 ms')").await;
    vouch_for_a_copy(&mut cluster).await;
    let error = loop {
        match follower.receive().await.unwrap() {
            Backend::CopyData(line) => feed = String::from_utf8_lossy(&line.data).trim().into(),
            Backend::ErrorResponse(error) => break error,
            _ => {}
        }
    };
    assert!(error.fields.contains(&(b'C', "72000".into())), "{error:?}");
    let last = Positions { feed, slot: 0 };
    assert_eq!(resume_feed(&mut log_in(&cluster.nodes[0]).await, &last).await, "72000");
}

#[tokio::test]
async fn a_vouch_ends_the_feeds_and_slots_of_other_nodes() {
    let mut cluster = publisher(3).await;
    let earlier = insert_and_consume(&cluster.nodes[0], 1).await;
    let follower = &mut cluster.connect(0).await;
    copy(follower, "SELECT * FROM quorate.feed(progress => '100 ms')").await;
    let poller = &mut cluster.connect(0).await;
    vouch_for_a_copy(&mut cluster).await;

    let mut position = earlier.feed.clone();
    let polling = async {
        loop {
            let next = rows(poller, "SELECT quorate.current_position()").await.remove(0);
            let poll = format!("SELECT * FROM quorate.feed(after => {position}, until => {next})");
            match code(poller.query(&poll).await).as_str() {
                "ok" => position = next,
                "72000" => break,
                _ => {}
            }
        }
    };
    let ended = tokio::time::timeout(std::time::Duration::from_mins(1), polling).await;
    ended.expect("the poller has got past the vouch");
    assert_eq!(code(follower.answer().await), "72000");
    assert_eq!(resume_feed(&mut log_in(&cluster.nodes[0]).await, &earlier).await, "72000");
    assert_eq!(resume_slot(&cluster.nodes[0], earlier.slot).await, "55000");
}
