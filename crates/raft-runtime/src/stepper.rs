//! Decides which thread takes the next step of consensus.
//!
//! A task on the consensus thread takes the steps for messages, requests and timers. The connections to
//! peers share that thread, so a message needs no second thread to enter.
//!
//! But a thread that has a result takes the step itself, unless another step is under way. A follower's
//! log thread so sends the acknowledgement right after its sync. Waking the consensus thread for that
//! would cost more than the step.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;

use quorate_replica::{Event, StateMachine};
use tokio::runtime;
use tokio::time::{Sleep, sleep_until};

use super::config::HostedMachine;
use super::consensus::{Consensus, Ended};
use super::error::StopReason;
use super::input::Input;
use super::shared::Shared;

pub(super) const PANICKED: StopReason = StopReason::Panicked { thread: "consensus" };

/// Hides the bounds of [`Consensus`] from the threads that have results.
pub(super) trait TakesResults: Send + Sync {
    /// Returns the result if it must wait for the next step.
    fn try_step(&self, result: Event) -> Option<Event>;
}

/// What takes steps: the consensus of a member, or that of all [hosted](crate::hosted) groups.
pub(super) trait Stepped: Send + 'static {
    /// What other threads reach without the lock.
    type Shared: Send + Sync;
    /// The result of another thread's work.
    type Result;

    /// Returns when the next step is due even without an input.
    fn step(
        &mut self,
        result: Option<Self::Result>,
        now: Instant,
    ) -> Result<Option<Instant>, Ended>;

    /// Ready if an input waits.
    fn poll_inputs(shared: &Self::Shared, context: &Context<'_>) -> Poll<()>;

    /// Causes a step on the task.
    fn wake(shared: &Self::Shared);

    fn runtime(shared: &Self::Shared) -> &runtime::Handle;

    fn stop(shared: &Self::Shared, reason: StopReason);
}

impl<M: HostedMachine> Stepped for Consensus<M> {
    type Shared = Shared<M>;
    type Result = Event;

    fn step(&mut self, result: Option<Event>, now: Instant) -> Result<Option<Instant>, Ended> {
        Self::step(self, result, now)
    }

    fn poll_inputs(shared: &Shared<M>, context: &Context<'_>) -> Poll<()> {
        shared.inputs.poll_ready(context)
    }

    fn wake(shared: &Shared<M>) {
        shared.inputs.push(Input::Wake);
    }

    fn runtime(shared: &Shared<M>) -> &runtime::Handle {
        &shared.consensus_runtime
    }

    fn stop(shared: &Shared<M>, reason: StopReason) {
        shared.stop(reason);
    }
}

pub(super) struct Stepper<C: Stepped> {
    shared: Arc<C::Shared>,
    state: Mutex<State<C>>,
}

struct State<C> {
    /// `None` after the last step.
    consensus: Option<C>,
    /// When the task wakes by itself.
    timer: Option<Instant>,
}

impl<C: Stepped> Stepper<C> {
    pub(super) fn new(shared: Arc<C::Shared>, consensus: C) -> Self {
        Self { shared, state: Mutex::new(State { consensus: Some(consensus), timer: None }) }
    }

    /// Ends the steps, also if the task is gone.
    pub(super) fn close(&self) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).consensus = None;
    }

    /// The task of the consensus thread. It ends when the member must stop.
    pub(super) async fn run(self: Arc<Self>) {
        let mut timer = pin!(sleep_until(Instant::now().into()));
        loop {
            match poll_fn(|context| Poll::Ready(self.step_on_task(timer.as_mut(), context))).await {
                // The connections get a turn first.
                Next::Step => tokio::task::yield_now().await,
                // Any wake ends the wait, because another thread may take the input that caused it.
                Next::Wait => {
                    let mut polls = [Poll::Pending, Poll::Ready(())].into_iter();
                    poll_fn(|_| polls.next().expect("it is ready at the second poll")).await;
                }
                Next::End => return,
            }
        }
    }

    /// Also registers the task for its wakes. It does that under the lock, so that it cannot miss the
    /// wake of another thread's step.
    fn step_on_task(&self, mut timer: Pin<&mut Sleep>, context: &mut Context<'_>) -> Next {
        let Ok(mut state) = self.state.lock() else {
            C::stop(&self.shared, PANICKED);
            return Next::End;
        };
        let now = Instant::now();
        state.timer = self.step(&mut state, None, now);
        if state.consensus.is_none() {
            return Next::End;
        }
        let mut is_over = |due: Instant| {
            if timer.deadline() != due.into() {
                timer.as_mut().reset(due.into());
            }
            timer.as_mut().poll(context).is_ready()
        };
        let is_due = state.timer.is_some_and(|due| due <= now || is_over(due));
        if is_due || C::poll_inputs(&self.shared, context).is_ready() {
            Next::Step
        } else {
            Next::Wait
        }
    }

    /// Returns when the next step is due.
    fn step(
        &self,
        state: &mut State<C>,
        result: Option<C::Result>,
        now: Instant,
    ) -> Option<Instant> {
        match state.consensus.as_mut()?.step(result, now) {
            Ok(due) => due,
            Err(ended) => {
                if let Ended::Failed(reason) = ended {
                    C::stop(&self.shared, reason);
                }
                state.consensus = None;
                None
            }
        }
    }

    /// Returns the result if it must wait for the next step.
    pub(super) fn try_step(&self, result: C::Result) -> Option<C::Result> {
        let Ok(mut state) = self.state.try_lock() else { return Some(result) };
        // The step may start tasks of the transport.
        let _entered = C::runtime(&self.shared).enter();
        if let Some(due) = self.step(&mut state, Some(result), Instant::now())
            && state.timer.is_none_or(|timer| due < timer)
        {
            state.timer = Some(due);
            drop(state);
            C::wake(&self.shared);
        }
        None
    }
}

impl<M: HostedMachine> TakesResults for Stepper<Consensus<M>> {
    fn try_step(&self, result: Event) -> Option<Event> {
        Self::try_step(self, result)
    }
}

impl<M: StateMachine> Shared<M> {
    /// Passes the result of this thread's work to the replica, after all its earlier inputs.
    pub(super) fn report(&self, result: Event) {
        let left = match self.stepper.get().and_then(|stepper| stepper.upgrade()) {
            Some(stepper) => stepper.try_step(result),
            None => Some(result),
        };
        left.into_iter().for_each(|result| self.inputs.push(Input::Event(result)));
    }
}

/// What the task does after a step.
enum Next {
    Step,
    Wait,
    End,
}
