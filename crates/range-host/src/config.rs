//! The limits and timers of a node's replicas.

use quorate_raft::{ElectionTimeout, GroupId, NodeId};
use quorate_range_mvcc::{COMMAND_BYTES_MAX, timestamp_of_row};
use quorate_range_placement::RangeId;
use quorate_replica::{LagConfig, ReplicaConfig};
use quorate_wal::WalConfig;

/// Memory that does not shrink with the budget: the program, and the slices that are under way.
const FIXED_BYTES: usize = 80 << 20;

/// Settings of a [`Host`](crate::Host). Each limit is for all ranges together, unless it says
/// otherwise.
#[derive(Clone, Debug)]
pub struct Config {
    /// The settings of the engine.
    pub engine: quorate_range_engine::Config,
    /// The settings of the log.
    pub log: WalConfig,
    /// Milliseconds between the heartbeats of a leader.
    pub heartbeat_ms: u64,
    /// Milliseconds without a leader's message after which a follower campaigns.
    pub election_timeout_ms: u64,
    /// Milliseconds within which it campaigns after its leader's node has failed.
    pub fast_failover_ms: u64,
    /// Milliseconds without a request after which a group stops its heartbeats.
    pub rest_after_ms: u64,
    /// Milliseconds, above zero, for which followers gather small entries before they apply them.
    pub gather_ms: u64,
    /// The highest limit of groups that are awake at a time without a request.
    pub woken_max: usize,
    /// Bytes in the write buffer at which it is flushed. Applying waits while two buffers are full.
    pub flush_bytes: usize,
    /// Milliseconds without a write after which the buffer is flushed. While writes continue, only
    /// the count of flushes is stored this often.
    pub flush_interval_ms: u64,
    /// Bytes of entries that may wait for the log or to be applied. Further ones are refused.
    pub backlog_bytes_max: usize,
    /// Bytes for the keys of the latest writes. A reader of older changes must scan.
    pub journal_bytes: usize,
    /// Bytes that one step reads, sends or applies for one range.
    pub slice_bytes: usize,
    /// A snapshot of this size is written as tables of the engine. Smaller ones pass the write buffer.
    pub ingest_bytes_min: u64,
    /// Threads that may apply entries at a time, including the lane's own.
    pub apply_threads: usize,
    /// Bytes of entries, above zero, that are worth waking one more of these threads.
    pub share_bytes_min: usize,
    /// Bytes of log that always stay, so that a new leader can serve a follower that lags a little.
    pub log_bytes_min: u64,
    /// Bytes of log that stay for a node that lags or is away. Beyond them it needs snapshots.
    pub log_bytes_max: u64,
    /// Milliseconds between two searches for damage, each in one segment of the log.
    pub scrub_interval_ms: u64,
}

impl Config {
    /// Divides a node's memory. Caches, buffers and the log's index get about half of it. The rest
    /// is for transactions, connections, and the allocator.
    pub fn new(memory_bytes: usize) -> Self {
        // The scrub holds a whole segment in memory.
        let segment_bytes = (memory_bytes as u64 / 16).min(WalConfig::default().segment_bytes);
        let cache_bytes = memory_bytes.saturating_sub(FIXED_BYTES) / 5;
        Self {
            engine: with_timestamps(quorate_range_engine::Config::new(cache_bytes)),
            log: WalConfig { segment_bytes, ..WalConfig::default() },
            heartbeat_ms: 100,
            election_timeout_ms: 1000,
            fast_failover_ms: 100,
            rest_after_ms: 500,
            gather_ms: 10,
            woken_max: 256,
            flush_bytes: (memory_bytes / 16).min(32 << 20),
            flush_interval_ms: 2000,
            backlog_bytes_max: (memory_bytes / 16).min(64 << 20),
            journal_bytes: memory_bytes / 64,
            slice_bytes: 512 << 10,
            ingest_bytes_min: 8 << 20,
            apply_threads: 1,
            share_bytes_min: 32 << 10,
            log_bytes_min: 64 << 20,
            // With the smallest entries, the log's index takes a tenth of the log's size.
            log_bytes_max: (memory_bytes as u64).clamp(64 << 20, 1 << 30),
            scrub_interval_ms: 60_000,
        }
    }

    /// Limits that a few keys exceed, so that short tests meet flushes, truncation and snapshots.
    pub fn tiny() -> Self {
        let segment_bytes = WalConfig::SEGMENT_BYTES_MIN;
        Self {
            engine: with_timestamps(quorate_range_engine::Config::tiny()),
            log: WalConfig { segment_bytes, ..WalConfig::default() },
            flush_bytes: 8 << 10,
            flush_interval_ms: 500,
            backlog_bytes_max: 64 << 10,
            journal_bytes: 2 << 10,
            slice_bytes: 512,
            ingest_bytes_min: 1 << 10,
            apply_threads: 2,
            share_bytes_min: 1,
            log_bytes_min: 2 * segment_bytes,
            log_bytes_max: 8 * segment_bytes,
            scrub_interval_ms: 1000,
            ..Self::new(0)
        }
    }

    pub(crate) fn replica(&self, range: RangeId, id: NodeId, boot: u64) -> ReplicaConfig {
        // Otherwise all groups of a node would draw the same election timeouts.
        let seed = boot ^ range.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let raft = quorate_raft::Config {
            group: GroupId(range.0),
            election_timeout: ElectionTimeout::Randomized(self.election_timeout_ms),
            heartbeat_interval_ms: self.heartbeat_ms,
            fast_failover_ms: self.fast_failover_ms,
            // A leader's locks and marks last until an entry is applied or the term ends. So
            // nothing else may end a proposal.
            forward_proposals: false,
            end_proposals_with_leadership: true,
            proposal_timeout_ms: u64::MAX,
            read_timeout_ms: 2 * self.election_timeout_ms,
            // Leaves room for term and generation.
            command_bytes_max: COMMAND_BYTES_MAX + 64,
            uncommitted_bytes_max: self.backlog_bytes_max,
            append_bytes_max: self.slice_bytes,
            inflight_bytes_max: 8 * self.slice_bytes,
            apply_bytes_max: self.slice_bytes,
            // A cache for each range would grow with their number. Followers that keep up get
            // entries at once, and the system caches the log for the others.
            memory_bytes_max: 0,
            memory_unapplied_bytes_max: 4 * self.slice_bytes,
            snapshot_retry_ms: 3 * self.heartbeat_ms,
            ..quorate_raft::Config::new(id, seed)
        };
        ReplicaConfig { lag: lag_config(range), ..ReplicaConfig::new(raft, boot) }
    }
}

/// A follower with a backlog can neither take over quickly, nor vote in the new range after a split.
fn lag_config(range: RangeId) -> LagConfig {
    // Work that drains a backlog needs timestamps, and the system range writes little.
    if range == RangeId::SYSTEM {
        return LagConfig::UNLIMITED;
    }
    let mut config = LagConfig::default();
    // A bound in bytes for each range would grow with their number.
    config.late_follower_is_full = true;
    // All ranges of a node share its applier, so the node sheds its leaderships as a whole.
    config.hand_over_after_ms = None;
    config
}

fn with_timestamps(mut engine: quorate_range_engine::Config) -> quorate_range_engine::Config {
    engine.timestamp_of = Some(timestamp_of_row);
    engine
}
