//! Where a member keeps its log and its state.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk as _, DiskError, OpenOptions, RealDisk};
use quorate_raft::{Configuration, SnapshotMeta};
use quorate_wal::{Identity, Wal, WalConfig, WalError};

use crate::old_data::{OldData, clear_directory};

pub const LOG_DIRECTORY: &str = "log";

/// The directories of a member, which may be on two disks.
#[derive(Clone, Debug)]
pub struct DataPaths {
    /// Contains the directory of the log.
    pub log_parent: PathBuf,
    /// Contains the directory of the state.
    pub state_parent: PathBuf,
    pub state_name: &'static str,
}

impl DataPaths {
    pub fn log(&self) -> PathBuf {
        self.log_parent.join(LOG_DIRECTORY)
    }

    pub fn state(&self) -> PathBuf {
        self.state_parent.join(self.state_name)
    }

    /// The identity in the log. `None` if there is no log.
    pub fn owner(&self) -> Result<Option<Identity>, WalError> {
        Wal::owner(&RealDisk, &self.log())
    }

    /// Creates a log without entries, which begins with this configuration.
    pub fn create_log(
        &self,
        owner: Identity,
        configuration: Configuration,
        config: WalConfig,
    ) -> Result<(), WalError> {
        let first = SnapshotMeta { configuration, ..SnapshotMeta::default() };
        Wal::create(Arc::new(RealDisk), &self.log(), owner, &first, config).map(drop)
    }

    /// Frees the names of both directories.
    pub(super) fn clear(&self, old: OldData) -> Result<(), DiskError> {
        // The state goes first, because a state without a log is refused.
        clear_directory(&self.state_parent, self.state_name, old)?;
        clear_directory(&self.log_parent, LOG_DIRECTORY, old)
    }

    /// Makes both directories private, and their names durable. A process that was killed may have
    /// named them without a sync.
    pub fn secure_names(&self) -> Result<(), DiskError> {
        restrict_access(&[&self.log(), &self.state()]);
        for parent in [&self.log_parent, &self.state_parent] {
            if RealDisk.exists(parent)? {
                RealDisk.sync_directory(parent)?;
            }
        }
        Ok(())
    }
}

/// Durably replaces a small file. After a crash, it has the old content or the new.
pub fn replace_file(directory: &Path, name: &str, content: &[u8]) -> Result<(), DiskError> {
    let new = directory.join(format!("{name}.new"));
    if RealDisk.exists(&new)? {
        RealDisk.remove(&new)?;
    }
    let written = RealDisk.open(&new, OpenOptions::CreateNew)?;
    written.write_at(0, content)?;
    written.sync()?;
    RealDisk.rename(&new, &directory.join(name))?;
    RealDisk.sync_directory(directory)
}

/// Takes the access to these directories from all but their owner. Earlier releases let every user
/// read them.
fn restrict_access(directories: &[&Path]) {
    const OTHERS: u32 = 0o077;
    for directory in directories {
        let Ok(metadata) = std::fs::metadata(directory) else { continue };
        let mode = metadata.permissions().mode();
        if mode & OTHERS == 0 {
            continue;
        }
        let restricted =
            std::fs::set_permissions(directory, Permissions::from_mode(mode & !OTHERS));
        if let Err(error) = restricted {
            let directory = directory.display();
            tracing::warn!(%directory, %error, "other users can read the data of this member");
        }
    }
}
