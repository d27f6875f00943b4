//! What the operator wants of the placement.
//!
//! Say that one table needs five replicas in two zones. Its keys may lie in any number of ranges,
//! which split and merge. So a [`Rule`] belongs to a span of keys, and the planner splits a range
//! that has keys of two rules.

use serde::{Deserialize, Serialize};

use crate::Span;

/// Replicas that a rule may ask for.
pub const REPLICAS_MAX: usize = 9;
/// Spans that may have rules of their own. A policy must fit into one entry.
pub const RULED_SPANS_MAX: usize = 4096;

/// Where the replicas of a range belong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Their number, from 1 to [`REPLICAS_MAX`].
    pub replicas: usize,
    /// The permitted zones; all, if it is empty.
    pub zones: Vec<String>,
    /// The zone of the leader, while a replica there can lead.
    pub leader_zone: Option<String>,
}

impl Default for Rule {
    fn default() -> Self {
        Self { replicas: 3, zones: Vec::new(), leader_zone: None }
    }
}

/// The pace of the cluster's own work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Milliseconds of silence after which the replicas of a node are replaced.
    pub dead_after_ms: u64,
    /// How fast each node receives new replicas, and deletes old ones. Above 0.
    pub move_bytes_per_second: u64,
    /// Milliseconds for which two small neighbours must be calm before they merge.
    pub merge_after_ms: u64,
    /// The load above which a range splits, if [that helps](Self::heeds_processors).
    pub hot_requests_per_second: u64,
    /// Milliseconds within which the replicas of each range compare their contents.
    pub check_interval_ms: u64,
}

/// A range is busy above this fraction of the load of a hot one.
const BUSY_DIVISOR: u64 = 20;

impl Settings {
    /// Whether ranges stay together while no node could relieve their leader. An operator who lowers
    /// the limit for hot ranges wants them spread regardless.
    pub fn heeds_processors(&self) -> bool {
        self.hot_requests_per_second >= Self::default().hot_requests_per_second
    }

    /// The load above which it matters where a range's leader is.
    pub fn busy_requests_per_second(&self) -> u64 {
        self.hot_requests_per_second / BUSY_DIVISOR
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            dead_after_ms: 300_000,
            move_bytes_per_second: 8 << 20,
            merge_after_ms: 600_000,
            hot_requests_per_second: 5000,
            check_interval_ms: 86_400_000,
        }
    }
}

/// The rules for all keys. The system range stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Its author chooses it. A policy replaces only an earlier one.
    pub version: u64,
    /// For all nodes.
    pub settings: Settings,
    /// For the keys outside `spans`.
    pub default: Rule,
    /// Ascending and disjoint; at most [`RULED_SPANS_MAX`].
    pub spans: Vec<RuledSpan>,
}

/// Keys with a rule of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuledSpan {
    pub span: Span,
    pub rule: Rule,
}

impl Policy {
    pub fn rule(&self, key: &[u8]) -> &Rule {
        let next = self.spans.get(self.spans.partition_point(|it| *it.span.end <= *key));
        next.filter(|it| it.span.contains(key)).map_or(&self.default, |it| &it.rule)
    }
}
