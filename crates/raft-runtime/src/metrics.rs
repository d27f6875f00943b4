//! Metrics of a member's threads: disk times, proposals and reads.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::error::ReadError;

/// Counts what happens on a member's threads. Clones share their values. The default is not
/// registered.
#[derive(Clone, Debug)]
pub struct RuntimeMetrics {
    /// Repairs of the member's data, which its host counts.
    pub repairs: Counter,
    pub(crate) log_appends: Histogram,
    pub(crate) store_jobs: Histogram,
    pub(crate) leader_changes: Counter,
    pub(crate) late_heartbeats: Counter,
    pending: Gauge,
    pub(crate) failed: Counter,
    slow_reads: Counter,
    failed_reads: Counter,
}

impl Default for RuntimeMetrics {
    fn default() -> Self {
        // etcd's buckets: from 1 ms to 8 s.
        let disk = || Histogram::new(exponential_buckets(0.001, 2.0, 14));
        Self {
            repairs: Counter::default(),
            log_appends: disk(),
            store_jobs: disk(),
            leader_changes: Counter::default(),
            late_heartbeats: Counter::default(),
            pending: Gauge::default(),
            failed: Counter::default(),
            slow_reads: Counter::default(),
            failed_reads: Counter::default(),
        }
    }
}

/// Counts proposals as pending until it is dropped.
#[derive(Debug)]
pub struct PendingProposal {
    pending: Gauge,
    count: i64,
}

impl Drop for PendingProposal {
    fn drop(&mut self) {
        self.pending.dec_by(self.count);
    }
}

impl RuntimeMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Time to write and sync a batch of entries to the log, in seconds";
        let name = "etcd_disk_wal_fsync_duration_seconds";
        registry.register(name, help, metrics.log_appends.clone());
        let help = "Time to write and sync a batch to the store, in seconds";
        let name = "etcd_disk_backend_commit_duration_seconds";
        registry.register(name, help, metrics.store_jobs.clone());
        let help = "Leader changes that this member has seen";
        registry.register("etcd_server_leader_changes_seen", help, metrics.leader_changes.clone());
        let help = "Heartbeats that this member, as the leader, sent more than 100 ms late";
        let name = "etcd_server_heartbeat_send_failures";
        registry.register(name, help, metrics.late_heartbeats.clone());
        let help = "Pending proposals from this member's clients";
        registry.register("etcd_server_proposals_pending", help, metrics.pending.clone());
        let help = "Proposals from this member's clients that failed or whose outcome is unknown";
        registry.register("etcd_server_proposals_failed", help, metrics.failed.clone());
        let help = "Linearizable reads that timed out";
        registry.register("etcd_server_slow_read_indexes", help, metrics.slow_reads.clone());
        let help = "Linearizable reads that failed, except timeouts";
        registry.register("etcd_server_read_indexes_failed", help, metrics.failed_reads.clone());
        let help = "Repairs of damaged or differing data since the program started";
        registry.register("quorate_repairs", help, metrics.repairs.clone());
        metrics
    }

    /// Records the start of a client's proposal.
    pub fn proposal_begins(&self) -> PendingProposal {
        self.proposals_begin(1)
    }

    pub(crate) fn proposals_begin(&self, count: usize) -> PendingProposal {
        let count = i64::try_from(count).expect("the commands are in memory");
        self.pending.inc_by(count);
        PendingProposal { pending: self.pending.clone(), count }
    }

    pub(crate) fn count_failed_read(&self, error: ReadError) {
        let count =
            if error == ReadError::TimedOut { &self.slow_reads } else { &self.failed_reads };
        count.inc();
    }
}
