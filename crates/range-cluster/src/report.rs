//! What a node tells its operator.

use std::fmt;

use quorate_range_host::News;
use quorate_range_placement::{FormatLevel, NodeNumber, RangeId, Step};

use crate::clock::Agreement;
use crate::frame::FrameError;
use crate::steps::StepError;
use crate::watchdog::Sickness;

/// An event for the operator's log.
#[derive(Debug)]
pub enum Report {
    /// Something happened to a replica.
    Host(News),
    /// This node answers.
    Reachable(NodeNumber),
    /// This node has stopped answering.
    Unreachable(NodeNumber),
    /// The link from this node is broken, and its frames pass through a third node.
    Relayed(NodeNumber),
    /// That link works again.
    Direct(NodeNumber),
    /// This node sent a frame that cannot be read. Close its connection.
    BadFrame(NodeNumber, FrameError),
    /// The cluster has reached this format level.
    LevelRose(FormatLevel),
    /// This node has all that its original may have promised. Its next start needs no doubt.
    Trusted,
    /// This node is sick, or well again.
    Health(Option<Sickness>),
    /// The comparison of clocks has a new result.
    Clocks(Agreement),
    /// A step of the placement has ended.
    Step(Step, Result<(), StepError>),
    /// Replicas have different contents.
    Divergent {
        range: RangeId,
        /// The nodes that differ from a majority; none if there is no majority.
        nodes: Vec<NodeNumber>,
    },
}

impl Report {
    /// Whether it points at a failure.
    pub fn is_warning(&self) -> bool {
        match self {
            Self::Host(news) => news.is_warning(),
            Self::Health(sickness) => sickness.is_some(),
            Self::Clocks(agreement) => *agreement != Agreement::Whole,
            Self::Reachable(_)
            | Self::Direct(_)
            | Self::LevelRose(_)
            | Self::Step(..)
            | Self::Trusted => false,
            Self::Unreachable(_)
            | Self::Relayed(_)
            | Self::BadFrame(..)
            | Self::Divergent { .. } => true,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(news) => news.fmt(f),
            Self::Reachable(node) => write!(f, "node {node} answers"),
            Self::Unreachable(node) => write!(f, "node {node} does not answer"),
            Self::Relayed(node) => write!(
                f,
                "node {node} answers only through another node: check the network and the certificates"
            ),
            Self::Direct(node) => write!(f, "node {node} answers directly again"),
            Self::LevelRose(level) => write!(f, "the cluster has risen to format level {level}"),
            Self::Health(Some(sickness)) => write!(f, "this node {sickness}"),
            Self::Trusted => write!(f, "this data directory is trusted again"),
            Self::Health(None) => write!(f, "this node is well again"),
            Self::Clocks(Agreement::Whole) => write!(f, "this node {} again", Agreement::Whole),
            Self::Clocks(other) => write!(f, "this node {other}: synchronise the clocks (NTP)"),
            Self::BadFrame(node, error) => write!(f, "cannot talk to node {node}: {error}"),
            Self::Step(Step { range, action }, Ok(())) => {
                write!(f, "range {}: done: {action}", range.id)
            }
            Self::Step(Step { range, action }, Err(error)) => {
                write!(f, "range {}: could not {action} this time: {error}", range.id)
            }
            Self::Divergent { range, nodes } if nodes.is_empty() => write!(
                f,
                "range {range}: its replicas have different contents, and no majority agrees. Keep \
                 copies of their data directories, and test the memory of their machines"
            ),
            Self::Divergent { range, nodes } => write!(
                f,
                "range {range}: replacing the replica on node {}, whose contents differ from the \
                 majority's. Test the memory of that machine",
                Vec::from_iter(nodes.iter().map(NodeNumber::to_string)).join(" and ")
            ),
        }
    }
}
