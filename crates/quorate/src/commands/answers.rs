//! The outcome of a batch, which all its callers share.

use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use quorate_raft::DropReason;
use quorate_raft_runtime::{BatchCallers, ProposeError};
use quorate_replica::SessionError;
use serde::de::DeserializeOwned;

use crate::encoding;
use crate::error::Error;
use crate::replicated::Applied;
use crate::timers::block_on;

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
    /// Each caller takes its own result.
    Applied(Vec<Option<Applied<R>>>),
    /// The same for an entry with one command.
    AppliedAlone(Option<Applied<R>>),
    Failed(ProposeError),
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
    fn answer(&self, result: Result<Applied<R>, ProposeError>) {
        let ended = match result {
            Ok(Applied::Batch(all)) => Outcome::Applied(all.into_iter().map(Some).collect()),
            Ok(only) => Outcome::AppliedAlone(Some(only)),
            Err(error) => Outcome::Failed(error),
        };
        let mut outcome = self.lock();
        let Outcome::Awaited(wakers) = &mut *outcome else { return };
        let wakers = mem::take(wakers);
        *outcome = ended;
        drop(outcome);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }

    fn is_detached(&self) -> bool {
        self.is_detached.load(Ordering::Relaxed)
    }
}

/// The outcome of a command that [`Member::submit`](crate::Member::submit) has queued. Await it, or
/// call [`wait`](Self::wait). Its errors are those of [`propose`](crate::Member::propose).
///
/// The command goes on if this is dropped.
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
        let applied = match &mut *self.answers.lock() {
            Outcome::Awaited(wakers) => {
                if wakers.len() <= self.place {
                    wakers.resize(self.place + 1, None);
                }
                wakers[self.place] = Some(context.waker().clone());
                return Poll::Pending;
            }
            Outcome::Applied(all) => all[self.place].take(),
            Outcome::AppliedAlone(only) => only.take(),
            Outcome::Failed(error) => return Poll::Ready(Err(self.answers.explain(*error))),
        };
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
        Applied::Begun(_) | Applied::Unchanged(_) | Applied::Batch(_) => {
            unreachable!("this is the result of one command")
        }
    }
}
