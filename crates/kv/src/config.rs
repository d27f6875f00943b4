//! The configuration of a store. It does not affect the state, so it may differ between members.

/// Limits of the store's time and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvConfig {
    /// Records that a slice of compaction visits. This bounds how long compaction delays a write.
    /// At least 1.
    pub compaction_slice_records: usize,
    /// Records removed by compaction that may wait for a flush. Beyond that, compaction pauses. One
    /// slice may exceed the limit. At least 1.
    pub forgotten_records_max: usize,
    /// Size of the ring of recent records, in bytes. Records that were not flushed stay regardless.
    pub ring_bytes_max: usize,
    /// Size of the cached values in bytes, after a full round of the sweep. Values that are also in
    /// the ring count in both, but use memory once.
    pub cached_bytes_max: usize,
    /// Keys that the sweep visits for each new value while there are too many cached values. At
    /// least 1.
    pub sweep_slice_keys: usize,
}

impl Default for KvConfig {
    fn default() -> Self {
        KvConfig {
            compaction_slice_records: 256,
            forgotten_records_max: 100_000,
            ring_bytes_max: 64 << 20,
            cached_bytes_max: 1 << 30,
            sweep_slice_keys: 64,
        }
    }
}

impl KvConfig {
    /// Panics if a limit is 0 that would stop progress forever.
    pub(crate) fn check(&self) {
        assert!(self.compaction_slice_records > 0, "`compaction_slice_records` is at least 1");
        assert!(self.forgotten_records_max > 0, "`forgotten_records_max` is at least 1");
        assert!(self.sweep_slice_keys > 0, "`sweep_slice_keys` is at least 1");
    }
}

/// Limits of requests, checked by their `validate` before they are proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvLimits {
    /// The longest list of comparisons or operations in a transaction, including nested ones.
    /// etcd's `--max-txn-ops`, with its default.
    pub txn_operations_max: usize,
}

impl Default for KvLimits {
    fn default() -> Self {
        KvLimits { txn_operations_max: 128 }
    }
}

/// The longest duration of a lease in seconds: etcd's limit, 285 years. It affects the state, so it
/// is not configurable.
pub const LEASE_TTL_SECONDS_MAX: i64 = 9_000_000_000;

/// The deepest nesting of transactions, where the outermost counts as 1. All recursion over
/// transactions checks it, so that no command can exhaust the stack. etcd's default limit of 128
/// operations allows no deeper nesting. It affects the state, so it is not configurable.
pub const TXN_DEPTH_MAX: usize = 128;
