//! A member whose directory may be an outdated copy.

use std::path::Path;
use std::sync::Arc;

use quorate_net::description::Description;
use quorate_net::identity::ClusterId;
use quorate_net::mark::{Decision, Opening, OwnMark};
use quorate_net::transport::{PeerListener, is_outgrown};
use quorate_net::url::Url;
use quorate_raft_runtime::upkeep::{OpenedLog, Separation};

use crate::config::{Addresses, Config};
use crate::error::{Cause, StartError};
use crate::recovery::stored_state;

/// Lets the member in this directory continue without the members that are down.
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
    Decision::Vouch.make(directory.as_ref()).map_err(Cause::new)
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
    let Addresses { own, peers, .. } = config.check()?;
    let place = peers.iter().position(|peer| *peer == own);
    let place = place
        .ok_or(StartError::InvalidSetting("the peers must include the member's own address"))?;
    let describe =
        |url: &Url| Description { peer_urls: vec![url.clone()], ..Description::default() };
    let others = Vec::from_iter(peers.iter().filter(|peer| **peer != peers[0]).map(describe));
    let separation =
        Separation { paths: &config.paths(), first: &describe(&peers[0]), others: &others };
    let done = if place == 0 {
        separation.keep_data(config.wal_config(), |log| stored_state(config, log))
    } else {
        separation.join_first()
    };
    done.map_err(StartError::storage)
}

pub(crate) async fn open_mark(
    config: &Config,
    OpenedLog { log, recovered, .. }: &OpenedLog,
    listeners: &[PeerListener],
) -> Result<Arc<OwnMark>, StartError> {
    let opening = Opening {
        directory: &config.paths().log_parent,
        owner: log.identity().incarnation,
        // A member never changes its address.
        address: "",
        doubting: config.doubting,
        term: recovered.hard_state.term,
    };
    let mark = OwnMark::open(opening).map_err(StartError::storage)?;
    let cluster = ClusterId(log.identity().cluster);
    let refusal = if mark.is_duplicate() {
        "this directory is a copy, and has met its running original; call quorate::separate, or stop \
         the original for good and call quorate::vouch"
    } else if is_outgrown(&mark, cluster, recovered.configuration(), listeners).await {
        "this directory is a copy from before its group grew; start the member with an empty one"
    } else {
        return Ok(mark);
    };
    Err(StartError::storage(std::io::Error::other(refusal)))
}
