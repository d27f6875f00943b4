//! The deadlines of leases. Only the leader knows them. They are not part of the state, because the
//! clocks of members differ, and a renewal through the log would cost as much as a put.
//!
//! A new leader does not know when the previous one renewed a lease. So it gives each lease its
//! full time again, and an allowance ([`LeaseDeadlines::lead`]). The previous leader's renewals
//! started before the new leader was elected. So no lease ends early, however often the leader
//! changes, and some end late.
//!
//! ```text
//!   granted --> counted <-- renewed        revoked, or its expiry applied --> removed
//!                 | its deadline passes
//!                 v
//!              expiring: proposed to end --- the proposal had no effect --> counted
//! ```
//!
//! An expiring lease is not renewed, because the log may already contain its end. A renewal waits
//! for the outcome of the proposal. Until then the lease is not proposed again.
//!
//! Times are in milliseconds of a monotonic clock with any origin, and are passed as arguments.

use std::collections::{BTreeMap, BTreeSet};

use crate::kv::Kv;
use crate::request::Command;
use crate::response::Response;
use crate::revision::LeaseId;

/// The deadlines of all leases if this member leads, otherwise empty.
///
/// Invariants:
/// - `queue` contains exactly the leases that are not expiring, each at its deadline.
/// - While a member leads, no deadline moves to an earlier time.
#[derive(Debug, Default)]
pub struct LeaseDeadlines {
    /// The term in which this member leads.
    term: Option<u64>,
    leases: BTreeMap<LeaseId, Timed>,
    queue: BTreeSet<(u64, LeaseId)>,
    /// The index of the last grant that is counted.
    last_grant: u64,
    /// The time from which the leases of earlier terms count.
    from_ms: u64,
}

#[derive(Debug)]
struct Timed {
    ttl_seconds: i64,
    deadline_ms: u64,
    expiring: bool,
}

/// The time of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTime {
    /// Seconds from a renewal until the lease expires.
    pub ttl_seconds: i64,
    /// Milliseconds until the lease expires; 0 if it has expired.
    pub remaining_ms: u64,
}

/// The result of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseRenewal {
    /// The lease was renewed.
    Renewed {
        /// Seconds until it expires, from the arrival of the renewal.
        ttl_seconds: i64,
    },
    /// The lease was proposed to end. Try again after the outcome of the proposal.
    Expiring,
    /// There is no such lease.
    NotFound,
    /// This member does not lead in that term.
    NotLeading,
}

impl LeaseDeadlines {
    /// Starts to count as the leader of a term, which began at `now_ms` or earlier. Each lease gets
    /// its full time from then on, plus `allowance_ms`.
    pub fn lead(
        &mut self,
        term: u64,
        now_ms: u64,
        allowance_ms: u64,
        leases: impl IntoIterator<Item = (LeaseId, i64)>,
    ) {
        let from_ms = now_ms.saturating_add(allowance_ms);
        let timed = |(lease, ttl_seconds)| {
            let deadline_ms = deadline_ms(from_ms, ttl_seconds);
            (lease, Timed { ttl_seconds, deadline_ms, expiring: false })
        };
        let leases: BTreeMap<LeaseId, Timed> = leases.into_iter().map(timed).collect();
        let queue = leases.iter().map(|(lease, timed)| (timed.deadline_ms, *lease)).collect();
        *self = LeaseDeadlines { term: Some(term), leases, queue, last_grant: 0, from_ms };
    }

    /// Stops counting, because this member no longer leads.
    pub fn follow(&mut self) {
        *self = LeaseDeadlines::default();
    }

    /// The term for which deadlines are counted.
    pub fn term(&self) -> Option<u64> {
        self.term
    }

    /// Adds a granted lease.
    pub fn grant(&mut self, lease: LeaseId, ttl_seconds: i64, now_ms: u64) {
        if self.term.is_none() {
            return;
        }
        let deadline_ms = deadline_ms(now_ms, ttl_seconds);
        self.end(lease);
        self.leases.insert(lease, Timed { ttl_seconds, deadline_ms, expiring: false });
        self.queue.insert((deadline_ms, lease));
    }

    /// Records that all existing leases are counted that were granted up to this log index.
    fn counts_up_to(&mut self, granted_at: u64) {
        if self.term.is_some() {
            self.last_grant = self.last_grant.max(granted_at);
        }
    }

    /// The index of the last grant that is counted; 0 if this member does not lead.
    pub fn last_grant(&self) -> u64 {
        self.last_grant
    }

    /// Removes a lease that has ended.
    pub fn end(&mut self, lease: LeaseId) {
        if let Some(timed) = self.leases.remove(&lease) {
            self.queue.remove(&(timed.deadline_ms, lease));
        }
    }

    /// Renews a lease from `arrived_ms`, the time at which the renewal arrived. Since then this
    /// member must have confirmed that it leads in `term`. A delayed renewal does not shorten a
    /// later one.
    pub fn renew(&mut self, term: u64, lease: LeaseId, arrived_ms: u64) -> LeaseRenewal {
        if self.term != Some(term) {
            return LeaseRenewal::NotLeading;
        }
        let Some(timed) = self.leases.get_mut(&lease) else { return LeaseRenewal::NotFound };
        if timed.expiring {
            return LeaseRenewal::Expiring;
        }
        let ttl_seconds = timed.ttl_seconds;
        let renewed_ms = deadline_ms(arrived_ms, ttl_seconds);
        if renewed_ms > timed.deadline_ms {
            self.queue.remove(&(timed.deadline_ms, lease));
            timed.deadline_ms = renewed_ms;
            self.queue.insert((renewed_ms, lease));
        }
        LeaseRenewal::Renewed { ttl_seconds }
    }

    /// Takes at most `count_max` expired leases, the earliest first. They are expiring until
    /// [`end`](Self::end) or [`expiry_ended`](Self::expiry_ended).
    pub fn expire(&mut self, now_ms: u64, count_max: usize) -> Vec<LeaseId> {
        let mut expired = Vec::new();
        while expired.len() < count_max
            && let Some((deadline_ms, lease)) = self.queue.first().copied()
            && deadline_ms <= now_ms
        {
            self.queue.pop_first();
            let timed = self.leases.get_mut(&lease).expect("each queued lease exists");
            timed.expiring = true;
            expired.push(lease);
        }
        expired
    }

    /// Reports that a proposal of this term to end these leases has had its effect, if any. The
    /// leases that still exist keep their deadlines, and can be renewed or proposed again.
    pub fn expiry_ended(&mut self, term: u64, leases: &[LeaseId]) {
        if self.term != Some(term) {
            return;
        }
        for lease in leases {
            if let Some(timed) = self.leases.get_mut(lease).filter(|timed| timed.expiring) {
                timed.expiring = false;
                self.queue.insert((timed.deadline_ms, *lease));
            }
        }
    }

    /// Whether the lease was proposed to end and still exists.
    pub(crate) fn is_expiring(&self, lease: LeaseId) -> bool {
        self.leases.get(&lease).is_some_and(|timed| timed.expiring)
    }

    /// The earliest deadline of a lease that is not expiring yet.
    pub fn next_deadline(&self) -> Option<u64> {
        self.queue.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    /// The time of a lease, if it exists and this member leads.
    pub fn time(&self, lease: LeaseId, now_ms: u64) -> Option<LeaseTime> {
        let timed = self.leases.get(&lease)?;
        let remaining_ms = timed.deadline_ms.saturating_sub(now_ms);
        Some(LeaseTime { ttl_seconds: timed.ttl_seconds, remaining_ms })
    }

    /// All leases, the first to expire first; empty if this member does not lead.
    pub fn by_deadline(&self) -> Vec<LeaseId> {
        let leases = self.leases.iter().map(|(lease, timed)| (timed.deadline_ms, *lease));
        let mut leases: Vec<(u64, LeaseId)> = leases.collect();
        leases.sort_unstable();
        leases.into_iter().map(|(_, lease)| lease).collect()
    }

    /// The number of leases; 0 if this member does not lead.
    pub fn count(&self) -> usize {
        self.leases.len()
    }
}

impl LeaseDeadlines {
    /// As [`lead`](Self::lead), with the leases of the state.
    pub fn lead_state(&mut self, kv: &Kv, term: u64, now_ms: u64, allowance_ms: u64) {
        self.lead(term, now_ms, allowance_ms, kv.leases());
        self.counts_up_to(kv.last_grant());
    }

    /// Updates the deadlines after a command was applied to `kv`. Returns whether an expiry may
    /// have ended.
    pub fn applied(
        &mut self,
        kv: &Kv,
        command: &Command,
        response: &Response,
        now_ms: u64,
    ) -> bool {
        match (command, response) {
            (Command::LeaseGrant(_), Response::LeaseGrant(granted)) => {
                // The client gets the response later, so the lease lasts at least as long as it
                // expects.
                self.grant(granted.lease, granted.ttl_seconds, now_ms);
                self.counts_up_to(kv.lease_granted_at(granted.lease).unwrap_or(0));
                false
            }
            (Command::LeaseRevoke(lease), _) => {
                self.end_missing(kv, &[*lease]);
                true
            }
            (Command::LeaseExpire(request), _) => {
                self.end_missing(kv, &request.leases);
                true
            }
            _ => false,
        }
    }

    /// As [`applied`](Self::applied), for the entry of this term. A new leader may apply grants of
    /// earlier terms only after it has begun to count. Their leases get the allowance too.
    pub fn applied_in(
        &mut self,
        term: u64,
        kv: &Kv,
        command: &Command,
        response: &Response,
        now_ms: u64,
    ) -> bool {
        let is_earlier = self.term.is_some_and(|own| term < own);
        let from_ms = if is_earlier { now_ms.max(self.from_ms) } else { now_ms };
        self.applied(kv, command, response, from_ms)
    }

    fn end_missing(&mut self, kv: &Kv, leases: &[LeaseId]) {
        for lease in leases.iter().filter(|lease| kv.lease_ttl_seconds(**lease).is_none()) {
            self.end(*lease);
        }
    }
}

fn deadline_ms(from_ms: u64, ttl_seconds: i64) -> u64 {
    let ttl_ms = u64::try_from(ttl_seconds).unwrap_or(0).saturating_mul(1000);
    from_ms.saturating_add(ttl_ms)
}
