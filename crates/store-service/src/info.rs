//! What front ends report about a member, and the limits of their requests.

use quorate_kv::{KvLimits, WatchConfig};
use quorate_net::identity::ClusterId;
use quorate_raft::NodeId;

use crate::lost_writes::LostWritesAlarm;
use crate::slow::SlowLimits;

/// The default version of etcd to report. Clients choose by it which features they use.
pub const EMULATED_VERSION: &str = "3.7.1";

/// How the API describes this member and its cluster to clients, and the limits of requests.
#[derive(Clone, Debug)]
pub struct ClusterInfo {
    pub cluster_id: ClusterId,
    pub member_id: NodeId,
    pub lost_writes: LostWritesAlarm,
    /// The version of etcd to report, [`EMULATED_VERSION`] by default.
    pub emulated_version: String,
    pub limits: ApiLimits,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiLimits {
    /// Largest request in bytes: `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// Bytes by which a gRPC message may exceed `request_bytes_max`.
    pub message_overhead_bytes: usize,
    /// `--max-txn-ops`.
    pub kv: KvLimits,
    /// Keys that a range reads before waiting commands get their turn.
    pub range_slice_keys: usize,
    /// Milliseconds that a request may take, including the wait for a leader.
    pub request_timeout_ms: u64,
    /// Largest number of learners: `--max-learners`.
    pub learners_max: usize,
    /// Refuse changes of members that would probably cost the quorum: `--strict-reconfig-check`.
    pub strict_reconfiguration: bool,
    /// `--quota-backend-bytes`, as reported to clients. `enforce_space` enforces it.
    pub quota_bytes: i64,
    /// Milliseconds without a leader after which streams end, and new requests are refused, whose
    /// clients need one: three election timeouts.
    pub leaderless_ms_max: u64,
    pub watch: WatchLimits,
    /// Requests that take longer are reported.
    pub slow: SlowLimits,
}

impl Default for ApiLimits {
    fn default() -> Self {
        const ELECTION_TIMEOUT_MS: u64 = 1000;
        Self {
            request_bytes_max: 1_572_864,
            message_overhead_bytes: 512 << 10,
            kv: KvLimits::default(),
            range_slice_keys: 1000,
            request_timeout_ms: Self::request_timeout_ms_for(ELECTION_TIMEOUT_MS),
            learners_max: 1,
            strict_reconfiguration: true,
            quota_bytes: 2 << 30,
            leaderless_ms_max: Self::leaderless_ms_max_for(ELECTION_TIMEOUT_MS),
            watch: WatchLimits::default(),
            slow: SlowLimits::default(),
        }
    }
}

impl ApiLimits {
    /// The size of the longest command, which has a request and the bytes of its encoding.
    pub const fn command_bytes_max_for(request_bytes_max: usize) -> usize {
        const OVERHEAD_BYTES: usize = 4096;
        request_bytes_max.saturating_add(OVERHEAD_BYTES)
    }

    /// etcd's request timeout, which is long enough to survive a failed leader.
    pub fn request_timeout_ms_for(election_timeout_ms: u64) -> u64 {
        election_timeout_ms.saturating_mul(2).saturating_add(5000)
    }

    /// etcd's limit for streams without a leader.
    pub fn leaderless_ms_max_for(election_timeout_ms: u64) -> u64 {
        election_timeout_ms.saturating_mul(3)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchLimits {
    pub hub: WatchConfig,
    /// Requests of all streams that may wait for the hub. Beyond that, streams wait.
    pub requests_waiting_max: usize,
    /// Milliseconds without events after which a watcher gets a progress notification, if it wants
    /// them: `--watch-progress-notify-interval`. Each stream adds up to a tenth.
    pub progress_interval_ms: u64,
    /// Milliseconds after which a read is repeated that the member was too busy for.
    pub pull_retry_ms: u64,
}

impl Default for WatchLimits {
    fn default() -> Self {
        Self {
            hub: WatchConfig::default(),
            requests_waiting_max: 1024,
            progress_interval_ms: 600_000,
            pull_retry_ms: 20,
        }
    }
}
