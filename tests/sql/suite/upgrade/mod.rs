//! Upgrades from the last release, node by node, and back. `QUORATE_RELEASED` names its program, and
//! `QUORATE_RELEASED_LEVEL` its format level.

mod absence;
mod backups;
mod copies;
mod damage;
mod held;
mod rolling;
mod xmin;
mod zones;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use sql_tests::cluster::{Cluster, Node, eventually, rows};
use testkit::database::Program;
use testkit::process::run;

use crate::program;

/// The highest format level that this build knows.
const LEVEL: u64 = 4;
const RELEASED_LEVEL: u64 = 3;
/// Keeps the way back to the released program open.
const HOLD: &str = "--hold-format-level=3";
/// Release 0.5.0 serves with this flag, and this build refuses it.
const LOW_HOLD: &str = "--hold-format-level=2";
const FILL: &str = "CREATE TABLE t (id int PRIMARY KEY, note text); \
    INSERT INTO t SELECT id, repeat('x', 500) FROM generate_series(1, 1000) id";

fn released() -> Program {
    let path = std::env::var("QUORATE_RELEASED").expect("QUORATE_RELEASED names a program");
    let level = std::env::var("QUORATE_RELEASED_LEVEL").ok().and_then(|text| text.parse().ok());
    assert_eq!(level, Some(RELEASED_LEVEL), "a new level needs tests of its hold and its rise");
    Program { prefix: &["sql"], ..Program::sql(Path::new(&path)) }
}

/// Nodes of the released program, which compare their replicas all the time.
async fn released_cluster(count: usize) -> Cluster {
    found(Cluster::prepare(released(), count, &[])).await
}

/// Three such nodes, of which the first holds level 2.
async fn held_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(released(), 3, &[]);
    cluster.nodes[0].flags.push(LOW_HOLD.into());
    let cluster = found(cluster).await;
    assert_eq!(cluster.nodes[0].metric("format_level").await, 2);
    cluster
}

async fn found(mut cluster: Cluster) -> Cluster {
    (0..cluster.nodes.len()).for_each(|index| cluster.start_node(index));
    let cluster = cluster.init().await;
    set(&cluster, "check_interval", "1s").await;
    cluster
}

async fn query(cluster: &Cluster, sql: &str) -> Vec<String> {
    rows(&mut cluster.connect(0).await, sql).await
}

async fn until_true(cluster: &Cluster, sql: &str) {
    eventually(sql, async || query(cluster, sql).await == ["t"]).await;
}

async fn set(cluster: &Cluster, name: &str, value: &str) {
    query(cluster, &format!("ALTER SYSTEM SET quorate.{name} = '{value}'")).await;
}

/// Does not wait until the node is ready.
async fn replace_program(cluster: &mut Cluster, index: usize, program: Program) {
    if cluster.nodes[index].process.is_some() {
        assert_eq!(cluster.nodes[index].stop().await, Some(0));
    }
    cluster.nodes[index].program = program;
    cluster.start_node(index);
}

async fn restart(cluster: &mut Cluster, index: usize, program: Program) {
    replace_program(cluster, index, program).await;
    cluster.until_ready().await;
}

pub(crate) async fn until_risen(node: &Node) {
    until_level(node, LEVEL).await;
}

async fn until_level(node: &Node, level: u64) {
    eventually(&format!("format level {level}"), async || {
        node.metric("format_level").await == level
            && node.metric("format_level_pending_replicas").await == 0
    })
    .await;
}

/// Waits for some comparisons. No node has ever found a difference, damage or a strange frame.
async fn check_replicas_agree(cluster: &Cluster) {
    let before = cluster.total("replica_checks_total").await;
    eventually("comparisons", async || cluster.total("replica_checks_total").await > before + 2)
        .await;
    for node in &cluster.nodes {
        for sign in ["contents", "damaged", "malformed", "cannot talk to", ", but this "] {
            assert!(!node.log().contains(sign), "{} has logged {sign:?}", node.name());
        }
    }
}

fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| contents(&entry.unwrap().path())).collect(),
        Err(_) if !path.exists() => BTreeMap::new(),
        Err(_) => [(path.to_owned(), fs::read(path).unwrap())].into(),
    }
}

/// The node must be stopped, and have a hold below level 3 among its flags.
async fn check_low_hold_is_refused(node: &mut Node) {
    let before = contents(&node.data_directory());
    node.program = program();
    node.refuses("Remove the hold under 0.5.0 and let the level rise, or start without").await;
    assert!(contents(&node.data_directory()) == before, "the refused start has changed a file");
}

#[tokio::test]
async fn a_new_cluster_starts_at_the_latest_level_and_refuses_a_lower_hold() {
    let mut cluster = Cluster::prepare(program(), 1, &[]);
    cluster.nodes[0].flags = vec!["--hold-format-level=1".into()];
    check_low_hold_is_refused(&mut cluster.nodes[0]).await;
    assert!(!cluster.nodes[0].data_directory().exists());

    cluster.nodes[0].flags = vec![format!("--hold-format-level={LEVEL}")];
    let mut cluster = found(cluster).await;
    let levels = "SELECT format_level, known_level, required_level, holds_level FROM quorate.nodes";
    assert_eq!(query(&cluster, levels).await, ["4|4|4|f"]);
    cluster.nodes[0].kill();
    cluster.nodes[0].flags = vec![LOW_HOLD.into()];
    check_low_hold_is_refused(&mut cluster.nodes[0]).await;
}
