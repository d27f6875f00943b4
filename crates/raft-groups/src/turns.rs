//! Limits the groups that are awake without a request, so that overload ends by itself.
//!
//! A start, or the failure of a host, concerns thousands of groups at once. If all campaigned together,
//! their messages would make each other late, and none would keep a leader. So they take *turns*. A group
//! with a request does not wait, and some groups never rest.
//!
//! For example, a host starts with 30,000 replicas, and wakes 32 of them. Each that has a leader and rests
//! again makes room for the next, and the limit rises. When elections begin to fail, it falls again.
//!
//! # Rules
//!
//! - A host wakes at most 256 groups at a time. A turn ends when its group rests. Each group that is
//!   awake costs messages.
//! - A replica without a leader answers candidates at any time, but campaigns only in its turn. Otherwise
//!   the replicas of a group would keep each other awake.
//! - After 3 s, an unfinished group rests if others are waiting, and so does its lagging follower. A
//!   leader with unanswered requests continues. A failed election, a sick follower or a wait for a
//!   snapshot must not keep its place.
//! - Such a group waits at least 1 s. Retries go oldest first. While others wait for a first turn, they
//!   begin at a fixed rate: a quarter of the limit in 12 s. Each group gets a turn in the end.
//! - Groups that peers have woken count too, but waiting groups always get a quarter of the limit. A sick
//!   peer must not stop them.
//!
//! # The limit
//!
//! The limit works like TCP's congestion window, so a slow host finds the number of elections that it can
//! complete. It begins at 32. While half of it is in use, or 16 turns, a turn that ends without a leader or
//! with unapplied entries lowers it by one, down to 4. Four successful turns raise it by one. After the
//! first failure, that takes as many as the limit.
//!
//! `.ci/run --only many-ranges` restarts three simulated nodes with 30,000 ranges, each with a
//! sixth of a core.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use quorate_raft::Millis;

/// Enough for an election timeout, the election, and the first entry.
const TURN_MS: u64 = 3000;
/// The least time between two turns of a group.
const RETRY_PAUSE_MS: u64 = 1000;
/// The limit after a start. Even a starved host completes this many elections at a time.
const LIMIT_INITIAL: usize = 32;
/// The limit falls no lower, because a few groups can fail for reasons of their own.
const LIMIT_MIN: usize = 4;
/// A retry often needs its whole turn. While first turns wait, each reserved place begins only one
/// retry in this time.
const RETRY_INTERVAL_MS: u64 = 4 * TURN_MS;
/// Waiting groups always get this fraction of the limit.
const RESERVED_FRACTION: usize = 4;
/// Until the first failure, this many successful turns raise the limit by one.
const EARLY_SUCCESSES_PER_STEP: usize = 4;

/// The groups that wait for a turn, and the groups whose turn has begun.
///
/// # Invariants
///
/// - `retries` and `retry_order` have the same groups.
/// - A group that has a turn waits for no retry.
/// - `limit` never exceeds `limit_max`.
pub(crate) struct Turns<Id> {
    /// The groups that have a reason to wake.
    pub(crate) queue: BTreeSet<Id>,
    /// The groups whose last turn was too short, each with its end.
    retries: BTreeMap<Id, Millis>,
    /// The same, oldest first.
    retry_order: BTreeSet<(Millis, Id)>,
    last_retry: Millis,
    /// The search in `queue` continues after this group.
    last_first: Option<Id>,
    /// The groups that have a turn, each with its start.
    running: BTreeMap<Id, Millis>,
    /// The running groups that have waited for their turn. Peers or clients have woken the others.
    admitted: BTreeSet<Id>,
    limit: usize,
    limit_max: usize,
    /// Since the limit last rose.
    successes: usize,
    has_failed: bool,
    /// Whether enough turns were running at the last review to overload the host.
    is_busy: bool,
}

impl<Id: Copy + Ord> Turns<Id> {
    pub(crate) fn new(limit_max: usize) -> Self {
        Self {
            queue: BTreeSet::new(),
            retries: BTreeMap::new(),
            last_first: None,
            retry_order: BTreeSet::new(),
            last_retry: Millis(0),
            running: BTreeMap::new(),
            admitted: BTreeSet::new(),
            limit: limit_max.min(LIMIT_INITIAL),
            limit_max,
            successes: 0,
            has_failed: false,
            is_busy: false,
        }
    }

    /// Begins the turn of the next waiting group, if there is room.
    pub(crate) fn admit_next(&mut self, now: Millis) -> Option<Id> {
        // Groups that a sick peer keeps awake must not shut out those that wait.
        let reserved = self.limit.div_ceil(RESERVED_FRACTION);
        if self.running.len() >= self.limit && self.admitted.len() >= reserved {
            return None;
        }
        // The queue is served in a circle, so that no ID is always last.
        let later =
            self.last_first.and_then(|id| self.queue.range((Excluded(id), Unbounded)).next());
        let first = later.or(self.queue.first()).copied();
        // Without the pause, a follower on a host with room would wake its busy leader again at once.
        let retry =
            self.retry_order.first().filter(|(ended, _)| now.since(*ended) >= RETRY_PAUSE_MS);
        let is_retry_due = now.since(self.last_retry) >= RETRY_INTERVAL_MS / reserved as u64;
        let id = match retry {
            Some(&(_, id)) if first.is_none() || is_retry_due => {
                self.last_retry = now;
                id
            }
            _ => {
                let id = first?;
                self.last_first = Some(id);
                id
            }
        };
        self.queue.remove(&id);
        self.admitted.insert(id);
        self.begin(id, now);
        Some(id)
    }

    /// Counts a group that is awake, also beyond the limit. A running turn keeps its start.
    pub(crate) fn begin(&mut self, id: Id, now: Millis) {
        self.cancel_retry(id);
        self.running.entry(id).or_insert(now);
    }

    /// In the order of their IDs.
    pub(crate) fn running(&self) -> impl Iterator<Item = Id> {
        self.running.keys().copied()
    }

    pub(crate) fn is_running(&self, id: Id) -> bool {
        self.running.contains_key(&id)
    }

    pub(crate) fn is_waiting(&self, id: Id) -> bool {
        self.queue.contains(&id) || self.retries.contains_key(&id)
    }

    /// Ends the turns of the groups that fail the test. Returns those whose time is up.
    pub(crate) fn review(&mut self, now: Millis, counts: impl Fn(Id) -> bool) -> Vec<Id> {
        assert_eq!(self.retries.len(), self.retry_order.len(), "a retry has lost its place");
        assert!(self.limit <= self.limit_max, "the limit has outgrown its maximum");
        debug_assert!(
            self.running.keys().all(|id| !self.retries.contains_key(id)),
            "a group has a turn, and waits for a retry"
        );
        self.running.retain(|&id, _| counts(id));
        self.admitted.retain(|id| self.running.contains_key(id));
        // A high limit only shows that the host was once fast.
        self.is_busy = 2 * self.running.len() >= self.limit.min(LIMIT_INITIAL);
        let expired = self.running.extract_if(.., |_, began| now.since(*began) >= TURN_MS);
        expired.map(|(id, _)| id).collect()
    }

    /// Whether a group whose time is up would get its next turn at once.
    pub(crate) fn has_spare_room(&self) -> bool {
        self.running.len() < self.limit && self.queue.is_empty() && self.retries.is_empty()
    }

    pub(crate) fn retry(&mut self, id: Id, now: Millis) {
        self.running.remove(&id);
        self.admitted.remove(&id);
        self.cancel_retry(id);
        self.retries.insert(id, now);
        self.retry_order.insert((now, id));
    }

    fn cancel_retry(&mut self, id: Id) {
        if let Some(ended) = self.retries.remove(&id) {
            self.retry_order.remove(&(ended, id));
        }
    }

    pub(crate) fn retries(&self) -> impl Iterator<Item = Id> {
        self.retries.keys().copied()
    }

    /// On a host with few turns, a failure has another cause than overload.
    pub(crate) fn note_failure(&mut self) {
        if self.is_busy {
            self.has_failed = true;
            self.limit = self.limit.saturating_sub(1).max(LIMIT_MIN.min(self.limit_max));
        }
    }

    /// The group has done its work.
    pub(crate) fn finish(&mut self, id: Id) {
        if self.is_running(id) {
            self.successes += 1;
            let step = if self.has_failed { self.limit } else { EARLY_SUCCESSES_PER_STEP };
            if self.successes >= step {
                self.limit = self.limit_max.min(self.limit + 1);
                self.successes = 0;
            }
        }
        self.cancel(id);
    }

    /// The group can do nothing until a host returns.
    pub(crate) fn cancel(&mut self, id: Id) {
        self.queue.remove(&id);
        self.cancel_retry(id);
        self.admitted.remove(&id);
        self.running.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_gets_a_turn_beside_groups_that_always_return() {
        let mut turns = Turns::new(4);
        turns.queue.extend(10..30);
        turns.retry(99, Millis(0));
        let mut served = BTreeSet::new();
        for second in 1..=30 {
            // A sick peer keeps four groups awake, and a low ID is queued again and again.
            (1..=4).for_each(|id| turns.begin(id, Millis(0)));
            turns.queue.insert(10);
            let id = turns.admit_next(Millis(second * 1000)).unwrap();
            assert_eq!(turns.admit_next(Millis(second * 1000)), None);
            turns.cancel(id);
            served.insert(id);
        }
        assert_eq!(served, BTreeSet::from_iter((10..30).chain([99])));
    }

    #[test]
    fn stuck_retries_leave_most_of_the_time_to_first_turns() {
        let mut turns = Turns::new(4);
        turns.queue.extend(100..400);
        (1..=4).for_each(|id| turns.begin(id, Millis(0)));
        (5..=9).for_each(|id| turns.retry(id, Millis(0)));
        let mut now = Millis(RETRY_PAUSE_MS);
        while !turns.queue.is_empty() {
            let id = turns.admit_next(now).unwrap();
            if id < 100 {
                now = now.after(TURN_MS);
                turns.retry(id, now);
            } else {
                now = now.after(100);
                turns.cancel(id);
            }
        }
        assert!(now < Millis(300 * 150), "{now:?}");
    }

    #[test]
    fn a_retry_that_is_always_renewed_blocks_no_other() {
        let mut turns = Turns::new(4);
        turns.retry(3, Millis(0));
        turns.retry(2, Millis(RETRY_PAUSE_MS));
        assert_eq!(turns.admit_next(Millis(RETRY_PAUSE_MS)), Some(3));
    }

    #[test]
    fn failures_lower_a_limit_that_has_grown_on_a_healthy_host() {
        let mut turns = Turns { limit: 256, ..Turns::new(256) };
        (1..=100).for_each(|id| turns.begin(id, Millis(0)));
        for _ in turns.review(Millis(TURN_MS), |_| true) {
            turns.note_failure();
        }
        assert_eq!(turns.limit, 156);
    }

    #[test]
    fn only_the_failures_of_a_busy_host_lower_its_limit() {
        let mut turns = Turns::new(256);
        for (groups, limit) in [(1, LIMIT_INITIAL), (20, LIMIT_INITIAL - 20)] {
            (1..=groups).for_each(|id| turns.begin(id, Millis(0)));
            for _ in turns.review(Millis(TURN_MS), |_| true) {
                turns.note_failure();
            }
            assert_eq!(turns.limit, limit);
        }
    }
}
