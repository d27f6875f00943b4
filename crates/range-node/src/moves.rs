//! Keeps a copy from taking a place that its own settings do not lead to.
//!
//! The directories of nodes 1 to 3 are restored for tests, at new addresses, with those addresses in
//! `--join`. Their rosters still list the originals. If node 3 is just restarting, its copy finds no
//! rival, and looks like node 3 after a move. A call to node 1 would then make it a part of production.
//!
//! So a node at a new address *withholds* its calls to the addresses in its roster, unless:
//!
//! - it has no `--join`, so that the roster is all that it can follow;
//! - its `--join` names an address in the roster, or one that this node had earlier; or
//! - it meets a member that is no such copy, for example through another name for that member.
//!
//! A cluster that has moved as a whole needs an old address only if another of its nodes has got it,
//! as pods do. That address no longer leads to an original, so it is released alone.
//!
//! Only `quorate sql separate` protects for good. Copies that reach a quorum record their addresses, and
//! then look like nodes in place. After their next start, they call each original that has no copy.

use quorate_process::doctor::Finding;
use quorate_range_cluster::Node;
use quorate_range_placement::NodeRecord;

use crate::address::Address;
use crate::founding::Profile;
use crate::node_file::NodeFile;
use crate::shared::Shared;

/// The addresses at which this process must not show a claim, or apply. It may still survey them.
#[derive(Clone, Default)]
pub(crate) struct Withheld(Vec<Address>);

impl Withheld {
    pub(crate) fn at_start(file: &NodeFile, own: &Address, join: &[Address]) -> Self {
        let (Some(seat), Some(record)) = (file.seat(), file.record()) else {
            return Self::default();
        };
        let listed = Vec::from_iter(seat.roster.members().filter_map(|it| it.address.parse().ok()));
        // The later entries are from starts that the cluster has not accepted, such as this one.
        let mut former = file.addresses.iter().take_while(|it| it.to_string() != record.address);
        let is_led = join.is_empty()
            || join.iter().any(|address| listed.contains(address))
            || former.any(|address| join.contains(address));
        if is_led || record.address == own.to_string() { Self::default() } else { Self(listed) }
    }

    pub(crate) fn contains(&self, address: &Address) -> bool {
        self.0.contains(address)
    }

    /// Notes a handshake with a member. Copies that have a quorum among themselves record their new
    /// addresses too, but they stay unconfirmed.
    pub(crate) fn meet(&mut self, other: &Profile, record: &NodeRecord) {
        let is_confirmed = other.postscript.claim().is_some_and(|claim| !claim.is_unconfirmed);
        let is_in_place = record.address == other.address.to_string();
        if is_in_place && (is_confirmed || self.contains(&other.address)) {
            self.0.clear();
        }
        let taken = &other.postscript.moved;
        self.0.retain(|address| *address != other.address && !taken.contains(address));
    }
}

/// Tells the open node which addresses are withheld now.
pub(crate) fn publish(shared: &Shared) {
    let state = shared.state();
    // A separated copy must not be led back to its original.
    let addresses = state.withheld.0.iter().filter(|it| !shared.dialer.barred.contains(it));
    if let Some(node) = state.node() {
        node.withhold(addresses.map(ToString::to_string).collect());
    }
}

/// Whether the node has met no peer, and has not called them all. A vouch would not help it.
pub(crate) fn is_astray(node: &Node) -> bool {
    let (own, roster) = (node.process().node, node.roster());
    let mut peers = roster.members().filter(|peer| peer.number != own);
    !node.uncalled().is_empty() && peers.all(|peer| node.peer(peer.number).is_none())
}

/// A warning while the node misses a peer that it does not call.
pub(crate) fn finding(node: &Node) -> Option<Finding> {
    let roster = node.roster();
    let address = &roster.node(*node.uncalled().first()?)?.address;
    Some(Finding::warning(
        format!(
            "has a new address, and does not call {address}, because --join leads to no peer in place"
        ),
        format!(
            "if this node belongs with that one, restart it with `--join {address}`. If all nodes have \
             moved, start them all. For a copy, run `quorate sql separate` (docs/runbooks/sql-copies.md)"
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::founding::cluster_of;
    use crate::founding::tests::{address, waiting};
    use crate::node_file::{Seat, Stage};

    /// Node 3 has moved from address 9 to address 3, and now starts at `own`.
    fn start(own: usize, join: &[usize]) -> (Withheld, Seat) {
        let seat = Seat::of(3, &cluster_of(7, &[1, 2, 3].map(|node| waiting(node, &[])))).unwrap();
        let mut file = NodeFile::new(3, address(9), Stage::Serving(seat.clone()));
        [3, own].into_iter().for_each(|node| file.claim(&address(node)));
        let join = Vec::from_iter(join.iter().copied().map(address));
        (Withheld::at_start(&file, &address(own), &join), seat)
    }

    #[test]
    fn only_a_new_address_with_a_foreign_join_withholds_calls() {
        let withholds = |own, join: &[usize]| start(own, join).0.contains(&address(1));
        assert!(withholds(13, &[11, 12, 13]) && withholds(13, &[13]));
        assert!(!withholds(3, &[11]) && !withholds(13, &[]));
        assert!([2, 3, 9].into_iter().all(|known| !withholds(13, &[known, 13])));
    }

    #[test]
    fn only_a_peer_in_place_ends_that() {
        let (mut withheld, seat) = start(13, &[11]);
        let (record, copy) = (&seat.roster.nodes[0], waiting(11, &[]));
        withheld.meet(&copy, record);
        withheld.meet(&copy, &NodeRecord { address: copy.address.to_string(), ..record.clone() });
        assert!(withheld.contains(&address(2)));
        withheld.meet(&waiting(1, &[]), record);
        assert!(!withheld.contains(&address(2)));
    }

    #[test]
    fn an_address_that_another_member_has_got_is_released_alone() {
        let (mut withheld, seat) = start(13, &[11]);
        let (record, mut peer) = (&seat.roster.nodes[0], waiting(3, &[]));
        // Node 1 now has the former address of node 3.
        withheld.meet(&peer, record);
        assert_eq!(withheld.0, [address(1), address(2)]);
        // It has met node 2 at its own former address.
        peer.postscript.moved.push(address(1));
        withheld.meet(&peer, record);
        assert_eq!(withheld.0, [address(2)]);
    }
}
