//! Runs the tasks of one process, in an order that the seed decides.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::LocalBoxFuture;
use quorate_range_cluster::Runtime;
use quorate_range_placement::Processors;
use quorate_range_txn::Task;

/// Simulated time since the start of the run.
pub type Micros = u64;
pub const MS: Micros = 1000;
pub(super) const NEVER: Micros = Micros::MAX;
/// What a correct wall clock shows at the start.
const START_UNIX_MS: u64 = 1_800_000_000_000;

#[derive(Clone, Default)]
pub(crate) struct Clock(Arc<AtomicU64>);

impl Clock {
    pub(crate) fn now(&self) -> Micros {
        self.0.load(Relaxed)
    }

    /// What a correct wall clock shows.
    pub(crate) fn unix_ms(&self) -> u64 {
        START_UNIX_MS + self.now() / MS
    }

    pub(crate) fn advance_to(&self, time: Micros) {
        self.0.fetch_max(time, Relaxed);
    }
}

/// What tasks have requested. The executor never polls or drops a task under this lock.
#[derive(Default)]
struct Requests {
    spawned: Vec<Task<()>>,
    woken: Vec<u64>,
    timers: BTreeMap<Timer, Waker>,
    timer_last: u64,
    wakes_core: bool,
    wakes_sender: bool,
    /// What the process measures. Only directed tests set it.
    processors: Option<Processors>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    due: Micros,
    number: u64,
}

/// The executor, as its tasks see it.
#[derive(Clone)]
pub(crate) struct Handle {
    clock: Clock,
    /// The monotonic clock of a process begins at its start.
    pub(super) origin: Micros,
    wall_clock_error_ms: Arc<AtomicI64>,
    requests: Arc<Mutex<Requests>>,
}

impl Handle {
    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock().expect("no holder panics")
    }

    pub(crate) fn wait(&self, time: Micros) -> Task<()> {
        let mut requests = self.requests();
        requests.timer_last += 1;
        let due = self.clock.now().saturating_add(time);
        Box::pin(Sleep { handle: self.clone(), timer: Timer { due, number: requests.timer_last } })
    }
}

impl Runtime for Handle {
    fn now_ms(&self) -> u64 {
        (self.clock.now() - self.origin) / MS
    }

    fn unix_ms(&self) -> u64 {
        self.clock.unix_ms().saturating_add_signed(self.wall_clock_error_ms.load(Relaxed))
    }

    fn sleep(&self, ms: u64) -> Task<()> {
        self.wait(ms.saturating_mul(MS))
    }

    fn spawn(&self, task: Task<()>) {
        self.requests().spawned.push(task);
    }

    fn measure_processors(&self) -> Option<Processors> {
        self.requests().processors
    }

    fn wake(&self) {
        self.requests().wakes_core = true;
    }

    fn wake_sender(&self) {
        self.requests().wakes_sender = true;
    }
}

struct Sleep {
    handle: Handle,
    timer: Timer,
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.handle.clock.now() >= self.timer.due {
            return Poll::Ready(());
        }
        self.handle.requests().timers.insert(self.timer, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.handle.requests().timers.remove(&self.timer);
    }
}

struct TaskWaker {
    handle: Handle,
    task: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.handle.requests().woken.push(self.task);
    }
}

struct Slot {
    future: LocalBoxFuture<'static, ()>,
    waker: Waker,
    is_ready: bool,
}

pub(super) struct Executor {
    pub(super) handle: Handle,
    tasks: BTreeMap<u64, Slot>,
    task_last: u64,
    /// Woken tasks, by the time of their next poll.
    ready: BTreeSet<(Micros, u64)>,
}

impl Executor {
    pub(super) fn new(clock: Clock, wall_clock_error_ms: Arc<AtomicI64>) -> Self {
        let handle =
            Handle { origin: clock.now(), clock, wall_clock_error_ms, requests: Arc::default() };
        Self { handle, tasks: BTreeMap::new(), task_last: 0, ready: BTreeSet::new() }
    }

    pub(super) fn spawn(&mut self, future: LocalBoxFuture<'static, ()>) {
        self.task_last += 1;
        let task = self.task_last;
        let waker = Waker::from(Arc::new(TaskWaker { handle: self.handle.clone(), task }));
        waker.wake_by_ref();
        self.tasks.insert(task, Slot { future, waker, is_ready: false });
    }

    #[cfg(test)]
    pub(super) fn set_processors(&self, processors: Processors) {
        self.handle.requests().processors = Some(processors);
    }

    pub(super) fn take_core_wake(&self) -> bool {
        mem::take(&mut self.handle.requests().wakes_core)
    }

    pub(super) fn take_sender_wake(&self) -> bool {
        mem::take(&mut self.handle.requests().wakes_sender)
    }

    /// Gives each new or woken task a time. Returns when [`Self::run_one`] is due.
    pub(super) fn schedule(&mut self, mut time: impl FnMut() -> Micros) -> Micros {
        for task in self.take_spawned() {
            self.spawn(task);
        }
        let mut requests = self.handle.requests();
        for task in requests.woken.drain(..) {
            if let Some(slot) = self.tasks.get_mut(&task)
                && !mem::replace(&mut slot.is_ready, true)
            {
                self.ready.insert((time(), task));
            }
        }
        let timer = requests.timers.first_key_value().map_or(NEVER, |(timer, _)| timer.due);
        self.ready.first().map_or(timer, |&(due, _)| due.min(timer))
    }

    /// Polls a task that is due, or else fires the first timer.
    pub(super) fn run_one(&mut self, now: Micros) {
        let Some(&(_, task)) = self.ready.first().filter(|(due, _)| *due <= now) else {
            let (_, waker) = self.handle.requests().timers.pop_first().expect("something is due");
            return waker.wake();
        };
        self.ready.pop_first();
        let slot = self.tasks.get_mut(&task).expect("a task ends only in its poll");
        slot.is_ready = false;
        if slot.future.as_mut().poll(&mut Context::from_waker(&slot.waker)).is_ready() {
            self.tasks.remove(&task);
        }
    }

    fn take_spawned(&self) -> Vec<Task<()>> {
        mem::take(&mut self.handle.requests().spawned)
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        self.tasks.clear();
        // A dropped transaction spawns its cleanup, which would keep the node in memory.
        while !self.take_spawned().is_empty() {}
    }
}
