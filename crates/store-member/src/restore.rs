//! Creates the data directory of a member of a new cluster from a backup, or from a stopped etcd.
//!
//! Every member restores the same file, with the same list of members. Their logs begin after one
//! entry, which stands for the whole backup. A member that is added later receives a snapshot.
//!
//! The log gets its name last. Without it, a start refuses the directory, so a restore that was
//! interrupted is never taken for a complete one.
//!
//! A member also converts what `etcdutl snapshot restore` has put into `member/`, and keeps the
//! original in `set-aside-SECONDS/`. It refuses a directory on which etcd has run, because the
//! members of that etcd may differ.
//!
//! The new cluster refuses the members of the old one, also with the same
//! `--initial-cluster-token`. A member that is removed before it has learned of any other member
//! may not stop by itself, because the refusal could come from an earlier restore.

mod write_behind;

use std::fs;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_etcd_file::log::Entry;
use quorate_net::identity::Incarnation;
use quorate_net::transport::RESTORED_VERSION;
use quorate_raft::{Configuration, EntryId, HardState, Persist, SnapshotMeta, Term, WriteId};
use quorate_store_machine::backup::{Checked, ImportError, Imported, NewDatabase, import};
use quorate_wal::{self as wal, Wal, WalConfig, WalError};
use thiserror::Error;

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY, first_configuration};
use crate::config::ServerConfig;
use write_behind::WriteBehind;

/// The log until it is complete.
const NEW_LOG_DIRECTORY: &str = "log.restoring";
/// A new file system has this directory at its mount point.
const LOST_AND_FOUND: &str = "lost+found";
/// The term and index of the entry that stands for the backup.
const START: (u64, u64) = (1, 1);

/// Why a backup cannot be restored. Nothing was left in the directory.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The directory has content.
    #[error(
        "{} is not empty: choose a new directory with --data-dir. To restore into the directory of an \
         existing member, stop the member and move the directory away first",
        directory.display()
    )]
    NotEmpty { directory: PathBuf },
    /// The directory cannot be accessed.
    #[error("{}: {error}", directory.display())]
    Directory { directory: PathBuf, error: io::Error },
    /// The backup cannot be imported.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The log cannot be written.
    #[error(transparent)]
    Log(#[from] WalError),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Creates the data directory of the member that `config` describes. `later` are the entries of
/// etcd's log that its database lacks. See [`NewDatabase`] for `raise_revision_by`, and
/// [`import`] for `progress`.
///
/// # Errors
/// The directory has content, the backup is damaged, or the disk failed.
pub fn restore<F: Read + Seek>(
    config: &ServerConfig,
    backup: Checked<'_, F>,
    later: Vec<Entry>,
    raise_revision_by: u64,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Imported, RestoreError> {
    let directories = config.directories();
    let both = [directories.data, directories.log_parent];
    both.iter().try_for_each(|directory| check_empty(directory))?;
    let missing = both.into_iter().flat_map(|it| it.ancestors().take_while(|it| !it.exists()));
    let missing = Vec::from_iter(missing);
    let restored = create(config, backup, later, raise_revision_by, progress);
    if restored.is_err() {
        // If this fails, a later restore names the directory.
        remove_unfinished(directories);
        for directory in missing {
            let _ = fs::remove_dir(directory);
        }
    }
    restored
}

/// Removes what [`create`] has left in directories that had no data before.
pub(super) fn remove_unfinished(directories: crate::config::Directories<'_>) {
    for name in [LOG_DIRECTORY, NEW_LOG_DIRECTORY, STORE_DIRECTORY] {
        let _ = fs::remove_dir_all(directories.data.join(name));
        let _ = fs::remove_dir_all(directories.log_parent.join(name));
    }
}

pub(super) fn check_empty(directory: &Path) -> Result<(), RestoreError> {
    let directory = directory.to_owned();
    let is_harmless = |entry: io::Result<fs::DirEntry>| {
        entry.is_ok_and(|entry| entry.file_name() == LOST_AND_FOUND)
    };
    match fs::read_dir(&directory).map(|mut content| content.all(is_harmless)) {
        Ok(true) => Ok(()),
        Ok(false) => Err(RestoreError::NotEmpty { directory }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(RestoreError::Directory { directory, error }),
    }
}

pub(super) fn create<F: Read + Seek>(
    config: &ServerConfig,
    backup: Checked<'_, F>,
    later: Vec<Entry>,
    raise_revision_by: u64,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Imported, RestoreError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let directories = config.directories();
    let (cluster, member) = (config.cluster.0, config.member.0);
    let start = SnapshotMeta {
        last: EntryId::new(START.0, START.1),
        configuration: Configuration { version: RESTORED_VERSION, ..first_configuration(config) },
    };
    let new = NewDatabase {
        disk: Arc::new(WriteBehind(RealDisk)),
        root: &directories.data.join(STORE_DIRECTORY),
        identity: quorate_store::Identity { cluster, member },
        start: &start,
        raise_revision_by,
    };
    let imported = import(backup, &new, later, progress)?;
    let start = SnapshotMeta { last: imported.last, ..start };
    let [log, new_log] =
        [LOG_DIRECTORY, NEW_LOG_DIRECTORY].map(|name| directories.log_parent.join(name));
    disk.create_directory(&new_log)?;
    let identity = wal::Identity { cluster, member, incarnation: Incarnation::fresh().0 };
    let mut written =
        Wal::create(Arc::clone(&disk), &new_log, identity, &start, WalConfig::default())?;
    let hard_state = Some(HardState { term: Term(START.0), vote: None });
    let write = WriteId(0);
    written.append(&[Persist { write, hard_state, snapshot: None, entries: Vec::new() }])?;
    drop(written);
    disk.rename(&new_log, &log)?;
    disk.sync_directory(directories.log_parent)?;
    Ok(imported)
}
