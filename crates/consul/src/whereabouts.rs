//! Two members tell each other where they run. That needs no leader.
//!
//! A member speaks only for itself, and only on a link that proves it to be a server. The URLs that
//! it names for others are merely further places to ask.
//!
//! A server at a new address may be a copy. It is [astray](search_if_astray) until its join addresses
//! lead to a peer that has stayed in place. Until then, it neither calls nor suggests a recorded URL.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_pilot::formation::KNOWN_MAX;
use quorate_net::description::Description;
use quorate_net::identity::ClusterId;
use quorate_net::transport::Roster;
use quorate_net::url::Url;
use quorate_raft::{Configuration, Member, NodeId};
use quorate_raft_founding::moves::{Course, Peer, Search};
use tokio::time::timeout;

use crate::consul::{Consul, lock};
use crate::messages::{Message, Whereabouts};
use crate::remote::calls::{ask, dial, other_cluster, unreachable};

const MEETING_MAX: Duration = Duration::from_secs(3);
/// Longer than a round of a member that seeks its peers, with its pause.
const SIGHTING_AGE_MAX: Duration = Duration::from_secs(15);

/// Where members have lately said that they run.
#[derive(Default)]
pub(crate) struct Sightings {
    peers: Mutex<BTreeMap<NodeId, Sighting>>,
    /// Never reset, because a copy that has gone silent may still serve beyond a partition.
    has_met_copy: AtomicBool,
}

struct Sighting {
    url: Url,
    members: Configuration,
    at: Instant,
}

impl Sighting {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= SIGHTING_AGE_MAX
    }
}

impl Sightings {
    fn note(&self, member: NodeId, url: Url, members: Configuration) {
        let mut sightings = lock(&self.peers);
        sightings.retain(|&id, sighting| id != member && sighting.is_recent());
        if sightings.len() < KNOWN_MAX {
            sightings.insert(member, Sighting { url, members, at: Instant::now() });
        }
    }

    /// Whether another process has claimed to be this member.
    pub(crate) fn has_met_copy(&self) -> bool {
        self.has_met_copy.load(Ordering::Relaxed)
    }

    /// The peers that were seen lately. The scheme does not count, because a switch to TLS is no move.
    pub(crate) fn found(&self, recorded: &Configuration) -> BTreeMap<NodeId, Peer> {
        let peer = |(&id, Sighting { url, members, .. }): (&NodeId, &Sighting)| {
            let is_here = |it: &Url| (it.host(), it.port()) == (url.host(), url.port());
            let record = recorded.members.get(&id).map(Description::of);
            let is_in_place = record.is_some_and(|it| it.peer_urls.iter().any(is_here));
            (id, Peer { is_in_place, members: members.clone() })
        };
        lock(&self.peers).iter().filter(|(_, seen)| seen.is_recent()).map(peer).collect()
    }

    pub(crate) fn is_elsewhere(&self, member: NodeId, url: &Url) -> bool {
        lock(&self.peers).get(&member).is_some_and(|seen| seen.is_recent() && seen.url != *url)
    }
}

/// The latest configuration in the log. Without a leader, the store may have only an older one.
pub(crate) async fn configuration(consul: &Consul) -> Result<Configuration, Refusal> {
    let found = consul.store().backend.handle().inspect(|core| core.configuration().clone()).await;
    found.ok_or_else(|| Refusal::failed("this server is overloaded, or stops"))
}

pub(crate) fn has_moved(consul: &Consul, configuration: &Configuration) -> bool {
    let own = configuration.members.get(&consul.store().backend.info().member_id);
    own.is_some_and(|own| {
        !Description::of(own).peer_urls.iter().any(|url| consul.links().is_at(url))
    })
}

/// What this server has found, if it has a new address and its settings have not led to its cluster.
pub(crate) fn search_if_astray(consul: &Consul, configuration: &Configuration) -> Option<Search> {
    let (own, handle) = (consul.store().backend.info().member_id, consul.store().backend.handle());
    let mark = handle.mark()?;
    // Only a peer that knows its address can confirm it, and lead it.
    let is_accepted = consul.store().knows_leader() && !mark.read(|mark| mark.is_unconfirmed);
    if is_accepted || !has_moved(consul, configuration) {
        return None;
    }
    // The transport always dials the recorded URLs, but reports no address there.
    let (connected, elsewhere) = (handle.connected_peers(), handle.peers_found_elsewhere());
    let search = Search {
        own,
        members: configuration.clone(),
        has_addresses: !consul.links().network.seeds.is_empty(),
        found: consul.server().sightings.found(configuration),
        has_met_original: connected.iter().any(|id| !elsewhere.contains(id)),
        needs_all_peers: mark.needs_all_peers(),
    };
    (!search.leads_home()).then_some(search)
}

/// All URLs at which this server may look for a member.
pub(crate) fn known_urls(consul: &Consul, configuration: &Configuration) -> Vec<Url> {
    let is_home = search_if_astray(consul, configuration).is_none();
    let members = configuration.members.values().filter(|_| is_home);
    let recorded = members.flat_map(|member| Description::of(member).peer_urls);
    let sightings = lock(&consul.server().sightings.peers);
    recorded.chain(sightings.values().map(|sighting| sighting.url.clone())).collect()
}

/// Calls the server at this address. Fails unless it belongs to this cluster.
pub(crate) async fn meet(consul: &Consul, address: &Url) -> Result<Whereabouts, Refusal> {
    let exchange = async {
        let connection = dial(consul, address).await?;
        let members = configuration(consul).await?;
        let own = own_whereabouts(consul, &members)?;
        let theirs: Whereabouts = ask(&connection, &Message::Meet(own)).await?;
        let (url, security) =
            (Url::parse(&theirs.url).map_err(Refusal::bad)?, &consul.links().security);
        // The link has accepted any certificate for the dialled host, also that of an agent.
        if security.uses_certificates
            && !security.certifies_server(connection.certificate(), url.host())
        {
            return Err(Refusal::forbidden("its certificate is not that of a server"));
        }
        learn(consul, &members, &theirs, url).map(|()| theirs)
    };
    timeout(MEETING_MAX, exchange).await.unwrap_or_else(|_| Err(unreachable("timed out")))
}

/// A server of another cluster runs where this one looks for its peers. It may be a missing peer that
/// has lost its disk, moved, and founded again. A handshake with it raises the alarm on both sides.
pub(crate) async fn seek_missing_at(consul: &Consul, address: &Url) {
    let Some(address) = address.bind_address() else { return };
    let Ok(members) = configuration(consul).await else { return };
    let sightings = lock(&consul.server().sightings.peers);
    // This has no effect for a member that is connected.
    for &id in
        members.members.keys().filter(|id| !sightings.get(id).is_some_and(Sighting::is_recent))
    {
        consul.store().backend.handle().seek_peer_at(id, consul.links().peer_url(address.into()));
    }
}

/// Answers a caller that has proved to be a server at this URL.
pub(crate) async fn answer(
    consul: &Consul,
    theirs: &Whereabouts,
    url: Url,
) -> Result<Whereabouts, Refusal> {
    let members = configuration(consul).await?;
    let own = own_whereabouts(consul, &members)?;
    learn(consul, &members, theirs, url).map(|()| own)
}

fn learn(
    consul: &Consul,
    members: &Configuration,
    theirs: &Whereabouts,
    url: Url,
) -> Result<(), Refusal> {
    let own = Roster {
        cluster: consul.store().backend.info().cluster_id,
        configuration: members.clone(),
    };
    if own.contradicts(&roster(theirs)) {
        return Err(other_cluster());
    }
    if url.socket_path().is_some() {
        return Err(Refusal::bad("a server needs a host and a port"));
    }
    let (backend, member) = (&consul.store().backend, NodeId(theirs.member));
    if member != backend.info().member_id {
        // The message does not tell voters from learners.
        let voters = theirs.incarnations.keys().copied().map(NodeId).collect();
        let listed = Configuration { voters, ..roster(theirs).configuration };
        consul.server().sightings.note(member, url.clone(), listed);
        // A server that is astray meets its peers again and again, so it can wait.
        if search_if_astray(consul, members).is_none_or(|it| it.course() == Course::Follow) {
            backend.handle().seek_peer_at(member, url);
        }
    } else if !consul.links().is_at(&url)
        && !consul.server().sightings.has_met_copy.swap(true, Ordering::Relaxed)
    {
        tracing::error!(%url, "another process runs as this server: stop one of the two");
    }
    Ok(())
}

fn own_whereabouts(consul: &Consul, configuration: &Configuration) -> Result<Whereabouts, Refusal> {
    let info = consul.store().backend.info();
    // Peers that reach different copies could form two majorities. So only a leader may move this one.
    if consul.server().sightings.has_met_copy() && has_moved(consul, configuration) {
        return Err(Refusal::failed("a copy of a running server does not report its address"));
    }
    let members = configuration.members.iter();
    Ok(Whereabouts {
        cluster: info.cluster_id.0,
        member: info.member_id.0,
        url: consul.links().own_url().to_string(),
        version: configuration.version,
        incarnations: members.map(|(id, member)| (id.0, member.incarnation)).collect(),
        others: known_urls(consul, configuration).iter().map(Url::to_string).collect(),
    })
}

/// As much of a member list as tells clusters apart.
fn roster(Whereabouts { cluster, version, incarnations, .. }: &Whereabouts) -> Roster {
    let member = |(&id, &incarnation)| (NodeId(id), Member { incarnation, ..Member::default() });
    let members = incarnations.iter().map(member).collect();
    let configuration = Configuration { version: *version, members, ..Configuration::default() };
    Roster { cluster: ClusterId(*cluster), configuration }
}
