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

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::Thread;
use std::time::Duration;

use quorate_range_cluster::{Core, Deliveries, Done, HostError, Input, Lane, Report, SystemNews};
use quorate_range_placement::{NodeNumber, Roster};
use tokio::time::Instant;

use crate::bell::Bell;
use crate::driver::{Event, Events};
use crate::lanes::Queues;
use crate::link::Wire;

/// The longest time for which orders wait for a worker that is busy, or hangs.
const ORDER_DELAY_MAX: Duration = Duration::from_millis(4);
/// The orders in one tick of the driver from which workers help. With fewer, the timer for
/// [`ORDER_DELAY_MAX`] would wake the driver about as often as the orders do.
const BUSY_ORDERS_MIN: u64 = 50;
/// How often a worker runs newly ready tasks before its step.
const GATHERING_ROUNDS_MAX: usize = 3;
/// Helpers stop when the driver is this late. Only the driver reads frames, and the core must take
/// its stall for a pause of this node, not for the silence of all peers.
const DRIVER_DELAY_MAX: Duration = Duration::from_millis(20);

pub(crate) struct Stepper {
    /// The start of the core's clock.
    pub(crate) epoch: Instant,
    pub(crate) events: Events,
    /// `None` unless the node runs.
    running: Mutex<Option<Running>>,
    /// One queue keeps the results of each lane in order, whichever thread takes the step.
    results: Mutex<Vec<Done>>,
    has_orders: AtomicBool,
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
    wires: BTreeMap<NodeNumber, Arc<Wire>>,
    /// For each link.
    unsent_bytes_max: usize,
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
    wires: Vec<Arc<Wire>>,
    deliveries: Deliveries,
    next_step_due: Instant,
}

impl Effects {
    fn carry_out(mut self) {
        self.lanes.iter().flatten().for_each(Thread::unpark);
        self.wires.iter().for_each(|wire| wire.send());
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
            has_orders: AtomicBool::default(),
            orders_in_tick: AtomicU64::default(),
            is_busy: AtomicBool::default(),
            bell: Bell::new(),
        }
    }

    pub(crate) fn start(
        &self,
        core: Core,
        queues: Queues,
        unsent_bytes_max: usize,
        on_system: OnSystem,
    ) {
        let (wires, driver_due, news) = Default::default();
        *lock(&self.running) = Some(Running {
            core,
            on_system,
            queues,
            wires,
            unsent_bytes_max,
            driver_due,
            has_failed: false,
            news,
        });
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

    pub(crate) fn set_wires(&self, wires: BTreeMap<NodeNumber, Arc<Wire>>) {
        if let Some(running) = &mut *lock(&self.running) {
            running.wires = wires;
        }
    }

    /// Decides whether workers help. The driver must step next, to take the orders that relied on it.
    pub(crate) fn begin_tick(&self) {
        self.is_busy.store(self.orders_in_tick.swap(0, Relaxed) >= BUSY_ORDERS_MIN, SeqCst);
    }

    /// A task has given an order. It may hold locks that a step needs, so the step comes later.
    pub(crate) fn ordered(&self) {
        self.orders_in_tick.fetch_add(1, Relaxed);
        let had_orders = self.has_orders.swap(true, SeqCst);
        if self.is_busy.load(SeqCst) {
            // A yield rings the bell when this worker has run its other ready tasks, so their orders
            // share a step and a frame. On a thread that is no worker, it rings at once.
            let _ = pin!(tokio::task::yield_now()).poll(&mut self.bell.context());
        } else if !had_orders {
            self.events.send(Event::Wake);
        }
    }

    /// The task in which workers help. Never returns.
    pub(crate) async fn step_for_orders(self: Arc<Self>) {
        loop {
            poll_fn(|context| self.bell.poll(context)).await;
            self.gather_orders().await;
            if self.has_orders.load(SeqCst) {
                self.help();
            }
        }
    }

    /// The worker has just looked at its sockets. The orders of those clients can share the frames.
    async fn gather_orders(&self) {
        let mut seen = None;
        for _ in 0..GATHERING_ROUNDS_MAX {
            let orders = self.orders_in_tick.load(Relaxed);
            if seen.replace(orders) == Some(orders) || !self.has_orders.load(SeqCst) {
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
        effects.carry_out();
        Some((news, due))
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
        let mut wires = Vec::new();
        for (node, frame) in outputs.frames {
            if let Some(wire) = self.wires.get(&node) {
                wire.queue(frame, self.unsent_bytes_max);
                wires.push(Arc::clone(wire));
            }
        }
        let lanes = self.queues.submit(outputs.jobs);
        self.news.reports.extend(outputs.reports);
        self.news.roster = outputs.roster.or(self.news.roster.take());
        self.news.busy += began.elapsed();
        let next_step_due = epoch + Duration::from_millis(outputs.deadline_ms);
        Ok(Effects { lanes, wires, deliveries: outputs.deliveries, next_step_due })
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the process")
}

#[cfg(test)]
mod tests;
