//! Keeps a member within `--memory-budget`: cached values give way to the index and to connections.

use std::time::Duration;

use quorate_raft_runtime::Handle;
use quorate_replica::{Query, Step};
use quorate_store_machine::MachineError;
use quorate_store_service::machine::KvMachine;
use quorate_store_service::metrics::MemoryMetrics;

use super::connections::ConnectionLimit;
use crate::config::MemoryBudget;

const INTERVAL: Duration = Duration::from_secs(1);
/// Bytes of an idle connection, as `cargo xtask scale` measures them.
const CONNECTION_BYTES: usize = 24 << 10;
/// Slices of the cache's sweep in one interval. Commands continue the sweep too.
const SWEEP_SLICES_MAX: usize = 4096;

/// Divides the budget anew in intervals, and reports the parts. Never ends.
pub(super) async fn keep_budget(
    handle: Handle<KvMachine>,
    budget: MemoryBudget,
    connections: ConnectionLimit,
    metrics: MemoryMetrics,
) {
    // A growing store is reported again each time it has doubled.
    let mut reported_bytes = 0;
    loop {
        let connection_bytes = connections.open() * CONNECTION_BYTES;
        let resize = Resize { budget, connection_bytes, slices_left: SWEEP_SLICES_MAX };
        if let Ok(Used { index_bytes, value_bytes, ring_bytes }) = handle.query_local(resize).await
        {
            let parts = [
                ("index", index_bytes),
                ("connections", connection_bytes),
                ("values", value_bytes),
                ("recent_records", ring_bytes),
                ("log", budget.log_bytes()),
                ("pages", budget.page_bytes()),
            ];
            metrics.set(budget.bytes, &parts);
            let required_bytes = index_bytes + connection_bytes;
            if budget.is_exceeded_by(required_bytes) && required_bytes > 2 * reported_bytes {
                reported_bytes = required_bytes;
                tracing::warn!(
                    budget_bytes = budget.bytes,
                    index_bytes,
                    connection_bytes,
                    "keys and connections do not fit into --memory-budget: this member exceeds it \
                     and caches few values; raise the budget, or compact old revisions"
                );
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Sets the limit of the cache, and shrinks the cache in slices between commands.
struct Resize {
    budget: MemoryBudget,
    connection_bytes: usize,
    slices_left: usize,
}

struct Used {
    index_bytes: usize,
    value_bytes: usize,
    ring_bytes: usize,
}

impl Query<KvMachine> for Resize {
    type Answer = Used;

    fn step(&mut self, machine: &mut KvMachine) -> Result<Step<Used>, MachineError> {
        let index_bytes = machine.kv().index_bytes() + machine.registry().memory_bytes();
        let limit = self.budget.value_bytes_beside(index_bytes + self.connection_bytes);
        self.slices_left -= 1;
        if machine.limit_cache(limit) && self.slices_left > 0 {
            return Ok(Step::More);
        }
        let (value_bytes, ring_bytes) = (machine.kv().cached_bytes(), machine.kv().ring_bytes());
        Ok(Step::Answer(Used { index_bytes, value_bytes, ring_bytes }))
    }

    fn restart(&mut self) {}

    fn finish(self) -> Result<Used, MachineError> {
        unreachable!("no step asks for the disk")
    }
}
