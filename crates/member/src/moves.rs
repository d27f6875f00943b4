//! Follows a cluster whose members have all moved to new addresses at once.
//!
//! The configuration has the old URLs, and changing it needs a leader. So:
//!
//! 1. Each member also seeks its peers at their URLs in `--initial-cluster`. They elect a leader.
//! 2. A member that has reached a peer there, and not at its recorded URLs, records the new ones.
//!    No member records its own URLs, because it cannot know whether others reach it there.
//!
//! Outdated flags are common and harmless, so this happens only while the cluster is unconfirmed:
//! this member has moved or was copied, and has met no peer that has stayed in place.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_database::Author;
use quorate_raft::NodeId;
use quorate_service::members::Members;
use quorate_service::{Consistency, Gate, ServiceError};
use tokio::time::sleep;

use crate::config::{MemberConfig, Url};

const POLL: Duration = Duration::from_millis(200);

/// The search for the peers of one member.
pub(super) struct Moves {
    gate: Gate,
    /// The URLs in `--initial-cluster` by name, for the members that are not sought yet.
    listed: BTreeMap<String, Vec<Url>>,
    sought: BTreeMap<NodeId, Vec<Url>>,
}

impl Moves {
    /// `None` if the cluster has not moved. Consul's servers find each other in another way.
    pub(super) fn new(config: &MemberConfig, gate: Gate) -> Option<Self> {
        let is_unconfirmed = gate.handle().mark()?.read(|mark| mark.is_unconfirmed);
        let others = config.members.iter().filter(|(id, _)| **id != config.member);
        let listed = others.map(|(&id, member)| (member.name.clone(), config.peer_urls(id)));
        (is_unconfirmed && config.consul_links.is_none()).then(|| Self {
            gate,
            listed: listed.collect(),
            sought: BTreeMap::new(),
        })
    }

    /// Ends when all peers are connected at their recorded URLs.
    pub(super) async fn follow(mut self) {
        loop {
            match self.step().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, "cannot record the URLs of a moved peer"),
            }
            sleep(POLL).await;
        }
    }

    /// Returns whether nothing is left to do.
    async fn step(&mut self) -> Result<bool, ServiceError> {
        let members = self.gate.read(Consistency::Stale, Members::of).await?;
        let handle = self.gate.handle();
        // A member's name can appear later, while the log is applied.
        for member in members.iter() {
            if let Some(urls) = self.listed.remove(&member.name) {
                handle.seek_peer_at(member.id, urls[0].clone());
                self.sought.insert(member.id, urls);
            }
        }
        // In this order, so that a peer which connects in between keeps the search going.
        let connected = handle.connected_peers();
        let moved = handle.peers_found_elsewhere();
        if let Some((&id, urls)) = moved.iter().find_map(|id| self.sought.get_key_value(id)) {
            self.record(id, urls).await?;
            return Ok(false);
        }
        let own = self.gate.info().member_id;
        Ok(members.iter().all(|member| member.id == own || connected.contains(&member.id)))
    }

    async fn record(&self, id: NodeId, urls: &[Url]) -> Result<(), ServiceError> {
        // Members may have exchanged their addresses, which only a claim can record.
        let claim = |members: &Members, _: &_| members.claim(id, urls);
        self.gate.change_members(&Author::Member, claim).await?;
        let peer = format!("{:x}", id.0);
        tracing::info!(peer, urls = Url::list(urls), "recorded the new URLs of a moved peer");
        Ok(())
    }
}
