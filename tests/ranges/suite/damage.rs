//! Damaged table files on real nodes.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use quorate_fuzz::Random;
use ranges::protocol::{Request, Step};
use testkit::database::Node;
use testkit::process::{assert_ended, until};

use crate::operator::{Keys as _, three};

const SALVAGES_MAX: u64 = 16;
const HEALED: &str = "replaced the damaged replica";

/// A value that lies apart from its key, and that the engine neither caches nor compresses.
fn large_value(seed: u64) -> String {
    let mut random = Random::new(seed);
    (0..5000).map(|_| char::from(b'!' + random.below(90) as u8)).collect()
}

/// The table files with this value, each with the offset of its middle.
fn places(node: &Node, value: &str) -> Vec<(PathBuf, u64)> {
    let middle = &value.as_bytes()[2500..2516];
    let files = fs::read_dir(node.data_directory().join("ranges/data")).into_iter().flatten();
    let places = files.filter_map(|file| {
        let path = file.ok()?.path();
        let offset =
            fs::read(&path).ok()?.windows(middle.len()).position(|bytes| bytes == middle)?;
        Some((path, offset as u64))
    });
    places.collect()
}

fn damage(node: &Node, value: &str) {
    for (path, offset) in places(node, value) {
        // A running node may have removed the file meanwhile.
        if let Ok(file) = OpenOptions::new().write(true).open(path) {
            file.write_all_at(b"\0", offset).unwrap();
        }
    }
}

async fn put_and_flush(nodes: &[Node], rows: &[(&str, String)]) {
    for (key, value) in rows {
        nodes[0].client().await.ask(Request::Put((*key).into(), value.clone())).await.unwrap();
    }
    let is_stored = |node| rows.iter().all(|(_, value)| !places(node, value).is_empty());
    until("the flush", async || nodes.iter().all(is_stored)).await;
}

/// Every replica reads the old value to apply this. Nodes that open their data again interrupt it.
async fn append(node: &Node, key: &str) {
    let step = Step::Append(key.into(), 1);
    until("a write", async || node.client().await.run(step.clone()).await.is_ok()).await;
}

fn assert_no_node_was_replaced(nodes: &[Node]) {
    assert!(nodes.iter().all(|node| !node.log().contains("to replace this node's data")));
}

#[tokio::test]
#[ignore = "takes ten seconds: cargo xtask ranges"]
async fn damage_in_another_range_on_each_node_heals() {
    let mut nodes = three().await;
    for key in ["m", "x"] {
        nodes[0].client().await.ask(Request::Split(key.into())).await.unwrap();
    }
    let rows = [("a", large_value(1)), ("m", large_value(2)), ("x", large_value(3))];
    put_and_flush(&nodes, &rows).await;
    // Once the next flush has begun, the manifest names the tables of the first.
    put_and_flush(&nodes, &[("z", large_value(4))]).await;
    nodes.iter_mut().for_each(|node| node.kill());
    for (node, (_, value)) in nodes.iter_mut().zip(&rows) {
        damage(node, value);
        node.start();
    }

    for (key, _) in &rows {
        append(&nodes[0], key).await;
    }

    for node in &nodes {
        node.until_logged(HEALED).await;
        node.until_ready().await;
        assert_eq!(node.latest_log().matches(HEALED).count(), 1);
        assert_eq!(node.metric("recent_salvages").await, 1);
        assert_eq!(node.metric("replicas_fenced").await + node.metric("recent_healings").await, 0);
    }
    assert_no_node_was_replaced(&nodes);
    nodes[0].until_diagnosed("has repaired 1 damaged table file in 7 days").await;
    nodes[0].kill();
    for (key, value) in rows {
        append(&nodes[1], key).await;
        let found = nodes[1].client().await.run(Step::Get(key.into())).await.unwrap();
        assert!(found[0].1.starts_with(&value));
    }
}

#[tokio::test]
#[ignore = "takes ten seconds: cargo xtask ranges"]
async fn the_doctor_names_a_range_without_an_intact_copy_and_its_recovery() {
    let nodes = three().await;
    nodes[0].client().await.ask(Request::Split("m".into())).await.unwrap();
    let value = large_value(1);
    put_and_flush(&nodes, &[("x", value.clone())]).await;
    put_and_flush(&nodes, &[("z", large_value(2))]).await;
    nodes.iter().for_each(|node| damage(node, &value));

    // Each leader in turn meets its damage.
    for node in &nodes {
        until("the damage to show", async || {
            let client = node.client().await;
            let read = client.run(Step::Get("x".into()));
            let result = tokio::time::timeout(Duration::from_secs(1), read).await;
            assert!(!matches!(result, Ok(Ok(_))), "no node has the value");
            node.latest_log().contains("waits for a copy")
        })
        .await;
    }

    nodes[0].until_diagnosed("no intact copy of range").await;
    for node in &nodes {
        node.until_ready().await;
    }
    append(&nodes[0], "a").await;
    assert_no_node_was_replaced(&nodes);

    assert_ended(&nodes[1].run("recover").await, 0, "recover --damaged --accept-data-loss");
    let accepted = nodes[1].run("recover --damaged --accept-data-loss").await;
    assert_ended(&accepted, 0, "Damage has destroyed these keys");
    append(&nodes[0], "x").await;
    nodes[0].until_diagnosed("has repaired 1 damaged table file").await;
    until("three replicas of each range", async || {
        let ranges = nodes[0].status().await["ranges"].take();
        ranges
            .as_array()
            .unwrap()
            .iter()
            .all(|range| range["replicas"].as_array().unwrap().len() == 3)
    })
    .await;
    // The recovery makes each node open its data again. A dry run must not fail if one returns meanwhile.
    until("nothing to recover", async || {
        let dry_run = nodes[1].run("recover").await;
        assert_ended(&dry_run, 0, "");
        dry_run.stdout.contains("nothing to recover")
    })
    .await;
}

#[tokio::test]
#[ignore = "takes half a minute: cargo xtask ranges"]
async fn a_disk_that_keeps_damaging_tables_costs_all_data_of_its_node() {
    let mut nodes = three().await;
    let rows =
        Vec::from_iter((0..=SALVAGES_MAX).map(|row| (format!("row {row}"), large_value(row))));
    let stored = Vec::from_iter(rows.iter().map(|(key, value)| (key.as_str(), value.clone())));
    put_and_flush(&nodes, &stored).await;
    put_and_flush(&nodes, &[("z", large_value(99))]).await;
    let [witness, _, victim] = &mut nodes;
    for (round, (key, value)) in rows.iter().enumerate() {
        let has_healed = || victim.latest_log().matches(HEALED).count() == round;
        until("the last repair", async || has_healed()).await;
        // A stopped node cannot copy the value to another file meanwhile.
        victim.running().pause();
        damage(victim, value);
        victim.running().resume();
        append(witness, key).await;
    }
    victim.until_logged("no longer replaces single replicas").await;
    witness.until_held_by([1, 2, 4]).await;
}
