//! Records all leases and the promises about them, in simulated time, which members do not know.
//! Every answer with a remaining time is a promise, which later leaders must keep as well:
//!
//! - L1, L4: a lease does not expire before the reported time has passed since the client's
//!   request. A grant or renewal reports the full duration. Clocks may be fast by a limited rate,
//!   and a lease may end early by as much.
//! - L2: only the leader of a term proposes to end leases in that term.
//! - A lease is reported as missing only if it was missing at some moment between request and
//!   answer, and as present only if it was present at some such moment.
//!
//! The model covers the rest, such as that the keys of a lease vanish in one revision (L3).

use std::collections::{BTreeMap, VecDeque};

use quorate_kv::{Command, Kv, LeaseId, LeaseMessage, LeaseTime};
use quorate_raft::{EntryId, LogIndex, NodeId};

use crate::Rng;
use crate::beside::BesideFaults;
use crate::counters::{Counter, Counters};
use crate::options::Options;
use crate::workload::Moment;

/// The ledger of a run, shared by its members.
#[derive(Debug, Default)]
pub(super) struct LeaseLedger {
    /// The maximum error of clocks, per thousand.
    drift_permille_max: u64,
    /// See [`BesideFaults::questions_permille`].
    questions_permille: u64,
    /// Whether a recovered group may use the terms of an abandoned one again.
    terms_may_come_again: bool,
    /// All leases by ID, in the order of their grants.
    leases: BTreeMap<LeaseId, Vec<Lease>>,
    /// The last entry that any member has applied.
    applied: LogIndex,
    /// The latest leases that clients know.
    known: VecDeque<LeaseId>,
    /// By term: the member that proposed to end leases, and its life.
    proposed: BTreeMap<u64, (NodeId, u64)>,
    /// All messages between members.
    pub(super) messages: Vec<LeaseMessage>,
    pub(super) counters: Counters,
    /// The first violation.
    pub(super) violation: Option<String>,
}

/// One lease. All times are simulated.
#[derive(Clone, Copy, Debug, Default)]
struct Lease {
    ttl_seconds: i64,
    granted_ms: u64,
    ended_ms: Option<u64>,
    /// When it ended because its time was over.
    expired_ms: Option<u64>,
    /// The time until which it was promised, and the time of that request.
    promised_ms: u64,
    promised_at_ms: u64,
    /// The number of the last leader that measured it.
    counts: u64,
}

impl Lease {
    fn may_be_there(&self, from_ms: u64, to_ms: u64) -> bool {
        self.granted_ms <= to_ms && self.ended_ms.is_none_or(|ended_ms| ended_ms >= from_ms)
    }

    fn is_there_all_the_while(&self, from_ms: u64, to_ms: u64) -> bool {
        self.granted_ms < from_ms && self.ended_ms.is_none_or(|ended_ms| ended_ms > to_ms)
    }

    fn check(&self, id: LeaseId) -> Option<String> {
        let early = self.expired_ms.is_some_and(|expired_ms| expired_ms < self.promised_ms);
        early.then(|| format!("lease {} ended before the promised time: {self:?}", id.0))
    }
}

impl LeaseLedger {
    /// Takes the options of the seed.
    pub(super) fn learn(&mut self, options: &Options) {
        self.drift_permille_max = options.host.drift_permille_max;
        self.questions_permille = BesideFaults::draw(options.seed).questions_permille;
        self.terms_may_come_again = options.loses_majorities;
    }

    /// A new leader begins to measure the leases.
    pub(super) fn counted(&mut self) {
        self.counters.count(Counter::LeasesCounted);
        let counts = self.counters.value(Counter::LeasesCounted);
        let there = self.leases.values_mut().flatten().filter(|of| of.ended_ms.is_none());
        let mut outlived = 0;
        for lease in there {
            outlived += u64::from(lease.counts > 0);
            lease.counts = counts;
        }
        self.counters.add(Counter::LeasesOutlived, outlived);
    }

    /// Draws a lease that clients know, or an ID up to `ids` that may not exist.
    pub(super) fn pick(&self, rng: &mut Rng, ids: u64) -> LeaseId {
        const KNOWN_PERMILLE: u64 = 800;
        if !self.known.is_empty() && rng.chance(KNOWN_PERMILLE) {
            return self.known[rng.position(self.known.len())];
        }
        LeaseId(rng.between(1, ids).cast_signed())
    }

    /// Decides whether a client's operation goes to the tasks outside the log.
    pub(super) fn asks(&self, rng: &mut Rng) -> bool {
        rng.chance(self.questions_permille)
    }

    /// Checks that a member that proposes to end leases is the leader.
    pub(super) fn proposed(&mut self, term: u64, moment: &Moment) {
        let who = (moment.member, moment.boot);
        let before = *self.proposed.entry(term).or_insert(who);
        let by_another = before != who && !self.terms_may_come_again;
        if moment.leads.map(|term| term.0) != Some(term) || by_another {
            let wrong = format!("{who:?} ends leases in term {term}, as did {before:?}");
            self.violation.get_or_insert(wrong);
        }
    }

    /// Records the effect of a command when the first member applies it.
    pub(super) fn note(&mut self, kv: &Kv, entry: EntryId, command: &Command, now_ms: u64) {
        if entry.index <= self.applied {
            return;
        }
        self.applied = entry.index;
        match command {
            Command::LeaseGrant(grant) => {
                self.counters.count(Counter::LeasesGranted);
                let (ttl_seconds, granted_ms) = (grant.ttl_seconds, now_ms);
                let lease = Lease { ttl_seconds, granted_ms, ..Lease::default() };
                self.leases.entry(grant.lease).or_default().push(lease);
            }
            Command::LeaseRevoke(lease) => self.end(*lease, now_ms, false),
            Command::LeaseExpire(request) => {
                self.counters
                    .add(Counter::ExpiriesOfOthers, u64::from(request.term != entry.term.0));
                let gone = |lease: &&LeaseId| kv.lease_ttl_seconds(**lease).is_none();
                for lease in request.leases.iter().filter(gone) {
                    self.end(*lease, now_ms, true);
                }
            }
            _ => {}
        }
    }

    /// Records an answer to a client: the remaining time of a lease, or that it does not exist.
    pub(super) fn heard(
        &mut self,
        id: LeaseId,
        is_grant: bool,
        time: Option<LeaseTime>,
        asked_ms: u64,
        heard_ms: u64,
    ) {
        const KNOWN_MAX: usize = 4;
        /// Several clocks are read, and each shows whole milliseconds.
        const ROUNDING_MS: u64 = 3;
        if is_grant {
            self.known.push_back(id);
            if self.known.len() > KNOWN_MAX {
                self.known.pop_front();
            }
        }
        let fastest_permille = 1000 + self.drift_permille_max;
        let leases = self.leases.entry(id).or_default();
        let Some(time) = time else {
            let there = leases.iter().find(|of| of.is_there_all_the_while(asked_ms, heard_ms));
            let wrong = there.map(|of| format!("lease {} was reported as missing: {of:?}", id.0));
            self.counters.count(Counter::LeasesMissed);
            self.violation = self.violation.take().or(wrong);
            return;
        };
        let may_be_meant = leases.iter_mut().filter(|of| of.may_be_there(asked_ms, heard_ms));
        let mut may_be_meant: Vec<&mut Lease> = may_be_meant.collect();
        let wrong = match &mut may_be_meant[..] {
            [] => Some(format!(
                "lease {} was reported to have {time:?} at {asked_ms}, but did not exist",
                id.0
            )),
            [lease] => {
                let left_ms = time.remaining_ms * 1000 / fastest_permille;
                let until_ms = (asked_ms + left_ms).saturating_sub(ROUNDING_MS);
                if until_ms > lease.promised_ms {
                    (lease.promised_ms, lease.promised_at_ms) = (until_ms, asked_ms);
                }
                let is_other = lease.ttl_seconds != time.ttl_seconds;
                let other = is_other.then(|| format!("{lease:?} was reported to have {time:?}"));
                other.or_else(|| lease.check(id))
            }
            // The answer may refer to any of them.
            _ => None,
        };
        self.counters.count(Counter::LeasesPromised);
        self.violation = self.violation.take().or(wrong);
    }

    fn end(&mut self, id: LeaseId, now_ms: u64, expired: bool) {
        let lease = self.leases.get_mut(&id).and_then(|leases| leases.last_mut());
        let Some(lease) = lease.filter(|lease| lease.ended_ms.is_none()) else { return };
        lease.ended_ms = Some(now_ms);
        if expired {
            lease.expired_ms = Some(now_ms);
            self.counters.count(Counter::LeasesExpired);
        }
        let wrong = lease.check(id);
        self.violation = self.violation.take().or(wrong);
    }
}
