//! Runs tasks that may block, on as few threads as keep them moving.
//!
//! Waking a second thread costs more than most tasks. So one thread takes task after task, while an idle
//! one *watches* the queue. The watcher joins in when a task has waited for a millisecond, up to the pool's
//! width. A thread that has been in one task for long is *stuck*, and no longer counts. So a group whose
//! state machine hangs costs one thread, and delays no other group.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};
use std::{io, thread};

/// How long a task waits for a working thread, and how often the watcher looks.
const PATIENCE: Duration = Duration::from_millis(1);
/// Idle threads end after this time, except the last.
const IDLE_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Threads that work at a time without being stuck.
    pub(super) width: usize,
    pub(super) stuck_after: Duration,
    /// With this many stuck tasks, all others wait.
    pub(super) threads_max: usize,
}

/// Its threads end when it is dropped and has nothing to run.
pub(super) struct Pool(Arc<Inner>);

struct Inner {
    name: &'static str,
    limits: Limits,
    state: Mutex<State>,
    changed: Condvar,
}

/// Invariants:
/// - While a task is queued, some thread is called, watches, or is about to look at the queue.
#[derive(Default)]
struct State {
    /// Each with the time of its wake.
    queue: VecDeque<(Arc<Task>, Instant)>,
    /// When each working thread began its task.
    working: Vec<Instant>,
    /// The other threads.
    idle: usize,
    /// Whether one of those was woken or started, and has not looked yet.
    is_called: bool,
    is_watched: bool,
    is_closed: bool,
}

struct Task {
    pool: Arc<Inner>,
    /// `None` once it has ended.
    future: Mutex<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>,
    flags: AtomicU8,
}

/// The task is queued or running.
const SCHEDULED: u8 = 1;
/// It needs a further poll.
const WOKEN: u8 = 2;

impl Pool {
    pub(super) fn start(name: &'static str, limits: Limits) -> io::Result<Self> {
        let (state, changed) = Default::default();
        let inner = Arc::new(Inner { name, limits, state, changed });
        inner.add_thread(&mut inner.lock())?;
        Ok(Self(inner))
    }

    /// A panic ends only its task.
    pub(super) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        let future = Mutex::new(Some(Box::pin(future) as _));
        Arc::new(Task { pool: Arc::clone(&self.0), future, flags: 0.into() }).wake();
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        if self.flags.fetch_or(SCHEDULED | WOKEN, Ordering::AcqRel) & SCHEDULED == 0 {
            let (pool, now) = (Arc::clone(&self.pool), Instant::now());
            let mut state = pool.lock();
            state.queue.push_back((self, now));
            pool.call_thread(state, now);
        }
    }
}

impl Task {
    /// Returns the task if it was woken meanwhile.
    fn run(self: Arc<Self>) -> Option<Arc<Self>> {
        self.flags.swap(SCHEDULED, Ordering::AcqRel);
        let waker = Waker::from(Arc::clone(&self));
        let mut slot = self.future.lock().unwrap_or_else(PoisonError::into_inner);
        let future = slot.as_mut()?;
        let poll = AssertUnwindSafe(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
        if !catch_unwind(poll).is_ok_and(|polled| polled.is_pending()) {
            *slot = None;
            return None;
        }
        drop(slot);
        let parked = self.flags.compare_exchange(SCHEDULED, 0, Ordering::AcqRel, Ordering::Acquire);
        parked.is_err().then_some(self)
    }
}

impl Inner {
    fn moving_threads(&self, state: &State, now: Instant) -> usize {
        state.working.iter().filter(|&&began| now < began + self.limits.stuck_after).count()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes sure that an idle thread attends to the queued tasks.
    fn call_thread(self: &Arc<Self>, mut state: MutexGuard<'_, State>, now: Instant) {
        let can_wait = state.is_watched && self.moving_threads(&state, now) > 0;
        if state.queue.is_empty() || state.is_called || can_wait {
            return;
        }
        if state.idle > 0 {
            state.is_called = true;
            drop(state);
            self.changed.notify_one();
        } else if state.working.len() < self.limits.threads_max
            && let Err(error) = self.add_thread(&mut state)
        {
            tracing::warn!(%error, "cannot start a thread, so groups wait for each other");
        }
    }

    fn add_thread(self: &Arc<Self>, state: &mut State) -> io::Result<()> {
        let pool = Arc::clone(self);
        thread::Builder::new().name(self.name.to_owned()).spawn(move || pool.work())?;
        (state.idle, state.is_called) = (state.idle + 1, true);
        Ok(())
    }

    fn work(self: Arc<Self>) {
        let mut state = self.lock();
        state.is_called = false;
        let mut idle_since = Instant::now();
        let mut now = idle_since;
        loop {
            let moving = self.moving_threads(&state, now);
            let is_due = |(_, woken): &mut (_, Instant)| {
                moving == 0 || moving < self.limits.width && now >= *woken + PATIENCE
            };
            if let Some((task, _)) = state.queue.pop_front_if(is_due) {
                state = self.run(state, task, now);
                (now, idle_since) = [Instant::now(); 2].into();
                continue;
            }
            let watches = !state.queue.is_empty() && !state.is_watched;
            let is_spare = state.idle + state.working.len() > 1 && now >= idle_since + IDLE_MAX;
            if !watches && (is_spare || state.is_closed) {
                state.idle -= 1;
                return;
            }
            state.is_watched |= watches;
            let pause = if watches { PATIENCE } else { IDLE_MAX };
            state = if watches || state.idle + state.working.len() > 1 {
                self.changed.wait_timeout(state, pause).unwrap_or_else(PoisonError::into_inner).0
            } else {
                self.changed.wait(state).unwrap_or_else(PoisonError::into_inner)
            };
            now = Instant::now();
            state.is_called = false;
            if watches {
                (state.is_watched, idle_since) = (false, now);
            }
        }
    }

    fn run<'a>(
        self: &'a Arc<Self>,
        mut state: MutexGuard<'a, State>,
        task: Arc<Task>,
        now: Instant,
    ) -> MutexGuard<'a, State> {
        state.idle -= 1;
        state.working.push(now);
        self.call_thread(state, now);
        let again = task.run();
        let mut state = self.lock();
        let place =
            state.working.iter().position(|&began| began == now).expect("this thread works");
        state.working.swap_remove(place);
        state.idle += 1;
        state.queue.extend(again.map(|task| (task, Instant::now())));
        state
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::mpsc;

    use super::*;

    const LIMITS: Limits = Limits { width: 1, ..super::super::APPLYING };

    #[test]
    fn stuck_and_panicking_tasks_delay_no_other() {
        let pool = Pool::start("test", LIMITS).expect("a thread");
        let mut holds = Vec::new();
        for _ in 0..5 {
            let (hold, held) = mpsc::channel::<()>();
            holds.push(hold);
            pool.spawn(async move { _ = held.recv() });
        }
        pool.spawn(async { panic!("this task fails on purpose") });
        let (done, is_done) = mpsc::channel();
        pool.spawn(async move { done.send(()).expect("the test waits") });
        is_done.recv_timeout(testkit_core::PATIENCE).expect("the last task runs");
    }

    #[test]
    fn short_tasks_share_few_threads() {
        let pool = Pool::start("test", LIMITS).expect("a thread");
        let (done, results) = mpsc::channel();
        for _ in 0..10_000 {
            let done = done.clone();
            pool.spawn(async move {
                tokio::task::yield_now().await;
                done.send(thread::current().id()).expect("the test waits");
            });
        }
        drop(done);
        let threads = Vec::from_iter(results);
        assert_eq!(threads.len(), 10_000);
        assert!(HashSet::<_>::from_iter(threads).len() < 20);
    }
}
