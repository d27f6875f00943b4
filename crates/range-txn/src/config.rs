//! Limits and timers. No timer affects safety.

/// The settings of a node's transactions. Every value must be above zero.
#[derive(Clone, Debug)]
pub struct Config {
    /// A transaction turns its buffer into intents once it needs this much memory. At most 4 MiB,
    /// since all steps on one key travel in one command.
    pub buffer_bytes_max: usize,
    /// The keys in one command.
    pub slice_keys_max: usize,
    /// The size of a command with several keys.
    pub slice_bytes_max: usize,
    /// Bulk work with fewer keys writes intents.
    pub load_keys_min: usize,
    /// The keys that one read request examines.
    pub page_keys_max: usize,
    /// A read request ends once it has examined this much.
    pub page_bytes_max: usize,
    /// A leader remembers runs of this many deleted keys, and skips them. That costs about as much.
    pub dead_keys_min: usize,
    /// If a page has this many deleted keys, scattered among few rows, the leader has them moved.
    pub crowded_keys_min: u64,
    /// The memory for the spans that a transaction has read, and again for those with its intents.
    /// Beyond it, neighbouring spans are joined, which can cause needless serialization failures.
    pub spans_bytes_max: usize,
    /// The open savepoints and cursors of a transaction.
    pub boundaries_max: usize,
    /// The separate rollbacks of steps that had already become intents.
    pub void_intervals_max: usize,
    /// The requests that one operation has in flight.
    pub parallel_requests_max: usize,
    /// The same for the pages of a scan, which share a budget of memory.
    pub parallel_reads_max: usize,
    /// The outcomes that a node remembers, so that their intents block nothing.
    pub decisions_max: usize,
    /// The transactions that one search for a deadlock visits.
    pub probed_transactions_max: usize,
    /// The timestamps that one commit tries.
    pub commit_attempts_max: usize,
    /// A coordinator reports a range without a quorum after this time without progress.
    pub request_timeout_ms: u64,
    /// The same for a leader that asks a home range. It is shorter, so the error names that range.
    pub home_timeout_ms: u64,
    /// The pause between attempts doubles from 1 ms up to this.
    pub backoff_ms_max: u64,
    /// A waiter checks the holders, and searches for a deadlock, first after this time.
    pub probe_ms_min: u64,
    /// That interval doubles up to this.
    pub probe_ms_max: u64,
    /// A lone change waits this long for its lock within its request, where no client can cancel it.
    pub lone_wait_ms: u64,
    /// A contended lock counts as hot if its grant takes this long.
    pub hot_wait_ms: u64,
    /// Readers push a commit that has taken this long.
    pub push_after_ms: u64,
    /// A new leader waits this long for its predecessor's locks.
    pub handover_timeout_ms: u64,
    /// How often a leader frees the locks of dead nodes.
    pub eviction_interval_ms: u64,
    /// How often a leader looks for abandoned locks and intents.
    pub sweep_interval_ms: u64,
    /// The replicas in one answer about quiet ranges.
    pub quiet_page_replicas_max: usize,
    /// How long a node may take for its first such answer. Its ranges are then asked one by one.
    pub quiet_timeout_ms: u64,
    /// A node prepares its replicas for stale reads until this long after the last one.
    pub closing_ms: u64,
    /// How often it closes a timestamp meanwhile.
    pub close_interval_ms: u64,
    /// How long one replica may take for that.
    pub close_timeout_ms: u64,
    /// While some replicas close no timestamp, stale reads stay at their last one for this long.
    pub straggling_ms: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            buffer_bytes_max: 4 << 20,
            slice_keys_max: 2048,
            slice_bytes_max: 1 << 20,
            load_keys_min: 2048,
            page_keys_max: 2048,
            page_bytes_max: 1 << 20,
            dead_keys_min: 32,
            crowded_keys_min: 256,
            spans_bytes_max: 4 << 20,
            boundaries_max: 1 << 15,
            void_intervals_max: 1 << 14,
            parallel_requests_max: 64,
            parallel_reads_max: 256,
            decisions_max: 4096,
            probed_transactions_max: 4096,
            commit_attempts_max: 16,
            request_timeout_ms: 4000,
            home_timeout_ms: 3000,
            backoff_ms_max: 25,
            probe_ms_min: 100,
            probe_ms_max: 400,
            lone_wait_ms: 20,
            hot_wait_ms: 10,
            push_after_ms: 50,
            handover_timeout_ms: 500,
            eviction_interval_ms: 200,
            sweep_interval_ms: 5000,
            // With the longest keys, they fill half a frame.
            quiet_page_replicas_max: 512,
            quiet_timeout_ms: 500,
            closing_ms: 3_600_000,
            close_interval_ms: 500,
            close_timeout_ms: 1000,
            straggling_ms: 300_000,
        }
    }
}

impl Config {
    /// Buffers, slices and pages of a few keys, so that small tests reach every path.
    pub fn tiny() -> Self {
        Self {
            buffer_bytes_max: 1000,
            slice_keys_max: 3,
            load_keys_min: 2,
            page_keys_max: 3,
            dead_keys_min: 1,
            crowded_keys_min: 1,
            spans_bytes_max: 600,
            parallel_requests_max: 3,
            parallel_reads_max: 6,
            decisions_max: 8,
            hot_wait_ms: 3,
            sweep_interval_ms: 1000,
            quiet_page_replicas_max: 4,
            closing_ms: 1500,
            ..Self::default()
        }
    }
}
