//! A member whose directory may be an outdated copy.

use std::io;
use std::path::Path;

use quorate_net::description::Description;
use quorate_net::mark::{Decision, DecisionError};
use quorate_net::url::Url;
use quorate_raft::{Recovered, SnapshotMeta};
use quorate_raft_runtime::upkeep::Separation;

use crate::config::{Addresses, Config};
use crate::error::{Cause, StartError};
use crate::hosts;
use crate::recovery::{check_kind, stored_state};
use crate::snapshots::{OnDisk, Place, Storage, accept_copied_state};
use crate::stored::StoredMachine;

/// Lets the member or [host](crate::Host) in this directory continue without the members that are down.
///
/// A member whose directory was copied or restored takes part in its group only after all other
/// members have answered. After this call, a majority is enough. **If the copy is outdated, commands
/// that only the absent members have are lost.** The member may be running. Blocks.
///
/// A copy that has stopped beside its running original needs this call before it can start again.
///
/// # Errors
/// The member has not started on this copy yet, does not wait, or its disk fails.
pub fn vouch(directory: impl AsRef<Path>) -> Result<(), Cause> {
    let of_member = Decision::Vouch.make(directory.as_ref());
    // A host has a second mark. Perhaps only one of the two waits.
    let of_groups = Decision::Vouch.make(&hosts::paths(directory.as_ref()).log_parent);
    match (of_member, of_groups) {
        (Err(error @ DecisionError::File(_)), _)
        | (_, Err(error @ DecisionError::File(_)))
        | (Err(error), Err(_)) => Err(Cause::new(error)),
        _ => Ok(()),
    }
}

/// Prepares a stopped copy for a group of its own, which never calls the original. Blocks.
///
/// Call it once for each copy, with its new address and the same new list of peers. Then start the
/// members, beginning with the first in that list. The group gets the data of that member. The others
/// keep theirs as `log.discarded` and `snapshots.discarded`.
///
/// # Errors
/// The settings are invalid, the member runs or has no data, or its disk fails.
pub fn separate(config: &Config) -> Result<(), StartError> {
    separate_with(config, Storage::Memory, Place::latest_for)
}

/// As [`separate`], with the arguments of [`Member::start_stored`](crate::Member::start_stored).
///
/// # Errors
/// As there.
pub fn separate_stored<S: StoredMachine>(
    config: &Config,
    open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static,
) -> Result<(), StartError> {
    separate_with(config, Storage::Disk, |place, log| OnDisk::new(open).latest_for(place, log))
}

fn separate_with(
    config: &Config,
    storage: Storage,
    latest_for: impl FnOnce(&Place, &Recovered) -> Option<SnapshotMeta>,
) -> Result<(), StartError> {
    let Addresses { own, peers, .. } = config.check()?;
    check_kind(config, storage)?;
    let place = peers.iter().position(|peer| *peer == own);
    let place = place
        .ok_or(StartError::InvalidSetting("the peers must include the member's own address"))?;
    let describe =
        |url: &Url| Description { peer_urls: vec![url.clone()], ..Description::default() };
    let others = Vec::from_iter(peers.iter().filter(|peer| **peer != peers[0]).map(describe));
    let separation =
        Separation { paths: &config.paths(), first: &describe(&peers[0]), others: &others };
    if place == 0 {
        let kept = separation.keep_data(config.wal_config(), stored_state(config, latest_for));
        kept.map_err(StartError::storage)?;
        return accept_copied_state(&config.paths().state()).map_err(StartError::storage);
    }
    separation.join_first().map_err(StartError::storage)
}
