//! Decides which peers a member at a new address may turn to. A copy takes no place that its own
//! settings do not lead to.
//!
//! The directories of m1, m2 and m3 are copied to staging machines, whose settings name only each
//! other. But each copy's member list still has production's addresses. Production's m3 restarts just
//! then. If its copy told m1 and m2 where it runs, they would take it for m3 after a move: staging would
//! write to production, and the original could not return.
//!
//! A directory cannot tell a move from a copy. Only the settings say what the operator meant. So the
//! member first asks who answers at the addresses in its settings:
//!
//! 1. If a peer answers from its recorded address, the settings [lead home](Search::leads_home). The
//!    cluster has stayed, and the member may tell all its recorded peers where it runs.
//! 2. Otherwise the whole cluster has moved, or was cloned. The member tells its recorded peers nothing.
//!    It [follows](Search::course) the peers that it has found, unless an original still runs.
//!
//! A doubtful member first finds all its peers. But its list may be outdated: m4 was removed while m1
//! was down, so m1 would seek m4 for ever. It therefore also accepts the later list of a peer, if it
//! finds all members of that list, and most of its voters have it. Without that majority, the removal
//! may have failed, and the original of m4 could still complete the clone.

use std::collections::BTreeMap;

use quorate_raft::{Configuration, NodeId};

/// What a member at a new address has learned about its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    pub own: NodeId,
    /// The latest list in its log.
    pub members: Configuration,
    /// Whether its settings name any address to join.
    pub has_addresses: bool,
    /// The peers to which its settings have led, perhaps through other peers. Its list may lack some.
    pub found: BTreeMap<NodeId, Peer>,
    /// Whether a peer runs at a recorded address to which the settings have not led.
    pub has_met_original: bool,
    /// Whether it is [doubtful](crate::mark::Mark::is_doubtful), and no operator has vouched for it.
    /// A vouch needs the answers of a quorum, so it must let the member follow the peers that run.
    pub needs_all_peers: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Whether it has answered from its recorded address.
    pub is_in_place: bool,
    /// The list that it has sent.
    pub members: Configuration,
}

/// What a member does about the peers that it has found elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// It connects to them there.
    Follow,
    /// It asks again first.
    Wait,
    /// It belongs to a clone, whose members must not help each other into the places of their originals.
    StayOut,
}

impl Search {
    /// Whether the member may report its address to its recorded peers. Without any address in its
    /// settings, its list is all that the operator can have meant.
    pub fn leads_home(&self) -> bool {
        !self.has_addresses || self.found.values().any(|peer| peer.is_in_place)
    }

    pub fn course(&self) -> Course {
        let has_found_all = self.has_found(&self.members)
            || self
                .found
                .values()
                .any(|it| self.accepts(&it.members) && self.has_found(&it.members));
        if self.has_met_original {
            Course::StayOut
        } else if self.needs_all_peers && !has_found_all {
            // A doubtful member needs these peers anyway. If it waits for them here, a part of a clone
            // cannot complete itself with an original that starts later.
            Course::Wait
        } else {
            Course::Follow
        }
    }

    /// Whether it has found each peer in this list that has ever run.
    fn has_found(&self, list: &Configuration) -> bool {
        let mut peers = list.members.iter().filter(|(id, _)| **id != self.own);
        peers.all(|(id, record)| record.incarnation == 0 || self.found.contains_key(id))
    }

    /// Whether a peer's list may stand for its own.
    fn accepts(&self, list: &Configuration) -> bool {
        let has_it =
            |&id: &&NodeId| self.found.get(id).is_some_and(|it| it.members.version >= list.version);
        list.version > self.members.version
            && list.members.contains_key(&self.own)
            && list.voters.iter().filter(has_it).count() > list.voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::Member;

    use super::*;

    /// Voters that have all run.
    fn list(version: u64, ids: &[u64]) -> Configuration {
        let ids = ids.iter().copied().map(NodeId);
        let members = ids.clone().map(|id| (id, Member { incarnation: 1, ..Member::default() }));
        Configuration { version, members: members.collect(), ..Configuration::of_voters(ids) }
    }

    /// Member 1 has found these peers elsewhere, with their lists.
    fn search(members: &Configuration, found: &[(u64, &Configuration)]) -> Search {
        let found = found
            .iter()
            .map(|&(id, list)| (NodeId(id), Peer { is_in_place: false, members: list.clone() }));
        Search {
            own: NodeId(1),
            members: members.clone(),
            has_addresses: true,
            found: found.collect(),
            has_met_original: false,
            needs_all_peers: true,
        }
    }

    #[test]
    fn only_a_peer_in_place_or_the_lack_of_addresses_leads_home() {
        let all = &list(1, &[1, 2, 3]);
        let mut moved = search(all, &[(2, all)]);
        assert!(!moved.leads_home() && !search(all, &[]).leads_home());
        assert!(Search { has_addresses: false, ..moved.clone() }.leads_home());
        moved.found.insert(NodeId(3), Peer { is_in_place: true, members: all.clone() });
        assert!(moved.leads_home());
    }

    #[test]
    fn a_clone_stays_out_while_an_original_runs() {
        let all = &list(1, &[1, 2, 3]);
        let moved = search(all, &[(2, all), (3, all)]);
        assert_eq!(moved.course(), Course::Follow);
        assert_eq!(Search { has_met_original: true, ..moved }.course(), Course::StayOut);
    }

    #[test]
    fn a_doubtful_member_waits_for_each_peer_that_has_run() {
        let all = &list(1, &[1, 2, 3]);
        let mut partial = search(all, &[(2, all)]);
        assert_eq!(partial.course(), Course::Wait);
        assert_eq!(Search { needs_all_peers: false, ..partial.clone() }.course(), Course::Follow);
        partial.members.members.insert(NodeId(3), Member::default());
        assert_eq!(partial.course(), Course::Follow);
    }

    #[test]
    fn a_removed_member_is_missing_until_most_voters_know_of_the_removal() {
        let (before, after) = (&list(1, &[1, 2, 3, 4]), &list(2, &[1, 2, 3]));
        assert_eq!(search(before, &[(2, after), (3, after)]).course(), Course::Follow);
        assert_eq!(search(before, &[(2, after), (3, before)]).course(), Course::Wait);
    }

    #[test]
    fn a_later_list_counts_only_with_all_its_members() {
        let (before, after) = (&list(1, &[1, 2, 3, 4]), &list(3, &[1, 2, 3, 5]));
        assert_eq!(search(before, &[(2, after), (3, after), (5, after)]).course(), Course::Follow);
        let after = &list(4, &[1, 2, 3, 5, 6]);
        assert_eq!(search(before, &[(2, after), (3, after), (5, after)]).course(), Course::Wait);
    }

    #[test]
    fn an_earlier_list_or_one_without_this_member_excuses_no_peer() {
        for other in &[list(1, &[1, 2, 3]), list(3, &[2, 3])] {
            let search = search(&list(2, &[1, 2, 3, 4]), &[(2, other), (3, other)]);
            assert_eq!(search.course(), Course::Wait);
        }
    }
}
