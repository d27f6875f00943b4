//! The latency of a light load while an index is built, and while replicas move.

use std::cell::Cell;
use std::time::Instant;

use quorate_fuzz::number;
use quorate_sql_client::Connection;
use sql_tests::cluster::rows;
use sql_tests::programs::output;

use super::growth::percentile_ms;
use super::pause_ms;

const COUNTERS: usize = 100;
/// Milliseconds between two statements of the light load.
const THINK_MS: u64 = 4;
const CALM_MS: u64 = 5000;
const MOVE_SECONDS_MAX: u64 = 20;

#[tokio::test]
#[ignore = "measures for most of a minute: cargo xtask sql-scale"]
async fn builds_and_moves_yield_to_a_light_load() {
    let mut cluster = crate::start(3, &["--memory=512MiB", "--range-max-bytes=64MiB"]).await;
    let (light, bulk) = (&mut cluster.connect(0).await, &mut cluster.connect(1).await);
    let count = number("QUORATE_ROWS", 400_000);
    let tables = format!(
        "CREATE TABLE counters (id int PRIMARY KEY, n int DEFAULT 0);
         INSERT INTO counters SELECT generate_series(0, {COUNTERS});
         CREATE TABLE large AS SELECT id, md5(id::text) FROM generate_series(1, {count}) id"
    );
    rows(bulk, &tables).await;
    rows(bulk, "ANALYZE").await;
    p99_during("warming up", light, pause_ms(CALM_MS)).await;
    let calm = p99_during("calm", light, pause_ms(CALM_MS)).await;

    for build in
        ["CREATE INDEX ON large (md5)", "CREATE INDEX CONCURRENTLY ON large (left(md5, 9))"]
    {
        let p99 = p99_during(build, light, rows(bulk, build)).await;
        println!("== {:.2} times the calm p99", p99 / calm);
    }

    cluster.add_node(&[]).await;
    output(cluster.admin("decommission 3 --no-wait")).await;
    let moves = async {
        let began = Instant::now();
        let left = "SELECT count(*) FROM quorate.ranges WHERE 3 = ANY (replicas)";
        while began.elapsed().as_secs() < MOVE_SECONDS_MAX && rows(bulk, left).await != ["0"] {
            pause_ms(1000).await;
        }
    };
    let p99 = p99_during("moves", light, moves).await;
    println!("== {:.2} times the calm p99", p99 / calm);
    let moved = "SELECT count(*) > 1 FROM quorate.ranges WHERE 4 = ANY (replicas)";
    assert_eq!(rows(bulk, moved).await, ["t"]);
    assert_eq!(rows(bulk, "SELECT id FROM large WHERE md5 = md5('7')").await, ["7"]);
}

/// Reads and updates single rows in turn, until the work ends.
async fn p99_during(phase: &str, session: &mut Connection, work: impl Future) -> f64 {
    let (began, is_over, mut micros) = (Instant::now(), Cell::new(false), Vec::new());
    let light_load = async {
        while !is_over.get() {
            let action =
                ["SELECT n FROM counters", "UPDATE counters SET n = n + 1"][micros.len() % 2];
            let (id, sent) = (micros.len() / 2 % COUNTERS, Instant::now());
            rows(session, &format!("{action} WHERE id = {id}")).await;
            micros.push(sent.elapsed().as_micros() as u64);
            pause_ms(THINK_MS).await;
        }
    };
    tokio::join!(light_load, async {
        work.await;
        is_over.set(true);
    });
    let [p50, p99] = [50, 99].map(|percent| percentile_ms(&mut micros, percent));
    let (elapsed, count) = (began.elapsed(), micros.len());
    println!("== {phase}: {elapsed:.1?}, {count} statements, p50 {p50:.1} ms, p99 {p99:.1} ms");
    p99
}
