//! The interface of a state machine that can mend its files while it runs.

use std::sync::Arc;

use quorate_raft::{NodeId, SnapshotMeta};

use crate::machine::StateMachine;

/// Called by the thread that finds damage. It must report `StateDamaged` to the repair. It may then
/// wait, for a limited time, until its argument returns true: the read can then continue.
pub type OnDamage = Box<dyn Fn(&dyn Fn() -> bool) + Send + Sync>;

/// Mends the files of a state machine from the copies of its peers. All calls may come from any
/// thread, and may wait for the disk unless they say otherwise.
pub trait Mender<M: StateMachine>: Send + Sync {
    /// Sets what to call for damage. Only the first call has an effect.
    fn watch(&self, on_damage: OnDamage);

    /// Whether the machine is an empty stand-in for a state that could not be loaded. Does not wait.
    fn lacks_state(&self) -> bool;

    /// The damage that is being mended, for the operator. Does not wait.
    fn damage(&self) -> Option<M::Error>;

    /// Whether this error of a read is due to damage that will be mended. Then only that read fails.
    /// Does not wait.
    fn covers(&self, error: &M::Error) -> bool;

    /// Takes a peer's answer, if there is one, and does a slice of work. Afterwards the host must
    /// [disturb](crate::Applier::disturb) the machine.
    ///
    /// # Errors
    /// The disk failed or is full. The host reports [`Mending::Failed`], and the member continues.
    fn work(&self, loan: Option<&[u8]>) -> Result<Mending, M::Error>;

    /// After [`Mending::Done`] for a stand-in: the rebuilt state, for [`Host::adopt`](crate::Host::adopt).
    ///
    /// # Errors
    /// The state cannot be used. The member must stop.
    fn take_state(&self) -> Result<Option<(SnapshotMeta, M::Staged)>, M::Error>;

    /// Answers the question of a peer's mender, with about [`ANSWER_BYTES`](super::ANSWER_BYTES) at
    /// most. `None` if the question is malformed, or there is nothing to lend.
    fn lend(&self, question: &[u8]) -> Option<Vec<u8>>;

    /// Whether the whole state that this peer has sent may replace the machine's.
    fn accepts(&self, peer: NodeId, state: &M::Staged) -> bool;
}

/// The result of a slice of a mender's work.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mending {
    /// There is nothing to mend, or nothing any more.
    Done,
    /// There is more work.
    More,
    /// It needs an answer to this question. The question changes when it has made progress.
    Needs(Arc<[u8]>),
    /// The peer no longer has what the mender needs. Its whole state would help.
    Unfit,
    /// Only a whole state helps.
    Lost,
    /// The work failed. It is tried again later.
    Failed,
}
