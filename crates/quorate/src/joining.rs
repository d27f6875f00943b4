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

use crate::config::address_of;
use crate::error::StartError;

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
}

impl Joining<'_> {
    /// For a member without data.
    pub(crate) async fn found_or_join(&self) -> Result<Found, StartError> {
        let Some(founder) = founder(self.inquiry) else { return self.join(None).await };
        // A member that lost its disk starts with the same settings as a founder. It must not
        // replace the data of its group with an empty one.
        let Some(running) = self.running_group(&founder).await? else { return Ok(founder) };
        let is_new = running.find(&self.inquiry.own).is_none_or(|(_, it)| it.incarnation == 0);
        let has_founder = running.cluster.0 == founder.identity.cluster
            && running.configuration.members.contains_key(&NodeId(founder.identity.member));
        match running.configuration.version {
            // The other founders have started a moment ago.
            _ if is_new && has_founder => Ok(founder),
            // That group has never had a leader, so it cannot add this member.
            0 if is_new => Err(StartError::OtherFounders),
            _ => self.join(None).await,
        }
    }

    async fn running_group(&self, founder: &Found) -> Result<Option<Roster>, StartError> {
        let transport = TransportConfig::default();
        if founder.first.members.len() == 1 {
            let called = wait_for_caller(&transport, self.listeners);
            return match tokio::time::timeout(Duration::from_millis(LOOKING_MS), called).await {
                Ok(_caller) => Err(StartError::PeersNeeded),
                Err(_elapsed) => Ok(None),
            };
        }
        let asking = self.inquiry.ask(None, LOOKING_MS);
        Ok(answer_during(&transport, self.listeners, asking).await.latest().ok().flatten())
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
                        let (cluster, incarnation) =
                            (roster.cluster.0, Incarnation::after(known).0);
                        let identity = Identity { cluster, member: id.0, incarnation };
                        let first = Configuration::default();
                        return Ok(Found { identity, known: roster.configuration, first });
                    }
                    None if owner.is_none() => StartError::NotMember(own),
                    // A member that is added again gets a new ID, which this log cannot have.
                    _ => return Err(StartError::NotMember(own)),
                },
                (None, failure) => {
                    let other_group = || (self.inquiry.peers[0].clone(), RosterError::Unknown);
                    let (url, error) = failure.unwrap_or_else(other_group);
                    StartError::NoAnswer { address: address_of(&url), error: error.into() }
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
