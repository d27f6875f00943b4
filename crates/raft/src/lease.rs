//! The settings of lease reads, and what a leader keeps for them. `lease_reads` has the rules.

use alloc::collections::VecDeque;
use core::fmt;

use crate::types::Millis;

/// Settings for reads under a lease.
///
/// They are safe under one assumption: in any period, the monotonic clocks of two members differ by
/// at most `clock_drift_parts_per_million`. A paused process (SIGSTOP, garbage collection, virtual
/// machine migration) meets it if its clock continues, since the lease has then ended when it
/// resumes. A clock that stops with the machine does not: `CLOCK_MONOTONIC` of Linux stops during
/// suspend. Use `CLOCK_BOOTTIME` there, or no leases.
///
/// Read the clock after an input arrives, not before. If the host was frozen in between, an old
/// time would confirm a read under a lease that has ended.
///
/// All members need these settings, and none may promise less than a leader expects. To enable them
/// in a running group, first set them everywhere with `serve` off, then turn `serve` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseReads {
    /// Milliseconds for which a member neither votes nor campaigns after it has heard its leader or
    /// has started. At most the shortest election timeout. The same on all members, and never
    /// changed.
    pub promise_ms: u64,
    /// The maximum difference in speed between two clocks; the same on all members. NTP keeps each
    /// clock within 500. The default of 10 000, one percent, costs almost nothing.
    pub clock_drift_parts_per_million: u64,
    /// Serve reads under the lease while this member leads. Otherwise it only makes promises.
    pub serve: bool,
}

impl LeaseReads {
    /// Serves reads, with clocks that differ by at most one percent. The election timeout must be
    /// at least `promise_ms`.
    pub fn new(promise_ms: u64) -> Self {
        Self { promise_ms, clock_drift_parts_per_million: 10_000, serve: true }
    }

    /// The length of the lease on the leader's clock, in milliseconds.
    pub fn lease_ms(&self) -> u64 {
        const MILLION: u128 = 1_000_000;
        let promised_ms = u128::from(self.promise_ms.saturating_sub(1));
        let drift = u128::from(self.clock_drift_parts_per_million);
        u64::try_from(promised_ms * MILLION / (MILLION + drift)).unwrap_or(u64::MAX)
    }
}

/// Why lease reads cannot be used with a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LeaseConflict {
    /// `pre_vote`, `check_quorum` and `sticky_leader` must be on.
    SafeguardsOff,
    /// `fast_failover_ms` must be 0.
    FastFailover,
    /// `promise_ms` must not exceed the shortest election timeout.
    PromiseTooLong {
        /// The shortest election timeout, in milliseconds.
        election_timeout_ms: u64,
    },
}

impl fmt::Display for LeaseConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SafeguardsOff => {
                f.write_str("lease reads require pre-vote, check-quorum and sticky leaders")
            }
            Self::FastFailover => f.write_str("lease reads cannot be combined with fast failover"),
            Self::PromiseTooLong { election_timeout_ms } => write!(
                f,
                "the lease must not be longer than the shortest election timeout, \
                 {election_timeout_ms} ms"
            ),
        }
    }
}

impl core::error::Error for LeaseConflict {}

/// A leader's lease. Each batch of reads checks anew whether it holds, with the configuration of
/// then.
///
/// Invariants:
/// - `rounds` rises strictly, in numbers and times.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Lease {
    /// The first round of heartbeats in each millisecond, as far back as a lease lasts.
    pub(crate) rounds: VecDeque<(u64, Millis)>,
    /// A member was asked to campaign in this term.
    pub(crate) forfeited: bool,
}

impl Lease {
    pub(crate) fn note_round(&mut self, sequence: u64, now: Millis, lease_ms: u64) {
        while self.rounds.front().is_some_and(|&(_, sent_at)| now.since(sent_at) >= lease_ms) {
            self.rounds.pop_front();
        }
        if self.rounds.back().is_none_or(|&(_, sent_at)| sent_at < now) {
            self.rounds.push_back((sequence, now));
        }
    }

    /// When this round was sent, or slightly earlier; `None` if a lease would have ended since.
    pub(crate) fn sent_at(&self, sequence: u64) -> Option<Millis> {
        let after = self.rounds.partition_point(|&(round, _)| round <= sequence);
        Some(self.rounds[after.checked_sub(1)?].1)
    }

    /// Gives up the lease for the rest of the term, because a member is asked to campaign.
    pub(crate) fn forfeit(&mut self) {
        self.forfeited = true;
    }
}
