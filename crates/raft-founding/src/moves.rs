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

/// What a member at a new address has learned about its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// Whether its settings name any address to join.
    pub has_addresses: bool,
    /// One for each other member in its list.
    pub peers: Vec<Peer>,
    /// Whether a peer runs at a recorded address to which the settings have not led.
    pub has_met_original: bool,
    /// Whether it is [doubtful](crate::mark::Mark::is_doubtful), and no operator has vouched for it.
    /// A vouch needs the answers of a quorum, so it must let the member follow the peers that run.
    pub needs_all_peers: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Where the settings have led to it, perhaps through other peers.
    pub found: Found,
    /// Whether the member list has a disk for it.
    pub has_run: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    Nowhere,
    /// At its recorded address.
    InPlace,
    Elsewhere,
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
        !self.has_addresses || self.peers.iter().any(|peer| peer.found == Found::InPlace)
    }

    pub fn course(&self) -> Course {
        let is_missing = |peer: &Peer| peer.has_run && peer.found == Found::Nowhere;
        if self.has_met_original {
            Course::StayOut
        } else if self.needs_all_peers && self.peers.iter().any(is_missing) {
            // A doubtful member needs these peers anyway. If it waits for them here, a part of a clone
            // cannot complete itself with an original that starts later.
            Course::Wait
        } else {
            Course::Follow
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Found::{Elsewhere, InPlace, Nowhere};
    use super::*;

    fn search(found: [Found; 2]) -> Search {
        let peers = found.map(|found| Peer { found, has_run: true }).into();
        Search { has_addresses: true, peers, has_met_original: false, needs_all_peers: true }
    }

    #[test]
    fn only_a_peer_in_place_or_the_lack_of_addresses_leads_home() {
        assert!(search([Nowhere, InPlace]).leads_home());
        for found in [Nowhere, Elsewhere] {
            assert!(!search([found; 2]).leads_home());
            assert!(Search { has_addresses: false, ..search([found; 2]) }.leads_home());
        }
    }

    #[test]
    fn a_clone_stays_out_while_an_original_runs() {
        let moved = search([Elsewhere; 2]);
        assert_eq!(moved.course(), Course::Follow);
        assert_eq!(Search { has_met_original: true, ..moved }.course(), Course::StayOut);
    }

    #[test]
    fn a_doubtful_member_waits_for_each_peer_that_has_run() {
        let mut partial = search([Elsewhere, Nowhere]);
        assert_eq!(partial.course(), Course::Wait);
        assert_eq!(Search { needs_all_peers: false, ..partial.clone() }.course(), Course::Follow);
        partial.peers[1].has_run = false;
        assert_eq!(partial.course(), Course::Follow);
    }
}
