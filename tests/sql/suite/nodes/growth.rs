//! Nodes join, move, heal and leave.

use std::fs;
use std::process::Command;

use serde_json::json;
use testkit::database::{Node, column};
use testkit::process::{assert_ended, free_address, until};

use super::{Keys as _, new_group, new_node, put_on_all};

const REMOVED: &str = "is no longer part of its cluster";
const SECOND_CLUSTER: &str = "has met a second cluster";

fn join(sponsor: &Node) -> Node {
    let mut node = new_node();
    node.flags.push(format!("--join={}", sponsor.peer));
    node.start();
    node
}

/// Three nodes that all have the key `kept`, and no flags.
async fn three() -> [Node; 3] {
    let mut nodes = new_group();
    nodes.iter_mut().for_each(Node::start);
    assert_ended(&nodes[0].init(&[]).await, 0, "is founded");
    put_on_all(&nodes, "kept").await;
    for node in &mut nodes {
        node.flags.clear();
        node.until_ready().await;
    }
    nodes
}

fn wipe(node: &mut Node) {
    node.kill();
    fs::remove_dir_all(node.data_directory()).unwrap();
}

fn damage(node: &mut Node) {
    node.kill();
    for entry in fs::read_dir(node.data_directory().join("ranges/data")).unwrap() {
        fs::write(entry.unwrap().path(), [7; 4096]).unwrap();
    }
}

#[tokio::test]
async fn one_node_grows_to_three_and_then_leaves() {
    let mut a = new_node();
    a.start();
    a.put("kept").await;
    assert_ended(&a.run("doctor").await, 0, "only one copy");
    let (b, c) = (join(&a), join(&a));
    // Without the flag, the first node would found a second database on a new disk.
    let flag = format!("--join {},{}", a.peer, b.peer);
    b.until_health(503, &flag).await;
    assert_eq!(column(&a.status().await["nodes"], "id"), json!([1]));
    a.flags.extend(flag.split(' ').map(String::from));
    a.start();
    a.until_ready().await;
    a.until_held_by([1, 2, 3]).await;
    assert_ended(&a.run("decommission 9").await, 1, "has no node 9");
    assert_ended(&a.run("decommission 1").await, 1, "cannot move:");
    assert_eq!(a.status().await["nodes"][0]["state"], "active");

    let mut d = new_node();
    d.flags = vec![format!("--join={}", c.peer), format!("--advertise-address={}", free_address())];
    d.start();
    d.until_health(503, "check --advertise-address").await;
    assert_ended(&a.run("decommission 1 --force --no-wait").await, 0, "decommissioning node 1");
    a.until_health(503, "being decommissioned").await;
    assert_ended(&b.run("decommission 2 --cancel").await, 0, "found no decommission");
    assert_ended(&a.run("decommission 1 --cancel").await, 0, "cancelled");
    a.until_ready().await;

    d.flags.pop();
    d.start();
    d.put("later").await;
    assert_ended(&a.run("decommission 1").await, 0, "removed node 1");
    a.until_stopped_for_good(REMOVED).await;
    d.until_held_by([2, 3, 4]).await;
    assert!(d.has("kept").await);
    assert_ended(&b.run("doctor --can-stop 2,3").await, 1, "a stop of nodes 2, 3 would stop");
    assert_ended(&b.run("doctor -o json").await, 0, r#""safe_to_stop":["#);
    drop((b, c, d));
    a.start();
    a.until_stopped_for_good(REMOVED).await;
}

#[tokio::test]
async fn a_wiped_first_node_returns_and_never_stays_a_cluster_of_its_own() {
    let [mut a, mut b, mut c] = three().await;
    a.start();
    b.until_diagnosed("runs without --join").await;
    b.kill();
    c.kill();
    wipe(&mut a);
    a.start();
    a.put("stray").await;
    b.start();
    // One caller may be a forgotten node, so it only raises the alarm.
    for node in [&a, &b] {
        node.until_logged(SECOND_CLUSTER).await;
        assert_eq!(node.metric("other_clusters").await, 1);
        node.until_diagnosed(SECOND_CLUSTER).await;
        assert_ended(&node.run("doctor").await, 1, SECOND_CLUSTER);
    }
    assert!(a.has("stray").await && !a.has("kept").await);
    c.start();
    a.until_stopped_for_good("holds a separate cluster of one").await;
    b.until_ready().await;
    assert!(b.has("kept").await && !b.has("stray").await);
    c.until_diagnosed(SECOND_CLUSTER).await;

    // The manual's way to the writes of the later cluster.
    let address = std::mem::replace(&mut a.peer, free_address());
    a.start();
    assert!(a.has("stray").await);
    a.peer = address;

    c.kill();
    wipe(&mut a);
    b.until_health(503, "no quorum").await;
    a.start();
    a.until_logged("joining it as a new node").await;
    c.start();
    b.until_held_by([2, 3, 4]).await;
    b.kill();
    assert!(a.has("kept").await);
}

#[tokio::test]
async fn damaged_data_stays_until_the_other_nodes_can_replace_it() {
    let [a, mut b, mut c] = three().await;
    b.kill();
    damage(&mut c);
    c.start();
    c.until_health(503, "the data is damaged").await;
    c.until_diagnosed("does not serve: the data is damaged").await;
    c.until_logged("the damaged data stays").await;
    c.until_health(503, "does not admit this node yet").await;
    for entry in fs::read_dir(c.data_directory().join("ranges/data")).unwrap() {
        assert_eq!(fs::read(entry.unwrap().path()).unwrap(), [7; 4096]);
    }
    c.start();
    b.start();
    a.until_held_by([1, 2, 4]).await;
    c.until_logged("no range needs it any more").await;
    assert!(!c.data_directory().join("damaged-3").exists());
    b.kill();
    assert!(c.has("kept").await);
}

#[tokio::test]
async fn a_damaged_node_serves_while_it_is_needed_and_is_replaced_later() {
    let [a, mut b, mut c] = three().await;
    b.kill();
    c.kill();
    let path = c.data_directory().join("ranges/data/manifest");
    let manifest = fs::read(&path).unwrap();
    fs::write(&path, [7; 4096]).unwrap();
    c.start();
    c.until_health(503, "the data is damaged").await;
    // The damage now acts like a block that no request needs.
    fs::write(&path, manifest).unwrap();
    a.until_diagnosed("serves only because some range needs it").await;
    a.put("later").await;
    assert_eq!(c.metric("damaged").await, 1);
    b.start();
    c.until_logged("serving as node 4").await;
    a.until_held_by([1, 2, 4]).await;
}

#[tokio::test]
#[ignore = "takes half a minute: cargo xtask ranges"]
async fn a_disk_that_keeps_failing_stops_its_node() {
    let [a, _b, mut c] = three().await;
    for number in 4..=6 {
        damage(&mut c);
        c.start();
        a.until_held_by([1, 2, number]).await;
    }
    damage(&mut c);
    c.start();
    c.until_stopped_for_good("replace the disk").await;
}

#[tokio::test]
async fn all_nodes_change_address_and_zone_at_once() {
    let (mut old, mut new) = (three().await, new_group::<3>());
    old.iter_mut().for_each(|node| node.kill());
    for ((old, new), zone) in old.iter().zip(&mut new).zip(["x", "y", "z"]) {
        assert!(
            Command::new("cp")
                .arg("-R")
                .args([old.data_directory(), new.data_directory()])
                .status()
                .unwrap()
                .success()
        );
        new.flags.push(format!("--zone={zone}"));
        new.start();
    }
    new[0].put("later").await;
    let nodes = async |name| column(&new[0].status().await["nodes"], name);
    until("the zones", async || nodes("zone").await == json!(["x", "y", "z"])).await;
    assert_eq!(nodes("address").await, json!(new.each_ref().map(|node| &node.peer)));
    assert!(new[2].has("kept").await);
    new[1].kill();
    old[1].flags.push(format!("--join={}", new[0].peer));
    old[1].start();
    old[1].until_stopped_for_good("this directory is an outdated copy").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_lost_node_with_a_new_address_and_its_own_join_learns_of_the_recovery() {
    let [mut a, mut b, c] = three().await;
    a.kill();
    b.kill();
    c.until_health(503, "no quorum").await;
    assert_ended(&c.run("recover 1 2 --accept-data-loss").await, 0, "continues from node 3");
    a.peer = free_address();
    a.flags.push(format!("--join={}", a.peer));
    a.start();
    a.until_stopped_for_good(REMOVED).await;
}

#[tokio::test]
async fn a_survivor_recovers_and_the_lost_nodes_never_serve_again() {
    let [mut a, mut b, c] = three().await;
    assert_ended(&c.run("recover").await, 0, "nothing to recover");
    assert_ended(&c.run("recover 1 2 --accept-data-loss").await, 1, "node 1");
    a.kill();
    b.kill();
    c.until_health(503, "no quorum").await;
    let early = join(&c);
    assert_ended(&c.run("recover").await, 0, "recover 1 2 --accept-data-loss");
    assert_ended(&c.run("recover --accept-data-loss").await, 2, "NODE");
    assert_ended(&c.run("recover --damaged --accept-data-loss").await, 1, "nodes 1, 2");
    assert_ended(&c.run("doctor").await, 1, "no quorum for ranges 1, 2");
    assert_ended(&c.run("recover 1 2 --accept-data-loss").await, 0, "continues from node 3");
    assert!(c.has("kept").await);
    c.put("later").await;

    a.start();
    b.start();
    for lost in [&mut a, &mut b] {
        lost.until_stopped_for_good(REMOVED).await;
        assert!(!lost.latest_log().contains("serving as"));
    }
    let _late = join(&c);
    c.until_held_by([3, 4, 5]).await;
    assert!(early.has("later").await);
}
