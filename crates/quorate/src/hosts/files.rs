//! The files of a host's groups. They lie beside those of the hosts' own group, which has the catalog.
//!
//! ```text
//!   groups/disk         "1 ID": the version of this format, and the random ID of this disk, in hexadecimal
//!   groups/mark         tells whether these files are a copy
//!   groups/log/         the log of all replicas
//!   groups/states/ID/   the snapshots or the state of the replica with this ID, in hexadecimal
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk as _, DiskError, RealDisk};
use quorate_net::mark::{FoundMark, MarkError, Opening as MarkOpening, OwnMark};
use quorate_net::random_u64;
use quorate_raft::{NodeId, Term};
use quorate_raft_founding::mark::{Epoch, Mark};
use quorate_raft_runtime::remove_directory;
use quorate_raft_runtime::upkeep::{
    DataPaths, LostWrites, preview_log, problem_of_refused_log, replace_file,
};
use quorate_wal::shared::{MissingEnd, Opening, SharedWal};
use quorate_wal::{Identity, WalConfig, WalError};
use thiserror::Error;

use crate::config::Config;
use crate::error::Cause;
use crate::snapshots::{accept_copied_state, distrust_states_in, mark_closed, was_copied_open};

const DIRECTORY: &str = "groups";
const DISK_FILE: &str = "disk";
const FORGOTTEN_FILE: &str = "forgotten";
const VERSION: &str = "1";

#[derive(Debug, Error)]
pub(super) enum FilesError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Mark(#[from] MarkError),
    #[error(transparent)]
    Log(WalError),
    #[error(
        "{cause}. If the other hosts have all groups, move {} away and start again: this host then \
         gets its groups from them",
        directory.display()
    )]
    Unusable { directory: PathBuf, cause: String },
}

/// Whether a start must take the files for an outdated copy, even if they show no evidence themselves.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Suspicion {
    #[default]
    None,
    Outdated,
}

pub(super) struct Opened {
    pub(super) disk: u64,
    pub(super) log: SharedWal,
    pub(super) mark: Arc<OwnMark>,
    /// The replicas that have a log.
    pub(super) logged: BTreeSet<NodeId>,
    /// The replicas that have a log or a directory.
    pub(super) present: BTreeSet<NodeId>,
    pub(super) was_damaged: bool,
}

pub(crate) fn paths(host_directory: &Path) -> DataPaths {
    paths_in(host_directory.join(DIRECTORY))
}

fn paths_in(directory: PathBuf) -> DataPaths {
    DataPaths { log_parent: directory.clone(), state_parent: directory, state_name: "states" }
}

pub(crate) fn is_host(directory: &Path) -> bool {
    directory.join(DIRECTORY).join(DISK_FILE).exists()
}

pub(super) fn state_directory(paths: &DataPaths, replica: NodeId) -> PathBuf {
    paths.state().join(format!("{:x}", replica.0))
}

/// A catalog that has lost writes may lack a group whose only data is here. Returns whether this unlisted replica
/// must stay for that reason. Blocks briefly.
pub(super) fn keep_if_forgotten(config: &Config, replica: NodeId) -> bool {
    let directory = state_directory(&paths(&config.directory), replica);
    if !directory.join(FORGOTTEN_FILE).exists() {
        if LostWrites::find(&config.paths()).is_none() {
            return false;
        }
        // After a failure, the next start tries again.
        let _ = replace_file(&directory, FORGOTTEN_FILE, &[]);
    }
    tracing::error!(
        directory = %directory.display(),
        "the list of groups was rolled back, and lacks this member; this host keeps its state and its log \
         until you delete that directory"
    );
    true
}

fn states(paths: &DataPaths) -> Result<Vec<NodeId>, DiskError> {
    RealDisk.create_directory(&paths.state())?;
    let names = RealDisk.list(&paths.state())?;
    Ok(names.iter().filter_map(|name| u64::from_str_radix(name, 16).ok().map(NodeId)).collect())
}

/// The log belongs to its disk. It outlasts the host's ID, which a new founding can change.
fn identity(disk: u64) -> Identity {
    Identity { cluster: disk, member: disk, incarnation: disk }
}

pub(super) fn unusable(config: &Config, cause: &(impl ToString + ?Sized)) -> FilesError {
    FilesError::Unusable {
        directory: paths(&config.directory).log_parent,
        cause: cause.to_string(),
    }
}

/// Creates the files of a new disk. A crash leaves all of them or none. Blocks.
pub(super) fn create(config: &Config, address: &str) -> Result<(), FilesError> {
    let (disk, new) = (random_u64().max(1), paths_in(config.directory.join("groups.new")));
    remove_directory(&new.log_parent)?;
    SharedWal::create(Arc::new(RealDisk), &new.log(), identity(disk), config.wal_config())
        .map_err(FilesError::Log)?;
    let (directory, doubting) = (&*new.log_parent, config.doubting);
    let mark =
        OwnMark::open(MarkOpening { directory, owner: disk, address, doubting, term: Term(0) })?;
    Root::of(config)?.record(&mark).map_err(|error| unusable(config, &error))?;
    replace_file(directory, DISK_FILE, format!("{VERSION} {disk:x}\n").as_bytes())?;
    RealDisk.rename(directory, &paths(&config.directory).log_parent)?;
    Ok(RealDisk.sync_directory(&config.directory)?)
}

/// `None` if there are no files yet. `former` is the mark of an earlier run in this process. Blocks.
pub(super) fn open(
    config: &Config,
    address: &str,
    suspicion: Suspicion,
    former: Option<&OwnMark>,
) -> Result<Option<Opened>, FilesError> {
    let paths = paths(&config.directory);
    let directory = &*paths.log_parent;
    if !RealDisk.exists(directory)? || RealDisk.list(directory)?.is_empty() {
        return Ok(None);
    }
    paths.secure_names()?;
    let disk = read_disk(directory).map_err(|cause| unusable(config, &cause))?;
    let states = states(&paths)?;
    if was_copied_open(&paths)? {
        states.iter().try_for_each(|&it| distrust_states_in(&state_directory(&paths, it)))?;
    }

    let found = FoundMark::read(directory)?.filter(|found| found.owner == disk);
    let opening =
        MarkOpening { directory, owner: disk, address, doubting: config.doubting, term: Term(1) };
    let (open_mark, root) = (|| OwnMark::open(opening), Root::of(config)?);
    let mut mark = former.map_or_else(open_mark, |former| former.replace(open_mark))?;
    if suspicion == Suspicion::Outdated || !found.is_some_and(|it| root.fits(&it.mark, address)) {
        store_doubt(&mark).map_err(|error| unusable(config, &error))?;
        mark = mark.replace(open_mark)?;
    }
    root.record(&mark).map_err(|error| unusable(config, &error))?;
    // It concerns only backups.
    mark.edit(|mark| mark.is_unconfirmed = false);

    let missing_end = match mark.read(|mark| mark.is_doubtful) {
        false => MissingEnd::Refused,
        true if mark.needs_all_peers() => MissingEnd::AtPeers,
        true => MissingEnd::GivenUp,
    };
    let opening = Opening { records_written: true, missing_end, ..Opening::default() };
    let opened = SharedWal::open(
        Arc::new(RealDisk),
        &paths.log(),
        identity(disk),
        config.wal_config(),
        &opening,
    );
    let opened = opened.map_err(|error| match error {
        WalError::NoLog { .. } => unusable(config, &error),
        _ if problem_of_refused_log(&error).is_some() => unusable(config, &error),
        _ => FilesError::Log(error),
    })?;
    let was_damaged = opened.problem.is_some();
    if let Some(damage) = opened.problem {
        tracing::warn!(%damage, "the log of this host's groups is damaged; repairing it");
    }
    let logged = BTreeSet::from_iter(opened.groups.keys().map(|id| NodeId(id.0)));
    let present = logged.iter().copied().chain(states).collect();
    Ok(Some(Opened { disk, log: opened.log, mark, logged, present, was_damaged }))
}

fn read_disk(directory: &Path) -> Result<u64, String> {
    let file = directory.join(DISK_FILE);
    let text = std::fs::read_to_string(&file)
        .map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    match text.trim_end().split_once(' ') {
        Some((VERSION, id)) if let Ok(id) = u64::from_str_radix(id, 16) => Ok(id),
        _ => Err(format!("{} is damaged, or needs a later version of quorate", file.display())),
    }
}

/// Makes the next starts doubtful, until the replicas remember their promises again. An earlier vouch no longer
/// counts. Blocks.
pub(super) fn store_doubt(mark: &OwnMark) -> std::io::Result<()> {
    mark.edit(|mark| mark.overtake(mark.epoch, random_u64()));
    mark.store()
}

/// The root's data. Peers judge only the root, which then takes a new epoch or new data. The mark of the groups
/// remembers both, as those of its only peer, so that it misses no such verdict.
#[derive(Clone, Copy, Default)]
struct Root {
    incarnation: u64,
    epoch: Epoch,
}

impl Root {
    fn of(config: &Config) -> Result<Self, MarkError> {
        let found = FoundMark::read(&config.directory)?;
        Ok(found.map(|it| Self { incarnation: it.owner, epoch: it.mark.epoch }).unwrap_or_default())
    }

    /// Whether nothing has happened to it since `mark` was stored, except the move to this address.
    fn fits(self, mark: &Mark, address: &str) -> bool {
        let [(incarnation, epoch)] = mark.peers[..] else { return false };
        let has_moved = mark.address != address && self.epoch.follows(epoch);
        incarnation == self.incarnation && (epoch == self.epoch || has_moved)
    }

    fn record(self, mark: &OwnMark) -> std::io::Result<()> {
        let peers = vec![(self.incarnation, self.epoch)];
        let is_new = mark.edit(|mark| std::mem::replace(&mut mark.peers, peers) != mark.peers);
        if is_new { mark.store() } else { Ok(()) }
    }
}

/// Lets a stopped [host](crate::Host) use the states on disk that were copied while they were open.
///
/// A host distrusts such states, because their files may not fit together, and gets new ones from its peers. So
/// if all hosts of a group are such copies, call this for **one** of them. Use a copy that was taken at one
/// moment, such as the snapshot of a volume. Blocks.
///
/// # Errors
/// The directory belongs to no host, the host runs, or its disk fails.
pub fn accept_copied_states(directory: impl AsRef<Path>) -> Result<(), Cause> {
    let paths = paths(directory.as_ref());
    read_disk(&paths.log_parent).map_err(|cause| Cause::new(std::io::Error::other(cause)))?;
    let of_root = paths_in(directory.as_ref().to_owned());
    let _lock = preview_log(&of_root, WalConfig::default()).map_err(Cause::new)?;
    let accept = || {
        states(&paths)?
            .into_iter()
            .try_for_each(|it| accept_copied_state(&state_directory(&paths, it)))?;
        mark_closed(&paths.state())
    };
    accept().map_err(Cause::new)
}
