//! The outcome of a batch, which all its callers share.
//!
//! An executor wakes a task cheaply only from one of its own threads. So the member wakes only the first
//! caller of a large batch, and that caller wakes the others when it takes its response.

use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use quorate_raft::DropReason;
use quorate_raft_runtime::{BatchCallers, ProposeError, Woken};
use quorate_replica::SessionError;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;

use crate::encoding;
use crate::error::Error;
use crate::ledger::Applied;
use crate::timers::block_on;

/// With fewer waiting callers, the member wakes them all itself.
const RELAYED_CALLERS_MIN: usize = 32;

pub(super) struct Answers<R> {
    outcome: Mutex<Outcome<R>>,
    /// Whether the program has asked the member to stop.
    is_stopping: Arc<AtomicBool>,
    /// Whether a command was submitted, and so must go on without its caller.
    is_detached: AtomicBool,
}

/// The lists follow the order of the batch's commands.
enum Outcome<R> {
    Awaited(Vec<Option<Waker>>),
    /// Each caller takes its own result, and wakes the callers that still sleep.
    Applied {
        results: Vec<Option<Applied<R>>>,
        sleeping: Vec<Option<Waker>>,
    },
    /// The same for an entry with one command.
    AppliedAlone(Option<Applied<R>>),
    Failed(ProposeError),
}

impl<R> Outcome<R> {
    fn take_wakers(&mut self) -> Vec<Option<Waker>> {
        match self {
            Self::Awaited(wakers) | Self::Applied { sleeping: wakers, .. } => mem::take(wakers),
            Self::AppliedAlone(_) | Self::Failed(_) => Vec::new(),
        }
    }
}

/// Call it without the lock, because an executor may poll a task at once.
fn wake(wakers: Vec<Option<Waker>>) {
    wakers.into_iter().flatten().for_each(Waker::wake);
}

impl<R> Answers<R> {
    pub(super) fn new(is_stopping: Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self {
            outcome: Mutex::new(Outcome::Awaited(Vec::new())),
            is_stopping,
            is_detached: AtomicBool::new(false),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Outcome<R>> {
        self.outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn explain(&self, error: ProposeError) -> Error {
        match error {
            ProposeError::Unknown | ProposeError::TimedOut | ProposeError::Stopped => {
                Error::OutcomeUnknown
            }
            _ if self.is_stopping.load(Ordering::Relaxed) => Error::Stopped,
            ProposeError::Dropped(DropReason::Overload) => Error::Overloaded,
            ProposeError::Dropped(_) | ProposeError::Superseded => Error::Unavailable,
        }
    }
}

impl<R: Send> BatchCallers<Applied<R>> for Answers<R> {
    fn answer(&self, result: Result<Applied<R>, ProposeError>) -> Woken {
        let ended = match result {
            Ok(Applied::Batch(all)) => Outcome::Applied {
                results: all.into_iter().map(Some).collect(),
                sleeping: Vec::new(),
            },
            Ok(only) => Outcome::AppliedAlone(Some(only)),
            Err(error) => Outcome::Failed(error),
        };
        let (mut outcome, mut woken) = (self.lock(), Woken::All);
        let mut wakers = outcome.take_wakers();
        if matches!(*outcome, Outcome::Awaited(_)) {
            *outcome = ended;
            if let Outcome::Applied { sleeping, .. } = &mut *outcome
                && wakers.iter().flatten().nth(RELAYED_CALLERS_MIN - 1).is_some()
            {
                let first = wakers.iter_mut().find_map(Option::take);
                (*sleeping, woken) = (mem::replace(&mut wakers, vec![first]), Woken::First);
            }
        }
        drop(outcome);
        wake(wakers);
        woken
    }

    fn is_detached(&self) -> bool {
        self.is_detached.load(Ordering::Relaxed)
    }
}

/// The outcome of a command that [`Member::submit`](crate::Member::submit) has queued. Await it, or
/// call [`wait`](Self::wait). Its errors are those of [`propose`](crate::Member::propose).
///
/// The command goes on if this is dropped, but it may then fail unseen.
#[must_use = "only this tells whether the command was applied"]
pub struct Pending<R> {
    answers: Arc<Answers<R>>,
    /// The command's place in its batch.
    place: usize,
}

impl<R> Pending<R> {
    pub(super) fn new(answers: &Arc<Answers<R>>, place: usize) -> Self {
        Self { answers: Arc::clone(answers), place }
    }

    pub(crate) fn detach(self) -> Self {
        self.answers.is_detached.store(true, Ordering::Relaxed);
        self
    }
}

impl<R: DeserializeOwned> Pending<R> {
    /// Blocks the thread until the command has ended.
    ///
    /// # Errors
    /// As [`propose`](crate::Member::propose).
    pub fn wait(self) -> Result<R, Error> {
        block_on(self)
    }
}

impl<R: DeserializeOwned> Future for Pending<R> {
    type Output = Result<R, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut outcome = self.answers.lock();
        let applied = match &mut *outcome {
            Outcome::Awaited(wakers) => {
                if wakers.len() <= self.place {
                    wakers.resize(self.place + 1, None);
                }
                wakers[self.place] = Some(context.waker().clone());
                return Poll::Pending;
            }
            Outcome::Applied { results, .. } => results[self.place].take(),
            Outcome::AppliedAlone(only) => only.take(),
            Outcome::Failed(error) => return Poll::Ready(Err(self.answers.explain(*error))),
        };
        let sleeping = outcome.take_wakers();
        drop(outcome);
        if !sleeping.is_empty() {
            wake(sleeping);
            // Tokio keeps the last woken task for this thread, which the caller may now block. A further
            // task takes that place, so that other threads can run all callers.
            Handle::try_current().into_iter().for_each(|runtime| drop(runtime.spawn(async {})));
        }
        Poll::Ready(response(applied.expect("a future ends only once")))
    }
}

impl<R> std::fmt::Debug for Pending<R> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Pending").finish_non_exhaustive()
    }
}

fn response<R: DeserializeOwned>(applied: Applied<R>) -> Result<R, Error> {
    match applied {
        Applied::Response(response) => Ok(response),
        Applied::Repeated(kept) => encoding::decode(&kept).map_err(|_| Error::ResponseLost),
        Applied::Refused(SessionError::AnswerNotKept) => Err(Error::ResponseLost),
        Applied::Refused(SessionError::Expired) => Err(Error::TicketExpired),
        Applied::Refused(_) => Err(Error::TicketOutdated),
        Applied::Deposed => Err(Error::Deposed),
        Applied::Begun(_) | Applied::Unchanged(_) | Applied::Batch(_) => {
            unreachable!("this is the result of one command")
        }
    }
}
