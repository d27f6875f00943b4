//! Reads under a lease (dissertation, section 6.4.1): a leader that a quorum has just followed need
//! not ask it again for each read. Only this feature relies on clocks, so it is off by default.
//!
//! # The promise and the lease
//!
//! With [`Config::lease_reads`](crate::Config::lease_reads), a member that hears its leader
//! promises not to vote or campaign for `promise_ms` on its own clock. Once a quorum has answered a
//! round of heartbeats, the leader has a lease, which starts when it *sent* that round:
//!
//! ```text
//!   leader     sent #7 |<---------- lease: (promise_ms - 1) / (1 + drift) ---------->|
//!   follower             heard #7 |<------------------ promise_ms ------------------------->|
//!                                 answered #7
//! ```
//!
//! The leader of any later term needs the vote of a member that answered #7. That member votes only
//! after its promise, and so after the lease, has ended. A lease that started with the answer would
//! be too long by the answer's delay. One millisecond is subtracted because clocks show whole ones.
//!
//! # What could break a promise
//!
//! - *A restart* forgets the leader. So a member that may have followed one promises anew.
//! - *Campaigning early*: [`Node::campaign`] does nothing during the promise, nor does an election
//!   timeout that was shortened meanwhile. [`Node::forget_leader`] never does anything with leases.
//! - *A transfer* lets its target campaign at once, and the voters accept that. So a leader has no
//!   lease during a transfer. Once it has asked the target to campaign, it has none until its term
//!   ends, because the request may arrive at any time.
//! - *Fast failover* would break such promises. A member configured with both stops with a
//!   [`Fault`](crate::Fault) at its start.
//! - *A lost disk*: there is no lease while a voter is quarantined.
//! - *Another configuration*: the lease needs a quorum of the current configuration, of both halves
//!   if it is joint. A new leader is elected by that configuration or an adjacent one, and their
//!   quorums overlap (see `configuration_change`). Answers from an earlier member with the same ID
//!   do not count.
//!
//! Without a lease, a read takes a round of heartbeats as usual. [`LeaseReads`] describes what a
//! host must do.

use crate::config::Config;
use crate::lease::{LeaseConflict, LeaseReads};
use crate::node::{Node, RoleState};
use crate::types::HardState;

impl Config {
    /// Checks that the settings can be combined. A [`Node`] with conflicting settings stops at once
    /// with [`Fault::Lease`](crate::Fault::Lease), so check settings that come from users.
    ///
    /// # Errors
    /// The conflict between lease reads and another setting.
    pub fn check(&self) -> Result<(), LeaseConflict> {
        let Some(LeaseReads { promise_ms, .. }) = self.lease_reads else { return Ok(()) };
        let election_timeout_ms = self.election_timeout.minimum_ms();
        if !(self.pre_vote && self.check_quorum && self.sticky_leader) {
            Err(LeaseConflict::SafeguardsOff)
        } else if self.fast_failover_ms > 0 {
            Err(LeaseConflict::FastFailover)
        } else if promise_ms > election_timeout_ms {
            Err(LeaseConflict::PromiseTooLong { election_timeout_ms })
        } else {
            Ok(())
        }
    }
}

impl Node {
    /// Whether this member leads and would confirm a read now without asking a quorum.
    pub fn holds_lease(&self) -> bool {
        let Some(lease_reads) = self.config.lease_reads.filter(|lease| lease.serve) else {
            return false;
        };
        let RoleState::Leader(leader) = &self.role else { return false };
        let may_be_succeeded = leader.transfer.is_some() || leader.lease.forfeited;
        let remember = !self.reborn.iter().any(|&member| self.log.configuration().is_voter(member));
        if may_be_succeeded || !remember || !self.has_committed_in_own_term() {
            return false;
        }
        let sent_at = leader.lease.sent_at(self.heartbeat_reached(leader));
        sent_at.is_some_and(|at| self.now.since(at) < lease_reads.lease_ms())
    }

    pub(crate) fn note_round(&mut self, sequence: u64) {
        if let Some(lease_reads) = self.config.lease_reads
            && let RoleState::Leader(leader) = &mut self.role
        {
            leader.lease.note_round(sequence, self.now, lease_reads.lease_ms());
        }
    }

    /// Promises again not to vote or campaign, because a leader was or may have been heard.
    pub(crate) fn promise(&mut self) {
        if let Some(lease_reads) = self.config.lease_reads {
            self.promised_until = self.now.after(lease_reads.promise_ms);
        }
    }

    /// Makes the promise of a starting member, unless it is new or the only voter.
    pub(crate) fn promise_anew(&mut self) {
        let is_sole_voter = self.log.configuration().is_sole_voter(self.config.id);
        if self.hard_state != HardState::default() && !is_sole_voter {
            self.promise();
        }
    }

    /// Whether a leader may be serving reads that rely on this member's promise.
    pub(crate) fn keeps_promise(&self) -> bool {
        self.config.lease_reads.is_some() && self.now < self.promised_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    #[test]
    fn a_lease_is_shorter_than_the_promise_by_the_drift() {
        let table =
            [(1000, 0, 999), (1000, 100_000, 908), (1, 0, 0), (0, 0, 0), (1000, 999_000_000, 0)];
        for (promise_ms, drift, expected) in table {
            let lease =
                LeaseReads { clock_drift_parts_per_million: drift, ..LeaseReads::new(promise_ms) };
            assert_eq!(lease.lease_ms(), expected, "{promise_ms} ms, {drift}");
        }
    }

    #[test]
    fn what_lease_reads_conflict_with() {
        let id = crate::types::NodeId(1);
        let config = Config { lease_reads: Some(LeaseReads::new(1000)), ..Config::new(id, 1) };
        assert_eq!(config.check(), Ok(()));
        let table = [
            (Config { pre_vote: false, ..config.clone() }, LeaseConflict::SafeguardsOff),
            (Config { check_quorum: false, ..config.clone() }, LeaseConflict::SafeguardsOff),
            (Config { sticky_leader: false, ..config.clone() }, LeaseConflict::SafeguardsOff),
            (Config { fast_failover_ms: 1, ..config.clone() }, LeaseConflict::FastFailover),
            (
                Config { lease_reads: Some(LeaseReads::new(1001)), ..config },
                LeaseConflict::PromiseTooLong { election_timeout_ms: 1000 },
            ),
        ];
        for (config, conflict) in table {
            assert_eq!(config.check(), Err(conflict));
            assert_eq!(Config { lease_reads: None, ..config }.check(), Ok(()));
        }
    }

    proptest! {
        /// Two clocks within the bound, showing whole milliseconds: in true time, the leader's
        /// lease ends before the follower's promise.
        #[test]
        fn a_lease_ends_before_the_promise(
            promise_ms in 1u64..5000,
            leader_rate in 900_000u64..1_100_000,
            follower_rate in 900_000u64..1_100_000,
            leader_origin in 0u64..1_000_000,
            follower_origin in 0u64..1_000_000,
            sent_at in 0u64..10_000_000,
            way in 0u64..1_000_000,
        ) {
            // True time is in millionths of a millisecond.
            const MILLION: u64 = 1_000_000;
            let shows = |rate: u64, origin: u64, at: u64| {
                u64::try_from((u128::from(at) * u128::from(rate) / u128::from(MILLION)
                    + u128::from(origin)) / u128::from(MILLION)).unwrap()
            };
            let drift = (follower_rate * MILLION).div_ceil(leader_rate).saturating_sub(MILLION);
            let lease = LeaseReads {
                clock_drift_parts_per_million: drift,
                ..LeaseReads::new(promise_ms)
            };
            let leader = |at| shows(leader_rate, leader_origin, at);
            let follower = |at| shows(follower_rate, follower_origin, at);
            let heard_at = sent_at + way;
            // The first moment, to a thousandth of a millisecond, at which the follower may vote.
            let step = MILLION / 1000;
            let promised = |at: u64| follower(at) - follower(heard_at) < promise_ms;
            let (mut low, mut high) = (0, 2 * (promise_ms + 2) * MILLION / step);
            while low < high {
                let middle = low.midpoint(high);
                if promised(heard_at + middle * step) { low = middle + 1 } else { high = middle }
            }
            let vote_at = heard_at + low * step;
            prop_assert!(leader(vote_at) - leader(sent_at) >= lease.lease_ms());
        }
    }
}
