//! Notices a second founding: one cluster has a member at an address where a node of another
//! cluster answers. The two never link, because their IDs differ. Does no IO.
//!
//! Both sides raise an alarm. A cluster of one also stops, but only for a live quorum of the cluster
//! that claims its address. One forgotten node must not stop it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_range_placement::{NODES_MAX, NodeNumber, Roster};

use crate::address::Address;
use crate::founding::Profile;
use crate::node_file::member_with;

/// A running node repeats its calls well within this time.
const LIVE_FOR: Duration = Duration::from_secs(5);
/// The later cluster may stop at once, with writes that the operator must hear of.
const REMEMBERED_FOR: Duration = Duration::from_mins(15);
pub(crate) const REMEDY: &str = "clients may have written to both clusters. Keep all directories, and \
    see \"Two clusters\" in docs/runbooks/sql-failures.md";

/// Which of two nodes the other's roster lists by its address, with another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claimed {
    ThisNode,
    OtherNode,
}

/// The latest handshake with one node of another cluster.
#[derive(Clone, Debug)]
pub(crate) struct Meeting {
    pub(crate) cluster: u64,
    pub(crate) address: Address,
    /// In its own cluster.
    number: NodeNumber,
    claimed: Claimed,
    at: Instant,
}

#[derive(Clone, Default)]
pub(crate) struct OtherClusters {
    meetings: BTreeMap<Address, Meeting>,
    /// The meeting that has completed the quorum to which this node yields.
    pub(crate) yields_to: Option<Meeting>,
}

impl Meeting {
    /// Whether the other node still runs.
    pub(crate) fn is_live(&self, now: Instant) -> bool {
        now.duration_since(self.at) < LIVE_FOR
    }

    /// Continues a sentence whose subject is this node.
    pub(crate) fn describe(&self) -> String {
        let Self { cluster, address, .. } = self;
        let claim = match self.claimed {
            Claimed::ThisNode => "which expects one of its own nodes at this node's address",
            Claimed::OtherNode => "where one of this cluster's nodes should be",
        };
        format!("has met a second cluster ({cluster:016x}) at {address}, {claim}")
    }
}

impl OtherClusters {
    /// Notes a handshake between nodes of two clusters. Returns it if it is news.
    pub(crate) fn meet(&mut self, own: &Profile, other: &Profile, now: Instant) -> Option<Meeting> {
        let (ours, theirs) = (own.roster()?, other.roster()?);
        let claimed = match (other.is_claimed_by(ours), own.is_claimed_by(theirs)) {
            (true, _) => Claimed::OtherNode,
            (false, true) => Claimed::ThisNode,
            // Only `--join` is wrong.
            (false, false) => return None,
        };
        let meeting = Meeting {
            cluster: theirs.cluster,
            address: other.address.clone(),
            number: member_with(theirs, other.incarnation)?.number,
            claimed,
            at: now,
        };
        let earlier = self.meetings.remove(&meeting.address);
        if self.meetings.len() >= NODES_MAX {
            self.meetings.pop_first();
        }
        self.meetings.insert(meeting.address.clone(), meeting.clone());
        // A cluster that has ever had a second node was not founded by accident.
        if ours.last_node == NodeNumber(1) && self.is_claimed_by_quorum(theirs, now) {
            self.yields_to = Some(meeting.clone());
        }
        let is_known = earlier.is_some_and(|old| old.cluster == theirs.cluster && old.is_live(now));
        (!is_known).then_some(meeting)
    }

    fn is_claimed_by_quorum(&self, theirs: &Roster, now: Instant) -> bool {
        let has_claimed = |voter: &NodeNumber| {
            self.meetings.values().any(|meeting| {
                (meeting.cluster, meeting.number) == (theirs.cluster, *voter)
                    && meeting.claimed == Claimed::ThisNode
                    && meeting.is_live(now)
            })
        };
        2 * theirs.system.voters().filter(has_claimed).count() > theirs.system.voters().count()
    }

    /// The last meeting with each cluster that this node has met lately.
    pub(crate) fn recent(&self, now: Instant) -> Vec<&Meeting> {
        let mut recent = Vec::from_iter(self.meetings.values());
        recent.retain(|meeting| now.duration_since(meeting.at) < REMEMBERED_FOR);
        recent.sort_by_key(|meeting| (meeting.cluster, now.duration_since(meeting.at)));
        recent.dedup_by_key(|meeting| meeting.cluster);
        recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::founding::tests::waiting;
    use crate::founding::{Standing, cluster_of};

    /// The nodes of a cluster at these addresses.
    fn cluster<const COUNT: usize>(id: u64, addresses: [usize; COUNT]) -> [Profile; COUNT] {
        let nodes = addresses
            .map(|node| Profile { incarnation: 100 * id + node as u64, ..waiting(node, &[]) });
        let standing = Standing::Founded(cluster_of(id, &nodes));
        nodes.map(|node| Profile { standing: standing.clone(), ..node })
    }

    #[test]
    fn a_cluster_of_one_yields_only_to_a_live_quorum() {
        let ([_, second, third], [later]) = (cluster(7, [1, 2, 3]), cluster(8, [1]));
        let (mut others, start) = (OtherClusters::default(), Instant::now());
        assert!(others.meet(&later, &second, start).is_some());
        assert!(others.meet(&later, &second, start).is_none());
        others.meet(&later, &third, start + LIVE_FOR);
        assert!(others.yields_to.is_none());
        others.meet(&later, &second, start + LIVE_FOR);
        assert!(others.yields_to.is_some());
    }

    #[test]
    fn the_earlier_cluster_and_a_grown_one_only_raise_an_alarm() {
        let ([_, second, third], [later, _]) = (cluster(7, [1, 2, 3]), cluster(8, [1, 4]));
        for (own, callers) in [(&later, [&second, &third]), (&second, [&later, &later])] {
            let (mut others, now) = (OtherClusters::default(), Instant::now());
            for caller in callers {
                others.meet(own, caller, now);
            }
            assert!(others.yields_to.is_none());
            assert_eq!(others.recent(now + LIVE_FOR).len(), 1);
            assert!(others.recent(now + REMEMBERED_FOR).is_empty());
        }
    }

    #[test]
    fn clusters_without_a_common_address_raise_no_alarm() {
        let ([own], [other]) = (cluster(7, [1]), cluster(8, [2]));
        assert!(OtherClusters::default().meet(&own, &other, Instant::now()).is_none());
    }
}
