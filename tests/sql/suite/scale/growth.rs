//! Under pgbench at a fixed rate, three nodes grow to six, lose one, and decommission another.

use std::fs;
use std::time::{Duration, Instant};

use quorate_fuzz::number;
use sql_tests::cluster::{Cluster, eventually, rows, url};
use sql_tests::programs::{command, figure, output};

use super::{is_settled, pause_ms};
use crate::tools::BALANCES;

const PHASE_MAX: Duration = Duration::from_mins(15);
const BALLAST_ROWS_PER_MIB: u64 = 256;
const BALLAST: &str = "SELECT count(*) FROM ballast WHERE body = repeat(md5(id::text), 128)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Before,
    Grow,
    Balanced,
    Destroy,
    Decommission,
}

#[tokio::test]
#[ignore = "needs pgbench, and takes minutes: cargo xtask sql-scale"]
async fn three_nodes_grow_to_six_and_lose_two() {
    let range_size = format!("--range-max-bytes={}MiB", number("QUORATE_RANGE_MIB", 64));
    let memory = format!("--memory={}MiB", number("QUORATE_MEMORY_MIB", 512));
    let mut cluster = crate::start(3, &[&range_size, &memory]).await;
    let ballast = load(&cluster, "repeat(md5(id::text), 128)").await;
    // Fills the caches.
    let mut committed = pgbench(cluster.nodes[0].port).await.len();
    let mut before = None;
    for phase in [Phase::Before, Phase::Grow, Phase::Balanced, Phase::Destroy, Phase::Decommission]
    {
        let (began, moves) = (Instant::now(), cluster.total("moves_total").await);
        let mut latencies = run_phase(&mut cluster, phase).await;
        committed += latencies.len();
        let p99 = percentile_ms(&mut latencies, 99);
        println!(
            "== {phase:?}: {:.0?}, {} transactions, p50 {:.1} ms, p99 {p99:.1} ms ({:.2} times that before)",
            began.elapsed(),
            latencies.len(),
            percentile_ms(&mut latencies, 50),
            p99 / *before.get_or_insert(p99)
        );
        if phase == Phase::Balanced {
            println!("== moves after the balance: {}", cluster.total("moves_total").await - moves);
        }
    }
    let session = &mut cluster.connect(5).await;
    assert_eq!(rows(session, BALANCES).await, [format!("{committed}|t")]);
    assert_eq!(rows(session, BALLAST).await, [ballast.to_string()]);
    println!("== the balances add up, with all {committed} acknowledged transactions");
}

/// Adds wide rows to pgbench's tables until one copy has `QUORATE_MIB`. Returns their number.
/// The expression `body` gives 4 KiB.
pub(super) async fn load(cluster: &Cluster, body: &str) -> u64 {
    let (began, session) = (Instant::now(), &mut cluster.connect(0).await);
    let timeout = number("QUORATE_DEAD_SECONDS", 15);
    rows(session, &format!("ALTER SYSTEM SET quorate.dead_node_timeout = '{timeout}s'")).await;
    if let Ok(rate) = std::env::var("QUORATE_MOVE_RATE") {
        rows(session, &format!("ALTER SYSTEM SET quorate.move_rate = '{rate}'")).await;
    }
    let scale = number("QUORATE_SCALE", 10);
    output(command(&format!("pgbench -i -s {scale} {}", url(cluster.nodes[0].port)))).await;
    eventually("the load's cleanup", async || cluster.total("transactions").await == 0).await;
    let stored = rows(session, "SELECT sum(bytes) FROM quorate.ranges").await;
    let stored_mib = stored[0].parse::<u64>().unwrap() >> 20;
    let ballast_mib = number("QUORATE_MIB", 1024).saturating_sub(stored_mib);
    rows(session, "CREATE TABLE ballast (id int PRIMARY KEY, body text)").await;
    let count = ballast_mib * BALLAST_ROWS_PER_MIB;
    for first in (0..count).step_by(64) {
        let ids = format!("generate_series({first}, {first} + 63) id");
        let insert = format!("INSERT INTO ballast SELECT id, {body} FROM {ids}");
        rows(session, &insert).await;
    }
    println!(
        "== {stored_mib} MiB of pgbench and {ballast_mib} MiB of ballast: {:.0?}",
        began.elapsed()
    );
    count
}

/// Repeats pgbench until the phase is over, and returns all latencies.
async fn run_phase(cluster: &mut Cluster, phase: Phase) -> Vec<u64> {
    let (began, port, mut latencies) = (Instant::now(), cluster.nodes[0].port, Vec::new());
    let (mut slice, ()) = tokio::join!(pgbench(port), begin(cluster, phase));
    loop {
        let sql = "SELECT bytes FROM quorate.nodes WHERE state = 'live' ORDER BY id";
        let sizes = rows(&mut cluster.connect(0).await, sql).await;
        let mib = Vec::from_iter(sizes.iter().map(|it| it.parse::<f64>().unwrap() / 1_048_576.0));
        let mean = mib.iter().sum::<f64>() / mib.len() as f64;
        let spread = mib.iter().map(|it| (it / mean - 1.0).abs() * 100.0).fold(0.0, f64::max);
        let p99 = percentile_ms(&mut slice, 99);
        println!(
            "{phase:?} {:.0?}: MiB {mib:.0?}, within {spread:.0} % of the mean; p99 {p99:.1} ms",
            began.elapsed()
        );
        latencies.append(&mut slice);
        let is_over = match phase {
            Phase::Before | Phase::Balanced => {
                began.elapsed().as_secs() >= number("QUORATE_CALM_SECONDS", 30)
            }
            Phase::Grow | Phase::Destroy => spread < 100.0 && is_settled(cluster).await,
            Phase::Decommission => !cluster.nodes[2].running().is_running(),
        };
        if is_over {
            return latencies;
        }
        assert!(began.elapsed() < PHASE_MAX, "{phase:?} does not end");
        slice = pgbench(port).await;
    }
}

async fn begin(cluster: &mut Cluster, phase: Phase) {
    pause_ms(500).await;
    match phase {
        Phase::Before | Phase::Balanced => {}
        Phase::Grow => {
            for _ in 0..3 {
                cluster.add_node(&[]).await;
            }
        }
        Phase::Destroy => cluster.nodes[1].kill(),
        Phase::Decommission => {
            print!("{}", output(cluster.admin("decommission 3 --no-wait")).await);
        }
    }
}

/// The microseconds of each committed transaction, counted from its scheduled start.
pub(super) async fn pgbench(port: u16) -> Vec<u64> {
    let (rate, seconds) = (number("QUORATE_RATE", 100), number("QUORATE_SLICE_SECONDS", 10));
    // With a time limit, pgbench would drop the transactions that are latest.
    let each = (rate * seconds).div_ceil(8);
    let options = format!("-n -M prepared -c 8 -R {rate} -t {each} --max-tries 20 --log");
    let (mut pgbench, logs) =
        (command(&format!("pgbench {options} {}", url(port))), tempfile::tempdir().unwrap());
    pgbench.current_dir(&logs);
    let report = output(pgbench).await;
    let log = fs::read_to_string(fs::read_dir(&logs).unwrap().next().unwrap().unwrap().path());
    let latencies =
        Vec::from_iter(log.unwrap().lines().filter_map(|it| it.split(' ').nth(2)?.parse().ok()));
    assert_eq!(latencies.len(), figure(&report, "actually processed:") as usize, "{report}");
    assert!(figure(&report, "failed transactions:") == 0.0, "{report}");
    latencies
}

pub(super) fn percentile_ms(micros: &mut [u64], percent: usize) -> f64 {
    micros.sort_unstable();
    micros[micros.len() * percent / 100] as f64 / 1000.0
}
