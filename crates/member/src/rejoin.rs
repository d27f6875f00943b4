//! Gives up the data of a member that no longer knows its promises. It then joins its cluster as after
//! the loss of its disk.

use std::time::{Duration, Instant};

use quorate_disk::{DiskError, RealDisk};
use quorate_net::identity::ClusterId;
use quorate_net::transport::{ASKING_ROUND_MS_MAX, Inquiry, Links};
use quorate_raft::NodeId;
use quorate_runtime::OldData;
use quorate_wal::{Identity, Wal};

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use super::joining::inquiry;
use super::lost_writes;
use crate::config::ServerConfig;

/// The other members are asked again for this long, besides two election timeouts.
const PATIENCE: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(250);

/// Empties the data directory, if the other members are a quorum and can fill it again. Returns
/// whether it did.
pub(super) async fn give_up_data(
    config: &ServerConfig,
    links: &Links,
    cause: &str,
    old: OldData,
) -> bool {
    if config.peers().next().is_none() {
        return false;
    }
    let directories = config.directories();
    // The log may be gone, or too damaged to name its owner.
    let own = Wal::owner(&RealDisk, &directories.log_parent.join(LOG_DIRECTORY)).ok().flatten();
    let deadline =
        Instant::now() + PATIENCE + Duration::from_millis(config.election_timeout_ms) * 2;
    let inquiry = inquiry(config, links);
    let owner = own.map(|own| (ClusterId(own.cluster), NodeId(own.member)));
    // A member that has nothing to lose need not wait for a quorum of a restored cluster.
    let is_misled = match own {
        Some(own) if old == OldData::Remove => is_restored_elsewhere(&inquiry, own).await,
        _ => false,
    };
    while !is_misled && !inquiry.others_can_serve(owner).await {
        if Instant::now() > deadline {
            tracing::error!(
                "cannot replace the data of this member: the others are no quorum. Start them; if \
                 their logs are lost too, recover the cluster (docs/operating/recovery.md)"
            );
            return false;
        }
        tokio::time::sleep(PAUSE).await;
    }
    // The store goes first, because a store without a log is refused.
    let clear = || -> Result<(), DiskError> {
        if matches!(old, OldData::LastCopy(_)) {
            lost_writes::note(config, old)?;
        }
        old.clear(directories.data, STORE_DIRECTORY)?;
        old.clear(directories.log_parent, LOG_DIRECTORY)
    };
    tracing::warn!(
        cause,
        "this member cannot keep its promises with its data; rejoining without its data"
    );
    clear().inspect_err(|error| tracing::error!(%error, "cannot move the old data away")).is_ok()
}

/// Whether this member belongs to a restored cluster, whose ID is not the one in its log.
async fn is_restored_elsewhere(inquiry: &Inquiry, own: Identity) -> bool {
    let answers = inquiry.ask(None, ASKING_ROUND_MS_MAX).await;
    answers.latest().ok().flatten().is_some_and(|roster| {
        let is_listed = roster.find(&inquiry.own).is_some();
        is_listed && roster.is_restored() && roster.cluster != ClusterId(own.cluster)
    })
}
