//! The sqllogictest files, whose answers come from PostgreSQL.

use std::path::Path;

use sql_cases::files;
use sql_cases::logic::{Mode, run};

/// One test would run the files one after the other.
const SHARES: usize = 3;

async fn check(share: usize, nodes: usize) {
    let cluster = crate::start(nodes, &[]).await;
    let paths = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("logic"));
    assert!(paths.len() > SHARES);
    let mut differences = Vec::new();
    for (path, node) in paths.iter().skip(share).step_by(SHARES).zip(cluster.nodes.iter().cycle()) {
        differences.extend(run(&node.target(), path, Mode::Check).await);
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[tokio::test]
async fn first_share_on_one_node() {
    check(0, 1).await;
}

#[tokio::test]
async fn second_share_on_one_node() {
    check(1, 1).await;
}

#[tokio::test]
async fn third_share_on_three_nodes() {
    check(2, 3).await;
}
