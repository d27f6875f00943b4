//! The units of cost, and how counts are printed.

use std::collections::BTreeMap;
use std::fmt;

/// A count for each unit that was measured.
pub(crate) type Counts = BTreeMap<Unit, f64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unit {
    /// Outside the kernel.
    Instructions,
    /// A reallocation is one too.
    Allocations,
    /// Between the servers.
    Messages,
    /// Of Raft's log. An entry counts once for all replicas.
    Entries,
    /// Of any file, on each server.
    Syncs,
}

impl Unit {
    pub(crate) const ALL: [Self; 5] =
        [Self::Instructions, Self::Allocations, Self::Messages, Self::Entries, Self::Syncs];
}

impl fmt::Display for Unit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&format!("{self:?}").to_lowercase())
    }
}

/// Drops the digits that are far below any spread.
pub(crate) fn rounded(count: f64) -> f64 {
    let scale = match count {
        1000.0.. => 1.0,
        0.1.. => 100.0,
        _ => 100_000.0,
    };
    (count * scale).round() / scale
}
