//! Relates the places of the simulated members to their IDs.

use quorate_raft::{Configuration, EntryId, NodeId, SnapshotMeta};

use crate::schedule::Place;

/// The difference between the ID of a member and that of its replacement. There are fewer places.
const IDS_APART: u64 = 100;

/// The place of a member. IDs begin at 1, places at 0, and a replacement has a higher ID.
pub(crate) fn place_of(id: NodeId) -> Place {
    usize::try_from((id.0 - 1) % IDS_APART).expect("a member of the cluster")
}

/// The ID of the first member at this place.
pub(crate) fn first_id_of(place: Place) -> NodeId {
    NodeId(place as u64 + 1)
}

/// The ID of the member that replaces this one.
pub(crate) fn next_id(id: NodeId) -> NodeId {
    NodeId(id.0 + IDS_APART)
}

/// Where a member's log begins. Members that join later start without a configuration.
pub(crate) fn first_snapshot(place: Place, members: usize) -> SnapshotMeta {
    let members = if place < members { members } else { 0 };
    let configuration = Configuration::of_voters((0..members).map(first_id_of));
    SnapshotMeta { last: EntryId::default(), configuration }
}
