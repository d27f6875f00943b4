//! Finds the group of a member whose log does not say: it founds one, joins one, or returns to its
//! own after the loss of its disk.

use std::time::{Duration, Instant};

use quorate_net::description::Description;
use quorate_net::identity::{ClusterId, Incarnation, cluster_id, member_id};
use quorate_net::transport::{
    ASKING_ROUND_MS_MAX, Inquiry, PeerListener, Roster, RosterError, TransportConfig,
    answer_during, wait_for_caller,
};
use quorate_net::url::Url;
use quorate_raft::{Configuration, Member, NodeId};
use quorate_wal::Identity;
use tokio::sync::Notify;

use crate::config::address_of;
use crate::error::{Cause, StartError};

/// How long a founder looks for a running group. A member calls its peers more often than this.
const LOOKING_MS: u64 = 1000;
const ASKING_PAUSE: Duration = Duration::from_millis(100);

/// A member's place in a group.
pub(crate) struct Found {
    pub(crate) identity: Identity,
    /// The members to connect to.
    pub(crate) known: Configuration,
    /// The configuration before the log's first entry. Only a founder knows it.
    pub(crate) first: Configuration,
}

pub(crate) struct Joining<'a> {
    pub(crate) inquiry: &'a Inquiry,
    pub(crate) listeners: &'a [PeerListener],
    pub(crate) timeout: Duration,
    /// Notified while a founder waits for the others.
    pub(crate) waits: &'a Notify,
}

impl Joining<'_> {
    /// For a member without data.
    pub(crate) async fn found_or_join(&self) -> Result<Found, StartError> {
        let Some(founder) = founder(self.inquiry) else { return self.join(None).await };
        let transport = TransportConfig::default();
        if founder.first.members.len() == 1 {
            // There is no peer to ask, but the members of a group that has grown call this one.
            let called = wait_for_caller(&transport, self.listeners);
            return match tokio::time::timeout(Duration::from_millis(LOOKING_MS), called).await {
                Ok(_caller) => Err(StartError::PeersNeeded),
                Err(_elapsed) => Ok(founder),
            };
        }
        answer_during(&transport, self.listeners, self.found_with_all(founder)).await
    }

    /// Founds the group once every peer has confirmed that this member has never run.
    ///
    /// A member that lost its disk starts with the same settings as a founder. A majority of answers
    /// would not tell the two apart: this member may have acknowledged commands together with the one
    /// that is silent now. It would then elect a leader that lacks them.
    async fn found_with_all(&self, founder: Found) -> Result<Found, StartError> {
        let mut reported = Vec::new();
        loop {
            let answers = self.inquiry.ask(None, LOOKING_MS).await;
            let mut silent = Vec::from_iter(answers.failures.iter().filter_map(|(url, error)| {
                // That answer comes from a member without data.
                (!matches!(error, RosterError::Unknown)).then_some(url)
            }));
            if let Some(Roster { cluster, configuration }) = answers.latest().ok().flatten() {
                let own = NodeId(founder.identity.member);
                let is_founder = cluster.0 == founder.identity.cluster
                    && configuration.members.contains_key(&own);
                let has_run = answers.rosters.iter().any(|roster| {
                    roster.find(&self.inquiry.own).is_some_and(|(_, it)| it.incarnation != 0)
                });
                if has_run || (!is_founder && configuration.version > 0) {
                    return self.find_self(None).await;
                }
                if !is_founder {
                    // That group has never had a leader, so it cannot add this member.
                    return Err(StartError::OtherFounders);
                }
                // A member that was removed since need not answer.
                let members = configuration.members.values();
                let urls = Vec::from_iter(members.flat_map(|it| Description::of(it).peer_urls));
                silent.retain(|url| urls.contains(url));
            }
            if silent.is_empty() {
                return Ok(founder);
            }
            let mut silent = Vec::from_iter(silent.into_iter().map(address_of));
            silent.sort_unstable();
            if silent != reported {
                let peers = silent.join(", ");
                tracing::warn!(
                    peers,
                    "this member has no data, and waits until these peers answer"
                );
                reported = silent;
            }
            self.waits.notify_one();
            tokio::time::sleep(ASKING_PAUSE).await;
        }
    }

    /// Asks the peers until their group has this member. `owner` is that of the log, if there is one.
    pub(crate) async fn join(&self, owner: Option<Identity>) -> Result<Found, StartError> {
        answer_during(&TransportConfig::default(), self.listeners, self.find_self(owner)).await
    }

    async fn find_self(&self, owner: Option<Identity>) -> Result<Found, StartError> {
        let (deadline, mut reported) = (Instant::now() + self.timeout, String::new());
        let cluster = owner.map(|owner| ClusterId(owner.cluster));
        loop {
            let mut answers = self.inquiry.ask(cluster, ASKING_ROUND_MS_MAX).await;
            let own = address_of(&self.inquiry.own[0]);
            let failure = match (answers.latest().ok().flatten(), answers.failures.pop()) {
                (Some(roster), _) => match roster.find(&self.inquiry.own) {
                    Some((id, known)) if owner.is_none_or(|owner| owner.member == id.0) => {
                        // An older list may know of a run that the latest has not recorded yet.
                        let lists = answers.rosters.iter().map(|it| &it.configuration.members);
                        let mut records =
                            [known].into_iter().chain(lists.filter_map(|it| it.get(&id)));
                        let known = records.find(|it| it.incarnation != 0).unwrap_or(known);
                        let (cluster, incarnation) =
                            (roster.cluster.0, Incarnation::after(known).0);
                        let identity = Identity { cluster, member: id.0, incarnation };
                        let first = Configuration::default();
                        return Ok(Found { identity, known: roster.configuration.clone(), first });
                    }
                    None if owner.is_none() => StartError::NotMember(own),
                    // A member that is added again gets a new ID, which this log cannot have.
                    _ => return Err(StartError::NotMember(own)),
                },
                (None, failure) => {
                    let other_group = || (self.inquiry.peers[0].clone(), RosterError::Unknown);
                    let (url, error) = failure.unwrap_or_else(other_group);
                    StartError::NoAnswer { address: address_of(&url), error: Cause::new(error) }
                }
            };
            if Instant::now() >= deadline {
                return Err(failure);
            }
            if reported != failure.to_string() {
                reported = failure.to_string();
                tracing::warn!(reason = reported, "cannot join yet");
            }
            tokio::time::sleep(ASKING_PAUSE).await;
        }
    }
}

/// The new group of the peers, if they include this member. Every founder derives the same IDs.
pub(crate) fn founder(Inquiry { own, peers, .. }: &Inquiry) -> Option<Found> {
    let own = peers.iter().find(|url| **url == own[0]).or_else(|| {
        // Resolving names takes time.
        peers.iter().find(|url| url.leads_to_same(&own[0]))
    })?;
    let id = |url: &Url| member_id(&[url.to_string()], "", None);
    let record = |url: &Url| {
        let description = Description { peer_urls: vec![url.clone()], ..Description::default() };
        (id(url), Member { incarnation: 0, context: description.encode() })
    };
    let first = Configuration {
        voters: peers.iter().map(id).collect(),
        members: peers.iter().map(record).collect(),
        ..Configuration::default()
    };
    let cluster = cluster_id(&Vec::from_iter(first.voters.iter().copied())).0;
    let identity = Identity { cluster, member: id(own).0, incarnation: Incarnation::fresh().0 };
    Some(Found { identity, known: first.clone(), first })
}
