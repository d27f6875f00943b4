//! Takes commands that their callers have gathered into entries. A batch crosses between the threads
//! once in each direction, and has one ID and one deadline.

use std::collections::VecDeque;
use std::sync::atomic::{self, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use quorate_net::threads::Pace;

use super::error::ProposeError;
use super::metrics::{PendingProposal, RuntimeMetrics};

/// A round of this many commands is cheap, and should overlap with the next instead of growing.
const CALLERS_MAX: usize = 2048;
/// After its deadline, a batch that was just proposed gets this long to learn its outcome.
const GRACE: Duration = Duration::from_millis(500);
/// The time that the first caller of a batch gets to wake the others. Its task may be gone, or blocked.
const RELAY_TIME: Duration = Duration::from_millis(2);

/// Where the callers of a member gather their commands. `R` is the response to an entry.
pub trait Gatherer<R>: Send + Sync {
    /// The member takes batches from now on. `wake` makes it look for them.
    fn open(&self, wake: Arc<dyn Fn() + Send + Sync>);

    /// Asks for one wake as soon as this many commands wait. Returns how many wait now.
    fn wake_at(&self, commands: usize) -> usize;

    /// Closes and returns all batches, in the order in which they must be committed.
    fn take(&self) -> Gathered<R>;

    /// The member takes no more batches.
    fn close(&self);
}

pub struct Gathered<R> {
    pub batches: Vec<Batch<R>>,
    /// About when the last command arrived.
    pub last_arrival: Instant,
}

/// The commands of one entry.
pub struct Batch<R> {
    pub data: Arc<[u8]>,
    pub commands: usize,
    /// It is not proposed from this time on, and its outcome is unknown a moment later.
    pub deadline: Instant,
    pub callers: Arc<dyn BatchCallers<R>>,
    /// Dropped when the member has finished with the entry, which can be after a timeout.
    pub room: Box<dyn BatchRoom>,
}

/// The share of a batch in the commands that a member admits.
pub trait BatchRoom: Send {
    /// Reports how long the state machine has needed for the batch.
    fn applied_in(&mut self, time: Duration);
}

/// The callers that wait for a batch.
pub trait BatchCallers<R>: Send + Sync {
    /// Only the first outcome counts. A later one wakes all callers that still sleep.
    fn answer(&self, outcome: Result<R, ProposeError>) -> Woken;

    /// Whether the batch must go on even if the callers have dropped their references.
    fn is_detached(&self) -> bool;
}

/// Which callers an answer has woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Woken {
    All,
    /// It should wake the others. Otherwise the member does, in a step after the apply thread's next report.
    First,
}

/// A batch within the member. If it is dropped unanswered, the member has stopped.
pub(super) struct BatchWaiter<R> {
    pub(super) commands: usize,
    /// `None` once they have their answer.
    callers: Option<Arc<dyn BatchCallers<R>>>,
    room: Option<Box<dyn BatchRoom>>,
    relayed: Relayed<R>,
    _pending: PendingProposal,
    failed: Counter,
}

impl<R> BatchWaiter<R> {
    pub(super) fn is_abandoned(&self) -> bool {
        let is_last = |callers: &&Arc<_>| Arc::strong_count(callers) == 1;
        // The fence makes a caller's last writes visible, as in the drop of an `Arc`.
        self.callers.as_ref().filter(is_last).is_some_and(|callers| {
            atomic::fence(Ordering::Acquire);
            !callers.is_detached()
        })
    }

    pub(super) fn applied(&mut self, response: R, time: Duration) {
        self.room.iter_mut().for_each(|room| room.applied_in(time));
        self.answer(Ok(response));
    }

    pub(super) fn answer(&mut self, outcome: Result<R, ProposeError>) {
        // First, because the callers return with their next commands at once.
        self.room = None;
        if let Some(callers) = self.callers.take() {
            if outcome.is_err() {
                self.failed.inc_by(self.commands as u64);
            }
            if callers.answer(outcome) == Woken::First {
                let (at, callers) = (Instant::now() + RELAY_TIME, Arc::downgrade(&callers));
                self.relayed
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push(Timeout { at, callers });
            }
        }
    }
}

impl<R> Drop for BatchWaiter<R> {
    fn drop(&mut self) {
        self.answer(Err(ProposeError::Stopped));
    }
}

/// A batch for the queue of the replica's host.
pub(super) struct Taken<R> {
    pub(super) data: Arc<[u8]>,
    pub(super) deadline: Instant,
    pub(super) waiter: BatchWaiter<R>,
}

struct Timeout<R> {
    at: Instant,
    callers: Weak<dyn BatchCallers<R>>,
}

impl<R> Timeout<R> {
    fn add_to(self, sorted: &mut VecDeque<Self>) {
        sorted.insert(sorted.partition_point(|other| other.at <= self.at), self);
    }
}

/// The timeouts of relayed wakes, on their way from the apply thread.
type Relayed<R> = Arc<Mutex<Vec<Timeout<R>>>>;

/// The consensus thread's side of a [`Gatherer`].
pub(super) struct Batches<R> {
    gatherer: Arc<dyn Gatherer<R>>,
    pace: Pace,
    /// Kept here, because a committed batch can wait for a state machine that stands still.
    timeouts: VecDeque<Timeout<R>>,
    relayed: Relayed<R>,
}

impl<R> Batches<R> {
    pub(super) fn open(gatherer: Arc<dyn Gatherer<R>>, wake: Arc<dyn Fn() + Send + Sync>) -> Self {
        gatherer.open(wake);
        let pace = Pace::up_to(CALLERS_MAX, Instant::now());
        Self { gatherer, pace, timeouts: VecDeque::new(), relayed: Arc::default() }
    }

    /// Comes before each wait. Returns when the wait must end, unless the gatherer ends it.
    pub(super) fn due(&self, in_progress: usize, now: Instant) -> Option<Instant> {
        let goal = self.pace.goal(in_progress, now);
        let is_reached = self.gatherer.wake_at(goal.requests) >= goal.requests;
        let round = if is_reached { Some(now) } else { goal.until };
        round.into_iter().chain(self.timeouts.front().map(|first| first.at)).min()
    }

    /// Passes the batches of the next round to `enqueue`, if it is due.
    pub(super) fn take_due(
        &mut self,
        in_progress: usize,
        now: Instant,
        metrics: &RuntimeMetrics,
        enqueue: impl FnMut(Taken<R>),
    ) {
        self.time_out(now);
        // This thread is awake, and looks again before it waits.
        let waiting = self.gatherer.wake_at(usize::MAX);
        if waiting < self.pace.goal(in_progress, now).requests {
            self.pace.observe(in_progress + waiting);
            return;
        }
        let Gathered { batches, last_arrival } = self.gatherer.take();
        let taken: usize = batches.iter().map(|batch| batch.commands).sum();
        self.pace.begin_round(in_progress + taken, last_arrival, now);
        let admit = |Batch { data, commands, deadline, callers, room }| {
            let timeout = Timeout { at: deadline + GRACE, callers: Arc::downgrade(&callers) };
            timeout.add_to(&mut self.timeouts);
            let waiter = BatchWaiter {
                commands,
                callers: Some(callers),
                room: Some(room),
                relayed: Arc::clone(&self.relayed),
                _pending: metrics.proposals_begin(commands),
                failed: metrics.failed.clone(),
            };
            Taken { data, deadline, waiter }
        };
        batches.into_iter().map(admit).for_each(enqueue);
    }

    pub(super) fn close(&self) {
        self.gatherer.close();
    }

    fn time_out(&mut self, now: Instant) {
        for timeout in self.relayed.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            timeout.add_to(&mut self.timeouts);
        }
        let is_over = |it: &mut Timeout<R>| it.at <= now || it.callers.strong_count() == 0;
        while let Some(timeout) = self.timeouts.pop_front_if(is_over) {
            if let Some(callers) = timeout.callers.upgrade() {
                callers.answer(Err(ProposeError::TimedOut));
            }
        }
    }
}

impl<R> Drop for Batches<R> {
    fn drop(&mut self) {
        // The state machine may never return from the entries that it has.
        for callers in self.timeouts.iter().filter_map(|timeout| timeout.callers.upgrade()) {
            callers.answer(Err(ProposeError::Stopped));
        }
    }
}
