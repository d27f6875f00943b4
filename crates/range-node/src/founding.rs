//! Decides how waiting nodes become one cluster. Does no IO.
//!
//! 1. Each waiting node *surveys* the others in its list, again and again.
//! 2. `init` only sets a flag on one node, in memory and for a short time.
//! 3. The *decider* is the node with the lowest address. It founds the cluster when a survey shows
//!    that all nodes wait with the same set of addresses, and that one has the flag.
//! 4. Every other node adopts the cluster from any node that already shows it.
//!
//! A node shows a cluster only after it has stored it. So the decider's write is the one point of
//! commitment: a crash before it leaves nothing, and after it the surveys finish the work.

use std::collections::BTreeSet;

use quorate_range_placement::{NodeNumber, NodeRecord, NodeState, Roster};
use serde::{Deserialize, Serialize};

use crate::address::Address;
use crate::error::join;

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
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Standing {
    Waiting { founders: Vec<Address>, has_init: bool, obstacles: Vec<Obstacle> },
    Founded(Roster),
}

/// Why `init` cannot complete.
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
}

/// Why a node cannot be part of a cluster.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Exclusion {
    #[error(
        "node {number} at {address} had another data directory. An empty node cannot replace it, \
         since it has forgotten its votes and writes: start the node with its original --data-dir"
    )]
    Wiped { number: NodeNumber, address: String },
    #[error(
        "this directory belongs to node {number} at {address}, and an address cannot change: \
         pass --advertise-address {address}"
    )]
    Moved { number: NodeNumber, address: String },
    #[error(
        "the cluster of {} was founded without this node, and nodes cannot join later yet: \
         check --join, on those nodes too",
        join(.0, ", ")
    )]
    Latecomer(Vec<String>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Survey again.
    Wait(Vec<Obstacle>),
    /// Store this cluster, then show it.
    Enter(Roster),
}

impl Profile {
    /// Its number in this cluster.
    pub(crate) fn number_in(&self, roster: &Roster) -> Result<NodeNumber, Exclusion> {
        let (nodes, own) = (&roster.nodes, self.address.to_string());
        let by_address = nodes.iter().find(|node| node.address == own).cloned();
        let by_directory = nodes.iter().find(|node| node.incarnation == self.incarnation).cloned();
        match (by_address, by_directory) {
            (Some(node), _) if node.incarnation == self.incarnation => Ok(node.number),
            (_, Some(NodeRecord { number, address, .. })) => {
                Err(Exclusion::Moved { number, address })
            }
            (Some(NodeRecord { number, address, .. }), _) => {
                Err(Exclusion::Wiped { number, address })
            }
            _ => Err(Exclusion::Latecomer(nodes.iter().map(|node| node.address.clone()).collect())),
        }
    }
}

/// A new cluster of these nodes, numbered from 1.
pub(crate) fn cluster_of<'a>(cluster: u64, nodes: impl IntoIterator<Item = &'a Profile>) -> Roster {
    let nodes = nodes.into_iter().zip(1..).map(|(node, number)| NodeRecord {
        number: NodeNumber(number),
        incarnation: node.incarnation,
        address: node.address.to_string(),
        zone: node.zone.clone(),
        state: NodeState::Active,
    });
    Roster::of_founders(cluster, nodes.collect())
}

/// Judges the survey of a waiting node. It has one answer for each of the `founders`, which include
/// that node. `cluster` is a random ID for a new cluster.
pub(crate) fn judge(
    own: &Profile,
    founders: &[Address],
    survey: &[Result<Profile, Obstacle>],
    cluster: u64,
) -> Result<Verdict, Exclusion> {
    assert_eq!(founders.len(), survey.len());
    let (mut obstacles, mut exclusion, mut is_requested) = (Vec::new(), None, false);
    for (listed, answer) in founders.iter().cloned().zip(survey) {
        match answer.as_ref().map(|other| (&other.address, &other.standing)) {
            Err(obstacle) => obstacles.push(obstacle.clone()),
            Ok((_, Standing::Founded(roster))) => match own.number_in(roster) {
                Ok(_) => return Ok(Verdict::Enter(roster.clone())),
                Err(error) => exclusion = Some(error),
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
    if let Some(exclusion) = exclusion {
        return Err(exclusion);
    }
    if is_requested && obstacles.is_empty() && decider(founders) == Some(&own.address) {
        return Ok(Verdict::Enter(cluster_of(cluster, survey.iter().flatten())));
    }
    Ok(Verdict::Wait(obstacles))
}

pub(crate) fn decider(founders: &[Address]) -> Option<&Address> {
    founders.iter().min()
}

#[cfg(test)]
pub(crate) mod tests;
