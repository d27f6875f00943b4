//! Measures growth, the loss of a zone, feeds and idle ranges. The tests print times and sizes. Most
//! fail only for wrong data or without progress. See `docs/internals/benchmarks.md`.

mod backup;
mod capacity;
mod clients;
mod feeds;
mod following;
mod growth;
mod idle;
mod tenants;
mod written;
mod yielding;
mod zones;

use sql_tests::cluster::Cluster;

/// Whether the planner's last look found nothing to repair or to move.
async fn is_settled(cluster: &Cluster) -> bool {
    for name in
        ["moves_pending", "ranges_unavailable", "ranges_underreplicated", "ranges_misplaced"]
    {
        if cluster.total(&format!("cluster_{name}")).await > 0 {
            return false;
        }
    }
    cluster.total("planner").await == 1 && cluster.total("nodes_leaving").await == 0
}

async fn pause_ms(ms: u64) {
    tokio::time::sleep(std::time::Duration::from_millis(ms)).await;
}
