//! The promises that every run must keep.

mod history;
mod model;
mod order;
mod progress;
mod removals;
mod replicas;

use std::fmt::Display;

pub(crate) use self::history::{
    ChangesRead, Claim, Commit, Found, History, Interval, Moment, Outcome, Read,
};
pub(crate) use self::progress::check_pauses;
pub(crate) use self::removals::{Removals, check_no_orphans};
pub(crate) use self::replicas::{Replicas, has_intents};

/// A kind of promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checker {
    /// A read shows exactly the commits up to one timestamp, and its transaction's own writes.
    Reads,
    /// A reader of changes gets each once, with the value that it has replaced.
    Changes,
    /// Timestamps are unique, and their order agrees with real time.
    RealTime,
    /// Each isolation level prevents its anomalies.
    Isolation,
    /// No conflicting transaction commits between a grant and its holder's commit.
    Locks,
    /// A client's answer agrees with the transaction's record.
    Outcome,
    /// The ranges cover all keys once.
    Coverage,
    /// Replicas are equal at equal indexes.
    Replicas,
    /// A removed replica never returns under its ID.
    Removal,
    /// The format level never falls, and rises only when no member can go back.
    Levels,
    /// Empty nodes found one cluster, and only when they may.
    Founding,
    /// A term has one leader.
    Leaders,
    /// A node stops only after a fault of its disk, and never panics.
    Stop,
    /// While one node is sick, clients of the others pause at most once, for up to 5 s.
    Progress,
    /// Without faults, the cluster recovers completely.
    Liveness,
}

impl Checker {
    pub(crate) fn violation(self, finding: impl Display) -> Violation {
        Violation { checker: self, finding: finding.to_string() }
    }
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{checker:?}: {finding}")]
pub struct Violation {
    pub checker: Checker,
    pub finding: String,
}

pub(crate) type Checked<T = ()> = Result<T, Violation>;

/// Returns a violation unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $checker:ident, $($finding:tt)+) => {
        if !$condition {
            return Err($crate::checks::Checker::$checker.violation(format_args!($($finding)+)));
        }
    };
}
pub(crate) use ensure;
