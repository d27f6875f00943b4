//! What nodes show each other, and store, about their cluster. All of it is a released format. `A` is
//! the type of an address.

use std::fmt::Display;
use std::sync::Arc;

use quorate_range_placement::{Applicant, FormatLevel, NodeNumber, NodeRecord, Release, Roster};
use serde::{Deserialize, Serialize};

use crate::AdminError;

/// What a node says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile<A, P = ()> {
    pub address: A,
    pub zone: String,
    /// Random for each data directory.
    pub incarnation: u64,
    /// Random for each process.
    pub run: u64,
    pub standing: Standing<A>,
    /// Only the answer of a handshake carries it. A caller counts as level 1.
    #[serde(skip)]
    pub release: Release,
    /// A handshake carries it after its message. A founding only passes it on.
    #[serde(skip)]
    pub postscript: P,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing<A> {
    Waiting { founders: Vec<A>, has_init: bool, obstacles: Vec<Obstacle<A>> },
    Founded(Arc<Roster>),
}

/// Why a node cannot found or join a cluster yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Obstacle<A> {
    #[error("cannot reach {address} ({reason}): start that node, or correct its flags")]
    Unreachable { address: A, reason: String },
    #[error("the node at {listed} advertises {advertised}: use that address in --join")]
    OtherAddress { listed: A, advertised: A },
    #[error("{0} waits for other nodes: give all nodes the same --join")]
    OtherList(A),
    #[error("{0} has not heard from all nodes: see its log")]
    Undecided(A),
    #[error("{0} and {1} belong to different clusters: correct --join")]
    TwoClusters(A, A),
    #[error("the cluster does not admit this node yet: {0}")]
    Refused(Refusal<A>),
    #[error("the cluster has given this node up: start it with an empty --data-dir")]
    GivenUp,
}

/// Why a node has not carried out an application, or an operator's order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal<A> {
    #[error("the node at {address} does not serve: {}", reasons.join("; "))]
    Closed { address: A, reasons: Vec<String> },
    #[error("the node at {0} belongs to another cluster")]
    OtherCluster(A),
    #[error("the cluster has no node {0}: `quorate sql nodes` lists their numbers")]
    UnknownNode(NodeNumber),
    #[error("it cannot reach this node at {address} ({reason}): check --advertise-address")]
    NoWayBack { address: A, reason: String },
    #[error("`quorate sql recover` has not finished")]
    Recovering,
    /// A message that every release can show, such as that of an [`AdminError`].
    #[error("{0}")]
    Failed(String),
}

/// How far a data directory has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The node was started with `--join`. Other nodes may have seen the incarnation.
    Waiting,
    /// The same without `--join`: a cluster has dialled the node's address.
    Recalled,
    /// The node belongs to a cluster. Its first replicas may be incomplete, and have not served.
    Entered(Seat),
    /// The replicas may hold votes and data.
    Serving(Seat),
}

/// A node's place in its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    pub number: NodeNumber,
    /// It may exclude the node.
    pub roster: Arc<Roster>,
}

impl<A: Display, P> Profile<A, P> {
    pub fn roster(&self) -> Option<&Arc<Roster>> {
        match &self.standing {
            Standing::Founded(roster) => Some(roster),
            Standing::Waiting { .. } => None,
        }
    }

    /// The level that a reader of this profile must know.
    pub fn level(&self) -> FormatLevel {
        self.roster().map_or(FormatLevel::ONE, |roster| roster.level)
    }

    /// The form that every release reads. A member must not get it, because the level is what keeps
    /// older programs out.
    #[must_use]
    pub fn for_outsiders(mut self) -> Self {
        if let Standing::Founded(roster) = &mut self.standing {
            Arc::make_mut(roster).level = FormatLevel::ONE;
        }
        self
    }

    pub fn applicant(&self) -> Applicant {
        let (address, zone) = (self.address.to_string(), self.zone.clone());
        Applicant { incarnation: self.incarnation, address, zone }
    }

    /// Whether the roster has a member with this node's address, but with another disk.
    pub fn is_claimed_by(&self, roster: &Roster) -> bool {
        roster.rival_of(&self.applicant()).is_some()
    }
}

impl<A> From<AdminError> for Refusal<A> {
    fn from(error: AdminError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Seat {
    pub fn of(incarnation: u64, roster: &Arc<Roster>) -> Option<Self> {
        Some(Self { number: member_with(roster, incarnation)?.number, roster: Arc::clone(roster) })
    }
}

/// The member with this data directory. A number proves nothing: after a recovery, the abandoned
/// nodes may hand out the same numbers as the survivors.
pub fn member_with(roster: &Roster, incarnation: u64) -> Option<&NodeRecord> {
    roster.members().find(|node| node.incarnation == incarnation)
}
