//! Changes of the roster.
//!
//! Node 3 loses its disk, and applies from its old address with a new incarnation. It has forgotten
//! its votes, so it must not be node 3 again. Its sponsor checks that every range can spare node 3,
//! and names that node in the change. One entry then marks node 3 as lost, and adds node 4. If another
//! node has taken the address since that check, the change is refused.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Applicant, NODES_MAX, NodeNumber, NodeRecord, NodeState, RangeId, Roster, Timestamp};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeChange {
    /// Adds a node, or changes the address and zone of the node with this incarnation.
    Admit {
        applicant: Applicant,
        /// If this node has the address, it is lost.
        replaces: Option<NodeNumber>,
    },
    /// Begins to move a node's replicas away.
    Decommission(NodeNumber),
    /// Lets it stay after all.
    Recommission(NodeNumber),
    /// Forgets a leaving node that no range names.
    Remove(NodeNumber),
}

/// Why the table of nodes stays as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NodeRefusal {
    #[error("the cluster has no node {0}")]
    Unknown(NodeNumber),
    #[error("node {0} has left the cluster for good: only an empty data directory can join again")]
    Excluded(NodeNumber),
    #[error("node {0} has this address: stop that node, or advertise another address")]
    AddressInUse(NodeNumber),
    #[error("node {0} is the last that stays: add another node first")]
    Last(NodeNumber),
    #[error("the cluster already has {NODES_MAX} nodes")]
    TooMany,
}

/// What the survivors know. The system range may have lost some of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Their latest roster, with the format level that all of them require.
    pub roster: Arc<Roster>,
    /// The nodes to exclude.
    pub lost: Vec<NodeNumber>,
    /// No timestamp at or above it was handed out.
    pub limit: Timestamp,
    /// No range has a higher ID.
    pub last_range: RangeId,
}

impl Recovery {
    /// The milliseconds by which the lost nodes may have raised timestamps beyond all that survivors know.
    pub const CLOCK_MARGIN_MS: u64 = 60_000;

    /// The last millisecond that the survivors know. For a damaged data range, the system range has issued it.
    pub fn latest_timestamp(&self) -> Timestamp {
        Timestamp::of_unix_ms(self.limit.unix_ms().saturating_sub(Self::CLOCK_MARGIN_MS))
    }
}

impl Roster {
    /// Changes the table of nodes, but not the version.
    ///
    /// # Errors
    /// The caller must then drop this roster, which may have a part of the change.
    pub fn change(&mut self, change: &NodeChange) -> Result<(), NodeRefusal> {
        match *change {
            NodeChange::Admit { ref applicant, replaces } => self.admit(applicant, replaces)?,
            NodeChange::Decommission(node) if self.excludes(node) => {}
            NodeChange::Decommission(node) => {
                self.member(node)?.state = NodeState::Decommissioning;
                if self.nodes.iter().all(|other| other.state != NodeState::Active) {
                    return Err(NodeRefusal::Last(node));
                }
            }
            NodeChange::Recommission(node) => self.member(node)?.state = NodeState::Active,
            NodeChange::Remove(node) => {
                self.nodes.retain(|it| it.number != node || it.state == NodeState::Active);
            }
        }
        Ok(())
    }

    fn admit(
        &mut self,
        applicant: &Applicant,
        replaces: Option<NodeNumber>,
    ) -> Result<(), NodeRefusal> {
        if let Some(rival) = self.rival_of(applicant) {
            if replaces != Some(rival) {
                return Err(NodeRefusal::AddressInUse(rival));
            }
            self.member(rival)?.state = NodeState::Lost;
        }
        let Applicant { incarnation, address, zone } = applicant.clone();
        if let Some(known) = self.nodes.iter().find(|node| node.incarnation == incarnation) {
            let record = self.member(known.number)?;
            (record.address, record.zone) = (address, zone);
        } else if self.members().count() >= NODES_MAX {
            return Err(NodeRefusal::TooMany);
        } else {
            self.last_node.0 += 1;
            let (number, state) = (self.last_node, NodeState::Active);
            self.nodes.push(NodeRecord { number, incarnation, address, zone, state });
        }
        assert!(self.members().any(|node| node.incarnation == incarnation), "it is admitted");
        Ok(())
    }

    /// The node that has the applicant's address, and another data directory.
    pub fn rival_of(&self, applicant: &Applicant) -> Option<NodeNumber> {
        let mut others = self.members().filter(|node| node.incarnation != applicant.incarnation);
        others.find(|node| node.address == applicant.address).map(|node| node.number)
    }

    fn member(&mut self, node: NodeNumber) -> Result<&mut NodeRecord, NodeRefusal> {
        if self.excludes(node) {
            return Err(NodeRefusal::Excluded(node));
        }
        self.nodes.iter_mut().find(|it| it.number == node).ok_or(NodeRefusal::Unknown(node))
    }

    pub(super) fn begin_recovery(&mut self, recovery: &Recovery) {
        // In a separated copy, this row still has the ID of the original.
        self.cluster = recovery.roster.cluster;
        if let Some(later) = self.updated_by(&recovery.roster) {
            *self = later;
        }
        self.last_node = self.last_node.max(recovery.roster.last_node);
        self.version.recoveries += 1;
        for node in self.nodes.iter_mut().filter(|node| recovery.lost.contains(&node.number)) {
            node.state = NodeState::Lost;
        }
        // A node that has joined meanwhile may run an older program.
        if self.members().all(|node| recovery.roster.node(node.number).is_some()) {
            self.level = self.level.max(recovery.roster.level);
        }
    }
}
