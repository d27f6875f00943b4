//! Opens a database that may be damaged, and lets a repair mend its store.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::Disk;
use quorate_raft::{NodeId, Recovered, SnapshotMeta};
use quorate_replica::repair::{Mender, Mending, OnDamage};
use quorate_store::{Identity, Mended, MendingStart, StoreError, StoredKv, Trust};

use super::alarms::{Alarm, AlarmKind};
use super::database::{Database, DatabaseConfig, with_log_extent};
use super::error::MachineError;
use super::hooks::Hooks;
use super::rows::snapshot_meta;
use super::snapshots::Staged;

/// The result of [`Database::open_mending`].
#[derive(Debug)]
#[non_exhaustive]
pub struct OpenedDatabase<H> {
    /// The database. It is an empty stand-in if its mender says that it lacks its state.
    pub database: Database<H>,
    /// The last entry in its state; `None` if it has none.
    pub state: Option<SnapshotMeta>,
    /// Errors of checkpoints, which only made the start slower.
    pub warnings: Vec<StoreError>,
    /// The damage because of which the store began anew. The log has all its entries.
    pub replayed_after: Option<StoreError>,
}

impl<H: Hooks> Database<H> {
    /// As [`open`](Self::open), for a host with a [repair](quorate_replica::repair). Damage does not
    /// fail the start: see [`StoredKv::open_mending`].
    ///
    /// # Errors
    /// The store belongs to another member or a later version, is both damaged and ahead of the log, or
    /// its disk fails.
    pub fn open_mending(
        disk: Arc<dyn Disk>,
        root: &Path,
        identity: Identity,
        recovered: &Recovered,
        mut start: MendingStart,
        config: DatabaseConfig,
    ) -> Result<OpenedDatabase<H>, MachineError> {
        let opened = with_log_extent(recovered, |log| {
            let disk = Arc::clone(&disk);
            StoredKv::open_mending(disk, root, identity, log, start, config.store, config.kv)
        })?;
        let replayed_after = opened.stored.replayed_after().cloned();
        let database = match Self::load(opened.stored, recovered) {
            // The items are damaged.
            Err(MachineError::Store(error)) if error.is_corrupt() && start.trust == Trust::Full => {
                start.trust = Trust::Damaged;
                return Self::open_mending(disk, root, identity, recovered, start, config);
            }
            loaded => loaded?,
        };
        let position = database.store().position();
        let state = (position.index > 0).then(|| snapshot_meta(&position)).transpose()?;
        Ok(OpenedDatabase { database, state, warnings: opened.warnings, replayed_after })
    }
}

/// Adapts the store's mender.
pub(super) struct StoreMender(pub(super) Arc<quorate_store::Mender>);

impl<H: Hooks> Mender<Database<H>> for StoreMender {
    fn watch(&self, on_damage: OnDamage) {
        self.0.watch(on_damage);
    }

    fn lacks_state(&self) -> bool {
        self.0.lacks_state()
    }

    fn damage(&self) -> Option<MachineError> {
        self.0.damage().map(MachineError::Store)
    }

    fn covers(&self, error: &MachineError) -> bool {
        match error {
            MachineError::Store(StoreError::Unloaded { .. }) => true,
            MachineError::Store(cause) => cause.is_corrupt(),
            // The store has no failure any more, because it was rebuilt since.
            MachineError::History(_) => true,
            _ => false,
        }
    }

    fn work(&self, loan: Option<&[u8]>) -> Result<Mending, MachineError> {
        Ok(match self.0.work(loan)? {
            Mended::Done => Mending::Done,
            Mended::More => Mending::More,
            Mended::Needs(question) => Mending::Needs(question.into()),
            Mended::Unfit => Mending::Unfit,
            _ => Mending::Lost,
        })
    }

    fn take_state(&self) -> Result<Option<(SnapshotMeta, Staged)>, MachineError> {
        let Some(state) = self.0.take_state() else { return Ok(None) };
        let meta = snapshot_meta(&state.position())?;
        let staged = Staged::new(state, meta.configuration.clone(), H::snapshot_left)?;
        Ok(Some((meta, staged)))
    }

    fn lend(&self, question: &[u8]) -> Option<Vec<u8>> {
        self.0.lend(question)
    }

    fn accepts(&self, peer: NodeId, state: &Staged) -> bool {
        let alarm = Alarm { kind: AlarmKind::Corrupt, member: peer.0 };
        !state.alarms().clears_itself(alarm)
    }
}
