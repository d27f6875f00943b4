//! The reads of a member.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread;

use quorate_raft::ReadFailure;
use quorate_raft_runtime::ReadError;
use quorate_replica::Readiness;

use crate::error::Error;
use crate::machine::Machine;
use crate::member::{Failure, Member, Repeat};
use crate::position::Position;
use crate::replicated::Replicated;
use crate::supervisor::Run;

/// `None` while the member waits for the state of a peer.
type Guarded<T> = Option<thread::Result<T>>;

impl<M: Machine> Member<M> {
    /// Reads a state that has every command that was acknowledged before this call, on any member.
    /// Commands wait while `read` runs. If it panics, this call does, and the member continues.
    ///
    /// # Errors
    /// [`Error::Unavailable`], [`Error::Overloaded`] or [`Error::Stopped`].
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.read_with_position(|machine, _| read(machine)).await
    }

    /// As [`read`](Self::read), and also passes the position of that state. The [`applied`](Self::applied)
    /// commands after it are exactly the commands that the state lacks.
    ///
    /// # Errors
    /// As there.
    pub async fn read_with_position<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M, Position) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let read = guard(|it: &Replicated<M>| {
            read(&it.state.machine, Position::end_of(it.state.ledger.last))
        });
        self.answer(self.confirmed_run().await?.handle.read_local(read)).await
    }

    /// As [`read`](Self::read), but asks no other member, so the state may be old. After its start, a
    /// member first waits up to five seconds for a leader, and catches up with it.
    ///
    /// # Errors
    /// As there. [`Error::Unavailable`] only while the member starts, or replaces a damaged snapshot.
    pub async fn read_local<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let read = guard(|it: &Replicated<M>| read(&it.state.machine));
        self.answer(self.ready_run().await?.handle.read_local(read)).await
    }

    /// As [`read`](Self::read), but on the caller's thread, and beside other such reads. If the member is
    /// applying commands, its own thread runs `read` after them, even if this future is dropped.
    ///
    /// Commands wait while `read` runs. For a long read, return a cheap view of the state, such as an `Arc`
    /// or a read transaction, and use that beside later commands.
    ///
    /// # Errors
    /// As there.
    pub async fn read_shared<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error>
    where
        M: Sync,
    {
        let read = guard(|it: &Replicated<M>| read(&it.state.machine));
        self.answer(self.confirmed_run().await?.handle.read_shared(read)).await
    }

    /// As [`read_local`](Self::read_local), on the threads of [`read_shared`](Self::read_shared).
    ///
    /// # Errors
    /// As `read_local`.
    pub async fn read_local_shared<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error>
    where
        M: Sync,
    {
        let read = guard(|it: &Replicated<M>| read(&it.state.machine));
        self.answer(self.ready_run().await?.handle.read_shared(read)).await
    }

    /// Makes the state that this member has applied durable without its log, and waits for that: it writes
    /// a snapshot, or flushes a state on disk. A restart then applies only later commands. Members also
    /// do this [by themselves](crate::Config::snapshot_after_bytes).
    ///
    /// The wait has no time limit. The snapshot continues if this future is dropped.
    ///
    /// # Errors
    /// As [`read_local`](Self::read_local).
    pub async fn snapshot(&self) -> Result<(), Error> {
        let run = self.ready_run().await?;
        let last = self.answer(run.handle.read_local(guard(Replicated::request_snapshot))).await?;
        let mut saved = run.signals.saved.subscribe();
        tokio::select! {
            biased;
            _ = saved.wait_for(|saved| *saved >= last) => return Ok(()),
            _ = run.handle.stopped() => {}
        }
        Err(if self.is_stopping() { Error::Stopped } else { Error::Unavailable })
    }

    /// Its state has every command that was acknowledged before this call.
    pub(crate) async fn confirmed_run(&self) -> Result<Arc<Run<M>>, Error> {
        let confirm =
            |run: Arc<Run<M>>| async move { Ok(run.handle.confirm_read().await.map(|()| run)?) };
        self.retry(Repeat::Harmless, confirm).await
    }

    async fn ready_run(&self) -> Result<Arc<Run<M>>, Error> {
        let admit = |run: Arc<Run<M>>| async move {
            let is_waiting = *run.handle.readiness_changes().borrow() == Readiness::Waiting;
            if !is_waiting {
                return Ok(run);
            }
            run.handle.wake();
            Err(Failure::Transient(Error::Unavailable))
        };
        self.retry(Repeat::Harmless, admit).await
    }

    async fn answer<T>(
        &self,
        reading: impl Future<Output = Result<Guarded<T>, ReadError>>,
    ) -> Result<T, Error> {
        match self.shared.timers.timeout(self.shared.config.request_timeout, reading).await {
            Ok(Ok(Some(answer))) => Ok(answer.unwrap_or_else(|panic| resume_unwind(panic))),
            Ok(Err(ReadError::Failed(ReadFailure::Overload))) | Err(_) => Err(Error::Overloaded),
            Ok(_) => Err(Error::Unavailable),
        }
    }
}

/// Keeps a read from an empty stand-in, and its panic from the member's threads.
fn guard<M: Machine, T>(
    read: impl FnOnce(&Replicated<M>) -> T,
) -> impl FnOnce(&Replicated<M>) -> Guarded<T> {
    |it| (!it.snapshots.is_lost()).then(|| catch_unwind(AssertUnwindSafe(|| read(it))))
}
