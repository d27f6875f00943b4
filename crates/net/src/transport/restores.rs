//! Keeps a restored cluster apart from its predecessors.
//!
//! Members restore a backup independently, so they must derive their IDs from file and flags alone.
//! The old cluster may therefore have the same IDs, with another log. Its members must neither
//! join the restored cluster nor stop it. Say that A and B are restored, and the old C returns. Its log
//! has other entries under the same terms and indexes, and Raft would take them for equal. Two things
//! tell the histories apart:
//!
//! 1. The configurations of a restored cluster begin at [`RESTORED_VERSION`].
//! 2. Two clusters that were restored from the same file record other incarnations for the same
//!    members. So a restored member requests a peer's member list before it admits a directory that
//!    it does not know, and before it believes a refusal that would stop it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_raft::{Configuration, NodeId};

use super::config::PeerIdentity;
use super::roster::Roster;
use crate::identity::Incarnation;

/// The version of the first configuration of a restored cluster. No other cluster changes its
/// members so often.
pub const RESTORED_VERSION: u64 = 1 << 31;

/// Whether a configuration of this version belongs to a restored cluster.
pub(super) fn is_restored(version: u64) -> bool {
    version & RESTORED_VERSION != 0
}

/// What the incarnations of two member lists show about their clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kinship {
    /// Both know the same directory of a member.
    Same,
    /// They know different first directories of a member.
    Other,
    Unknown,
}

/// The known directory of each member.
type Directories = BTreeMap<NodeId, Incarnation>;

fn directories(configuration: &Configuration) -> Directories {
    let known = configuration.members.iter().filter(|(_, member)| member.incarnation != 0);
    known.map(|(&id, member)| (id, Incarnation(member.incarnation))).collect()
}

fn kinship(ours: &Directories, theirs: &Directories) -> Kinship {
    let pairs = || ours.iter().filter_map(|(id, &ours)| Some((ours, *theirs.get(id)?)));
    let firsts = || pairs().filter(|(ours, theirs)| ours.is_first() && theirs.is_first());
    // Agreement counts first: a member that lost its disk before the log recorded it has two first
    // directories in one history. Later directories count last: an old member admits them too.
    if firsts().any(|(ours, theirs)| ours == theirs) {
        Kinship::Same
    } else if firsts().next().is_some() {
        Kinship::Other
    } else if pairs().any(|(ours, theirs)| ours.is_same_directory(theirs)) {
        Kinship::Same
    } else {
        Kinship::Unknown
    }
}

impl Roster {
    /// Whether the cluster was restored from a backup, or imported, and not recovered by force since.
    pub fn is_restored(&self) -> bool {
        is_restored(self.configuration.version)
    }

    /// Whether the two lists belong to different clusters, even if their IDs are equal.
    pub fn contradicts(&self, other: &Self) -> bool {
        let [ours, theirs] = [self, other].map(|roster| directories(&roster.configuration));
        self.cluster != other.cluster
            || self.is_restored() != other.is_restored()
            || kinship(&ours, &theirs) == Kinship::Other
    }
}

/// What a member knows about the history of its cluster.
#[derive(Debug, Default)]
pub(super) struct Restores(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// From the log, or from the list with which the member joined.
    directories: Directories,
    voters: BTreeSet<NodeId>,
    /// Voters of a restored cluster that refuse this member.
    refusing: BTreeSet<NodeId>,
    /// Voters at whose URLs a cluster with another ID answers.
    foreign: BTreeSet<NodeId>,
}

impl State {
    fn lacks_quorum_without(&self, peers: &BTreeSet<NodeId>) -> bool {
        !peers.is_empty() && self.voters.difference(peers).count() <= self.voters.len() / 2
    }
}

impl Restores {
    /// Learns the directories and voters of a configuration. One without members changes nothing.
    pub(super) fn learn(&self, own: PeerIdentity, configuration: &Configuration) {
        if configuration.members.is_empty() {
            return;
        }
        let mut state = self.lock();
        // A log that catches up begins with lists that record less than the member knows.
        state.directories.retain(|id, _| configuration.members.contains_key(id));
        state.directories.extend(directories(configuration));
        // Any cluster admits a member that has lost its data, so that proves nothing.
        state.directories.remove(&own.member);
        if own.incarnation.is_first() {
            state.directories.insert(own.member, own.incarnation);
        }
        state.voters.clone_from(&configuration.voters);
    }

    /// Compares a peer's member list with what this member knows.
    pub(super) fn kinship(&self, roster: &Roster) -> Kinship {
        kinship(&self.lock().directories, &directories(&roster.configuration))
    }

    /// Whether a restored member believes this peer, which says that its cluster continues without
    /// the member. A peer of another history counts only if so many voters of restored clusters
    /// agree that no quorum is left. Then this member does not belong to their cluster.
    pub(super) fn believes_refusal(&self, peer: NodeId, roster: &Roster) -> bool {
        // Only a recovery by force ends the mark of a restored cluster.
        let may_be_ours = roster.is_restored() || roster.configuration.recoveries() > 0;
        if may_be_ours && self.kinship(roster) == Kinship::Same {
            return true;
        }
        let mut state = self.lock();
        if roster.is_restored() {
            state.refusing.insert(peer);
        }
        state.lacks_quorum_without(&state.refusing)
    }

    /// Another cluster answers in place of this peer. Returns whether that is new, and leaves no quorum.
    pub(super) fn note_other_cluster(&self, peer: NodeId) -> bool {
        let mut state = self.lock();
        state.voters.contains(&peer)
            && state.foreign.insert(peer)
            && state.lacks_quorum_without(&state.foreign)
    }

    pub(super) fn forget_other_cluster(&self, peer: NodeId) {
        self.lock().foreign.remove(&peer);
    }

    /// The peer has answered in another way, or not at all.
    pub(super) fn forget_refusal(&self, peer: NodeId) {
        self.lock().refusing.remove(&peer);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::ClusterId;

    const REBORN: Incarnation = Incarnation(0x5152_4200_0000_0001);

    /// A list with these incarnations of members 1, 2, ...
    fn roster(version: u64, incarnations: &[u64]) -> Roster {
        let ids = (1..=incarnations.len() as u64).map(NodeId);
        let mut configuration = Configuration { version, ..Configuration::of_voters(ids) };
        for (member, &incarnation) in configuration.members.values_mut().zip(incarnations) {
            member.incarnation = incarnation;
        }
        Roster { cluster: ClusterId(1), configuration }
    }

    fn restored(incarnations: &[u64]) -> Roster {
        roster(RESTORED_VERSION + 2, incarnations)
    }

    /// The history of member 1.
    fn history(incarnation: Incarnation, logged: &[u64]) -> Restores {
        let history = Restores::default();
        let own = PeerIdentity { cluster: 1, member: NodeId(1), incarnation };
        history.learn(own, &restored(logged).configuration);
        history
    }

    #[test]
    fn incarnations_show_whether_a_peer_has_the_same_history() {
        let history = history(Incarnation(11), &[0, 22, REBORN.0]);
        for (theirs, expected) in [
            ([11, 0, 0], Kinship::Same),
            ([99, 22, 0], Kinship::Same),
            ([0, 0, REBORN.reinstated().0], Kinship::Same),
            ([99, 0, 0], Kinship::Other),
            ([0, 99, 33], Kinship::Other),
            ([0, 0, 33], Kinship::Unknown),
            ([REBORN.0, REBORN.0, 0], Kinship::Unknown),
        ] {
            assert_eq!(history.kinship(&restored(&theirs)), expected, "{theirs:?}");
        }
    }

    #[test]
    fn an_old_cluster_that_admits_a_reborn_member_is_not_its_own() {
        let history = history(REBORN, &[REBORN.0, 22, 0]);
        assert_eq!(history.kinship(&restored(&[REBORN.0, 99, 33])), Kinship::Other);
    }

    #[test]
    fn an_old_member_that_has_admitted_a_peer_is_not_believed() {
        let history = history(Incarnation(11), &[11, REBORN.0, 0]);
        for old in
            [restored(&[1, REBORN.0, 3]), roster(9, &[1, REBORN.0, 3]), roster(9, &[11, 2, 3])]
        {
            assert!(!history.believes_refusal(NodeId(3), &old), "{old:?}");
        }
        assert!(history.believes_refusal(NodeId(2), &roster(1 << 32, &[0, REBORN.0])));
    }

    #[test]
    fn only_a_peer_of_the_same_history_or_a_restored_majority_is_believed() {
        let history = history(Incarnation(11), &[11, 22, 0]);
        let (second, third) = (NodeId(2), NodeId(3));
        let (unrestored, foreign) = (roster(9, &[1, 2, 3]), restored(&[1, 2, 3]));
        assert!(!history.believes_refusal(second, &unrestored));
        assert!(!history.believes_refusal(third, &unrestored));
        assert!(!history.believes_refusal(third, &foreign));
        history.forget_refusal(third);
        assert!(!history.believes_refusal(second, &foreign));
        assert!(history.believes_refusal(third, &foreign));
        history.forget_refusal(third);
        assert!(history.believes_refusal(second, &restored(&[REBORN.0, 22, 33])));
    }

    #[test]
    fn lists_of_different_clusters_contradict_each_other() {
        let ours = restored(&[11, 22, 0]);
        assert!(!ours.contradicts(&restored(&[0, 0, 33])));
        assert!(ours.contradicts(&restored(&[1, 2, 3])));
        assert!(ours.contradicts(&roster(9, &[0, 0, 3])));
        assert!(ours.contradicts(&Roster { cluster: ClusterId(2), ..ours.clone() }));
    }
}
