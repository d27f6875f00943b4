//! The logic files on real nodes. The test `logic` of `sql-simulator` runs them all in process.

use std::path::Path;

use sql_cases::files;
use sql_cases::logic::{Mode, folder, run};

async fn check(folder: &Path, nodes: usize) {
    // The answers were recorded with this locale.
    let cluster = crate::start(nodes, &["--locale=C"]).await;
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
async fn a_record_beyond_its_limits_is_a_difference() {
    let (cluster, file) = (crate::start(1, &[]).await, tempfile::NamedTempFile::new().unwrap());
    let records = ["5 rows read", "4 rows read", "0 round trips"]
        .map(|limit| format!("at most {limit}\nstatement count 1\nSELECT sum(n) FROM t"));
    let table = "statement count 5\nCREATE TABLE t AS SELECT generate_series(1, 5) n";
    std::fs::write(&file, format!("{table}\n\n{}", records.join("\n\n"))).unwrap();
    let differences = run(&cluster.nodes[0].target(), file.path(), Mode::Check).await;
    let [rows, round_trips] = &differences[..] else { panic!("{differences:?}") };
    assert!(rows.contains("at most 4 rows read, found 5"), "{rows}");
    assert!(round_trips.contains("at most 0 round trips, found"), "{round_trips}");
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
