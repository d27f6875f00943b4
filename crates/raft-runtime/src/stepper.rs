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
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Instant;

use quorate_replica::{Event, StateMachine};
use tokio::time::{Sleep, sleep_until};

use super::config::HostedMachine;
use super::consensus::{Consensus, Ended};
use super::error::StopReason;
use super::input::Input;
use super::shared::Shared;

const PANICKED: StopReason = StopReason::Panicked { thread: "consensus" };

/// Hides the bounds of [`Consensus`] from the threads that have results.
pub(super) trait TakesResults: Send + Sync {
    /// Returns the result if it must wait for the next step.
    fn try_step(&self, result: Event) -> Option<Event>;
}

pub(super) struct Stepper<M: HostedMachine> {
    shared: Arc<Shared<M>>,
    state: Mutex<State<M>>,
}

struct State<M: HostedMachine> {
    /// `None` after the last step.
    consensus: Option<Consensus<M>>,
    /// When the task wakes by itself.
    timer: Option<Instant>,
}

impl<M: HostedMachine> Stepper<M> {
    pub(super) fn new(shared: Arc<Shared<M>>, consensus: Consensus<M>) -> Self {
        Self { shared, state: Mutex::new(State { consensus: Some(consensus), timer: None }) }
    }

    /// The task of the consensus thread. It ends when the member must stop.
    pub(super) async fn run(self: Arc<Self>) {
        let results: Arc<dyn TakesResults> = self.clone();
        let _ = self.shared.stepper.set(Arc::downgrade(&results));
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
            self.shared.stop(PANICKED);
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
        if is_due || self.shared.inputs.poll_ready(context).is_ready() {
            Next::Step
        } else {
            Next::Wait
        }
    }

    /// Returns when the next step is due.
    fn step(&self, state: &mut State<M>, result: Option<Event>, now: Instant) -> Option<Instant> {
        match state.consensus.as_mut()?.step(result, now) {
            Ok(due) => due,
            Err(ended) => {
                if let Ended::Failed(reason) = ended {
                    self.shared.stop(reason);
                }
                state.consensus = None;
                None
            }
        }
    }
}

impl<M: HostedMachine> TakesResults for Stepper<M> {
    fn try_step(&self, result: Event) -> Option<Event> {
        let Ok(mut state) = self.state.try_lock() else { return Some(result) };
        // The step may start tasks of the transport.
        let _entered = self.shared.consensus_runtime.enter();
        if let Some(due) = self.step(&mut state, Some(result), Instant::now())
            && state.timer.is_none_or(|timer| due < timer)
        {
            state.timer = Some(due);
            drop(state);
            self.shared.inputs.push(Input::Wake);
        }
        None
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
