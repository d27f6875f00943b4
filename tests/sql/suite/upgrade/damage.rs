//! Damage that only nodes of the other release can repair.

use std::fs;
use std::path::PathBuf;

use super::*;

const VICTIM: usize = 2;
const MARK: &str = "a value that only the log holds";

fn files(node: &Node, folder: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(node.data_directory().join(folder)).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// Flips a bit in each entry that has the mark.
fn damage_log(node: &Node) {
    for path in files(node, "ranges/log") {
        let mut bytes = fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(MARK.as_bytes()) {
                bytes[at] ^= 1;
            }
        }
        fs::write(&path, &bytes).unwrap();
    }
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn logs_are_repaired_and_nodes_replaced_between_releases() {
    for upgraded in [&[VICTIM][..], &[0, 1]] {
        let mut cluster = released_cluster(3).await;
        for &index in upgraded {
            restart(&mut cluster, index, program()).await;
        }
        query(&cluster, FILL).await;

        // An entry needs no copy if the kill comes before its arrival, or after its flush.
        eventually("a repair of the log", async || {
            query(&cluster, &format!("UPDATE t SET note = '{MARK}' WHERE id = 1")).await;
            query(&cluster, "UPDATE t SET note = 'later' WHERE id = 1").await;
            cluster.nodes[VICTIM].kill();
            damage_log(&cluster.nodes[VICTIM]);
            cluster.start_node(VICTIM);
            cluster.until_ready().await;
            cluster.nodes[VICTIM].log().contains("the log needs no more copies")
        })
        .await;

        cluster.nodes[VICTIM].kill();
        for path in files(&cluster.nodes[VICTIM], "ranges/data") {
            fs::write(path, [7; 4096]).unwrap();
        }
        cluster.start_node(VICTIM);
        cluster.nodes[VICTIM].until_logged("no range needs it any more").await;
        cluster.nodes[0].kill();
        let count = "SELECT count(*), count(*) FILTER (WHERE note = 'later') FROM t";
        assert_eq!(rows(&mut cluster.connect(VICTIM).await, count).await, ["1000|1"]);
    }
}
