//! Opens the store of a member together with its log.

use std::sync::Arc;
use std::time::Instant;

use quorate_disk::RealDisk;
use quorate_raft::{EntryId, SnapshotMeta};
use quorate_raft_runtime::upkeep::{FoundState, OpenError, OpenedLog, finish_log, read_log};
use quorate_replica::StateMachine as _;
use quorate_store::{LostEnd, MendingStart, StoreError, Trust};
use quorate_store_service::machine::{DatabaseConfig, KvMachine};
use quorate_wal::{LogStart, WalConfig};

use super::DataDirectoryError;
use super::data_directory::{STORE_DIRECTORY, first_configuration, log_opened_store};
use crate::config::ServerConfig;

/// The data of a member that starts.
pub(super) struct Opened {
    pub(super) data: OpenedLog,
    pub(super) machine: KvMachine,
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
    let start = read_log(&config.directories().paths(), WalConfig::default())?;
    if start.is_damaged() && !config.auto_repair {
        return Err(start.into_problem().expect("a damaged log has a problem").into());
    }
    let began = Instant::now();
    let Store { machine, state, warnings, replayed_after } = open_store(config, &start, trust)?;
    let found = FoundState {
        meta: state.as_ref(),
        lost_by: machine
            .mender()
            .filter(|mender| mender.lacks_state())
            .and_then(|mender| mender.damage()),
        replayed_after: replayed_after.as_ref().map(ToString::to_string),
    };
    let founders = |owner: quorate_wal::Identity| {
        let is_founder = (owner.cluster, owner.member) == (config.cluster.0, config.member.0);
        is_founder.then(|| first_configuration(config))
    };
    let data = finish_log(start, found, founders).map_err(|error| match error {
        OpenError::Log(error) => DataDirectoryError::Log(error),
        OpenError::State(error) => DataDirectoryError::Store(error),
    })?;
    log_opened_store(&machine, &data.recovered, &warnings, began);
    Ok(Opened { data, machine })
}

/// For a log that has lost entries up to this one.
pub(crate) fn mending_start(EntryId { term, index }: EntryId) -> MendingStart {
    let mut start = MendingStart::default();
    start.lost_through = LostEnd { term: term.0, index: index.0 };
    start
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
        let last = EntryId::new(machine.store().position().term, applied.0);
        let configuration = machine.configuration().clone();
        let state = (applied.0 > 0).then_some(SnapshotMeta { last, configuration });
        return Ok(Store { machine, state, warnings, replayed_after: None });
    }
    let mut start = mending_start(log.lost_through());
    start.trust = trust;
    let opened = KvMachine::open_mending(disk, &root, identity, log.recovered(), start, limits)?;
    let (machine, state) = (opened.database, opened.state);
    Ok(Store { machine, state, warnings: opened.warnings, replayed_after: opened.replayed_after })
}
