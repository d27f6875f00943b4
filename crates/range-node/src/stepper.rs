//! Lets the thread that has an input for the core take the step itself.
//!
//! Waking another thread costs more than most steps. So the core is behind a mutex. The
//! [driver](crate::driver) steps it for frames and timers. Two kinds of threads *help*: a lane with
//! results, and a worker whose tasks have given orders.
//!
//! - Under the mutex, a step only computes, and queues its frames and jobs in order. It uses no disk and
//!   runs no task, so neither can hold up a heartbeat.
//! - After that, its thread wakes the lanes, writes to the sockets, and wakes the tasks.
//! - A helper never waits for the mutex, and takes one step. It leaves anything else to the driver.
//! - Calls and answers for peers need no step. The same threads send them without the mutex.

use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::thread::Thread;
use std::time::Duration;

use quorate_range_cluster::{
    Core, Deliveries, Done, HostError, Input, Lane, Messages, Report, SystemNews,
};
use quorate_range_placement::Roster;
use tokio::time::Instant;

use crate::bell::Bell;
use crate::driver::{Event, Events};
use crate::lanes::Queues;
use crate::sender::{Queued, Sender};

/// The longest time for which orders wait for a worker that is busy, or hangs.
const ORDER_DELAY_MAX: Duration = Duration::from_millis(4);
/// The orders and calls in one tick of the driver from which workers help. With fewer, the timer for
/// [`ORDER_DELAY_MAX`] would wake the driver about as often as the orders do.
const BUSY_ORDERS_MIN: u64 = 50;
/// How often a worker runs newly ready tasks before its step.
const GATHERING_ROUNDS_MAX: usize = 3;
/// Helpers stop when the driver is this late. Only the driver reads frames, and the core must take
/// its stall for a pause of this node, not for the silence of all peers.
const DRIVER_DELAY_MAX: Duration = Duration::from_millis(20);
/// Later than any run ends, but early enough for an `Instant`.
const CLOCK_MS_MAX: u64 = 1 << 44;

pub(crate) struct Stepper {
    /// The start of the core's clock.
    pub(crate) epoch: Instant,
    pub(crate) events: Events,
    /// `None` unless the node runs.
    running: Mutex<Option<Running>>,
    /// One queue keeps the results of each lane in order, whichever thread takes the step.
    results: Mutex<Vec<Done>>,
    /// The driver owns it. It refers to the node's tasks, and those to the stepper.
    sender: OnceLock<Weak<Sender>>,
    has_orders: AtomicBool,
    /// Whether calls or answers wait for a frame.
    has_unsent: AtomicBool,
    /// Until when workers may send, on the core's clock. See [`DRIVER_DELAY_MAX`].
    sends_until_ms: AtomicU64,
    orders_in_tick: AtomicU64,
    /// Whether workers help. The driver then steps at least once in [`ORDER_DELAY_MAX`].
    is_busy: AtomicBool,
    /// Starts a worker's step.
    bell: Bell,
}

/// Runs within a step, before its frames are queued.
type OnSystem = Box<dyn Fn(SystemNews) + Send>;

struct Running {
    core: Core,
    on_system: OnSystem,
    queues: Queues,
    sender: Arc<Sender>,
    /// When the driver steps at the latest. `None` while only the driver may take the next step.
    driver_due: Option<Instant>,
    /// After an error, no thread takes a further step.
    has_failed: bool,
    news: News,
}

/// What the steps of all threads have left for the driver.
#[derive(Default)]
pub(crate) struct News {
    pub(crate) reports: Vec<Report>,
    pub(crate) roster: Option<Arc<Roster>>,
    /// The time that they took.
    pub(crate) busy: Duration,
}

/// The part of a step that needs no mutex.
struct Effects {
    lanes: [Option<Thread>; 4],
    frames: Queued,
    deliveries: Deliveries,
    next_step_due: Instant,
}

impl Effects {
    fn carry_out(mut self) {
        self.lanes.iter().flatten().for_each(Thread::unpark);
        self.frames.write();
        self.deliveries.deliver();
    }
}

impl Stepper {
    pub(crate) fn new(events: Events) -> Self {
        Self {
            epoch: Instant::now(),
            events,
            running: Mutex::default(),
            results: Mutex::default(),
            sender: OnceLock::new(),
            has_orders: AtomicBool::default(),
            has_unsent: AtomicBool::default(),
            sends_until_ms: AtomicU64::default(),
            orders_in_tick: AtomicU64::default(),
            is_busy: AtomicBool::default(),
            bell: Bell::new(),
        }
    }

    pub(crate) fn start(
        &self,
        core: Core,
        queues: Queues,
        sender: Arc<Sender>,
        on_system: OnSystem,
    ) {
        assert!(self.sender.set(Arc::downgrade(&sender)).is_ok(), "a stepper starts once");
        let (driver_due, news) = Default::default();
        *lock(&self.running) =
            Some(Running { core, on_system, queues, sender, driver_due, has_failed: false, news });
    }

    /// Drops the core, and closes the queues of the lanes.
    pub(crate) fn stop(&self) {
        *lock(&self.running) = None;
    }

    /// A lane cannot continue.
    pub(crate) fn fail(&self, error: HostError) {
        self.events.send(Event::Failed(error));
        if let Some(running) = &mut *lock(&self.running) {
            running.has_failed = true;
        }
    }

    /// Decides whether workers help. The driver must step next, to take the orders that relied on it.
    pub(crate) fn begin_tick(&self) {
        self.is_busy.store(self.orders_in_tick.swap(0, Relaxed) >= BUSY_ORDERS_MIN, SeqCst);
    }

    /// A task has given an order. It may hold locks that a step needs, so the step comes later.
    pub(crate) fn ordered(&self) {
        self.request(&self.has_orders, Event::Wake);
    }

    /// A task has a call or an answer for a peer.
    pub(crate) fn posted(&self) {
        self.request(&self.has_unsent, Event::Send);
    }

    fn request(&self, is_requested: &AtomicBool, for_driver: Event) {
        self.orders_in_tick.fetch_add(1, Relaxed);
        let was_requested = is_requested.swap(true, SeqCst);
        if self.is_busy.load(SeqCst) {
            // A yield rings the bell when this worker has run its other ready tasks, so their orders
            // share a step and a frame. On a thread that is no worker, it rings at once.
            let _ = pin!(tokio::task::yield_now()).poll(&mut self.bell.context());
        } else if !was_requested {
            self.events.send(for_driver);
        }
    }

    pub(crate) fn has_orders(&self) -> bool {
        self.has_orders.load(SeqCst)
    }

    /// The task in which workers help. Never returns.
    pub(crate) async fn step_for_orders(self: Arc<Self>) {
        loop {
            poll_fn(|context| self.bell.poll(context)).await;
            self.gather_orders().await;
            if self.has_orders() {
                self.help();
            }
            if self.has_unsent.load(SeqCst) {
                self.help_to_send();
            }
        }
    }

    /// The worker has just looked at its sockets. The orders of those clients can share the frames.
    async fn gather_orders(&self) {
        let mut seen = None;
        for _ in 0..GATHERING_ROUNDS_MAX {
            let orders = self.orders_in_tick.load(Relaxed);
            let has_work = self.has_orders() || self.has_unsent.load(SeqCst);
            if seen.replace(orders) == Some(orders) || !has_work {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Takes the results of a lane, on its thread.
    pub(crate) fn finished(&self, done: Done) {
        let lane = done.lane();
        lock(&self.results).push(done);
        match lane {
            Lane::Log | Lane::Apply => self.help(),
            // These compute for long, so the system is likely to interrupt them within a step.
            Lane::Flush | Lane::Files => self.events.send(Event::Wake),
        }
    }

    /// The driver's step. Also returns when its next one is due. `None` after [`Event::Failed`].
    pub(crate) fn drive(
        &self,
        inputs: &mut Vec<Input>,
        tick_due: Instant,
    ) -> Option<(News, Instant)> {
        let mut guard = lock(&self.running);
        let now = Instant::now();
        let running = guard.as_mut()?;
        let effects = self.step(running, inputs, now)?;
        let mut due = effects.next_step_due.min(tick_due);
        if self.is_busy.load(SeqCst) {
            due = due.min(now + ORDER_DELAY_MAX);
        }
        let news = mem::take(&mut running.news);
        // A new roster may end this node's service.
        running.driver_due = news.roster.is_none().then_some(due);
        drop(guard);
        let sends_until = (due + DRIVER_DELAY_MAX).saturating_duration_since(self.epoch);
        self.sends_until_ms.store(sends_until.as_millis() as u64, Relaxed);
        effects.carry_out();
        Some((news, due))
    }

    /// Sends the waiting calls and answers, without a step. Returns when the next frames are due.
    pub(crate) fn send(&self, sender: &Sender) -> Instant {
        self.has_unsent.store(false, SeqCst);
        let frames = sender.queue(Messages::default());
        let due = self.instant_of(frames.next_due_ms);
        frames.write();
        due
    }

    /// On a busy node, the driver looks at the timers soon enough.
    fn help_to_send(&self) {
        let now_ms = self.epoch.elapsed().as_millis() as u64;
        let sender = self.sender.get().and_then(Weak::upgrade);
        match sender.filter(|_| now_ms < self.sends_until_ms.load(Relaxed)) {
            Some(sender) => drop(self.send(&sender)),
            None => self.events.send(Event::Send),
        }
    }

    /// A node without peers never has frames due.
    fn instant_of(&self, ms: u64) -> Instant {
        self.epoch + Duration::from_millis(ms.min(CLOCK_MS_MAX))
    }

    fn help(&self) {
        match self.try_step() {
            Some(effects) => effects.carry_out(),
            None => self.events.send(Event::Wake),
        }
    }

    fn try_step(&self) -> Option<Effects> {
        let mut guard = self.running.try_lock().ok()?;
        let now = Instant::now();
        let running = guard.as_mut()?;
        let driver_due = running.driver_due.filter(|&due| now < due + DRIVER_DELAY_MAX)?;
        let effects = self.step(running, &mut Vec::new(), now)?;
        let has_news = running.news.roster.is_some() || !running.news.reports.is_empty();
        // On a busy node, the driver looks at the timers soon enough.
        let has_earlier_timer = effects.next_step_due < driver_due && !self.is_busy.load(SeqCst);
        if has_news || has_earlier_timer {
            running.driver_due = None;
            drop(guard);
            self.events.send(Event::Wake);
        }
        Some(effects)
    }

    fn step(
        &self,
        running: &mut Running,
        inputs: &mut Vec<Input>,
        began: Instant,
    ) -> Option<Effects> {
        if running.has_failed {
            return None;
        }
        self.has_orders.store(false, SeqCst);
        self.has_unsent.store(false, SeqCst);
        inputs.extend(lock(&self.results).drain(..).map(Input::Done));
        match running.step(inputs, self.epoch, began) {
            Ok(effects) => Some(effects),
            Err(error) => {
                self.events.send(Event::Failed(error));
                running.has_failed = true;
                None
            }
        }
    }
}

impl Running {
    fn step(
        &mut self,
        inputs: &mut Vec<Input>,
        epoch: Instant,
        began: Instant,
    ) -> Result<Effects, HostError> {
        let outputs = self.core.step(inputs.drain(..))?;
        outputs.system.into_iter().for_each(&self.on_system);
        let frames = self.sender.queue(outputs.messages);
        let lanes = self.queues.submit(outputs.jobs);
        self.news.reports.extend(outputs.reports);
        self.news.roster = outputs.roster.or(self.news.roster.take());
        self.news.busy += began.elapsed();
        let next_step_due =
            epoch + Duration::from_millis(outputs.deadline_ms.min(frames.next_due_ms));
        Ok(Effects { lanes, frames, deliveries: outputs.deliveries, next_step_due })
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the process")
}

#[cfg(test)]
mod tests;
