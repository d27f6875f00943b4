//! What the planner tells an operator about a range.
//!
//! A rule asks for five replicas, and the cluster has four nodes. No step helps, and an empty plan
//! would look like success. So the range is under-replicated, and its [`Obstacle`] names the remedy.

use std::fmt;

use super::rules::{border_in, crowding, effective_rule, eligible, lacks_voters, permits};
use crate::{NodeNumber, NodeRecord, NodeState, RangeId, RangeReport, Rule, Survey, Unavailable};

/// The state of a range, from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// It has no leader, or no quorum.
    Unavailable,
    /// A voter does not answer, or it has fewer than its rule asks for.
    Underreplicated,
    /// It has enough voters, but a voter or the leader belongs elsewhere.
    Misplaced,
    /// It follows its rule.
    Healthy,
}

/// A range cannot follow its rule, or cannot leave a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub range: RangeId,
    /// The node that it should leave.
    pub node: Option<NodeNumber>,
    /// The reason. Its text includes the remedy.
    pub cause: Cause,
}

/// The reason of an [`Obstacle`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A range changes its replicas through its own log.
    NoQuorum(Unavailable),
    /// Too few nodes are left for the replicas of this rule.
    TooFewNodes(Rule),
    /// No node is left for a replica that the system range or the catalog keeps beyond its rule.
    NoSpareNode,
    /// This node could take a replica, but it is silent or about to stop.
    NodeAway(NodeNumber),
    /// No suitable node has room for a replica.
    NoRoom,
    /// No permitted node serves in this zone, which should have the leader.
    EmptyLeaderZone(String),
}

/// Judges a range of the survey.
pub fn health(survey: &Survey, range: &RangeReport) -> Health {
    let descriptor = &range.descriptor;
    let answering = descriptor.voters().filter(|&node| survey.report(node).is_some());
    let records = answering.filter_map(|node| survey.roster.node(node));
    let voters = Vec::from_iter(records.filter(|node| node.state != NodeState::Lost));
    let (count, rule) = (descriptor.voters().count(), effective_rule(survey, descriptor));
    if range.leader.is_none() || voters.len() * 2 <= count {
        return Health::Unavailable;
    }
    if voters.len() < count || lacks_voters(&survey.roster, &rule, count) {
        return Health::Underreplicated;
    }
    let leads_in = |zone: &String| {
        voters.iter().any(|node| Some(node.number) == range.leader && node.zone == *zone)
    };
    let is_placed = count <= rule.replicas
        && voters.iter().all(|it| it.state == NodeState::Active && permits(&rule, &it.zone))
        && rule.leader_zone.as_ref().is_none_or(leads_in)
        && border_in(&survey.policy, &descriptor.span).is_none()
        && !could_spread(survey, &rule, &voters);
    if is_placed { Health::Healthy } else { Health::Misplaced }
}

/// Whether voters share a zone, although a node in an emptier zone answers.
fn could_spread(survey: &Survey, rule: &Rule, voters: &[&NodeRecord]) -> bool {
    let in_zone = |zone: &str| voters.iter().filter(|node| node.zone == zone).count();
    let worst = voters.iter().map(|node| in_zone(&node.zone)).max().unwrap_or(0);
    worst > 1
        && eligible(&survey.roster, rule).any(|node| {
            crowding(rule, &node.zone, in_zone(&node.zone)) < worst
                && !voters.contains(&node)
                && survey.report(node.number).is_some()
        })
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Unavailable => "unavailable",
            Self::Underreplicated => "under-replicated",
            Self::Misplaced => "misplaced",
            Self::Healthy => "healthy",
        })
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoQuorum(range) => write!(
                f,
                "{range}; start the missing nodes, or run `quorate sql recover` if their data is lost"
            ),
            Self::TooFewNodes(Rule { replicas, zones, .. }) => {
                let noun = if *replicas == 1 { "replica" } else { "replicas" };
                write!(f, "too few nodes for {replicas} {noun}")?;
                match zones.as_slice() {
                    [] => return write!(f, ": add a node, or lower `replicas`"),
                    [zone] => write!(f, " in zone {zone}")?,
                    _ => write!(f, " in zones {}", zones.join(", "))?,
                }
                write!(f, ": add a node there, permit more `zones`, or lower `replicas`")
            }
            Self::NoSpareNode => write!(
                f,
                "no node is left for an extra replica: start or decommission the dead node, or add one"
            ),
            Self::NodeAway(node) => {
                write!(f, "node {node} could take a replica, but is down: start it, or add a node")
            }
            Self::NoRoom => {
                write!(f, "no suitable node has room for a replica: free disk space, or add a node")
            }
            Self::EmptyLeaderZone(zone) => write!(
                f,
                "no permitted node serves in zone {zone}: start a node there, or change `leader_zone`"
            ),
        }
    }
}
