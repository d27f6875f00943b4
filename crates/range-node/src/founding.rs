//! Decides how waiting nodes become one cluster. Does no IO.
//!
//! 1. Each waiting node *surveys* the others in its list, again and again.
//! 2. `init` only sets a flag on one node, in memory and for a short time.
//! 3. The *decider* is the node with the lowest address. It founds the cluster when a survey shows
//!    that all nodes wait with the same set of addresses, and that one has the flag.
//! 4. Every other node adopts the cluster from any node that already shows it.
//!
//! A node that the cluster does not name applies for admission instead.
//!
//! A node shows a cluster only after it has stored it. So the decider's write is the one point of
//! commitment: a crash before it leaves nothing, and after it the surveys finish the work.

pub(crate) mod other_clusters;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_range_placement::{
    Applicant, FormatLevel, NodeNumber, NodeRecord, NodeState, Release, Roster,
};
use serde::{Deserialize, Serialize};

use crate::address::Address;
use crate::admin::Refusal;
use crate::copies::claims::Postscript;
use crate::hello::HelloError;
use crate::node_file::member_with;

/// What a node says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) address: Address,
    pub(crate) zone: String,
    /// Random for each data directory.
    pub(crate) incarnation: u64,
    /// Random for each process.
    pub(crate) run: u64,
    pub(crate) standing: Standing,
    /// Only the answer of a handshake carries it. A caller counts as level 1.
    #[serde(skip)]
    pub(crate) release: Release,
    /// A handshake carries it after its message.
    #[serde(skip)]
    pub(crate) postscript: Postscript,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Standing {
    Waiting { founders: Vec<Address>, has_init: bool, obstacles: Vec<Obstacle> },
    Founded(Arc<Roster>),
}

/// Why a node cannot found or join a cluster yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("cannot reach {address} ({reason}): start that node, or correct its flags")]
    Unreachable { address: Address, reason: String },
    #[error("the node at {listed} advertises {advertised}: use that address in --join")]
    OtherAddress { listed: Address, advertised: Address },
    #[error("{0} waits for other nodes: give all nodes the same --join")]
    OtherList(Address),
    #[error("{0} has not heard from all nodes: see its log")]
    Undecided(Address),
    #[error("{0} and {1} belong to different clusters: correct --join")]
    TwoClusters(Address, Address),
    #[error("the cluster does not admit this node yet: {0}")]
    Refused(Refusal),
    #[error("the cluster has given this node up: start it with an empty --data-dir")]
    GivenUp,
}

impl Obstacle {
    pub(crate) fn unreachable(address: &Address, error: &HelloError) -> Self {
        Self::Unreachable { address: address.clone(), reason: error.to_string() }
    }
}

/// Why a node with these obstacles waits.
pub(crate) fn reasons(obstacles: &[Obstacle]) -> Vec<String> {
    let has_found_cluster =
        matches!(obstacles, [Obstacle::TwoClusters(..) | Obstacle::Refused(_) | Obstacle::GivenUp]);
    let waiting = "waiting for `quorate sql init`, or for a running node of --join";
    let waiting = (!has_found_cluster).then(|| waiting.to_owned());
    waiting.into_iter().chain(obstacles.iter().map(ToString::to_string)).collect()
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Survey again.
    Wait(Vec<Obstacle>),
    /// Store this cluster, then show it.
    Enter(Arc<Roster>),
    /// Ask any of these nodes of a running cluster for admission.
    Apply(Vec<Address>),
}

impl Profile {
    pub(crate) fn roster(&self) -> Option<&Arc<Roster>> {
        match &self.standing {
            Standing::Founded(roster) => Some(roster),
            Standing::Waiting { .. } => None,
        }
    }

    /// The level that a reader of this profile must know.
    pub(crate) fn level(&self) -> FormatLevel {
        self.roster().map_or(FormatLevel::ONE, |roster| roster.level)
    }

    /// The form that every release reads. A member must not get it, because the level is what keeps
    /// older programs out.
    pub(crate) fn for_outsiders(mut self) -> Self {
        if let Standing::Founded(roster) = &mut self.standing {
            Arc::make_mut(roster).level = FormatLevel::ONE;
        }
        self
    }

    pub(crate) fn applicant(&self) -> Applicant {
        let (address, zone) = (self.address.to_string(), self.zone.clone());
        Applicant { incarnation: self.incarnation, address, zone }
    }
}

/// A new cluster of these nodes, numbered from 1, at the format level that all of them offer.
pub(crate) fn cluster_of<'a>(
    cluster: u64,
    nodes: impl IntoIterator<Item = &'a Profile>,
) -> Arc<Roster> {
    let nodes = Vec::from_iter(nodes);
    let level = nodes.iter().map(|node| node.release.offered).min().unwrap_or_default();
    let nodes = nodes.into_iter().zip(1..).map(|(node, number)| NodeRecord {
        number: NodeNumber(number),
        incarnation: node.incarnation,
        address: node.address.to_string(),
        zone: node.zone.clone(),
        state: NodeState::Active,
    });
    Roster { level, ..Roster::of_founders(cluster, nodes.collect()) }.into()
}

/// Judges the survey of a waiting node. It has one answer for each of the `founders`, which include
/// that node. `cluster` is a random ID for a new cluster.
pub(crate) fn judge(
    own: &Profile,
    founders: &[Address],
    survey: &[Result<Profile, Obstacle>],
    cluster: u64,
) -> Verdict {
    assert_eq!(founders.len(), survey.len());
    let (mut obstacles, mut running, mut is_requested) = (Vec::new(), Vec::new(), false);
    for (listed, answer) in founders.iter().cloned().zip(survey) {
        match answer.as_ref().map(|other| (&other.address, &other.standing)) {
            Err(obstacle) => obstacles.push(obstacle.clone()),
            Ok((_, Standing::Founded(roster))) => match member_with(roster, own.incarnation) {
                Some(_) => return Verdict::Enter(Arc::clone(roster)),
                None => running.push((listed, roster.cluster)),
            },
            Ok((advertised, _)) if *advertised != listed => {
                obstacles.push(Obstacle::OtherAddress { listed, advertised: advertised.clone() });
            }
            Ok((_, Standing::Waiting { founders: theirs, has_init, .. })) => {
                is_requested |= has_init;
                // Another set could have another decider.
                if BTreeSet::from_iter(theirs) != BTreeSet::from_iter(founders) {
                    obstacles.push(Obstacle::OtherList(listed));
                }
            }
        }
    }
    if let Some((first, cluster)) = running.first().cloned() {
        return match running.iter().find(|(_, other)| *other != cluster) {
            Some((second, _)) => Verdict::Wait(vec![Obstacle::TwoClusters(first, second.clone())]),
            None => Verdict::Apply(running.into_iter().map(|(address, _)| address).collect()),
        };
    }
    if is_requested && obstacles.is_empty() && decider(founders) == Some(&own.address) {
        return Verdict::Enter(cluster_of(cluster, survey.iter().flatten()));
    }
    Verdict::Wait(obstacles)
}

pub(crate) fn decider(founders: &[Address]) -> Option<&Address> {
    founders.iter().min()
}

#[cfg(test)]
pub(crate) mod tests;
