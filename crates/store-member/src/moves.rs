//! Follows a cluster whose members have all moved to new addresses at once.
//!
//! The configuration has the old URLs, and changing it needs a leader. So each member does this:
//!
//! 1. It asks who answers at the URLs in `--initial-cluster`.
//! 2. It checks that its peers have abandoned their old addresses. Otherwise it belongs to a clone,
//!    and [stays out](quorate_raft_founding::moves).
//! 3. It connects to its peers where they have answered, and they elect a leader.
//! 4. It records the URLs of each peer that it has reached there. No member records its own URLs,
//!    because it cannot know whether others reach it at them.
//!
//! Outdated flags are common and harmless. So the first three steps happen only while this member is
//! unconfirmed: it has moved or was copied, and has met no peer that has stayed in place.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_net::description::Description;
use quorate_net::transport::{Links, TransportConfig, ask_roster, identify};
use quorate_raft::{Configuration, Member, Node, NodeId};
use quorate_raft_founding::mark::Mark;
use quorate_raft_founding::moves::{Course, Peer, Search};
use quorate_store_machine::Author;
use quorate_store_service::Gate;
use quorate_store_service::members::Members;
use tokio::time::{Instant, sleep};

use crate::config::{ServerConfig, Url};

const POLL: Duration = Duration::from_millis(500);
/// How long a member seeks before it tells the operator what is missing.
const PATIENCE: Duration = Duration::from_secs(5);

/// The search for the peers of one member.
pub(super) struct Moves {
    gate: Gate,
    links: Links,
    /// The URLs of each other member in `--initial-cluster`.
    listed: Vec<Vec<Url>>,
    /// Those of them at which a peer has answered.
    found: BTreeMap<NodeId, Vec<Url>>,
}

/// A member of this cluster that has answered at a URL.
struct Sighting {
    member: NodeId,
    url: Url,
}

impl Moves {
    /// `None` for Consul's servers, which find each other in another way.
    pub(super) fn new(config: &ServerConfig, links: &Links, gate: Gate) -> Option<Self> {
        let others = config.members.keys().filter(|&&id| id != config.member);
        let listed = others.map(|&id| config.peer_urls(id)).collect();
        let moves = Self { gate, links: links.clone(), listed, found: BTreeMap::new() };
        config.consul_links.is_none().then_some(moves)
    }

    /// Ends when no peer can be found elsewhere, or all are connected at their recorded URLs.
    pub(super) async fn follow(mut self) {
        let mut advise_at = Some(Instant::now() + PATIENCE);
        while self.has_mark(|mark| mark.is_unconfirmed) || !self.found.is_empty() {
            sleep(POLL).await;
            let read = |core: &Node| core.configuration().clone();
            let Some(members) = self.gate.handle().inspect(read).await else { continue };
            let own = self.gate.info().member_id;
            let peers = Vec::from_iter(members.members.keys().copied().filter(|&id| id != own));
            let connected = self.gate.handle().connected_peers();
            // After that look, so that a peer which connects in between is recorded in a later round.
            let moved = self.gate.handle().peers_found_elsewhere();
            if peers.iter().any(|id| !connected.contains(id)) {
                if self.has_mark(|mark| mark.is_unconfirmed)
                    && let Err(Sighting { member, url }) = self.seek(members).await
                {
                    return tracing::warn!(
                        peer = format!("{:x}", member.0),
                        %url,
                        "does not seek peers at their URLs in --initial-cluster, because this one \
                         still runs at its recorded URL. If the cluster has moved, stop that process \
                         for good, and restart this one"
                    );
                }
                if advise_at.take_if(|at| *at <= Instant::now()).is_some() {
                    self.advise(peers.len());
                }
            } else if moved.is_empty() {
                return;
            }
            for member in moved {
                self.record(member).await;
            }
        }
    }

    fn has_mark(&self, holds: impl FnOnce(&Mark) -> bool) -> bool {
        self.gate.handle().mark().is_some_and(|mark| mark.read(holds))
    }

    /// Takes the first three steps. Fails with a peer that runs at an address which the list gives up.
    async fn seek(&mut self, members: Configuration) -> Result<(), Sighting> {
        let (own, listed) = (self.gate.info().member_id, self.listed.concat());
        let urls = |(&id, member): (&NodeId, &Member)| (id, Description::of(member).peer_urls);
        let mut recorded: BTreeMap<_, _> = members.members.iter().map(urls).collect();
        recorded.remove(&own);
        let is_recorded = |found: &Sighting| {
            recorded.get(&found.member).is_some_and(|urls| urls.contains(&found.url))
        };
        let (sightings, mut found) = (self.ask(listed.clone()).await, BTreeMap::new());
        for sighting in &sightings {
            let roster = ask_roster(&TransportConfig::default(), &self.links, &sighting.url).await;
            let members = roster.unwrap_or_default().configuration;
            found.insert(sighting.member, Peer { is_in_place: is_recorded(sighting), members });
        }
        self.gate.handle().note_running_peers(found.keys().copied());
        let search = Search {
            own,
            members,
            has_addresses: !listed.is_empty(),
            found,
            has_met_original: false,
            needs_all_peers: self.gate.handle().mark().is_some_and(|mark| mark.needs_all_peers()),
        };
        // The old addresses may time out, so they are asked only if nothing else is in the way.
        let has_moved = |it: &Sighting| recorded.contains_key(&it.member) && !is_recorded(it);
        if !sightings.iter().any(has_moved) || search.course() != Course::Follow {
            return Ok(());
        }
        let abandoned = recorded.values().flatten().filter(|url| !listed.contains(url));
        let abandoned = Vec::from_iter(abandoned.cloned());
        let original = self.ask(abandoned).await.into_iter().find(is_recorded);
        if (Search { has_met_original: original.is_some(), ..search }).course() != Course::Follow {
            return original.map_or(Ok(()), Err);
        }
        for Sighting { member, url } in sightings.iter().filter(|found| !is_recorded(found)) {
            self.gate.handle().seek_peer_at(*member, url.clone());
            let urls = self.listed.iter().find(|urls| urls.contains(url)).expect("it was asked");
            self.found.insert(*member, urls.clone());
        }
        Ok(())
    }

    /// Returns the peers that answer at these URLs.
    async fn ask(&self, urls: Vec<Url>) -> Vec<Sighting> {
        let (cluster, own) = (self.gate.info().cluster_id, self.gate.info().member_id);
        let answers = identify(&TransportConfig::default(), &self.links, urls, cluster).await;
        let sightings = answers.into_iter().map(|(url, member)| Sighting { member, url });
        sightings.filter(|sighting| sighting.member != own).collect()
    }

    async fn record(&self, member: NodeId) {
        let Some(urls) = self.found.get(&member) else { return };
        // Members may have exchanged their addresses, which only a claim can record.
        let claim = |members: &Members, _: &_| members.claim(member, urls);
        let (peer, urls) = (format!("{:x}", member.0), Url::list(urls));
        match self.gate.change_members(&Author::Member, claim).await {
            Ok(_) => tracing::info!(peer, urls, "recorded the new URLs of a moved peer"),
            Err(error) => tracing::debug!(peer, urls, %error, "cannot record a moved peer yet"),
        }
    }

    fn advise(&self, peers: usize) {
        if self.found.is_empty() {
            tracing::warn!(
                peers,
                listed = Url::list(&self.listed.concat()),
                "not all peers answer. If the whole cluster has moved, start all members, each with \
                 NAME=URL for every member in --initial-cluster; an invalid list counts as empty"
            );
        }
    }
}
