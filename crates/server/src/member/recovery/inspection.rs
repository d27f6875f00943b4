//! Reads the data of a stopped member as a start would, but repairs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_disk::RealDisk;
use quorate_node::description::Description;
use quorate_raft::NodeId;
use quorate_wal::{Wal, WalConfig};

use super::dry_disk::DryDisk;
use super::{LOG_DIRECTORY, Preview, RecoveryError, STORE_DIRECTORY};
use crate::config::Directories;

/// What the data of a member says, with its whole log applied.
#[derive(Clone, Debug)]
pub(crate) struct Inspection {
    pub(crate) member: NodeId,
    /// All members, with the names that they published last.
    pub(crate) members: BTreeMap<NodeId, Description>,
    /// The client URLs that this member published last.
    pub(crate) client_urls: Vec<String>,
    pub(crate) keys: usize,
    pub(crate) revision: i64,
    /// Bytes that count towards the quota.
    pub(crate) used_bytes: u64,
}

impl Inspection {
    pub(crate) fn of(directories: Directories<'_>) -> Result<Self, RecoveryError> {
        let Directories { data, log_parent } = directories;
        let directory = log_parent.join(LOG_DIRECTORY);
        let Some(owner) = Wal::owner(&RealDisk, &directory)? else {
            return Err(RecoveryError::NoLog { directory: log_parent.display().to_string() });
        };
        let (disk, config) = (Arc::new(DryDisk::with_locks()), WalConfig::default());
        let (log, recovered) = Wal::open(disk, &directory, owner.cluster, owner.member, config)?;
        let Preview { keys, revision, mut names, client_urls, used_bytes } =
            Preview::of(&data.join(STORE_DIRECTORY), &log, &recovered)?;
        let members = recovered.configuration().members.iter().map(|(id, member)| {
            let described = Description::of(member);
            (*id, Description { name: names.remove(id).unwrap_or(described.name), ..described })
        });
        let (member, members) = (NodeId(owner.member), members.collect());
        Ok(Self { member, members, client_urls, keys, revision, used_bytes })
    }
}
