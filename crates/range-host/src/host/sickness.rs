//! Keeps a sick node from leading. Nothing here needs the disk or the node's tasks.

use std::collections::BTreeSet;

use quorate_raft::{Message, NodeId, ProgressState};
use quorate_raft_groups::Group as _;
use quorate_range_placement::NodeNumber;

use super::group::Group;
use super::{Host, node_of};

/// How far the replicas of a node take part in their groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Duty {
    /// They lead like any other.
    #[default]
    Full,
    /// They lead only where no healthy node can.
    Reduced,
    /// They only vote and acknowledge. Other nodes must be a quorum of each range.
    Passive,
}

impl Duty {
    /// A passive leader goes silent, so its followers elect another. A transfer might never end,
    /// because it can need entries from the disk.
    pub(super) fn withholds(self, message: &Message) -> bool {
        self == Self::Passive
            && !matches!(
                message,
                Message::PreVoteResponse { .. }
                    | Message::VoteResponse { .. }
                    | Message::AppendResponse { .. }
                    | Message::HeartbeatResponse { .. }
            )
    }
}

impl Host {
    /// Sets this node's duty, and the peers that are fit to lead.
    pub fn set_duty(&mut self, duty: Duty, healthy: BTreeSet<NodeNumber>) {
        self.duty = duty;
        self.healthy = healthy;
    }

    pub(super) fn shed_leaderships(&mut self) {
        let led = self.groups.iter().filter(|group| group.leads());
        let mut transfers = Vec::from_iter(
            led.filter_map(|group| Some((group.descriptor.id, self.successor_for(group)?))),
        );
        // Clients wait for the ranges that are awake.
        transfers.sort_by_key(|&(range, _)| self.groups.is_resting(range));
        for (range, successor) in transfers.into_iter().take(self.config.woken_max) {
            self.transfer(range, Some(successor));
        }
    }

    /// A range takes no writes during a transfer, so a healthy node that lags is no successor yet.
    fn successor_for(&self, group: &Group) -> Option<NodeNumber> {
        let raft = group.node();
        let range = group.descriptor.id;
        let is_voter = |id: NodeId| raft.configuration().voters.contains(&id);
        let current = raft.progress().filter(|peer| {
            is_voter(peer.id)
                && peer.state != ProgressState::Snapshot
                && peer.matched >= raft.status().commit
        });
        let healthy = current.filter(|peer| self.healthy.contains(&node_of(peer.id)));
        // Among equals, each range prefers another node.
        let best = healthy.max_by_key(|peer| {
            (raft.is_fit_to_lead(peer.id), u64::from(node_of(peer.id).0) ^ range.0)
        });
        best.map(|peer| node_of(peer.id))
    }
}
