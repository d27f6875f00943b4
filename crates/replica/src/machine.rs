//! The interface of a state machine behind a replica.

use std::error::Error;
use std::sync::Arc;

use quorate_raft::{Configuration, EntryId, RequestId, SnapshotMeta};

use crate::repair::Mender;

/// A deterministic state machine: the same commands in the same order always give the same state,
/// responses and digest on every member.
///
/// A machine that lives in memory only implements `apply`, `digest` and `install`, and sets `Error`
/// and `Staged` to `!`.
///
/// The host calls the machine when an effect says so; the replica never does. Slow work is returned
/// as a job for another thread, so applying a command waits for a disk only if its data is nowhere
/// else.
///
/// # Contract
///
/// One thread calls the machine, in the order of the effects. Another, the *store thread*, runs its
/// jobs in the order in which it returned them. Further threads send and receive snapshots.
///
/// ```text
///   Effect::Apply            apply(entry, request, command), for each entry with a command;
///                            configured(configuration), for each with a configuration
///   Effect::Flush(at)        take_flush(at) -> job -> (store thread) run -> flushed() -> Flushed
///                            no job: -> Flushed at once
///   Effect::InstallSnapshot  install(staged) -> Applied
///   nothing else to do       background() -> Idle | More | job -> run -> job_done()
///                            Flush: -> FlushWanted
///   Effect::SendSnapshot     snapshot_source() -> (sending thread) open() -> meta, chunk 0, 1 ...
///   a snapshot is offered    snapshot_source() -> (receiving thread) receive(meta) -> write 0, 1 ..
///                            -> finish() -> a staged state: durable, but not in use yet
/// ```
///
/// - A flush stores exactly what was applied before `take_flush`, atomically together with `at`.
/// - At most one flush and one `background` job run at a time. If `install` replaces the machine
///   meanwhile, neither the old nor the new one gets `flushed` or `job_done`. The old jobs may end
///   before or after that: they write to a state that the log no longer refers to.
/// - A staged state survives a crash. At a start the log decides which state is current.
/// - After any error except while receiving a snapshot, the member stops and writes nothing more. If
///   a job or `background` finds damaged data, the host may first finish its clients' requests. A
///   machine with a [`Mender`] reports no such error, except from `apply`.
pub trait StateMachine: Sized {
    /// The response to a command.
    type Response;
    /// Why the machine failed: its disk did, or this build does not know a command. Errors that
    /// concern a client, such as a missing key, belong in the response.
    type Error: Error + Send + Sync + 'static;
    /// A complete, durable state from a peer, which can replace this one. Dropping it removes it.
    type Staged: Send + 'static;

    /// Applies a command. Must answer malformed commands, not panic.
    ///
    /// The entry's term is that of the leader that appended it. A command that is valid in one term
    /// only must contain that term.
    ///
    /// # Errors
    /// Nothing was changed, and the member must stop.
    fn apply(
        &mut self,
        entry: EntryId,
        request: RequestId,
        command: &[u8],
    ) -> Result<Self::Response, Self::Error>;

    /// Reports a committed configuration, for machines that show the members to clients. The latest
    /// one is also part of `take_flush`'s `at` and of a snapshot's metadata.
    fn configured(&mut self, configuration: &Configuration) {
        let _ = configuration;
    }

    /// A checksum of the whole state; equal on members that have applied the same entries.
    fn digest(&self) -> u64;

    /// Returns a job that stores everything applied so far together with `at`: the last entry
    /// handed out, and the configuration there. `None` if the machine stores nothing.
    fn take_flush(&mut self, at: &SnapshotMeta) -> Option<BoxedJob<Self::Error>> {
        let _ = at;
        None
    }

    /// Whether a crash can leave the state at any applied entry since the last flush. The host then calls
    /// [`apply_only_durable_entries`](crate::Replica::apply_only_durable_entries), so that the log has
    /// all that the state has.
    fn writes_as_it_applies(&self) -> bool {
        false
    }

    /// The last flush is durable.
    fn flushed(&mut self) {}

    /// Whether the job of the last flush has ended without making it durable, because the files are
    /// being mended. The [`Applier`](crate::Applier) reports the flush once this is false again.
    fn is_flush_delayed(&self) -> bool {
        false
    }

    /// Mends damaged files from the copies of peers; `None` if the machine cannot. It stays valid
    /// after `install`.
    fn mender(&self) -> Option<Arc<dyn Mender<Self>>> {
        None
    }

    /// Does a slice of background work such as compaction, too short to delay commands noticeably.
    /// The host repeats the call until it returns `Idle`, and after every batch, job or long read.
    ///
    /// # Errors
    /// The member must stop.
    fn background(&mut self) -> Result<Background<Self::Error>, Self::Error> {
        Ok(Background::Idle)
    }

    /// The last job from `background` is done.
    fn job_done(&mut self) {}

    /// Access to snapshots for other threads; `None` if the machine has none. It stays valid after
    /// `install`.
    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource<Self>>> {
        None
    }

    /// Switches to the staged state. This must be fast: slow work belongs in
    /// [`SnapshotSink::finish`].
    ///
    /// # Errors
    /// The member must stop.
    fn install(&mut self, staged: Self::Staged) -> Result<(), Self::Error>;
}

/// Work for the store thread.
pub trait Job: Send {
    /// Why the job failed.
    type Error;

    /// Runs the job. Its data is durable when it returns.
    ///
    /// # Errors
    /// The member must stop, and write nothing more.
    fn run(self: Box<Self>) -> Result<(), Self::Error>;
}

/// A boxed [`Job`].
pub type BoxedJob<E> = Box<dyn Job<Error = E>>;

/// What remains to do in the background.
pub enum Background<E> {
    /// Nothing, until an entry is applied, a job is done, or a long read has ended.
    Idle,
    /// More work. Call `background` again.
    More,
    /// A job for the store thread. There may be more work beside it.
    Job(BoxedJob<E>),
    /// Nothing before the next flush, which the machine needs soon: the host reports `FlushWanted`,
    /// and calls `background` again after the flush.
    Flush,
}

/// Reads and receives snapshots, on threads beside the machine's own.
pub trait SnapshotSource<M: StateMachine>: Send + Sync {
    /// Opens the latest durable state. Later changes do not affect it.
    ///
    /// # Errors
    /// There is no durable state, or it cannot be read.
    fn open(&self) -> Result<Box<dyn SnapshotReader<M>>, M::Error>;

    /// Prepares to receive a peer's snapshot. Discards an unfinished earlier one.
    ///
    /// # Errors
    /// It cannot be received; the member continues.
    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink<M>>, M::Error>;
}

/// A snapshot to send.
pub trait SnapshotReader<M: StateMachine>: Send {
    /// Its metadata.
    fn meta(&self) -> &SnapshotMeta;

    /// Its approximate size.
    fn bytes_estimate(&self) -> u64;

    /// Returns a chunk, counted from 0; `None` after the last one. Chunks can be read in any order
    /// and repeatedly, with the same result.
    ///
    /// # Errors
    /// The snapshot cannot be sent.
    fn chunk(&mut self, number: u64) -> Result<Option<Vec<u8>>, M::Error>;
}

/// A snapshot being received. Dropping it removes the received data.
pub trait SnapshotSink<M: StateMachine>: Send {
    /// Stores a chunk. Chunks come in order, each once.
    ///
    /// # Errors
    /// The data is invalid or cannot be stored; the member continues.
    fn write(&mut self, number: u64, bytes: &[u8]) -> Result<(), M::Error>;

    /// Checks that all chunks are there, makes them durable, and prepares the state for
    /// [`StateMachine::install`].
    ///
    /// # Errors
    /// The snapshot is incomplete or cannot be stored; the member continues.
    fn finish(self: Box<Self>) -> Result<M::Staged, M::Error>;
}
