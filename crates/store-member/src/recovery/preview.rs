//! Determines what a member would serve after a recovery. Opens the store and applies the log as at
//! a start, but changes nothing on the disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quorate_raft::{EntryId, NodeId, Recovered, SnapshotMeta};
use quorate_raft_runtime::upkeep::{DryDisk, OpenError, replay};
use quorate_store_machine::MachineError;
use quorate_store_service::machine::{DatabaseConfig, KvMachine};
use quorate_wal::{self as wal, LogStart, Wal};

use super::RecoveryError;
use crate::opening::mending_start;

/// The state of a member after a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Preview {
    pub(super) keys: usize,
    /// The size of the data of Consul's API.
    pub(super) registry_bytes: u64,
    pub(super) revision: i64,
    /// The published names of the members.
    pub(super) names: BTreeMap<NodeId, String>,
    /// The published client URLs of this member.
    pub(super) client_urls: Vec<String>,
    /// Bytes that count towards the quota.
    pub(super) used_bytes: u64,
    pub(super) follows_etcd: bool,
}

/// The last entry of the state that a start would use with this log. `None` without a readable state.
pub(super) fn state_of_start(store: &Path, log: &LogStart) -> Option<SnapshotMeta> {
    read_state(store, log.identity(), log.recovered(), log.lost_through())
}

/// The same for a recovery, which also accepts a state from before the log's first entry.
pub(crate) fn stored_state(store: &Path, log: &LogStart) -> Option<SnapshotMeta> {
    let base = log.recovered().snapshot.last;
    state_of_start(store, log).or_else(|| {
        let earlier = read_state(store, log.identity(), &Recovered::default(), base);
        earlier.filter(|state| state.last.index < base.index)
    })
}

fn read_state(
    store: &Path,
    wal::Identity { cluster, member, .. }: wal::Identity,
    log: &Recovered,
    lost_through: EntryId,
) -> Option<SnapshotMeta> {
    let identity = quorate_store::Identity { cluster, member };
    let (disk, config) = (Arc::new(DryDisk::default()), DatabaseConfig::default());
    let start = mending_start(lost_through);
    KvMachine::open_mending(disk, store, identity, log, start, config).ok()?.state
}

impl Preview {
    /// Applies the whole log: a recovery commits every entry.
    pub(super) fn of(
        store: &Path,
        log: &Wal,
        recovered: &Recovered,
    ) -> Result<Self, RecoveryError> {
        let wal::Identity { cluster, member, .. } = log.identity();
        let identity = quorate_store::Identity { cluster, member };
        let (disk, config) = (Arc::new(DryDisk::default()), DatabaseConfig::default());
        let log_is_whole = recovered.snapshot.last.index.0 == 0;
        let refused = |error| match error {
            MachineError::Command(_) => RecoveryError::Unusable { error },
            _ if log_is_whole => RecoveryError::StoreCanBeMadeAnew { store: store.into(), error },
            _ => RecoveryError::Unusable { error },
        };
        let opened = KvMachine::open(disk, store, identity, recovered, config);
        let (mut machine, applied, _) = opened.map_err(refused)?;
        replay(&mut machine, log, applied, recovered.last).map_err(|error| match error {
            OpenError::Log(error) => RecoveryError::Log(error),
            OpenError::State(error) => refused(error),
        })?;
        let ids = recovered.configuration().members.keys();
        let names = ids.filter_map(|&id| Some((id, machine.member(id)?.name.clone())));
        let (keys, revision) = (machine.kv().key_count(), machine.kv().revision().0);
        let client_urls = machine.member(NodeId(member)).map(|own| own.client_urls.clone());
        let (client_urls, used_bytes) = (client_urls.unwrap_or_default(), machine.used_bytes());
        let registry_bytes = machine.registry().stored_bytes();
        let (names, follows_etcd) = (names.collect(), machine.following().is_active());
        Ok(Self { keys, registry_bytes, revision, names, client_urls, used_bytes, follows_etcd })
    }
}
