//! Finds the group of a member whose log does not say: it founds one, joins one, or returns to its
//! own after the loss of its disk.

use std::time::{Duration, Instant};

use quorate_net::description::Description;
use quorate_net::identity::{ClusterId, Incarnation, cluster_id, member_id};
use quorate_net::transport::{
    ASKING_ROUND_MS_MAX, Answers, Founder, Inquiry, PeerListener, RosterError, Surveyed,
    TransportConfig, answer_during, wait_for_caller,
};
use quorate_net::url::Url;
use quorate_raft::{Configuration, Member, NodeId};
use quorate_raft_founding::first_start::{Founders, LOOKING_MS, Step};
use quorate_wal::Identity;
use tokio::sync::Notify;

use crate::config::address_of;
use crate::error::{Cause, StartError};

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
    async fn found_with_all(&self, founder: Found) -> Result<Found, StartError> {
        let Identity { cluster, member, .. } = founder.identity;
        let own = Founder {
            cluster: ClusterId(cluster),
            member: NodeId(member),
            urls: &self.inquiry.own,
        };
        let mut reported = Vec::new();
        loop {
            let answers = self.inquiry.ask(None, LOOKING_MS).await;
            let Ok(Surveyed { survey, latest, silent }) = own.survey(&answers) else {
                // Two groups run already.
                return self.find_self(None).await;
            };
            let other = latest.filter(|roster| roster.cluster != own.cluster);
            match (survey.decide(Founders::All), other) {
                (Step::Found, None) => return Ok(founder),
                (Step::Wait, None) => old_peer(&answers).map_or(Ok(()), Err)?,
                // That group has never had a leader, so it cannot add this member.
                (step, Some(other))
                    if step != Step::DataLost && other.configuration.version == 0 =>
                {
                    return Err(StartError::OtherFounders);
                }
                _ => return self.find_self(None).await,
            }
            let silent = Vec::from_iter(silent.iter().map(address_of));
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
            let old_peer = old_peer(&answers);
            let failure = match (answers.latest().ok().flatten(), answers.failures.pop()) {
                (Some(roster), _) => match roster.find(&self.inquiry.own) {
                    Some((id, known)) if owner.is_none_or(|owner| owner.member == id.0) => {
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
                // An upgraded member may still be starting.
                (None, _) if let Some(error) = old_peer => error,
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

/// The error for a peer of a release before 0.5.0, if one has answered.
fn old_peer(answers: &Answers) -> Option<StartError> {
    let address = address_of(answers.old_peer()?);
    Some(StartError::OldPeer { address })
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
