//! Keeps a start from a state on disk whose files were copied while they changed.
//!
//! tar and rsync copy one file after another. Say that they copy an SQLite database, and after its next
//! checkpoint its log. That state opens, has the latest records, and lacks earlier rows. Only the member's
//! own files have checks against that. So:
//!
//! 1. While a state is open, the file `open` lies beside it. A copy from that time has that file too.
//! 2. If a start finds both that file and evidence of a copy, it renames the state. The member then replaces
//!    it like a damaged one, from its log or from a peer.
//! 3. If all members have such copies, an operator accepts one of them, by a recovery or a separation.

use std::path::Path;

use quorate_disk::{Disk as _, DiskError, OpenOptions, RealDisk};
use quorate_net::mark::FoundMark;
use quorate_raft_founding::mark::Files;
use quorate_raft_runtime::upkeep::DataPaths;

use super::{COPIED, STATE};

const OPEN: &str = "open";

/// Call it once the start has renewed the evidence of a copy. Otherwise a second attempt would find both.
pub(crate) fn mark_open(directory: &Path) -> Result<(), DiskError> {
    match RealDisk.open(&directory.join(OPEN), OpenOptions::CreateNew) {
        Ok(_) | Err(DiskError::AlreadyExists { .. }) => RealDisk.sync_directory(directory),
        Err(error) => Err(error),
    }
}

/// Call it once the state has closed its files.
pub(crate) fn mark_closed(directory: &Path) -> Result<(), DiskError> {
    match RealDisk.remove(&directory.join(OPEN)) {
        Err(DiskError::NotFound { .. }) => Ok(()),
        removed => removed.and_then(|()| RealDisk.sync_directory(directory)),
    }
}

/// Call it before anything else opens the member's files, because that renews the evidence.
pub(crate) fn distrust_copied_state(paths: &DataPaths) -> Result<(), DiskError> {
    if was_copied_open(paths)? { distrust_states_in(&paths.state()) } else { Ok(()) }
}

pub(crate) fn was_copied_open(paths: &DataPaths) -> Result<bool, DiskError> {
    // The start reports a mark that cannot be read.
    let mark = FoundMark::read(&paths.log_parent).ok().flatten();
    Ok(mark.is_some_and(|it| it.files == Files::Copied)
        && RealDisk.exists(&paths.state().join(OPEN))?)
}

pub(crate) fn distrust_states_in(directory: &Path) -> Result<(), DiskError> {
    rename_all(directory, STATE, COPIED)
}

pub(crate) fn has_copied_state(directory: &Path) -> bool {
    let is_copied = |name: &String| Path::new(name).extension().is_some_and(|it| it == COPIED);
    RealDisk.list(directory).is_ok_and(|names| names.iter().any(is_copied))
}

pub(crate) fn accept_copied_state(directory: &Path) -> Result<(), DiskError> {
    if !RealDisk.exists(directory)? {
        return Ok(());
    }
    mark_closed(directory)?;
    rename_all(directory, COPIED, STATE)
}

fn rename_all(directory: &Path, from: &str, to: &str) -> Result<(), DiskError> {
    for path in RealDisk.list(directory)?.into_iter().map(|name| directory.join(name)) {
        if path.extension().is_some_and(|extension| extension == from) {
            RealDisk.rename(&path, &path.with_extension(to))?;
        }
    }
    RealDisk.sync_directory(directory)
}
