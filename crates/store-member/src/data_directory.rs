//! Opens the data directory of a member. An existing log must belong to this member. A new log is
//! created only if the directory has neither log nor store.
//!
//! ```text
//!   <data-dir>/log/     the log, with the member's identity in every segment
//!   <data-dir>/store/   the state machine's state, up to some entry of the log
//!   <data-dir>/joined   the member list that a member received when it joined a running cluster
//! ```
//!
//! With `--wal-dir`, the log is in `<wal-dir>/log/` instead.
//!
//! The store is derived from the log. If it is missing, it is rebuilt, provided that the log still
//! has every entry.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_net::description::Description;
use quorate_net::identity::Incarnation;
use quorate_raft::{Configuration, Member, NodeId, Recovered};
pub(super) use quorate_raft_runtime::upkeep::LOG_DIRECTORY;
use quorate_raft_runtime::upkeep::{DataPaths, OpenedLog, finish_recovery};
use quorate_store::StoreError;
use quorate_store_machine::MachineError;
use quorate_store_service::machine::KvMachine;
use quorate_wal::{self as wal, Wal, WalConfig, WalError};
use thiserror::Error;

use super::reachability::any_leads_to_same;
use crate::config::{Directories, ServerConfig, Url};

pub(super) const STORE_DIRECTORY: &str = "store";
/// Directories that etcd creates in its data directory.
const ETCD_DIRECTORIES: [&str; 2] = ["member/wal", "member/snap"];

/// An open data directory, locked against other processes.
pub struct DataDirectory {
    pub log: Wal,
    /// The state that was recovered from the log.
    pub recovered: Recovered,
}

/// Why a data directory cannot be used. It was not changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DataDirectoryError {
    /// It belongs to etcd.
    #[error(
        "{0} is an etcd data directory. To take over its data, run `quorate import {0}` with a new \
         --data-dir; otherwise choose another --data-dir",
        directory.display()
    )]
    Etcd { directory: PathBuf },
    /// The result of `etcdutl snapshot restore` cannot be converted. The next start tries again.
    #[error("cannot convert the result of etcdutl in {}: {error}", directory.display())]
    Restored {
        /// Where it is kept.
        directory: PathBuf,
        error: Box<crate::RestoreError>,
    },
    /// `etcdutl snapshot restore` was interrupted.
    #[error("the restore into {} did not finish: delete the folder member, and restore again", directory.display())]
    UnfinishedRestore {
        /// What it has left.
        directory: PathBuf,
    },
    /// It belongs to another member.
    #[error(
        "{} contains the data of member {member:x} ({description}), not of the member at \
         {advertised}: set --data-dir to the right directory",
        directory.display()
    )]
    Other {
        directory: PathBuf,
        /// The member that it belongs to.
        member: u64,
        /// Name and URLs of that member.
        description: String,
        advertised: String,
    },
    /// The log is missing, and a new one would not match the store.
    #[error(
        "data directory: {} contains a store but no log; set --wal-dir if the log is elsewhere, \
         or restore the log from the same copy as the store. Keep the store: it may hold the last \
         copy of a write. If the other members serve, move it away and start with \
         --initial-cluster-state existing",
        directory.display()
    )]
    LogMissing { directory: PathBuf },
    /// `--wal-dir` was set after the member had created its log.
    #[error(
        "the log of this member is in {}, not in --wal-dir: move it to {}, or remove --wal-dir",
        found.display(), expected.display()
    )]
    LogElsewhere {
        /// The directory of the log.
        found: PathBuf,
        expected: PathBuf,
    },
    /// The log cannot be opened.
    #[error("data directory: {0}")]
    Log(#[from] WalError),
    /// The store cannot be opened.
    #[error("data directory: {0}")]
    Store(#[from] MachineError),
    /// The directory cannot be accessed.
    #[error("data directory: {0}")]
    Disk(#[from] DiskError),
}

impl DataDirectoryError {
    pub(crate) fn is_no_space(&self) -> bool {
        match self {
            Self::Disk(error) | Self::Log(WalError::Disk(error)) => {
                matches!(error, DiskError::NoSpace { .. })
            }
            Self::Store(MachineError::Store(error)) => error.is_no_space(),
            _ => false,
        }
    }

    /// Whether the disk failed, as opposed to a directory that is refused.
    pub fn is_fault(&self) -> bool {
        match self {
            Self::Disk(error) | Self::Log(WalError::Disk(error)) => is_disk_fault(error),
            Self::Store(MachineError::Store(StoreError::Disk(error))) => is_disk_fault(error),
            _ => false,
        }
    }
}

/// The configuration of a new cluster.
pub(super) fn first_configuration(config: &ServerConfig) -> Configuration {
    let members = config.members.iter().map(|(&id, member)| {
        let (name, peer_urls) = (member.name.clone(), config.peer_urls(id));
        let description = Description { name, peer_urls, becomes_voter: false };
        (id, Member { incarnation: 0, context: description.encode() })
    });
    Configuration {
        voters: config.members.keys().copied().collect(),
        members: members.collect(),
        ..Configuration::default()
    }
}

/// A member that was added later has no name before its first start.
fn name_and_urls(member: &Description) -> String {
    let urls = Url::list(&member.peer_urls);
    if member.name.is_empty() { urls } else { format!("{}={urls}", member.name) }
}

impl Directories<'_> {
    /// Where the log and the store are.
    pub(crate) fn paths(self) -> DataPaths {
        DataPaths {
            log_parent: self.log_parent.to_owned(),
            state_parent: self.data.to_owned(),
            state_name: STORE_DIRECTORY,
        }
    }
}

/// Logs the start of a member whose store has the entries up to `recovered.applied`.
pub(super) fn log_opened_store(
    machine: &KvMachine,
    recovered: &Recovered,
    warnings: &[StoreError],
    began: Instant,
) {
    // Begins the log. Not earlier, because a member that cannot start prints only the error.
    tracing::info!(
        version = quorate_version::VERSION,
        commit = quorate_version::commit(),
        "starting quorate"
    );
    if let Some(warning) = quorate_version::UNOPTIMISED_WARNING {
        tracing::warn!("{warning}");
    }
    for warning in warnings {
        tracing::warn!(
            %warning,
            "ignored an unusable index checkpoint: the start took longer, but no data was lost"
        );
    }
    tracing::info!(
        index = recovered.applied.0,
        entries_to_replay = recovered.last.0 - recovered.applied.0,
        revision = machine.kv().revision().0,
        keys = machine.kv().key_count(),
        records = machine.store().record_count(),
        checkpoint_revision = machine.checkpoint_revision().map(|revision| revision.0),
        duration_ms = began.elapsed().as_millis() as u64,
        "opened the store"
    );
}

fn is_disk_fault(error: &DiskError) -> bool {
    use std::io::ErrorKind::{IsADirectory, NotADirectory, PermissionDenied, ReadOnlyFilesystem};
    match error {
        DiskError::NoSpace { .. } => true,
        DiskError::Io { source, .. } => !matches!(
            source.kind(),
            PermissionDenied | ReadOnlyFilesystem | NotADirectory | IsADirectory
        ),
        _ => false,
    }
}

impl DataDirectory {
    /// Whether the member already has a log.
    ///
    /// # Errors
    /// The directory cannot be accessed, or contains other data.
    pub fn has_log(directories: Directories<'_>) -> Result<bool, DataDirectoryError> {
        let Directories { data: directory, log_parent } = directories;
        for name in ETCD_DIRECTORIES {
            if RealDisk.exists(&directory.join(name))? {
                return Err(DataDirectoryError::Etcd { directory: directory.to_owned() });
            }
        }
        finish_recovery(log_parent)?;
        let log = log_parent.join(LOG_DIRECTORY);
        let has_log = Wal::exists(&RealDisk, &log)?;
        let beside_store = directory.join(LOG_DIRECTORY);
        if !has_log && beside_store != log && Wal::exists(&RealDisk, &beside_store)? {
            return Err(DataDirectoryError::LogElsewhere { found: beside_store, expected: log });
        }
        if !has_log && RealDisk.exists(&directory.join(STORE_DIRECTORY))? {
            return Err(DataDirectoryError::LogMissing { directory: directory.to_owned() });
        }
        Ok(has_log)
    }

    /// Opens the log of this cluster and member, or creates it with this configuration and
    /// incarnation.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn open_or_create(
        directory: &Path,
        (cluster, member): (u64, u64),
        (configuration, Incarnation(incarnation)): (Configuration, Incarnation),
    ) -> Result<Self, DataDirectoryError> {
        let directories = Directories::new(directory, None);
        let (paths, config) = (directories.paths(), WalConfig::default());
        if !Self::has_log(directories)? {
            let owner = wal::Identity { cluster, member, incarnation };
            paths.create_log(owner, configuration, config)?;
        }
        paths.secure_names()?;
        let (log, recovered) =
            Wal::open(Arc::new(RealDisk), &paths.log(), cluster, member, config)?;
        for repair in log.repairs() {
            tracing::warn!("{repair}");
        }
        Ok(Self { log, recovered })
    }
}

/// Rejects a directory whose URLs and name differ from the flags if another member has them.
/// Otherwise the member may have moved. `published` has the names of members that were added
/// later.
///
/// # Errors
/// The directory belongs to another member.
pub(super) fn check_owner(
    data: &OpenedLog,
    config: &ServerConfig,
    published: impl Fn(NodeId) -> Option<String>,
) -> Result<(), DataDirectoryError> {
    let wal::Identity { member, .. } = data.log.identity();
    let own_urls = config.peer_urls(config.member);
    let known = data.recovered.configuration().members.iter().map(|(&id, member)| {
        let described = Description::of(member);
        let name = published(id).unwrap_or_else(|| described.name.clone());
        (id, Description { name, ..described })
    });
    let known: BTreeMap<NodeId, Description> = known.collect();
    let Some(owner) = known.get(&NodeId(member)) else { return Ok(()) };
    let matches_flags = |known: &Description| {
        known.name == config.name || any_leads_to_same(&own_urls, &known.peer_urls)
    };
    if matches_flags(owner) || !known.values().any(matches_flags) {
        return Ok(());
    }
    Err(DataDirectoryError::Other {
        directory: config.data_directory.clone(),
        member,
        description: name_and_urls(owner),
        advertised: Url::list(&own_urls),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_without_a_name_is_described_by_its_urls() {
        let peer_urls = vec![Url::new("127.0.0.1", 2380)];
        let unnamed = Description { peer_urls, ..Description::default() };
        assert_eq!(name_and_urls(&unnamed), "http://127.0.0.1:2380");
        let named = Description { name: "m1".to_owned(), ..unnamed };
        assert_eq!(name_and_urls(&named), "m1=http://127.0.0.1:2380");
    }
}
