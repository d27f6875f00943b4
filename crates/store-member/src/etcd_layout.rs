//! Honours what scripts for etcd do to a data directory: they delete `member/` to empty a member, and
//! put the result of `etcdutl snapshot restore` there to restore it.
//!
//! ```text
//!   <data-dir>/member/quorate     a note for people
//!   <data-dir>/member/restored/   the result of our own etcdutl, until the next start
//!   <data-dir>/has-member-folder  records that the note was written
//!   <data-dir>/converting/        the result of etcd's etcdutl, until it is converted
//!   <data-dir>/set-aside-SECONDS/ data that a script meant to delete, or that was converted
//! ```
//!
//! A directory without the record is from an earlier release, and keeps serving. Nothing here deletes
//! data. Each step can be repeated after a crash, because what calls for it goes last.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_etcd_file as etcd;
use quorate_net::identity::ClusterId;
use quorate_net::mark::MARK_FILE;
use quorate_net::url::Url;
use quorate_raft::NodeId;
use quorate_raft_runtime::upkeep::HISTORY_FILE;
use quorate_store_machine::backup::{Checked, ImportError};
use quorate_wal::Wal;

use crate::config::{ClusterMember, Directories, ServerConfig};
use crate::data_directory::{DataDirectory, DataDirectoryError, LOG_DIRECTORY, STORE_DIRECTORY};
use crate::joining::JOINED_FILE;
use crate::restore::{self, RestoreError};

const FOLDER: &str = "member";
const NOTE: &str = "member/quorate";
const NOTE_TEXT: &str = "Quorate keeps its data in ../log and ../store. If this file is missing at a \
                         start, the member sets that data aside and starts empty, as scripts for etcd expect.\n";
const RECORD: &str = "has-member-folder";
/// The version of the record.
const RECORD_TEXT: &str = "1\n";
const RESTORED: &str = "member/restored";
const CONVERTING: &str = "converting";
/// The lock file of a log and of a store.
const LOCK: &str = "lock";

/// Whether a member that starts on these directories will have data.
pub fn will_have_data(directories: Directories<'_>) -> bool {
    directories.data.join(CONVERTING).exists()
        || directories.data.join(RESTORED).join(LOG_DIRECTORY).exists()
        || restored_by_etcdutl(directories.data, directories).is_some()
        || (!is_wiped(directories.data) && DataDirectory::has_log(directories).unwrap_or(false))
}

/// Where the program restores a data directory under the name `etcdutl`. Scripts move only `member/`,
/// so that must contain all data.
///
/// # Errors
/// The directory has data that no script has deleted.
pub fn directory_for_etcdutl(data: &Path) -> Result<PathBuf, RestoreError> {
    restore::check_empty(&if is_wiped(data) { data.join(FOLDER) } else { data.to_owned() })?;
    Ok(data.join(RESTORED))
}

/// Puts the content of [`directory_for_etcdutl`] in the place of the member's data.
fn take_restored(directories: Directories<'_>) -> Result<(), DataDirectoryError> {
    let restored = directories.data.join(RESTORED);
    let [store, log] = [STORE_DIRECTORY, LOG_DIRECTORY].map(|name| restored.join(name));
    // A restore writes the log last, and this function moves it last.
    if store.exists() {
        if !log.exists() {
            return Err(DataDirectoryError::UnfinishedRestore { directory: restored });
        }
        set_aside(directories)?;
        move_durably(&store, &directories.data.join(STORE_DIRECTORY))?;
    }
    if log.exists() {
        RealDisk.create_directory(directories.log_parent)?;
        move_durably(&log, &directories.log_parent.join(LOG_DIRECTORY))?;
    }
    // Usually there is none, and an empty one does no harm.
    let _ = fs::remove_dir(restored);
    Ok(())
}

/// Carries out what a script has meant, before the member opens its data.
pub(super) fn prepare(config: &ServerConfig) -> Result<(), DataDirectoryError> {
    let directories = config.directories();
    take_restored(directories)?;
    let (data, converting) = (directories.data, directories.data.join(CONVERTING));
    let is_restored = || restored_by_etcdutl(data, directories).is_some();
    // A data directory of etcd in the place of the folder is refused, and nothing is changed.
    if is_wiped(data) && (!data.join("member/snap").exists() || is_restored()) {
        set_aside(directories)?;
    }
    let has_own_data = [data.join(STORE_DIRECTORY), directories.log_parent.join(LOG_DIRECTORY)];
    if !has_own_data.iter().any(|path| path.exists()) && is_restored() {
        RealDisk.create_directory(&converting)?;
        move_durably(&data.join(FOLDER), &converting.join(FOLDER))?;
    }
    if converting.exists() {
        if !Wal::exists(&RealDisk, &directories.log_parent.join(LOG_DIRECTORY))? {
            convert(config, &converting).map_err(|error| DataDirectoryError::Restored {
                directory: converting.clone(),
                error: Box::new(error),
            })?;
        }
        let kept = free_name(data);
        move_durably(&converting, &kept)?;
        tracing::warn!(
            kept = %kept.display(),
            "converted the result of `etcdutl snapshot restore`; delete the original once the cluster serves"
        );
    }
    Ok(())
}

/// Creates the folder and its record, once the member has its data.
pub(super) fn create_folder(data: &Path) {
    let create = || -> io::Result<()> {
        fs::create_dir_all(data.join(FOLDER))?;
        for (name, text) in [(NOTE, NOTE_TEXT), (RECORD, RECORD_TEXT)] {
            let path = data.join(name);
            let mut file = fs::File::create(&path)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            // The note must be durable before the record, or a crash would look like a script.
            fs::File::open(path.parent().unwrap_or(data))?.sync_all()?;
            fs::File::open(data)?.sync_all()?;
        }
        Ok(())
    };
    // A full disk must not keep the member from starting.
    if !data.join(RECORD).exists()
        && let Err(error) = create()
    {
        tracing::warn!(%error, "cannot create the folder member in the data directory");
    }
}

/// A note that cannot be looked up counts as present.
fn is_wiped(data: &Path) -> bool {
    data.join(RECORD).exists() && data.join(NOTE).try_exists().is_ok_and(|exists| !exists)
}

fn set_aside(Directories { data, log_parent }: Directories<'_>) -> Result<(), DiskError> {
    // The store goes first, because a store without a log is refused.
    let parts = [
        (data, STORE_DIRECTORY),
        (data, JOINED_FILE),
        (log_parent, LOG_DIRECTORY),
        (log_parent, HISTORY_FILE),
        (log_parent, MARK_FILE),
    ];
    let parts =
        Vec::from_iter(parts.into_iter().filter(|(parent, name)| parent.join(name).exists()));
    // Fails if a member still runs here.
    let directories = parts.iter().map(|(parent, name)| parent.join(name)).filter(|it| it.is_dir());
    let _locks =
        directories.map(|it| RealDisk.lock(&it.join(LOCK))).collect::<Result<Vec<_>, _>>()?;
    let (beside_store, beside_log) = (free_name(data), free_name(log_parent));
    for &(parent, name) in &parts {
        let kept = if parent == data { &beside_store } else { &beside_log };
        RealDisk.create_directory(kept)?;
        move_durably(&parent.join(name), &kept.join(name))?;
    }
    if data.join(RECORD).exists() {
        RealDisk.remove(&data.join(RECORD))?;
        RealDisk.sync_directory(data)?;
    }
    if parts.is_empty() {
        return Ok(());
    }
    tracing::warn!(
        kept = %beside_store.display(),
        "the folder member was deleted or replaced, as scripts for etcd do: set the data aside, and \
         started without it. To undo this, stop the member and move the data back"
    );
    Ok(())
}

fn free_name(parent: &Path) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let mut names = (now..).map(|seconds| parent.join(format!("set-aside-{seconds}")));
    names.find(|name| !name.exists()).expect("a directory has fewer entries than there are numbers")
}

fn move_durably(from: &Path, to: &Path) -> Result<(), DiskError> {
    RealDisk.rename(from, to)?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(|it| RealDisk.sync_directory(it))
}

/// Opens the directory of etcd below `parent`, if no etcd has run on it. All members of a restored
/// cluster then have the same data. Any other directory needs `quorate import`, with one source for all.
fn restored_by_etcdutl(parent: &Path, directories: Directories<'_>) -> Option<etcd::DataDirectory> {
    let wal = (!parent.join("member/wal").exists()).then_some(directories.log_parent);
    let directory = etcd::DataDirectory::open(parent, wal).ok()?;
    // etcdutl writes one entry of term 1 for each member. The first election begins term 2.
    let member_count = directory.metadata().members.len() as u64;
    (directory.last_term() <= 1 && directory.last_index() == member_count).then_some(directory)
}

/// As in etcd, etcdutl's arguments decide the members and their IDs, whatever the flags say.
fn convert(config: &ServerConfig, parent: &Path) -> Result<(), RestoreError> {
    let unusable = || RestoreError::Directory {
        directory: parent.to_owned(),
        error: io::ErrorKind::InvalidData.into(),
    };
    let mut source = restored_by_etcdutl(parent, config.directories()).ok_or_else(unusable)?;
    let mut config = config.clone();
    (config.cluster, config.member) = (ClusterId(source.cluster_id()), NodeId(source.member_id()));
    config.members.clear();
    for member in &source.metadata().members {
        let urls = member.peer_urls.iter().map(|url| Url::parse(url).map_err(|_| unusable()));
        let peer_urls = urls.collect::<Result<Vec<_>, _>>()?;
        if peer_urls.is_empty() {
            return Err(unusable());
        }
        let name = member.name.clone();
        config.members.insert(NodeId(member.id), ClusterMember { name, peer_urls });
    }
    let checked: Result<_, ImportError> = Checked::new(source.database(), &mut |_, _| {});
    restore::remove_unfinished(config.directories());
    restore::create(&config, checked?, Vec::new(), 0, &mut |_, _| {}).map(drop)
}
