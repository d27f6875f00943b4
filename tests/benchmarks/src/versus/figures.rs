//! What is measured. Unless a figure says otherwise, it is for all members together.

use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Figure {
    Throughput,
    P50,
    P99,
    ServerCpu,
    ClientCpu,
    /// The busiest thread that cannot be multiplied, as a share of its member's processor time.
    SingleThread,
    /// The throughput that the processor time would allow with eight cores for each member.
    EightCores,
    /// Syncs of the log and commits of the store, by the members' metrics.
    Syncs,
    /// What the device wrote during the block, also for other processes.
    DiskBytes,
    /// Anonymous memory of a member, right after the load.
    Memory,
    /// The same with mapped files, which is how etcd reads its values.
    Resident,
    MemoryIdle,
    MemoryEmpty,
    Start,
    Silence,
}

/// The figures of one block.
pub(super) type Figures = BTreeMap<Figure, f64>;

impl Figure {
    pub(super) fn name_and_unit(self) -> (&'static str, &'static str) {
        match self {
            Self::Throughput => ("throughput", "op/s"),
            Self::P50 => ("p50", "ms"),
            Self::P99 => ("p99", "ms"),
            Self::ServerCpu => ("server CPU", "us/op"),
            Self::ClientCpu => ("client CPU", "us/op"),
            Self::SingleThread => ("busiest single thread", "%"),
            Self::EightCores => ("estimate for 8 cores", "op/s"),
            Self::Syncs => ("syncs", "/op"),
            Self::DiskBytes => ("disk writes", "B/op"),
            Self::Memory => ("anonymous memory", "MiB/member"),
            Self::Resident => ("resident memory", "MiB/member"),
            Self::MemoryIdle => ("anonymous memory when idle", "MiB/member"),
            Self::MemoryEmpty => ("anonymous memory without keys", "MiB/member"),
            Self::Start => ("time from start to serving", "ms"),
            Self::Silence => ("time without writes", "ms"),
        }
    }

    pub(super) fn more_is_better(self) -> bool {
        matches!(self, Self::Throughput | Self::EightCores)
    }
}
