//! Reads the data of a stopped member as a start would, but repairs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_disk::RealDisk;
use quorate_raft::{LogIndex, NodeId};
use quorate_raft_runtime::upkeep::DryDisk;
use quorate_store_group::description::Description;
use quorate_store_service::doctor::LogRange;
use quorate_wal::{Identity, LogStart, StartedLog, Wal, WalConfig};

use super::{LOG_DIRECTORY, Preview, RecoveryError, STORE_DIRECTORY, stored_state};
use crate::config::Directories;

/// What the data of a member says, with its whole log applied.
#[derive(Clone, Debug)]
pub struct Inspection {
    pub member: NodeId,
    /// All members, with the names that they published last.
    pub members: BTreeMap<NodeId, Description>,

    /// The URLs for clients that it published last.
    pub client_urls: Vec<String>,
    pub keys: usize,
    /// The size of the data of Consul's API.
    pub registry_bytes: u64,
    pub revision: i64,
    /// Bytes that count towards the quota.
    pub used_bytes: u64,
}

impl Inspection {
    /// Reads the files of a stopped member, and changes nothing.
    ///
    /// # Errors
    /// They are missing, in use, or cannot be read.
    pub fn of(directories: Directories<'_>) -> Result<Self, RecoveryError> {
        let Directories { data, log_parent } = directories;
        let directory = log_parent.join(LOG_DIRECTORY);
        let owner = owner(directories)?;
        let (disk, config) = (Arc::new(DryDisk::with_locks()), WalConfig::default());
        // This refuses damage, and drops a torn write.
        drop(Wal::open(disk.clone(), &directory, owner.cluster, owner.member, config)?);
        let start = LogStart::read(disk, &directory, owner.cluster, owner.member, config)?;
        let state = stored_state(&data.join(STORE_DIRECTORY), &start);
        let StartedLog { log, recovered, .. } = start.finish(state.as_ref())?;
        let Preview { keys, revision, mut names, client_urls, used_bytes, registry_bytes } =
            Preview::of(&data.join(STORE_DIRECTORY), &log, &recovered)?;
        let members = recovered.configuration().members.iter().map(|(id, member)| {
            let described = Description::of(member);
            (*id, Description { name: names.remove(id).unwrap_or(described.name), ..described })
        });
        let (member, members) = (NodeId(owner.member), members.collect());
        Ok(Self { member, members, client_urls, keys, registry_bytes, revision, used_bytes })
    }
}

/// What the log of a member holds, also if it is damaged.
#[derive(Clone, Debug)]
pub struct LogInspection {
    /// The entries before the first lost one.
    pub intact: LogRange,
    /// The last entry that the member may have acknowledged; 0 if it has lost none.
    pub lost_through: LogIndex,
}

impl LogInspection {
    /// Reads the files of a stopped member, and changes nothing.
    ///
    /// # Errors
    /// They are missing, in use, or cannot be read.
    pub fn of(directories: Directories<'_>) -> Result<Self, RecoveryError> {
        let directory = directories.log_parent.join(LOG_DIRECTORY);
        let owner = owner(directories)?;
        let (disk, config) = (Arc::new(DryDisk::with_locks()), WalConfig::default());
        let start = LogStart::read(disk, &directory, owner.cluster, owner.member, config)?;
        let log = start.recovered();
        let intact = LogRange { first: log.snapshot.last.index.next(), last: log.last_id() };
        Ok(Self { intact, lost_through: start.lost_through() })
    }
}

fn owner(Directories { log_parent, .. }: Directories<'_>) -> Result<Identity, RecoveryError> {
    let owner = Wal::owner(&RealDisk, &log_parent.join(LOG_DIRECTORY))?;
    owner.ok_or_else(|| RecoveryError::NoLog { directory: log_parent.display().to_string() })
}
