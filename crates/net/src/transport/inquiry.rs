//! Asks a running cluster about a member that has no data, or must give its data up.

use std::time::Duration;

use quorate_raft::{Configuration, Member, NodeId};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::config::{Links, TransportConfig};
use super::roster::{Roster, RosterError, ask_roster};
use super::rosters::{self, Tie};
use crate::description::Description;
use crate::identity::{ClusterId, Incarnation};
use crate::url::Url;

/// Timeout of one round of requests, in milliseconds.
pub const ASKING_ROUND_MS_MAX: u64 = 3000;
/// Maximum number of URLs to ask in one round.
const ADDRESSES_MAX: usize = 256;

/// Where a member asks.
#[derive(Clone)]
pub struct Inquiry {
    pub own: Vec<Url>,
    /// The URLs to begin with.
    pub peers: Vec<Url>,
    /// Its certificates.
    pub links: Links,
}

/// The answers of the members that were asked.
#[derive(Default)]
pub struct Answers {
    pub rosters: Vec<Roster>,
    /// The members without an answer.
    pub failures: Vec<(Url, RosterError)>,
}

impl Answers {
    /// The address of a member that runs a release before 0.5.0, if one was asked. It may know that
    /// the caller has run before, so a caller without data must not take it for a member that is down.
    pub fn old_peer(&self) -> Option<&Url> {
        let mut failures = self.failures.iter();
        failures.find(|(_, error)| matches!(error, RosterError::OldRelease)).map(|(url, _)| url)
    }

    /// The latest member list, if a member answered.
    ///
    /// # Errors
    /// Equally many members of two clusters have answered.
    pub fn latest(&self) -> Result<Option<Roster>, Tie> {
        let Some(latest) = rosters::latest(&self.rosters)? else { return Ok(None) };
        // An older list may know of a member's run that the latest has not recorded yet.
        let mut completed = latest.clone();
        for other in self.rosters.iter().filter(|other| !latest.contradicts(other)) {
            for (id, member) in &mut completed.configuration.members {
                if member.incarnation == 0
                    && let Some(known) = other.configuration.members.get(id)
                {
                    member.incarnation = known.incarnation;
                }
            }
        }
        Ok(Some(completed))
    }
}

impl Inquiry {
    /// Asks the peers, and all members in their answers, concurrently. Only answers from `cluster`
    /// count if one is given.
    pub async fn ask(&self, cluster: Option<ClusterId>, patience_ms: u64) -> Answers {
        // Shorter than the timeout below, so that each failure is known.
        let handshake_timeout_ms = patience_ms * 9 / 10;
        let transport = TransportConfig { handshake_timeout_ms, ..TransportConfig::default() };
        let deadline = Instant::now() + Duration::from_millis(patience_ms);
        let mut known = self.own.clone();
        let own_count = known.len();
        let mut next = self.peers.clone();
        let mut answers = Answers::default();
        let mut asking = JoinSet::new();
        loop {
            for address in next.drain(..) {
                if known.len() < ADDRESSES_MAX && !known.contains(&address) {
                    known.push(address.clone());
                    let (transport, links) = (transport.clone(), self.links.clone());
                    asking.spawn(async move {
                        let answer = ask_roster(&transport, &links, &address).await;
                        (address, answer)
                    });
                }
            }
            match tokio::time::timeout_at(deadline, asking.join_next()).await {
                Ok(Some(Ok((_, Ok(roster)))))
                    if cluster.is_some_and(|own| own != roster.cluster) => {}
                Ok(Some(Ok((_, Ok(roster))))) => {
                    let members = roster.configuration.members.values();
                    next.extend(members.flat_map(|member| Description::of(member).peer_urls));
                    answers.rosters.push(roster);
                }
                Ok(Some(Ok((address, Err(error))))) => answers.failures.push((address, error)),
                // The task panicked.
                Ok(Some(Err(_))) => {}
                Ok(None) => return answers,
                Err(_elapsed) => {
                    known.drain(..own_count);
                    known.retain(|url| !answers.failures.iter().any(|(at, _)| at == url));
                    answers.failures.extend(known.into_iter().map(|url| (url, RosterError::Late)));
                    return answers;
                }
            }
        }
    }

    /// Whether the other members are a quorum, and know that this one has run. It may then give up
    /// its data. `owner` has the IDs in its log, if that is readable.
    pub async fn others_can_serve(&self, owner: Option<(ClusterId, NodeId)>) -> bool {
        let (cluster, member) = owner.unzip();
        let Ok(Some(roster)) = self.ask(cluster, ASKING_ROUND_MS_MAX).await.latest() else {
            return false;
        };
        // Unless the others know that it has run, it would return with its vote.
        let is_known = |(id, it): &(NodeId, &Member)| {
            it.incarnation != 0 && member.is_none_or(|own| own == *id)
        };
        let Some((own, _)) = roster.find(&self.own).filter(is_known) else { return false };
        let mut up = Vec::new();
        for (&id, peer) in roster.configuration.members.iter().filter(|(id, _)| **id != own) {
            for url in &Description::of(peer).peer_urls {
                let answer = ask_roster(&TransportConfig::default(), &self.links, url).await;
                up.extend(answer.is_ok_and(|it| it.cluster == roster.cluster).then_some(id));
            }
        }
        can_elect(&roster.configuration, |id| up.contains(&id))
    }
}

impl Roster {
    /// The member that has these peer URLs, perhaps written in another way. May resolve names.
    pub fn find(&self, urls: &[Url]) -> Option<(NodeId, &Member)> {
        let find = |same: fn(&[Url], &[Url]) -> bool| {
            let mut members = self.configuration.members.iter();
            members.find(|(_, known)| same(&Description::of(known).peer_urls, urls))
        };
        // Resolving names takes time.
        let found = find(<[Url]>::eq).or_else(|| find(Url::lead_to_same));
        found.map(|(&id, known)| (id, known))
    }
}

/// Whether the chosen members can elect a leader.
fn can_elect(members: &Configuration, is_chosen: impl Fn(NodeId) -> bool) -> bool {
    let has_vote =
        |id| members.members.get(id).is_some_and(|it| !Incarnation(it.incarnation).is_reborn());
    let votes = members.voters.iter().filter(|&id| is_chosen(*id) && has_vote(id));
    !members.is_joint() && votes.count() > members.voters.len() / 2
}
