//! Gathers proposals and linearizable reads in front of the consensus thread.
//!
//! A round of replication costs several wake-ups, messages and syncs on every member, however few
//! requests it carries. So a busy member starts a round for new requests only once per interval. A
//! member with few requests in progress starts it at once.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_net::threads::{PerThread, SHARDS, shard};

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

/// The waiting requests. Requests from the same thread keep their order.
pub(super) struct Requests<T> {
    /// No thread waits for these mailboxes.
    waiting: PerThread<Mailbox<T>>,
    /// The requests in all mailboxes.
    count: AtomicUsize,
    /// A bit for each mailbox: the consensus thread knows of its requests, or is about to be woken.
    announced: AtomicU64,
}

const _: () = assert!(SHARDS <= u64::BITS as usize);

impl<T> Requests<T> {
    pub(super) fn new() -> Self {
        Self { waiting: PerThread::new(Mailbox::new), count: 0.into(), announced: 0.into() }
    }

    /// Adds a request. Calls `wake` if it is the first of this thread's batch: the thread of an earlier
    /// request may be too busy to wake the consensus thread soon.
    pub(super) fn push(
        &self,
        request: T,
        waiting_max: usize,
        wake: impl FnOnce(),
    ) -> Result<(), Refused> {
        let has_room = self.count.fetch_add(1, Ordering::Relaxed) < waiting_max;
        let pushed = self.waiting.local().try_push(request, if has_room { waiting_max } else { 0 });
        pushed.inspect_err(|_| _ = self.count.fetch_sub(1, Ordering::Relaxed))?;
        let bit = 1 << shard();
        if self.announced.fetch_or(bit, Ordering::SeqCst) & bit == 0 {
            wake();
        }
        Ok(())
    }

    /// When to take the waiting requests, if the previous ones were taken at `previous`. `None` if
    /// there are none.
    pub(super) fn due(&self, previous: Instant, pace: Pace) -> Option<Instant> {
        let due = if pace == Pace::Gathering { previous + GATHER_MAX } else { previous };
        (self.announced.load(Ordering::SeqCst) != 0).then_some(due)
    }

    pub(super) fn take(&self) -> Vec<T> {
        // First, so that a request that misses this batch announces the next.
        let announced = self.announced.swap(0, Ordering::SeqCst);
        let (mut requests, now) = (Vec::new(), Instant::now());
        for shard in (0..SHARDS).filter(|shard| announced & (1 << shard) != 0) {
            let mut batch = Vec::new();
            self.waiting[shard].take(&mut batch, Some(now));
            requests.append(&mut batch);
        }
        self.count.fetch_sub(requests.len(), Ordering::Relaxed);
        requests
    }

    /// Refuses further requests, and drops the waiting ones.
    pub(super) fn close(&self) {
        for mailbox in self.waiting.iter() {
            mailbox.close();
            mailbox.clear();
        }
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

    #[test]
    fn threads_wake_separately_and_share_the_limit() {
        let threads = quorate_net::threads::ClientThreads::start(1).unwrap();
        let (requests, (wake, woken)) =
            (std::sync::Arc::new(Requests::new()), std::sync::mpsc::channel());
        requests.push(1, 2, || ()).unwrap();
        let (theirs, mut tasks) = (requests.clone(), tokio::task::JoinSet::new());
        let push = async move { theirs.push(2, 2, || wake.send(()).unwrap()).unwrap() };
        threads.spawner().spawn(&mut tasks, push);
        woken.recv().expect("the second thread wakes too");
        assert_eq!(requests.push(3, 2, || ()), Err(Refused::Full));
        assert_eq!(requests.take(), [1, 2]);
    }
}
