//! What differs between a state in memory and a state on disk.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use quorate_raft::{EntryId, SnapshotMeta};
use quorate_replica::BoxedJob;

use super::blocks::Blocks;
use super::start::Named;
use super::{Disposable, MachineError, Place, Snapshots, Staged};
use crate::encoding::HiddenSomes;
use crate::ledger::{Applied, Work};
use crate::machine::Machine;
use crate::replicated::State;

pub(crate) type SharedKind<M> = Arc<dyn Kind<M>>;

/// Where a state lives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Memory,
    Disk,
}

/// Why a member saves its state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A start continues from there, so the log can shrink.
    Restart,
    /// A peer needs it as a file too.
    Peer,
}

/// A file that a peer has sent completely. It still has the name of a partial one.
pub(crate) struct Received {
    pub(super) blocks: Blocks,
    pub(super) file: Disposable,
    pub(super) meta: SnapshotMeta,
}

/// Whether a start may continue from a state that ends with this entry.
pub(crate) type Fits<'a> = &'a dyn Fn(EntryId) -> bool;

pub(crate) trait Kind<M: Machine>: Send + Sync {
    fn storage(&self) -> Storage;

    fn is_on_disk(&self) -> bool {
        self.storage() == Storage::Disk
    }

    /// The state before the first command. A state on disk creates this directory.
    fn initial(&self, place: &Place, directory: PathBuf) -> Result<State<M>, MachineError>;

    /// Loads a durable state for a start. `None` if it does not fit.
    fn load(
        &self,
        snapshots: &Snapshots<M>,
        named: &Named,
        fits: Fits<'_>,
        is_stopping: &AtomicBool,
    ) -> Result<Option<State<M>>, MachineError>;

    fn apply(
        &self,
        state: &mut State<M>,
        work: Work<'_>,
    ) -> Result<Applied<M::Response>, MachineError>;

    /// Returns the job that makes the present state durable.
    fn save(
        &self,
        state: &mut State<M>,
        snapshots: &Snapshots<M>,
        purpose: Purpose,
    ) -> Result<BoxedJob<MachineError>, MachineError>;

    /// Restores a snapshot as a trial, and counts what another snapshot of that state hides.
    fn hidden_after_restore(
        &self,
        snapshots: &Snapshots<M>,
        blocks: &Blocks,
    ) -> Result<HiddenSomes, MachineError>;

    /// Builds a durable state from a peer's file.
    fn stage(
        &self,
        snapshots: &Snapshots<M>,
        received: Received,
    ) -> Result<Staged<M>, MachineError>;
}
