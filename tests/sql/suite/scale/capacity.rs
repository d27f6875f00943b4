//! What more nodes gain, and what a new node writes for its share.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_fuzz::number;
use sql_tests::cluster::{Cluster, eventually, rows, url};
use sql_tests::programs::{command, figure, output};

use super::{is_settled, pause_ms};

const ROWS: usize = 60_000;
/// Both clusters get this many, divided among their nodes.
const CLIENTS: usize = 12;
const WARM_UP_SECONDS: u64 = 2;

struct Load {
    name: &'static str,
    /// With three random keys: `low` is below `high`, so that transfers do not deadlock.
    script: &'static str,
    /// Transactions a second. One machine must carry them on twelve nodes too.
    rate: usize,
}

const LOADS: [Load; 3] = [
    Load { name: "read", script: "SELECT n FROM accounts WHERE id = :any;", rate: 600 },
    Load { name: "update", script: "UPDATE accounts SET n = n + 1 WHERE id = :any;", rate: 200 },
    Load {
        name: "transfer",
        script: "BEGIN;\nUPDATE accounts SET n = n - 1 WHERE id = :low;\n\
            UPDATE accounts SET n = n + 1 WHERE id = :high;\nCOMMIT;",
        rate: 100,
    },
];

#[tokio::test]
#[ignore = "needs pgbench, and takes minutes: cargo xtask sql-scale"]
async fn twelve_nodes_beside_three() {
    let (three, twelve) = (busiest_ms(3).await, busiest_ms(12).await);
    for (place, load) in LOADS.iter().enumerate() {
        println!("== {}: {:.2} times the capacity", load.name, three[place] / twelve[place]);
    }
}

/// For each load, the processor time that a transaction costs the busiest node.
async fn busiest_ms(count: usize) -> Vec<f64> {
    let mut cluster = crate::start(count, &["--memory=256MiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "ALTER SYSTEM SET quorate.range_max_bytes = '256kB'").await;
    rows(session, "CREATE TABLE accounts (id int PRIMARY KEY, n int, filler text)").await;
    for first in (0..ROWS).step_by(2000) {
        let ids = format!("generate_series({first}, {first} + 1999) id");
        rows(session, &format!("INSERT INTO accounts SELECT id, 0, repeat('x', 100) FROM {ids}"))
            .await;
    }
    until_calm(&cluster).await;

    let seconds = number("QUORATE_STEADY_SECONDS", 15);
    let (before, began) = (processor_ms(&mut cluster), Instant::now());
    pause_ms(1000 * seconds).await;
    let idle_ms = used_since(&mut cluster, &before);
    let idle_time = began.elapsed();

    let (mut busiest, mut updates) = (Vec::new(), 0.0);
    for load in &LOADS {
        let early = run(&cluster, load, WARM_UP_SECONDS).await;
        let (before, began) = (processor_ms(&mut cluster), Instant::now());
        let transactions = run(&cluster, load, seconds).await;
        let idle_share = began.elapsed().div_duration_f64(idle_time);
        let used = used_since(&mut cluster, &before).into_iter().zip(&idle_ms);
        let each =
            Vec::from_iter(used.map(|(used, idle)| (used - idle * idle_share) / transactions));
        let sum: f64 = each.iter().sum();
        println!("{count} nodes, {}: {sum:.2} ms in all, by node {each:.3?}", load.name);
        busiest.push(each.into_iter().fold(0.0, f64::max));
        updates += if load.name == "update" { early + transactions } else { 0.0 };
    }
    assert_eq!(rows(session, "SELECT sum(n) FROM accounts").await, [updates.to_string()]);
    busiest
}

/// Sends the load through all nodes. Returns the number of transactions.
async fn run(cluster: &Cluster, load: &Load, seconds: u64) -> f64 {
    let script = tempfile::NamedTempFile::new().unwrap();
    let (half, last) = (ROWS / 2, ROWS - 1);
    let keys = format!(
        "\\set low random(0, {half} - 1)\n\\set high random({half}, {last})\n\\set any random(0, {last})\n"
    );
    std::fs::write(&script, keys + load.script).unwrap();
    let count = cluster.nodes.len();
    let (rate, clients) = (load.rate as f64 / count as f64, CLIENTS / count);
    let options = format!("-n -M prepared -T {seconds} -R {rate} -c {clients}");
    let pgbench = |port| format!("pgbench {options} -f {} {}", script.path().display(), url(port));
    let runs = cluster.nodes.iter().map(|node| output(command(&pgbench(node.port))));
    join_all(runs).await.iter().map(|report| figure(report, "actually processed:")).sum()
}

fn processor_ms(cluster: &mut Cluster) -> Vec<f64> {
    let times = cluster.nodes.iter_mut().map(|node| testkit::processor::time(node.running().id()));
    times.map(|time| time.unwrap().div_duration_f64(Duration::from_millis(1))).collect()
}

fn used_since(cluster: &mut Cluster, before: &[f64]) -> Vec<f64> {
    processor_ms(cluster).into_iter().zip(before).map(|(now, before)| now - before).collect()
}

/// The planner pauses between its steps, so one look does not suffice.
async fn until_calm(cluster: &Cluster) {
    let mut calm_looks = 0;
    while calm_looks < 6 {
        pause_ms(2000).await;
        calm_looks = if is_settled(cluster).await { calm_looks + 1 } else { 0 };
        eventually("the planner to finish", async || is_settled(cluster).await).await;
    }
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask sql-scale"]
async fn a_new_replica_writes_each_byte_at_most_twice() {
    let mut cluster = crate::start(1, &["--memory=128MiB", "--range-max-bytes=64MiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE EXTENSION pgcrypto; CREATE TABLE t (id int PRIMARY KEY, body bytea)")
        .await;
    let body = ["gen_random_bytes(1024)"; 4].join(" || ");
    for mib in 0..number("QUORATE_MIB", 512) {
        let ids = format!("generate_series(256 * {mib}, 256 * {mib} + 255) id");
        rows(session, &format!("INSERT INTO t SELECT id, {body} FROM {ids}")).await;
    }
    until_calm(&cluster).await;
    for _ in 0..2 {
        cluster.add_node(&[]).await;
    }
    until_calm(&cluster).await;
    for node in &cluster.nodes[1..] {
        let received = node.metric("snapshot_bytes_total").await;
        let factor = node.metric("written_bytes_total").await as f64 / received as f64;
        println!("== {} MiB received, {factor:.2} bytes written for each", received >> 20);
        assert!(received > 0 && factor <= 2.0);
    }
    assert_eq!(cluster.total("cluster_ranges_underreplicated").await, 0);
}
