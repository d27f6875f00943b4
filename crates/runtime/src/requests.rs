//! Gathers proposals and linearizable reads in front of the consensus thread.
//!
//! A round of replication costs several wake-ups, messages and syncs on every member, however few
//! requests it carries. So a busy member starts a round for new requests only once per interval. A
//! member with few requests in progress starts it at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::mailbox::{Mailbox, Refused};

/// Requests in progress from which a member is busy.
pub(super) const BUSY_REQUESTS_MIN: usize = 8;
/// The longest time for which a busy member delays a request.
const GATHER_MAX: Duration = Duration::from_millis(2);

/// When the consensus thread takes new requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    AtOnce,
    /// Once per interval, because the member is busy.
    Gathering,
}

/// The waiting requests. No thread waits for this mailbox.
pub(super) struct Requests<T> {
    waiting: Mailbox<T>,
    /// The consensus thread knows that requests wait, or is about to be woken.
    is_announced: AtomicBool,
}

impl<T> Requests<T> {
    pub(super) fn new() -> Self {
        Self { waiting: Mailbox::new(), is_announced: AtomicBool::new(false) }
    }

    /// Adds a request. Calls `wake` if it is the first of a batch.
    pub(super) fn push(
        &self,
        request: T,
        waiting_max: usize,
        wake: impl FnOnce(),
    ) -> Result<(), Refused> {
        self.waiting.try_push(request, waiting_max)?;
        if !self.is_announced.swap(true, Ordering::SeqCst) {
            wake();
        }
        Ok(())
    }

    /// When to take the waiting requests, if the previous ones were taken at `previous`. `None` if
    /// there are none.
    pub(super) fn due(&self, previous: Instant, pace: Pace) -> Option<Instant> {
        let due = if pace == Pace::Gathering { previous + GATHER_MAX } else { previous };
        self.is_announced.load(Ordering::SeqCst).then_some(due)
    }

    pub(super) fn take(&self) -> Vec<T> {
        // First, so that a request that misses this batch announces the next.
        self.is_announced.store(false, Ordering::SeqCst);
        let mut requests = Vec::new();
        self.waiting.take(&mut requests, Some(Instant::now()));
        requests
    }

    /// Refuses further requests, and drops the waiting ones.
    pub(super) fn close(&self) {
        self.waiting.close();
        self.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_wakes_once_and_waits_only_on_a_busy_member() {
        let (requests, now, mut wakes) = (Requests::new(), Instant::now(), 0);
        for batch in 1..=2 {
            assert_eq!(requests.due(now, Pace::AtOnce), None);
            let pushed = [1, 2, 3].map(|request| requests.push(request, 2, || wakes += 1));
            assert_eq!((pushed, wakes), ([Ok(()), Ok(()), Err(Refused::Full)], batch));
            assert_eq!(requests.due(now, Pace::AtOnce), Some(now));
            assert_eq!(requests.due(now, Pace::Gathering), Some(now + GATHER_MAX));
            assert_eq!(requests.take(), [1, 2]);
        }
        requests.push(4, 2, || ()).unwrap();
        requests.close();
        assert_eq!(requests.push(5, 2, || ()), Err(Refused::Closed));
        assert_eq!(requests.take(), [0; 0], "its caller must not wait for ever");
    }
}
