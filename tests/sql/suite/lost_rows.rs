//! A recovery from damaged copies, by the steps of the manual.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use sql_tests::cluster::{Node, rows};
use testkit::process::{run, until};

use crate::start;

/// The engine cannot compress these.
const MARK: &str = "Zq7Kx2Wv9Jm4Ty6Rp8Ln3Hs5Gu";
const LATER_MARK: &str = "Bc1Df0Eg8Ia7Mo5Nq3Uw2Xy4Vk";

const LOST_KEYS: &str = "Damage has destroyed these keys";

/// Each file and offset at which a table of the engine has this text.
fn places(node: &Node, text: &str) -> Vec<(PathBuf, u64)> {
    let mut places = Vec::new();
    for file in fs::read_dir(node.data_directory().join("ranges/data")).unwrap() {
        let path = file.unwrap().path();
        // A compaction may have removed it.
        let content = fs::read(&path).unwrap_or_default();
        let windows = (0..).zip(content.windows(text.len()));
        let offsets = windows.filter(|(_, bytes)| *bytes == text.as_bytes());
        places.extend(offsets.map(|(offset, _)| (path.clone(), offset)));
    }
    places
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_gives_up_its_damaged_rows_and_takes_them_again() {
    let mut cluster = start(3, &[]).await;
    let session = &mut cluster.connect(0).await;
    let fill = format!(
        "INSERT INTO orders SELECT n, -n, CASE n WHEN 1500 THEN '{MARK}' ELSE sha256(int4send(n)) END \
         FROM generate_series(1, 3000) n ON CONFLICT DO NOTHING"
    );
    rows(session, "CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE, note bytea)").await;
    rows(session, &fill).await;
    // The first flush may have only the row's intent.
    until("a flush", async || !places(&cluster.nodes[0], MARK).is_empty()).await;
    rows(session, &format!("CREATE TABLE later AS SELECT '{LATER_MARK}' AS mark")).await;
    until("the next flush", async || !places(&cluster.nodes[0], LATER_MARK).is_empty()).await;
    for node in &mut cluster.nodes {
        node.running().terminate();
        node.running().ended().await;
    }
    for (path, offset) in places(&cluster.nodes[0], MARK) {
        OpenOptions::new().write(true).open(path).unwrap().write_all_at(b"!", offset).unwrap();
    }
    cluster.start_node(0);

    // No read has met the damage yet.
    until("the dry run", async || run(cluster.admin("recover")).await.status == Some(0)).await;
    let plan = run(cluster.admin("recover")).await.stdout;
    assert!(plan.contains(LOST_KEYS), "{plan}");
    let ended = run(cluster.admin("recover 2 3 --accept-data-loss")).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    let (_, lost_keys) = ended.stdout.rsplit_once(LOST_KEYS).unwrap();
    assert!(lost_keys.lines().nth(1).unwrap().contains("orders"), "{}", ended.stdout);

    let session = &mut cluster.connect(0).await;
    let left: u32 = rows(session, "SELECT count(note) FROM orders").await[0].parse().unwrap();
    assert!((2000..3000).contains(&left), "{left} rows are left");
    let problems = "SELECT DISTINCT problem FROM quorate.check_table('orders')";
    assert_eq!(rows(session, problems).await, ["stray entry"]);
    rows(session, "REINDEX INDEX CONCURRENTLY orders_code_key").await;
    rows(session, &fill).await;
    assert_eq!(rows(session, "SELECT count(note) FROM orders").await, ["3000"]);
    crate::check::find_nothing(&cluster, 0).await;
}
