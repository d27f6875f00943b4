//! Replaces a damaged snapshot.
//!
//! - A running member has its state in memory, so it writes a new one.
//! - A starting member needs a peer's. That must reach up to the member's log, so the member first
//!   asks who has such a snapshot. A peer whose latest is too old takes a new one.

use quorate_raft::{LogIndex, NodeId, SnapshotMeta};
use quorate_replica::repair::{Mender, Mending, OnDamage};

use super::{Latest, MachineError, Snapshots, Staged};
use crate::machine::Machine;
use crate::replicated::Replicated;

impl<M: Machine> Mender<Replicated<M>> for Snapshots<M> {
    fn watch(&self, on_damage: OnDamage) {
        let _ = self.0.on_damage.set(on_damage);
    }

    fn lacks_state(&self) -> bool {
        self.is_lost()
    }

    fn damage(&self) -> Option<MachineError> {
        match &*self.latest() {
            Latest::File { path, is_damaged: true, .. }
            | Latest::Lost { damaged: Some(path), .. } => {
                Some(MachineError::Damaged { file: path.clone() })
            }
            Latest::Lost { .. } => {
                Some(MachineError::Missing { directory: self.0.place.directory.clone() })
            }
            Latest::File { .. } | Latest::None => None,
        }
    }

    fn covers(&self, error: &MachineError) -> bool {
        if !error.is_damage() {
            return false;
        }
        let is_news = match &mut *self.latest() {
            Latest::File { is_damaged, .. } => !std::mem::replace(is_damaged, true),
            Latest::None => {
                self.want();
                false
            }
            Latest::Lost { .. } => false,
        };
        if let Some(on_damage) = self.0.on_damage.get().filter(|_| is_news) {
            // No command or read uses the file, so nothing waits for the repair.
            on_damage(&|| true);
        }
        true
    }

    fn work(&self, loan: Option<&[u8]>) -> Result<Mending, MachineError> {
        Ok(match &mut *self.latest() {
            Latest::Lost { needed, is_offered, .. } => {
                *is_offered |= loan.is_some();
                if *is_offered {
                    Mending::Lost
                } else {
                    Mending::Needs(needed.0.to_le_bytes().into())
                }
            }
            Latest::File { is_damaged: true, .. } => {
                self.want();
                // The state machine writes the file. With this answer, the repair looks again later.
                Mending::Failed
            }
            Latest::File { .. } | Latest::None => Mending::Done,
        })
    }

    fn take_state(&self) -> Result<Option<(SnapshotMeta, Staged<M>)>, MachineError> {
        Ok(None)
    }

    fn lend(&self, question: &[u8]) -> Option<Vec<u8>> {
        let needed = LogIndex(u64::from_le_bytes(question.try_into().ok()?));
        match &*self.latest() {
            Latest::File { meta, is_damaged: false, .. } if meta.last.index >= needed => {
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
