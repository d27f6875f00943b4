//! Replaces a damaged snapshot.
//!
//! - A running member has its state in memory, so it writes a new one.
//! - A starting member needs a peer's. That must reach up to the member's log, so the member first
//!   asks who has such a snapshot. A peer whose latest is too old takes a new one.

use quorate_raft::{LogIndex, NodeId, SnapshotMeta};
use quorate_replica::repair::{Mender, Mending, OnDamage};

use super::{Latest, MachineError, Snapshots, Staged};
use crate::machine::StateMachine;
use crate::replicated::Replicated;

impl<M: StateMachine> Mender<Replicated<M>> for Snapshots<M> {
    /// No command or read uses the file.
    fn watch(&self, _: OnDamage) {}

    fn lacks_state(&self) -> bool {
        self.is_lost()
    }

    fn damage(&self) -> Option<MachineError> {
        self.is_lost().then(|| MachineError::Missing { directory: self.0.place.directory.clone() })
    }

    fn covers(&self, error: &MachineError) -> bool {
        if error.is_damage() && !self.is_lost() {
            tracing::warn!(%error, "cannot send the snapshot; writing a new one");
            self.want();
        }
        error.is_damage()
    }

    fn work(&self, loan: Option<&[u8]>) -> Result<Mending, MachineError> {
        let mut latest = self.latest();
        let Latest::Lost { needed, is_offered } = &mut *latest else { return Ok(Mending::Done) };
        *is_offered |= loan.is_some();
        Ok(if *is_offered { Mending::Lost } else { Mending::Needs(needed.0.to_le_bytes().into()) })
    }

    fn take_state(&self) -> Result<Option<(SnapshotMeta, Staged<M>)>, MachineError> {
        Ok(None)
    }

    fn lend(&self, question: &[u8]) -> Option<Vec<u8>> {
        let needed = LogIndex(u64::from_le_bytes(question.try_into().ok()?));
        match &*self.latest() {
            Latest::File { meta, .. } if meta.last.index >= needed => {
                return Some(question.to_vec());
            }
            Latest::File { .. } | Latest::None => self.want(),
            Latest::Lost { .. } => {}
        }
        None
    }

    fn accepts(&self, _: NodeId, _: &Staged<M>) -> bool {
        true
    }
}
