//! Keeps long statements away from the threads that serve the cluster and all short requests.
//!
//! A session is a task of the node's runtime, so a short statement needs no other thread. Long work
//! runs *aside*: its thread first passes its other tasks to a new worker, with tokio's
//! `block_in_place`. Work aside needs one of a few *slots*, and gives it up after each slice of time.
//! So however many statements are long, the workers compete with one such thread for each core.
//!
//! There are two ways aside:
//!
//! 1. Most long work yields every millisecond. After a few such turns, the session waits for a slot
//!    at each yield, which takes no thread.
//! 2. A costly expression or plan cannot yield. It moves aside at one of its
//!    [checkpoints](quorate_sql_types::work), and its thread waits there for each further slice.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use nix::time::ClockId;
use quorate_sql_types::work::Upcoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::block_in_place;

/// A read by key takes much less.
const LONG_TURN: Duration = Duration::from_micros(400);
/// The same for a turn that ends in a wait, such as a whole small write. On a busy machine, those
/// often exceed `LONG_TURN`, and a change of threads would cost about as much as their work.
const LONG_TURN_BEFORE_WAIT: Duration = Duration::from_micros(1500);
/// A long turn adds this to a session's strain, and a short one takes 1 away.
const STRAIN_PER_LONG_TURN: u8 = 2;
/// From this strain on, a session needs a slot. One turn that the system has delayed is not enough.
const STRAIN_OF_LONG_WORK: u8 = 6;
const STRAIN_MAX: u8 = 12;
/// A turn that lasts this long leaves its worker at the next checkpoint.
const WORKER_TIME_MAX: Duration = Duration::from_millis(3);
/// So does a turn that announces this many steps at once.
const WORKER_STEPS_MAX: usize = 60_000;
/// The time for which work keeps a slot. Work that does not yield gets twice as much, so that a late
/// yield does not cost a waiting thread.
const SLICE: Duration = Duration::from_millis(8);
/// The time that a new worker usually needs to start, and the longest wait for it.
const HANDOVER: Duration = Duration::from_micros(500);
const HANDOVER_MAX: Duration = Duration::from_millis(100);
/// How often a waiting thread looks for a cancel or a timeout.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(100);

/// The places for long work. Waiters get them in turn. Clones share them.
#[derive(Clone)]
pub(crate) struct Slots(Arc<Semaphore>);

type Slot = OwnedSemaphorePermit;
/// A place in the queue for a slot. It keeps the slot that it is granted, even if nothing polls it.
type Place = BoxFuture<'static, Slot>;

/// One poll of a session, as its checkpoints see it.
struct Turn {
    slots: Arc<Slots>,
    /// The start of the poll, or of its latest slice.
    began: Instant,
    is_aside: bool,
    slot: Option<Slot>,
    /// A checkpoint must use this place. With a second one, the session would wait behind itself.
    queued: Option<Place>,
}

thread_local! {
    static TURN: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

/// Notes that the work was woken, and passes that on to its task.
#[derive(Default)]
struct Alarm {
    has_rung: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.has_rung.store(true, SeqCst);
        self.task.wake();
    }
}

/// Polls the work of one client.
struct Driver<F> {
    work: F,
    /// Each turn clones this. With its own count of references, sessions share no cache line for that.
    slots: Arc<Slots>,
    alarm: Arc<Alarm>,
    waker: Waker,
    strain: u8,
    queued: Option<Place>,
}

impl Slots {
    pub(crate) fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    /// Runs the work of one client. It must be polled by a runtime with several threads.
    pub(crate) async fn take_turns<F: Future + Unpin>(&self, work: F) -> F::Output {
        let alarm = Arc::<Alarm>::default();
        let waker = Waker::from(Arc::clone(&alarm));
        let mut driver =
            Driver { work, slots: Arc::new(self.clone()), alarm, waker, strain: 0, queued: None };
        let mut pause = pin!(None);
        poll_fn(|context| {
            if let Some(pause) = pause.as_mut().as_pin_mut() {
                ready!(Future::poll(pause, context));
            }
            let strain_before = driver.strain;
            let polled = driver.poll(context);
            // After a plain yield, tokio would look at sockets and timers only after 61 more turns.
            pause.set((driver.strain > strain_before).then(tokio::task::yield_now));
            polled
        })
        .await
    }

    fn acquire(&self) -> impl Future<Output = Slot> + use<> {
        Arc::clone(&self.0).acquire_owned().map(|slot| slot.expect("nothing closes the semaphore"))
    }

    /// Blocks the thread. `None` if the work must end.
    fn wait(&self, queued: Option<Place>, is_interrupted: &dyn Fn() -> bool) -> Option<Slot> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut acquiring = queued.unwrap_or_else(|| self.acquire().boxed());
        while !is_interrupted() {
            if let Poll::Ready(slot) = acquiring.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Some(slot);
            }
            thread::park_timeout(INTERRUPT_INTERVAL);
        }
        None
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl<F: Future + Unpin> Driver<F> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<F::Output> {
        self.alarm.task.register(context.waker());
        let is_woken = self.alarm.has_rung.swap(false, SeqCst);
        let slot = match self.queued.as_mut().map(|queued| queued.poll_unpin(context)) {
            Some(Poll::Ready(slot)) => {
                self.queued = None;
                Some(slot)
            }
            Some(Poll::Pending) if !is_woken => return Poll::Pending,
            // The news may be a cancel or a timeout, which must not wait in the queue.
            Some(Poll::Pending) => None,
            None if self.is_long() => Arc::clone(&self.slots.0).try_acquire_owned().ok(),
            None => None,
        };
        let polled = match slot {
            Some(slot) => block_in_place(|| self.take_turn(Some(slot))),
            None => self.take_turn(None),
        };
        if self.is_long() && self.alarm.has_rung.swap(false, SeqCst) {
            // The work has yielded. That has also scheduled the task, which then joins the queue.
            self.queued.get_or_insert_with(|| self.slots.acquire().boxed());
        } else {
            // A slot that was granted to a sleeping session would stay unused.
            self.queued = None;
        }
        polled
    }

    fn is_long(&self) -> bool {
        self.strain >= STRAIN_OF_LONG_WORK
    }

    /// With a slot, the work passes its yields until the slice is over.
    fn take_turn(&mut self, slot: Option<Slot>) -> Poll<F::Output> {
        let (began, is_aside) = (Instant::now(), slot.is_some());
        let (was_queued, queued) = (self.queued.is_some(), self.queued.take());
        TURN.set(Some(Turn { slots: Arc::clone(&self.slots), began, is_aside, slot, queued }));
        let _end = EndOfTurn;
        // This clock costs a system call, so only a session with a recent long turn reads it.
        let used_before = (self.strain > 0).then(processor_time);
        let polled = loop {
            let polled = Pin::new(&mut self.work).poll(&mut Context::from_waker(&self.waker));
            let has_time = polled.is_pending() && is_aside && began.elapsed() < SLICE;
            if !has_time || !self.alarm.has_rung.swap(false, SeqCst) {
                break polled;
            }
            // The system would let a thread that has just woken wait for several milliseconds.
            thread::yield_now();
        };
        if was_queued {
            self.queued = TURN.with_borrow_mut(|turn| turn.as_mut()?.queued.take());
        }
        let has_yielded = self.alarm.has_rung.load(SeqCst);
        let was_long = match used_before {
            _ if has_yielded => began.elapsed() >= LONG_TURN,
            // On a full machine, the thread often loses its core to the client that it has answered.
            Some(before) => processor_time().saturating_sub(before) >= LONG_TURN_BEFORE_WAIT,
            None => began.elapsed() >= LONG_TURN_BEFORE_WAIT,
        };
        self.strain = if was_long {
            STRAIN_MAX.min(self.strain + STRAIN_PER_LONG_TURN)
        } else {
            self.strain.saturating_sub(1)
        };
        polled
    }
}

/// The time for which this thread has run.
fn processor_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}

/// Frees the slot, also after a panic.
struct EndOfTurn;

impl Drop for EndOfTurn {
    fn drop(&mut self) {
        TURN.set(None);
    }
}

/// Serves a checkpoint: moves a long turn aside, and waits for its next slice.
pub(crate) fn share_processor(next: Upcoming, is_interrupted: &dyn Fn() -> bool) {
    TURN.with_borrow_mut(|turn| {
        let Some(turn) = turn else { return };
        let (took, is_large) = (turn.began.elapsed(), next.steps >= WORKER_STEPS_MAX);
        if !turn.is_aside && (took >= WORKER_TIME_MAX || is_large) {
            turn.is_aside = true;
            block_in_place(await_worker);
        }
        if took >= 2 * SLICE || (is_large && turn.slot.is_none()) {
            turn.slot = None;
            turn.slot = block_in_place(|| turn.slots.wait(turn.queued.take(), is_interrupted));
            turn.began = Instant::now();
        }
    });
}

/// tokio gives the tasks back to a thread that returns before the new worker has taken them, and does
/// not tell. So wait a moment, and then make sure that some worker is free.
fn await_worker() {
    thread::sleep(HANDOVER);
    let (sender, has_run) = std::sync::mpsc::sync_channel(1);
    tokio::spawn(async move { sender.send(()) });
    let _ = has_run.recv_timeout(HANDOVER_MAX);
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use quorate_sql_types::work::yield_now;

    use super::*;

    const LONG_TASKS: usize = 6;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_woken_session_does_not_wait_behind_itself() {
        let (slots, alarm) = (Arc::new(Slots::new(1)), Arc::<Alarm>::default());
        let other_sessions_slot = slots.acquire().await;
        let work = Box::pin(async move {
            drop(other_sessions_slot);
            // The wait ends before its second attempt.
            let has_tried = AtomicBool::new(false);
            let large = Upcoming { steps: WORKER_STEPS_MAX, bytes: 0 };
            share_processor(large, &|| has_tried.swap(true, SeqCst));
            TURN.with_borrow(|turn| turn.as_ref().unwrap().slot.is_some())
        });
        let (waker, queued) = (Waker::from(Arc::clone(&alarm)), Some(slots.acquire().boxed()));
        waker.wake_by_ref();
        let mut driver = Driver { work, slots, alarm, waker, strain: STRAIN_MAX, queued };
        assert!(poll_fn(|context| driver.poll(context)).await, "it has got no slot");
    }

    #[test]
    fn a_turn_before_a_wait_is_long_only_if_it_computes() {
        let strain_after = |turn: fn()| {
            let work = poll_fn(|_| {
                turn();
                Poll::<()>::Pending
            });
            let (slots, alarm, waker) =
                (Arc::new(Slots::new(1)), Arc::default(), Waker::noop().clone());
            let mut driver = Driver { work, slots, alarm, waker, strain: 1, queued: None };
            assert!(driver.take_turn(None).is_pending());
            driver.strain
        };
        assert_eq!(strain_after(|| thread::sleep(LONG_TURN_BEFORE_WAIT)), 0);
        let compute = || {
            let end = processor_time() + LONG_TURN_BEFORE_WAIT;
            while processor_time() < end {}
        };
        assert_eq!(strain_after(compute), 1 + STRAIN_PER_LONG_TURN);
    }

    #[derive(Default)]
    struct Progress {
        must_end: AtomicBool,
        started: AtomicUsize,
    }

    /// One worker must serve a timer, although each long task would keep it for ever.
    fn ends_beside<F: Future<Output = ()> + Send + 'static>(long: fn(Arc<Progress>) -> F) {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_time().build().unwrap();
        let (slots, progress) = (Slots::new(1), Arc::<Progress>::default());
        let tasks = [(); LONG_TASKS].map(|()| {
            let (slots, work) = (slots.clone(), Box::pin(long(Arc::clone(&progress))));
            runtime.spawn(async move { slots.take_turns(work).await })
        });
        let short = runtime.spawn(async move {
            while progress.started.load(SeqCst) < LONG_TASKS {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            progress.must_end.store(true, SeqCst);
        });
        runtime.block_on(futures_util::future::try_join_all(tasks)).unwrap();
        runtime.block_on(short).unwrap();
        assert_eq!(slots.0.available_permits(), 1);
    }

    #[test]
    fn work_that_never_yields_leaves_its_worker_and_shares_its_slot() {
        ends_beside(|progress| async move {
            for checkpoint in 0_u64.. {
                // Each task gets this far only if the others give the slot up.
                progress.started.fetch_add(usize::from(checkpoint == 40), SeqCst);
                if progress.must_end.load(SeqCst) {
                    return;
                }
                thread::sleep(Duration::from_millis(1));
                share_processor(Upcoming::default(), &|| progress.must_end.load(SeqCst));
            }
        });
    }

    #[test]
    fn work_that_yields_continues_only_with_a_slot() {
        ends_beside(|progress| async move {
            for turn in 0_u64.. {
                progress.started.fetch_add(usize::from(turn == 20), SeqCst);
                if progress.must_end.load(SeqCst) {
                    return;
                }
                let has_slot = TURN.with_borrow(|turn| turn.as_ref().unwrap().slot.is_some());
                assert!(has_slot || turn < STRAIN_OF_LONG_WORK.into());
                thread::sleep(Duration::from_millis(1));
                yield_now().await;
            }
        });
    }
}
