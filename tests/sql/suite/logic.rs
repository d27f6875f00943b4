//! The logic files on real nodes. The test `logic` of `sql-simulator` runs them all in process.

use std::path::Path;

use sql_cases::files;
use sql_cases::logic::{Mode, folder, run};

async fn check(folder: &Path, nodes: usize) {
    let cluster = crate::start(nodes, &[]).await;
    let paths = files(folder);
    assert!(!paths.is_empty());
    let mut differences = Vec::new();
    for (path, node) in paths.iter().zip(cluster.nodes.iter().cycle()) {
        differences.extend(run(&node.target(), path, Mode::Check).await);
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[tokio::test]
async fn session_files_pass_on_one_node() {
    check(&folder().join("session"), 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn all_files_pass_on_one_node() {
    check(&folder(), 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn all_files_pass_on_three_nodes() {
    check(&folder(), 3).await;
}
