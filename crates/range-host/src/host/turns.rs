//! Limits the groups that are awake without a request, so that overload ends by itself.
//!
//! A start, or the failure of a node, concerns thousands of groups at once. If all campaigned together,
//! their messages would make each other late, and none would keep a leader. So they take *turns*:
//!
//! - A group's turn ends when it rests, and the next one begins.
//! - After [`TURN_MS`], the host stops the clock of a group that has not finished. That group waits
//!   for another turn, behind all groups that have had none.
//! - A turn that ends without a working quorum is a sign of overload, and lowers the limit.
//! - The limit begins low, and successful turns raise it. As with TCP's congestion window, it grows
//!   quickly until the first failure, and then by one for each full round of successes.
//!
//! A group with a request does not wait, and the system range never rests.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::Millis;
use quorate_range_placement::RangeId;

/// Enough for an election timeout, the election, and the first entry.
const TURN_MS: u64 = 3000;
/// The least time between two turns of a group.
const RETRY_PAUSE_MS: u64 = 1000;
/// The limit after a start. Even a starved node completes this many elections at a time.
const LIMIT_INITIAL: usize = 32;
/// The limit falls no lower, because a few groups can fail for reasons of their own.
const LIMIT_MIN: usize = 4;
/// First turns always get this fraction of the limit.
const RESERVED_FRACTION: usize = 4;
/// Until the first failure, this many successful turns raise the limit by one.
const EARLY_SUCCESSES_PER_STEP: usize = 4;

pub(super) struct Turns {
    /// The groups that have a reason to wake.
    pub(super) queue: BTreeSet<RangeId>,
    /// The groups whose last turn was too short, each with its end. They follow each other in the
    /// order of their IDs.
    retries: BTreeMap<RangeId, Millis>,
    last_retry: RangeId,
    /// The groups that have a turn, each with its start.
    running: BTreeMap<RangeId, Millis>,
    /// The running groups that have come from the queue. Peers or clients have woken the others.
    admitted: BTreeSet<RangeId>,
    limit: usize,
    limit_max: usize,
    /// Since the limit last rose.
    successes: usize,
    has_failed: bool,
}

impl Turns {
    pub(super) fn new(limit_max: usize) -> Self {
        Self {
            queue: BTreeSet::new(),
            retries: BTreeMap::new(),
            last_retry: RangeId::SYSTEM,
            running: BTreeMap::new(),
            admitted: BTreeSet::new(),
            limit: limit_max.min(LIMIT_INITIAL),
            limit_max,
            successes: 0,
            has_failed: false,
        }
    }

    /// Begins the turn of the next waiting group, if there is room.
    pub(super) fn admit_next(&mut self, now: Millis) -> Option<RangeId> {
        let has_room = self.running.len() < self.limit;
        // Groups that a sick peer keeps awake must not shut out those that have had no turn.
        let range = if (has_room || self.admitted.len() < self.limit / RESERVED_FRACTION)
            && let Some(range) = self.queue.pop_first()
        {
            self.admitted.insert(range);
            range
        } else if has_room {
            let next = self.retries.range(RangeId(self.last_retry.0 + 1)..).next();
            let (&range, &ended) = next.or(self.retries.first_key_value())?;
            // A follower on a node with room would otherwise wake its busy leader again at once.
            if now.since(ended) < RETRY_PAUSE_MS {
                return None;
            }
            self.last_retry = range;
            range
        } else {
            return None;
        };
        self.begin(range, now);
        Some(range)
    }

    /// Counts a group that is awake, also beyond the limit. A running turn keeps its start.
    pub(super) fn begin(&mut self, range: RangeId, now: Millis) {
        self.retries.remove(&range);
        self.running.entry(range).or_insert(now);
    }

    pub(super) fn is_running(&self, range: RangeId) -> bool {
        self.running.contains_key(&range)
    }

    pub(super) fn is_waiting(&self, range: RangeId) -> bool {
        self.queue.contains(&range) || self.retries.contains_key(&range)
    }

    /// Ends the turns of the groups that fail the test. Returns those whose time is up.
    pub(super) fn review(&mut self, now: Millis, counts: impl Fn(RangeId) -> bool) -> Vec<RangeId> {
        self.running.retain(|&range, _| counts(range));
        self.admitted.retain(|range| self.running.contains_key(range));
        let expired = self.running.extract_if(.., |_, began| now.since(*began) >= TURN_MS);
        expired.map(|(range, _)| range).collect()
    }

    /// Whether a group whose time is up would get its next turn at once.
    pub(super) fn has_spare_room(&self) -> bool {
        self.running.len() < self.limit && self.queue.is_empty() && self.retries.is_empty()
    }

    pub(super) fn retry(&mut self, range: RangeId, now: Millis) {
        self.running.remove(&range);
        self.admitted.remove(&range);
        self.retries.insert(range, now);
    }

    pub(super) fn retries(&self) -> impl Iterator<Item = RangeId> {
        self.retries.keys().copied()
    }

    pub(super) fn note_failure(&mut self) {
        self.has_failed = true;
        self.limit = self.limit.saturating_sub(1).max(LIMIT_MIN.min(self.limit_max));
    }

    /// The group has done its work.
    pub(super) fn finish(&mut self, range: RangeId) {
        if self.is_running(range) {
            self.successes += 1;
            let step = if self.has_failed { self.limit } else { EARLY_SUCCESSES_PER_STEP };
            if self.successes >= step {
                (self.limit, self.successes) = (self.limit_max.min(self.limit + 1), 0);
            }
        }
        self.cancel(range);
    }

    /// The group can do nothing until a node returns.
    pub(super) fn cancel(&mut self, range: RangeId) {
        self.queue.remove(&range);
        self.retries.remove(&range);
        self.admitted.remove(&range);
        self.running.remove(&range);
    }
}
