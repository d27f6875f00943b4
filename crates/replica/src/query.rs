//! Long reads, such as ranges of millions of keys or values that are only on disk. The host runs
//! them in slices between commands, so that they do not delay writes.

use crate::machine::StateMachine;

/// A read that runs in slices. Its first step fixes the state that it reads.
pub trait Query<M: StateMachine>: Send + 'static {
    /// The result.
    type Answer: Send + 'static;

    /// Runs one slice. The host calls it between commands.
    ///
    /// # Errors
    /// The state machine failed, and the member must stop.
    fn step(&mut self, machine: &mut M) -> Result<Step<Self::Answer>, M::Error>;

    /// Starts over with the next step, because a snapshot replaced the state.
    fn restart(&mut self);

    /// Finishes the read after [`Step::Finish`], on a thread that may wait for the disk.
    ///
    /// # Errors
    /// The state machine failed, and the member must stop.
    fn finish(self) -> Result<Self::Answer, M::Error>;
}

/// A query whose slices do not change the state machine, so that several threads can run such
/// slices at once.
pub trait SharedQuery<M: StateMachine>: Query<M> {
    /// As [`Query::step`]. It must not wait for the disk.
    fn step_shared(&mut self, machine: &M) -> Step<Self::Answer>;

    /// After [`Step::Finish`]: whether [`Query::finish`] may wait for the disk.
    fn needs_disk(&self) -> bool {
        true
    }

    /// Whether background work of the state machine may be waiting for the end of such a query.
    fn is_awaited(machine: &M) -> bool;
}

/// The result of one slice.
#[derive(Debug)]
pub enum Step<A> {
    /// More slices follow.
    More,
    /// The read is done.
    Answer(A),
    /// Call [`Query::finish`]. The rest does not need the state machine, but perhaps the disk.
    Finish,
}
