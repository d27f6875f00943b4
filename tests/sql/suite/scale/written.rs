//! The bytes that a node writes for each byte that a steady load changes.

use std::time::Duration;

use quorate_fuzz::{Random, number};
use sql_tests::cluster::{Cluster, rows};

const NODES: usize = 3;
const ROWS: usize = 30_000;
const ROWS_PER_UPDATE: usize = 10;
const BODY_BYTES: usize = 1024;
/// Differs for each row and version. LZ4 cannot shorten it.
const BODY: &str = "(SELECT string_agg(md5(concat_ws(' ', id, version, part)), '') FROM generate_series(1, 32) part)";
/// Long enough for the first collection, and for the compaction of the loaded rows.
const WARM_UP_SECONDS: u64 = 60;

#[tokio::test]
#[ignore = "takes minutes: cargo xtask sql-scale"]
async fn a_steady_load_writes_little() {
    let cluster = crate::start(NODES, &["--history=30s", "--memory=256MiB"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t (id int PRIMARY KEY, version int, body text)").await;
    rows(session, "CREATE INDEX ON t (version)").await;
    let source = format!("generate_series(0, {ROWS} - 1) id, (SELECT -1 AS version) initial");
    rows(session, &format!("INSERT INTO t SELECT id, 0, {BODY} FROM {source}")).await;

    let (rate, mut random) = (number("QUORATE_RATE", 20), Random::new(1));
    let mut ticks = tokio::time::interval(Duration::from_micros(1_000_000 / rate));
    let mut update_for = async |seconds: u64| {
        let mut changed_rows = 0;
        for _ in 0..seconds * rate {
            ticks.tick().await;
            let ids = [(); ROWS_PER_UPDATE].map(|()| random.below(ROWS).to_string()).join(", ");
            let change = format!("version = version + 1, body = {BODY}");
            let update = format!("UPDATE t SET {change} WHERE id IN ({ids}) RETURNING id");
            changed_rows += rows(session, &update).await.len();
        }
        changed_rows
    };
    let early_rows = update_for(WARM_UP_SECONDS).await;
    let before = written(&cluster).await;
    let changed_rows = update_for(number("QUORATE_STEADY_SECONDS", 240)).await;
    let after = written(&cluster).await;

    let changed_bytes = (NODES * changed_rows * BODY_BYTES) as f64;
    let [all, flushes, compactions] =
        [0, 1, 2].map(|index| (after[index] - before[index]) as f64 / changed_bytes);
    let log = all - flushes - compactions;
    println!(
        "== {all:.1} for each byte: log {log:.1}, flushes {flushes:.1}, compactions {compactions:.1}"
    );
    let versions = rows(session, "SELECT sum(version) FROM t").await;
    assert_eq!(versions, [(early_rows + changed_rows).to_string()]);
}

async fn written(cluster: &Cluster) -> [u64; 3] {
    [
        cluster.total("written_bytes_total").await,
        cluster.total("written_flush_bytes_total").await,
        cluster.total("written_compaction_bytes_total").await,
    ]
}
