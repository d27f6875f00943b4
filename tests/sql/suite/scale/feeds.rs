//! The lag of a feed and of a notification, and what idle feeds cost.

use std::time::{Instant, SystemTime};

use futures_util::future::join_all;
use quorate_fuzz::number;
use sql_tests::cluster::{Cluster, eventually, rows, url};
use sql_tests::programs::{command, figure, output};

use super::idle::{processor_percent, resident_kib};
use super::pause_ms;
use crate::feeds::{copy, next_line};

fn percentiles(mut ms: Vec<f64>) -> String {
    ms.sort_by(f64::total_cmp);
    let [p50, p99, max] = [50, 99, 100].map(|percent| ms[(ms.len() - 1) * percent / 100]);
    format!("p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms of {}", ms.len())
}

#[tokio::test]
#[ignore = "needs pgbench: cargo xtask sql-scale"]
async fn a_feed_keeps_up_with_pgbench() {
    let cluster = crate::start(3, &[]).await;
    output(command(&format!("pgbench -i {}", url(cluster.nodes[0].port)))).await;
    eventually("the load's cleanup", async || cluster.nodes[0].metric("transactions").await == 0)
        .await;
    println!("== alone: {}", lag(&cluster).await);
    let (open, count) = (&mut cluster.connect(2).await, number("QUORATE_OPEN_ROWS", 300_000));
    let accounts = format!("SELECT -n, 1, 0, '' FROM generate_series({count}, 1, -1) n");
    rows(open, &format!("BEGIN; INSERT INTO pgbench_accounts {accounts}")).await;
    println!("== beside {count} uncommitted rows: {}", lag(&cluster).await);
}

/// From the BEGIN of each transaction to the arrival of its last row on another node.
async fn lag(cluster: &Cluster) -> String {
    let reader = &mut cluster.connect(1).await;
    let began = "extract(epoch FROM (new->>'mtime')::timestamp)";
    copy(reader, &format!("SELECT operation, {began} FROM quorate.feed()")).await;
    let load = async {
        let url = url(cluster.nodes[0].port);
        let report = output(command(&format!("pgbench -n -c 4 -M prepared -T 15 {url}"))).await;
        rows(&mut cluster.connect(0).await, "TRUNCATE pgbench_history").await;
        report
    };
    let mut lags = Vec::new();
    let (report, ()) = tokio::join!(load, async {
        loop {
            match next_line(reader).await.split_once('\t').unwrap() {
                ("insert", began) => {
                    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
                    lags.push(1e3 * (now - began.parse::<f64>().unwrap()));
                }
                ("truncate", _) => break,
                _ => {}
            }
        }
    });
    assert_eq!(lags.len(), figure(&report, "actually processed:") as usize);
    format!("{}, at {:.0} tps", percentiles(lags), figure(&report, "tps ="))
}

#[tokio::test]
#[ignore = "a measurement: cargo xtask sql-scale"]
async fn idle_feeds_cost_little() {
    const TABLES: usize = 100;
    let mut cluster = crate::start(3, &["--max-connections=1100"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, &String::from_iter((0..TABLES).map(|it| format!("CREATE TABLE t{it} ();"))))
        .await;
    println!("== no feed: {:.2?} % of a core", processor_percent(&mut cluster, 10).await);
    let (before_kib, mut readers) = (resident_kib(&mut cluster)[1], Vec::new());
    let open = async |table| {
        let mut reader = cluster.connect(1).await;
        copy(&mut reader, &format!("SELECT operation FROM quorate.feed('t{table}')")).await;
        reader
    };
    for _ in 0..1000 / TABLES {
        readers.extend(join_all((0..TABLES).map(&open)).await);
    }
    pause_ms(1000).await;
    let percent = processor_percent(&mut cluster, 20).await;
    let each = (resident_kib(&mut cluster)[1] - before_kib) / readers.len() as f64;
    println!("== 1,000 feeds on node 2: {percent:.2?} % of a core, {each:.0} KiB each");
    rows(session, "INSERT INTO t0 DEFAULT VALUES").await;
    for reader in readers.iter_mut().step_by(TABLES) {
        while next_line(reader).await != "insert" {}
    }
}

#[tokio::test]
#[ignore = "a measurement: cargo xtask sql-scale"]
async fn a_notification_arrives_quickly() {
    let cluster = crate::start(3, &[]).await;
    let (sender, listener) = (&mut cluster.connect(1).await, &mut cluster.connect(2).await);
    rows(listener, "LISTEN jobs").await;
    let (mut commits, mut times) = (Vec::new(), Vec::new());
    for _ in 0..number("QUORATE_ROUNDS", 500) {
        pause_ms(5).await;
        let began = Instant::now();
        rows(sender, "NOTIFY jobs").await;
        commits.push(1e3 * began.elapsed().as_secs_f64());
        next_line(listener).await;
        times.push(1e3 * began.elapsed().as_secs_f64());
    }
    println!("== from sending NOTIFY to its commit: {}", percentiles(commits));
    println!("== from sending NOTIFY to its arrival on another node: {}", percentiles(times));
}
