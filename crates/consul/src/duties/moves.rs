//! Follows servers to new addresses. They first find each other, which lets them elect a leader.
//! Then each server records its own URL in the configuration, from which agents learn it.
//!
//! A server accepts a new address only from a server of its own cluster that has the key or
//! certificate, if one is in use. A cluster's ID comes from its datacenter and its founders'
//! addresses. The servers of two clusters with the same ID still stay apart.
//!
//! A server at a new address turns to its recorded peers only if its own join addresses lead to one of
//! them. `quorate_raft_founding::moves` explains why.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_pilot::formation::KNOWN_MAX;
use quorate_net::description::Description;
use quorate_net::rate_limit::RateLimit;
use quorate_net::url::Url;
use quorate_raft::Configuration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::consul::Consul;
use crate::links::{resolve, urls};
use crate::messages::Message;
use crate::remote::calls::{ask, dial, is_other_cluster};
use crate::whereabouts::{
    configuration, has_moved, known_urls, meet, search_if_astray, seek_missing_at,
};

const INTERVAL: Duration = Duration::from_millis(500);
/// Between two searches of a server that has a leader. A peer may be down for days.
const CALM_INTERVAL: Duration = Duration::from_secs(5);
/// After so long without a leader, a server at a new address asks the others to record it.
const MOVE_AFTER: Duration = Duration::from_secs(3);
const MOVE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Never ends, unless the operator manages this server's membership.
pub(super) async fn run(consul: &Arc<Consul>) {
    if consul.links().returns {
        tokio::join!(seek_peers(consul), keep_own_url(consul));
    }
}

async fn seek_peers(consul: &Arc<Consul>) {
    let mut suggested = BTreeSet::new();
    loop {
        if let Ok(members) = configuration(consul).await
            && (misses_peer(consul, &members) || has_moved(consul, &members))
        {
            let (mut addresses, _unknown) = resolve(consul.links().network.seeds.clone()).await;
            // A list from before this server joined may be that of the cluster's original.
            let is_listed = members.members.contains_key(&consul.store().backend.info().member_id);
            let known =
                known_urls(consul, &members).into_iter().filter(|_| is_listed).chain(suggested);
            addresses.extend(known.map(|url| Url::new(url.host(), url.port())));
            suggested = meet_all(consul, addresses).await;
            let found = consul.server().sightings.found(&members);
            consul.store().backend.handle().note_running_peers(found.into_keys());
        }
        sleep(if consul.store().knows_leader() { CALM_INTERVAL } else { INTERVAL }).await;
    }
}

fn misses_peer(consul: &Consul, configuration: &Configuration) -> bool {
    let backend = &consul.store().backend;
    let (own, connected) = (backend.info().member_id, backend.handle().connected_peers());
    configuration.members.keys().any(|id| *id != own && !connected.contains(id))
}

/// Returns the URLs that the answers suggest for the next round.
async fn meet_all(consul: &Arc<Consul>, addresses: BTreeSet<Url>) -> BTreeSet<Url> {
    let mut meetings = JoinSet::new();
    for address in addresses.into_iter().filter(|address| !consul.links().is_at(address)) {
        let consul = Arc::clone(consul);
        meetings.spawn(async move {
            let met = meet(&consul, &address).await;
            if met.as_ref().is_err_and(is_other_cluster) {
                seek_missing_at(&consul, &address).await;
            }
            met.inspect_err(|error| tracing::debug!(%address, %error, "found no peer"))
        });
    }
    let answers = meetings.join_all().await.into_iter().flatten();
    let suggested: BTreeSet<String> = answers.flat_map(|answer| answer.others).collect();
    urls(suggested.iter().take(KNOWN_MAX)).into_iter().collect()
}

/// Checks the URL only after a time without a leader, so that it does not undo the
/// `member update` that precedes a planned move.
async fn keep_own_url(consul: &Consul) {
    let (mut is_checked, warnings) = (false, RateLimit::default());
    loop {
        let outcome = if !consul.store().knows_leader() {
            is_checked = false;
            ask_to_move(consul, &warnings).await
        } else if is_checked {
            Ok(())
        } else {
            record_own_url(consul).await.map(|()| {
                is_checked = true;
                // The service `consul` has the recorded port, which a peer's move can change too.
                consul.agent.compare_soon();
            })
        };
        if let Err(error) = outcome {
            tracing::debug!(%error, "cannot record the address of this server");
        }
        sleep(INTERVAL).await;
    }
}

async fn record_own_url(consul: &Consul) -> Result<(), Refusal> {
    let (backend, links) = (&consul.store().backend, consul.links());
    let own = backend.current_members().await?.get(backend.info().member_id);
    let Some(own) = own.filter(|own| !own.peer_urls.iter().any(|url| links.is_at(url))) else {
        return Ok(());
    };
    for url in &own.peer_urls {
        // The operator may have recorded a name or a proxy that leads here.
        if meet(consul, url).await.is_ok_and(|found| found.member == own.id.0) {
            return Ok(());
        }
    }
    if consul.server().sightings.has_met_copy() {
        return Ok(());
    }
    backend.claim_url(&links.own_url()).await?;
    report_move();
    Ok(())
}

/// The way to move if this server's certificate names only its new host.
async fn ask_to_move(consul: &Consul, warnings: &RateLimit) -> Result<(), Refusal> {
    let (info, links) = (consul.store().backend.info(), consul.links());
    let members = configuration(consul).await?;
    if consul.server().leaderless_for() <= Some(MOVE_AFTER) || !has_moved(consul, &members) {
        return Ok(());
    }
    if search_if_astray(consul, &members).is_some() {
        // Also if no original is seen: the peers may refuse this server's calls from its new host.
        if warnings.report().is_some() {
            tracing::warn!(
                "this server has a new address, and its join addresses lead to no server that has \
                 stayed. If it has only moved, run `consul join` with such a server's address. If all \
                 have moved, start them all, and stop the originals. For a cluster from copies, run \
                 `quorate copy separate`"
            );
        }
        return Ok(());
    }
    let message = Message::Move {
        member: info.member_id.0,
        url: links.own_url().to_string(),
        cluster: info.cluster_id.0,
    };
    let others = members.members.iter().filter(|(id, _)| **id != info.member_id);
    let addresses = Vec::from_iter(others.flat_map(|(_, other)| Description::of(other).peer_urls));
    for url in &addresses {
        // A cluster that was founded at the former addresses has the same IDs.
        if meet(consul, url).await.is_err_and(|error| is_other_cluster(&error)) {
            continue;
        }
        let asking = async { ask::<()>(&dial(consul, url).await?, &message).await };
        if let Ok(Ok(())) = timeout(MOVE_WAIT_MAX, asking).await {
            report_move();
            break;
        }
        if consul.store().knows_leader() {
            break;
        }
    }
    Ok(())
}

fn report_move() {
    tracing::info!("the cluster has taken the new address of this server");
}
