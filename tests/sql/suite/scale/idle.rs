//! What idle replicas cost. Each of three nodes has all of them.

use std::fs;
use std::time::Instant;

use quorate_fuzz::number;
use sql_tests::cluster::{Cluster, eventually, rows};
use sql_tests::programs::figure;

use super::pause_ms;

#[tokio::test]
#[ignore = "takes minutes: cargo xtask sql-scale"]
async fn idle_replicas_cost_little() {
    let mut cluster = crate::start(3, &["--range-max-bytes=4KiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "ALTER SYSTEM SET quorate.merge_delay = '24h'").await;
    rows(session, "CREATE TABLE t (id int PRIMARY KEY, body text)").await;
    println!("== empty: {:.2?} % of a core", processor_percent(&mut cluster, 30).await);
    let (empty_kib, began) = (resident_kib(&mut cluster), Instant::now());

    // Two rows exceed a range, so each gets its own.
    let count = number("QUORATE_REPLICAS", 10_000);
    rows(session, "ALTER SYSTEM SET quorate.range_max_bytes = '1GB'").await;
    // Small commits leave no batches of intents, whose sizes a split can only estimate.
    for first in (1..=count).step_by(100) {
        let ids = format!("generate_series({first}, {}) id", count.min(first + 99));
        rows(session, &format!("INSERT INTO t SELECT id, repeat('x', 2100) FROM {ids}")).await;
    }
    // A range sheds one piece at a time, but many ranges split at once. So the limit falls in steps.
    for kib in (2..=count.ilog2() + 1).rev().map(|power| 1_u64 << power) {
        // Only the flag can be below 64 kB.
        let size = if kib < 64 { "DEFAULT".into() } else { format!("'{kib}kB'") };
        rows(session, &format!("ALTER SYSTEM SET quorate.range_max_bytes = {size}")).await;
        let least = count / (kib * 1024 / 2100);
        loop {
            let replicas = cluster.nodes[0].metric("replicas").await;
            if replicas >= least {
                break;
            }
            pause_ms(1000).await;
            eventually("splits", async || cluster.nodes[0].metric("replicas").await > replicas)
                .await;
        }
        println!("{least} replicas after {:.0?}", began.elapsed());
    }
    report_rest(&mut cluster, "after the splits", empty_kib).await;

    let (replicas, led) =
        (cluster.nodes[0].metric("replicas").await, cluster.nodes[2].metric("leaders").await);
    let began = Instant::now();
    cluster.nodes[2].kill();
    until_total(&cluster, "leaders", replicas).await;
    println!("== all led again {:.1?} after the kill of the leader of {led}", began.elapsed());
    let began = Instant::now();
    cluster.start_node(2);
    cluster.until_ready().await;
    println!("== that node was ready {:.1?} after its start", began.elapsed());

    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let began = Instant::now();
    (0..3).for_each(|index| cluster.start_node(index));
    cluster.until_ready().await;
    until_total(&cluster, "leaders", replicas).await;
    println!("== all ready and led {:.1?} after a kill of all nodes", began.elapsed());
    report_rest(&mut cluster, "after the restart", empty_kib).await;
    let counted = rows(&mut cluster.connect(2).await, "SELECT count(*) FROM t").await;
    assert_eq!(counted, [count.to_string()]);
}

async fn until_total(cluster: &Cluster, metric: &str, least: u64) {
    eventually(metric, async || {
        pause_ms(200).await;
        cluster.total(metric).await >= least
    })
    .await;
}

/// The memory includes the rows that are in caches.
async fn report_rest(cluster: &mut Cluster, when: &str, empty_kib: [f64; 3]) {
    let mut transfers = None;
    eventually("the leaders to stay", async || {
        pause_ms(5000).await;
        let now = cluster.total("leader_transfers_total").await;
        transfers.replace(now) == Some(now)
    })
    .await;
    let (percent, kib) = (processor_percent(cluster, 30).await, resident_kib(cluster));
    let replicas = cluster.nodes[0].metric("replicas").await;
    let resting = cluster.nodes[0].metric("replicas_resting").await;
    let each = [0, 1, 2].map(|index| (kib[index] - empty_kib[index]) / replicas as f64);
    println!(
        "== {when}, {resting} of {replicas} at rest: {percent:.2?} % of a core, {each:.1?} KiB each"
    );
}

fn process_files(cluster: &mut Cluster, name: &str) -> [String; 3] {
    let ids = [0, 1, 2].map(|index| cluster.nodes[index].running().id());
    ids.map(|id| fs::read_to_string(format!("/proc/{id}/{name}")).unwrap())
}

pub(super) fn resident_kib(cluster: &mut Cluster) -> [f64; 3] {
    process_files(cluster, "status").map(|status| figure(&status, "RssAnon:"))
}

pub(super) async fn processor_percent(cluster: &mut Cluster, seconds: u64) -> [f64; 3] {
    // User and system time, in hundredths of a second.
    let ticks = |stat: String| {
        let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
        fields.skip(11).take(2).map(|it| it.parse::<f64>().unwrap()).sum::<f64>()
    };
    let (before, began) = (process_files(cluster, "stat").map(ticks), Instant::now());
    pause_ms(1000 * number("QUORATE_CALM_SECONDS", seconds)).await;
    let after = process_files(cluster, "stat").map(ticks);
    [0, 1, 2].map(|index| (after[index] - before[index]) / began.elapsed().as_secs_f64())
}
