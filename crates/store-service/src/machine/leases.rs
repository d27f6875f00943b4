//! The deadlines of leases, shared by the apply thread and the tasks that renew leases. The apply
//! thread updates them with each command, so they include every lease that a reader of the state
//! can see.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, watch};

use quorate_kv::{Command, Kv, LeaseDeadlines, Response};
use quorate_raft_runtime::Clock;

use crate::activity::Activity;

/// The deadlines of leases and their clock. It is monotonic, so that a change of the wall clock
/// does not end a lease early.
#[derive(Debug)]
pub struct LeaseClock {
    clock: Clock,
    deadlines: Mutex<LeaseDeadlines>,
    /// The next deadline may have come nearer.
    nearer: Notify,
    /// Number of expiries that have ended, for requests that wait for one.
    ended: watch::Sender<u64>,
    /// No lease runs out while the cluster follows etcd, where clients still renew them.
    is_paused: AtomicBool,
    /// Counts the renewals.
    pub(crate) activity: Arc<Activity>,
}

impl Default for LeaseClock {
    fn default() -> Self {
        let (deadlines, ended) = (Mutex::default(), watch::Sender::new(0));
        Self {
            clock: Clock::start(),
            deadlines,
            nearer: Notify::new(),
            ended,
            is_paused: AtomicBool::new(false),
            activity: Arc::default(),
        }
    }
}

impl LeaseClock {
    /// The current time of this clock, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.now().0
    }

    /// Locks the deadlines. Hold the guard only briefly.
    pub fn deadlines(&self) -> MutexGuard<'_, LeaseDeadlines> {
        // No method panics halfway through a change.
        self.deadlines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resolves once the next deadline may have come nearer since the last call.
    pub(crate) async fn nearer(&self) {
        self.nearer.notified().await;
    }

    /// Follows the number of expiries that have ended.
    pub fn ended(&self) -> watch::Receiver<u64> {
        self.ended.subscribe()
    }

    /// Reports that an expiry has ended, or that this member no longer leads.
    pub(crate) fn note_ended(&self) {
        self.ended.send_modify(|ended| *ended += 1);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Acquire)
    }

    /// After a pause, each lease gets its full time.
    pub(super) fn set_paused(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::Release);
        self.state_replaced();
    }

    /// Forgets the deadlines of the old state. A leader, whose state a repair has replaced, then counts
    /// the leases of the new one.
    pub(super) fn state_replaced(&self) {
        self.deadlines().follow();
        self.note_ended();
        self.nearer.notify_one();
    }

    /// Starts to count the leases of `kv` as the leader of `term`. Each gets its full time from now
    /// on, plus `allowance_ms`.
    pub fn lead(&self, kv: &Kv, term: u64, allowance_ms: u64) {
        let now_ms = self.now_ms();
        self.deadlines().lead_state(kv, term, now_ms, allowance_ms);
        self.nearer.notify_one();
    }

    /// Updates the deadlines after a command of this term was applied to `kv`.
    pub(super) fn applied(&self, term: u64, kv: &Kv, command: &Command, response: &Response) {
        let (Command::LeaseGrant(_) | Command::LeaseRevoke(_) | Command::LeaseExpire(_)) = command
        else {
            // Most commands need no lock.
            return;
        };
        let mut deadlines = self.deadlines();
        let before = deadlines.next_deadline();
        let has_ended = deadlines.applied_in(term, kv, command, response, self.now_ms());
        let is_nearer = deadlines.next_deadline() != before;
        drop(deadlines);
        if has_ended {
            self.note_ended();
        } else if is_nearer {
            self.nearer.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A leader whose state a repair had replaced neither renewed nor ended any lease.
    #[tokio::test]
    async fn a_new_state_wakes_the_task_that_counts_leases() {
        let clock = LeaseClock::default();
        clock.state_replaced();
        assert!(tokio::time::timeout(Duration::ZERO, clock.nearer()).await.is_ok());
    }
}
