//! Gives up the data of a member that no longer knows its promises. It then joins its cluster as after
//! the loss of its disk.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_disk::{DiskError, RealDisk};
use quorate_node::description::Description;
use quorate_node::identity::{ClusterId, Incarnation};
use quorate_node::transport::{Links, Roster, TransportConfig, ask_roster};
use quorate_raft::{Configuration, Member, NodeId};
use quorate_wal::{Identity, Wal};

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use super::joining::{ASKING_ROUND_MS_MAX, ask_all, find_own};
use super::lost_writes;
use super::old_data::OldData;
use crate::config::{ServerConfig, Url};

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
    // A member that has nothing to lose need not wait for a quorum of a restored cluster.
    let is_misled = match own {
        Some(own) if old == OldData::Remove => is_restored_elsewhere(config, links, own).await,
        _ => false,
    };
    while !is_misled && !others_can_serve(config, links, own).await {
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
async fn is_restored_elsewhere(config: &ServerConfig, links: &Links, own: Identity) -> bool {
    let answers = ask_all(config, links, None, ASKING_ROUND_MS_MAX).await;
    answers.latest().ok().flatten().is_some_and(|roster| {
        let is_listed = find_own(config, &roster.configuration).is_some();
        is_listed && roster.is_restored() && roster.cluster != ClusterId(own.cluster)
    })
}

async fn others_can_serve(config: &ServerConfig, links: &Links, own: Option<Identity>) -> bool {
    let answers =
        ask_all(config, links, own.map(|own| ClusterId(own.cluster)), ASKING_ROUND_MS_MAX);
    let Ok(Some(Roster { cluster, configuration: members })) = answers.await.latest() else {
        return false;
    };
    // Unless the others know that it has run, it would return with its vote.
    let is_known = |(id, it): &(NodeId, &Member)| {
        it.incarnation != 0 && own.is_none_or(|own| own.member == id.0)
    };
    let Some((own, _)) = find_own(config, &members).filter(is_known) else { return false };
    let mut up = Vec::new();
    for (id, urls) in peers(&members, own) {
        for url in &urls {
            let roster = ask_roster(&TransportConfig::default(), links, url).await;
            up.extend(roster.is_ok_and(|roster| roster.cluster == cluster).then_some(id));
        }
    }
    can_elect(&members, |id| up.contains(&id))
}

/// The other members and their addresses.
fn peers(configuration: &Configuration, own: NodeId) -> BTreeMap<NodeId, Vec<Url>> {
    let others = configuration.members.iter().filter(|(id, _)| **id != own);
    others.map(|(&id, member)| (id, Description::of(member).peer_urls)).collect()
}

/// Whether the chosen members can elect a leader.
fn can_elect(members: &Configuration, is_chosen: impl Fn(NodeId) -> bool) -> bool {
    let has_vote =
        |id| members.members.get(id).is_some_and(|it| !Incarnation(it.incarnation).is_reborn());
    let votes = members.voters.iter().filter(|&id| is_chosen(*id) && has_vote(id));
    !members.is_joint() && votes.count() > members.voters.len() / 2
}
