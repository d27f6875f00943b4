//! What a leader knows about one follower.
//!
//! ```text
//!                      accepted
//!        +-------+ -----------------> +-----------+
//!   +--> | Probe |                    | Replicate | <--+
//!   |    +-------+ <----------------- +-----------+    |
//!   |        |   rejected, unreachable      |          |
//!   |        |                              |          |
//!   |        |     next entry compacted     |          |
//!   |        |         +----------+         |          |
//!   |        +-------> | Snapshot | <-------+          |
//!   |                  +----------+                    |
//!   |                    |      |                      |
//!   +--------------------+      +----------------------+
//!    delivered, failed, timed out       accepted
//! ```
//!
//! - *Probe*: one request at a time, to find where the logs agree.
//! - *Replicate*: requests follow each other without waiting, within a window.
//! - *Snapshot*: the entries that the follower needs are compacted. It gets only heartbeats.
//!
//! With `Replication::OnHeartbeat` there is no *Replicate*: answers lead to *Probe*.

use crate::fitness::Fitness;
use crate::types::{LoadId, LogIndex, Millis};
use crate::window::Window;

/// Invariants:
/// - `matched < next`. `matched` never falls unless the follower loses its disk.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    pub(crate) state: State,
    /// The follower has everything up to here, durably.
    pub(crate) matched: LogIndex,
    /// The next entry to send.
    pub(crate) next: LogIndex,
    /// The number of the latest request.
    pub(crate) sequence: u64,
    /// When the follower last answered in this term.
    pub(crate) heard_at: Millis,
    /// The latest heartbeat that it answered.
    pub(crate) heartbeat_answered: u64,
    /// The latest heartbeat when it joined. Earlier answers came from another member with its ID.
    pub(crate) joined_after: u64,
    /// The commit index in the latest request.
    pub(crate) commit_sent: LogIndex,
    pub(crate) sent_at: Millis,
    /// The size of the entries in the latest request.
    pub(crate) sent_bytes: usize,
    /// The load of entries for this follower, if one is pending.
    pub(crate) loading: Option<LoadId>,
    /// It is far behind, and catches up at a limited rate.
    pub(crate) catching_up: bool,
    /// Entries were withheld from it because of its backlog, and it has not got them all since.
    pub(crate) was_spared: bool,
    /// No more entries are sent before this.
    pub(crate) paced_until: Option<Millis>,
    /// As it was reported last.
    pub(crate) fitness: Fitness,
    /// When it last reported that it is not fit.
    pub(crate) unfit_at: Option<Millis>,
    /// The entry that removed it from the group, while the follower may not know.
    pub(crate) removed_by: Option<LogIndex>,
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum State {
    Probe {
        /// The unanswered request. The answer to a later heartbeat clears it, since it may be lost.
        waiting_for: Option<u64>,
    },
    /// Requests with entries under way.
    Replicate(Window),
    Snapshot {
        /// When to give up and probe the follower.
        until: Millis,
    },
}

impl Progress {
    /// A new leader assumes that a follower has its whole log and was just heard.
    pub(crate) fn new(last: LogIndex, now: Millis) -> Self {
        Self {
            state: State::Probe { waiting_for: None },
            matched: LogIndex(0),
            next: last.next(),
            sequence: 0,
            heard_at: now,
            heartbeat_answered: 0,
            joined_after: 0,
            commit_sent: LogIndex(0),
            sent_at: now,
            sent_bytes: 0,
            loading: None,
            catching_up: false,
            was_spared: false,
            paced_until: None,
            fitness: Fitness::Fit,
            unfit_at: None,
            removed_by: None,
        }
    }

    /// Whether the follower knows that its removal at `at` is committed, or is too far behind.
    pub(crate) fn knows_removal(&self, at: LogIndex) -> bool {
        let is_informed = self.matched >= at && self.commit_sent >= at;
        is_informed || self.catching_up || matches!(self.state, State::Snapshot { .. })
    }

    /// Records a request with `bytes` of entries up to `last`; without entries, `last` is the one
    /// before `next`. Returns the request's number.
    pub(crate) fn sent(
        &mut self,
        last: LogIndex,
        bytes: usize,
        commit: LogIndex,
        now: Millis,
    ) -> u64 {
        self.sequence += 1;
        self.sent_at = now;
        self.sent_bytes = bytes;
        self.commit_sent = commit;
        match &mut self.state {
            State::Probe { waiting_for } => *waiting_for = Some(self.sequence),
            State::Replicate(window) => {
                if last >= self.next {
                    window.push(last, bytes);
                    self.next = last.next();
                }
            }
            State::Snapshot { .. } => unreachable!("nothing is appended below a snapshot"),
        }
        self.sequence
    }

    /// Whether the rate for catching up applies to its entries.
    pub(crate) fn is_paced(&self) -> bool {
        self.catching_up && !self.was_spared
    }

    /// Makes a follower that catches up wait for as long as `bytes` take at `rate` bytes a second.
    pub(crate) fn pace(&mut self, bytes: usize, rate: u64, now: Millis, up_to_date: bool) {
        const MILLIS_PER_SECOND: u64 = 1000;
        self.catching_up &= !up_to_date;
        self.was_spared &= !up_to_date;
        if self.is_paced() {
            let wait_ms = (bytes as u64).saturating_mul(MILLIS_PER_SECOND) / rate.max(1);
            self.paced_until = (wait_ms > 0).then(|| now.after(wait_ms));
        }
    }

    /// Records that the follower has everything up to `matched`. Late answers count too: what
    /// matched once matches for this leader's whole term. Returns whether `matched` grew.
    pub(crate) fn accepted(&mut self, matched: LogIndex) -> bool {
        let news = matched > self.matched;
        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());
        if let State::Replicate(window) = &mut self.state {
            window.free_to(self.matched);
        }
        news
    }

    /// Starts anew with a follower that lost its log. Request numbers continue, so that no earlier
    /// answer counts for a later request.
    pub(crate) fn forget(&mut self, last: LogIndex, now: Millis) {
        let Self { sequence, joined_after, .. } = *self;
        *self = Self { sequence, joined_after, ..Self::new(last, now) };
    }

    pub(crate) fn become_replicate(&mut self) {
        self.next = self.matched.next();
        self.state = State::Replicate(Window::default());
    }

    pub(crate) fn become_probe(&mut self, next: LogIndex) {
        self.next = next.max(self.matched.next());
        self.state = State::Probe { waiting_for: None };
        self.loading = None;
    }

    pub(crate) fn become_snapshot(&mut self, until: Millis) {
        self.catching_up = true;
        self.state = State::Snapshot { until };
        self.loading = None;
    }
}
