//! Gives up the data of a member that no longer knows its promises. It then joins its cluster as after
//! the loss of its disk.

use std::time::Instant;

use quorate_disk::{DiskError, RealDisk};
use quorate_node::identity::{ClusterId, Incarnation};
use quorate_node::transport::{Links, TransportConfig, ask_roster};
use quorate_raft::{Configuration, NodeId};
use quorate_wal::{Identity, Wal};

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use super::joining::{ASKING_ROUND_MS_MAX, ask_all, ask_once, find_own};
use super::repair::{OldData, PAUSE, patience, peers};
use crate::config::ServerConfig;

/// Empties the data directory, if the other members are a quorum and can fill it again. Returns
/// whether it did.
pub(super) async fn give_up_data(
    config: &ServerConfig,
    links: &Links,
    cause: &str,
    old: OldData,
) -> bool {
    let directories = config.directories();
    let owner = Wal::owner(&RealDisk, &directories.log_parent.join(LOG_DIRECTORY));
    let (Ok(Some(own)), Some(_)) = (owner, config.peers().next()) else { return false };
    let began = Instant::now();
    // A member that has nothing to lose need not wait for a quorum of a restored cluster.
    let is_misled =
        matches!(old, OldData::Remove) && is_restored_elsewhere(config, links, own).await;
    while !is_misled && !others_can_serve(config, links, own).await {
        if began.elapsed() > patience(config) {
            tracing::error!("cannot replace the data of this member: the others are no quorum");
            return false;
        }
        tokio::time::sleep(PAUSE).await;
    }
    // The store goes first, because a store without a log is refused.
    let clear = || -> Result<(), DiskError> {
        old.clear(directories.data, STORE_DIRECTORY)?;
        old.clear(directories.log_parent, LOG_DIRECTORY)
    };
    tracing::warn!(
        cause,
        "this member has lost data that it acknowledged; rejoining without its data"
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

async fn others_can_serve(config: &ServerConfig, links: &Links, own: Identity) -> bool {
    let cluster = ClusterId(own.cluster);
    let Some(members) = ask_once(config, links, cluster).await else { return false };
    let mut up = Vec::new();
    for (id, urls) in peers(&members, own) {
        for url in &urls {
            let roster = ask_roster(&TransportConfig::default(), links, url).await;
            up.extend(roster.is_ok_and(|roster| roster.cluster == cluster).then_some(id));
        }
    }
    // Unless the others know that it has run, it would return with its vote.
    let is_known = find_own(config, &members)
        .is_some_and(|(id, it)| id.0 == own.member && it.incarnation != 0);
    is_known && can_elect(&members, |id| up.contains(&id))
}

/// Whether the chosen members can elect a leader.
pub(super) fn can_elect(members: &Configuration, is_chosen: impl Fn(NodeId) -> bool) -> bool {
    let has_vote =
        |id| members.members.get(id).is_some_and(|it| !Incarnation(it.incarnation).is_reborn());
    let votes = members.voters.iter().filter(|&id| is_chosen(*id) && has_vote(id));
    !members.is_joint() && votes.count() > members.voters.len() / 2
}
