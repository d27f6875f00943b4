//! The damage that a member has.

use quorate_raft::LogIndex;

/// The damage that a member's disk may have, whether or not the member knows of it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wounds {
    /// Whether the disk was ever damaged.
    pub(crate) had_any: bool,
    /// Blows to the log since the last start, which leaves an intact one.
    pub(crate) in_log: u32,
    /// Whether the store was damaged, and not seen intact since.
    pub(crate) in_store: bool,
    /// What the store can still read, if only records are damaged.
    pub(super) holes: Option<Holes>,
    /// Whether the last life ended because an entry needed a damaged record.
    pub(crate) failed_apply: bool,
    /// Whether a crash has interrupted a start, which may have replaced the log.
    pub(crate) cut_start: bool,
    /// Whether its files come from a backup, and it has not started on them yet.
    pub(crate) is_restored: bool,
    /// Stands for its mark: whether it is doubtful at each start.
    pub(crate) is_doubtful: bool,
    /// Whether all copies of the last write are damaged.
    pub(crate) in_last_write: bool,
}

/// The readable records of a damaged state.
#[derive(Clone, Debug)]
pub(super) struct Holes {
    pub(super) position: LogIndex,
    /// As [`Workload::readable_records`](crate::Workload::readable_records).
    pub(super) readable: Vec<bool>,
}

impl Wounds {
    pub(crate) fn started(&mut self) {
        (self.in_log, self.failed_apply, self.cut_start) = (0, false, false);
        self.is_restored = false;
    }

    pub(super) fn is_any(&self) -> bool {
        self.in_log > 0 || self.in_store || self.failed_apply
    }
}
