//! Opens the log and the store of a member together. Damage in either does not fail the start if
//! peers could mend it: the member then runs with what is intact, and repairs the rest.

use std::sync::Arc;
use std::time::Instant;

use quorate_api::machine::{DatabaseConfig, KvMachine};
use quorate_disk::RealDisk;
use quorate_node::identity::Incarnation;
use quorate_raft::SnapshotMeta;
use quorate_raft::repair::Remains;
use quorate_replica::StateMachine as _;
use quorate_store::{MendingStart, StoreError, Trust};
use quorate_wal::{LogStart, StartedLog, Wal, WalConfig, WalError};

use super::data_directory::{
    LOG_DIRECTORY, STORE_DIRECTORY, first_configuration, log_opened_store, secure_names,
};
use super::{DataDirectory, DataDirectoryError};
use crate::config::ServerConfig;

/// The data of a member that starts.
pub(super) struct Opened {
    pub(super) data: DataDirectory,
    pub(super) machine: KvMachine,
    pub(super) remains: Option<Remains>,
    /// What was wrong with the log, unless a power failure explains it.
    pub(super) log_damage: Option<String>,
    /// What was wrong with the store, if the log replaces it.
    pub(super) replayed_after: Option<StoreError>,
}

/// The store of a member that starts.
struct Store {
    machine: KvMachine,
    state: Option<SnapshotMeta>,
    warnings: Vec<StoreError>,
    replayed_after: Option<StoreError>,
}

/// Opens the data of a member that has a log.
pub(super) fn open(config: &ServerConfig, trust: Trust) -> Result<Opened, DataDirectoryError> {
    let directory = config.directories().log_parent.join(LOG_DIRECTORY);
    secure_names(config.directories())?;
    let no_log = || WalError::NoLog { directory: directory.clone() };
    let owner = Wal::owner(&RealDisk, &directory)?.ok_or_else(no_log)?;
    let disk = Arc::new(RealDisk);
    let start =
        LogStart::read(disk, &directory, owner.cluster, owner.member, WalConfig::default())?;
    if start.is_damaged() && !config.auto_repair {
        return Err(start.into_problem().expect("a damaged log has a problem").into());
    }
    let began = Instant::now();
    let Store { machine, state, warnings, replayed_after } = open_store(config, &start, trust)?;
    let lists = [start.recovered().configuration(), machine.configuration()];
    if lists.iter().all(|list| list.members.len() == 1) {
        // No peer can help.
        if start.is_damaged() && start.lacks_committed(state.as_ref()) {
            return Err(start.into_problem().expect("a damaged log has a problem").into());
        }
        if let Some(damage) =
            machine.mender().filter(|it| it.lacks_state()).and_then(|it| it.damage())
        {
            return Err(damage.into());
        }
    }
    let log_damage = start.problem().filter(|_| start.is_damaged()).map(describe);
    let founders = founders(config, &start);
    let StartedLog { log, mut recovered, remains, .. } =
        start.finish(state.as_ref().or(founders.as_ref()))?;
    recovered.applied = state.map_or(recovered.snapshot.last.index, |state| state.last.index);
    log_opened_store(&machine, &recovered, &warnings, began);
    let data =
        DataDirectory { incarnation: Incarnation(log.identity().incarnation), log, recovered };
    Ok(Opened { data, machine, remains, log_damage, replayed_after })
}

/// The first snapshot of a log that has lost it, if the flags are those that founded its cluster.
/// Without it and without a store, the member would know no peers, and could not be elected.
fn founders(config: &ServerConfig, log: &LogStart) -> Option<SnapshotMeta> {
    let quorate_wal::Identity { cluster, member, .. } = log.identity();
    let is_founder = (cluster, member) == (config.cluster.0, config.member.0);
    let is_lost = log.is_damaged() && log.recovered().snapshot == SnapshotMeta::default();
    (is_founder && is_lost)
        .then(|| SnapshotMeta { configuration: first_configuration(config), ..Default::default() })
}

fn open_store(
    config: &ServerConfig,
    log: &LogStart,
    trust: Trust,
) -> Result<Store, DataDirectoryError> {
    let (budget, mut limits) = (config.memory_budget, DatabaseConfig::default());
    limits.kv.cached_bytes_max = budget.value_bytes();
    limits.kv.ring_bytes_max = budget.ring_bytes();
    limits.store.cache_bytes = budget.page_bytes();
    let (disk, root) = (Arc::new(RealDisk), config.data_directory.join(STORE_DIRECTORY));
    let quorate_wal::Identity { cluster, member, .. } = log.identity();
    let identity = quorate_store::Identity { cluster, member };
    if !config.auto_repair {
        let (machine, applied, warnings) =
            KvMachine::open(disk, &root, identity, log.recovered(), limits)?;
        let last = quorate_raft::EntryId::new(machine.store().position().term, applied.0);
        let configuration = machine.configuration().clone();
        let state = (applied.0 > 0).then_some(SnapshotMeta { last, configuration });
        return Ok(Store { machine, state, warnings, replayed_after: None });
    }
    let mut start = MendingStart::default();
    (start.lost_through, start.trust) = (log.lost_through().0, trust);
    let opened = KvMachine::open_mending(disk, &root, identity, log.recovered(), start, limits)?;
    let (machine, state) = (opened.database, opened.state);
    Ok(Store { machine, state, warnings: opened.warnings, replayed_after: opened.replayed_after })
}

/// Describes damage that is being repaired. The error's own text is for a start that fails.
pub(super) fn describe(error: &WalError) -> String {
    match error {
        WalError::Corrupt { file, offset, why } => {
            format!("{} is damaged at byte {offset}: {why}", file.display())
        }
        other => other.to_string(),
    }
}
