//! The library's part of the messages about repairs.

use quorate_raft_runtime::upkeep::Wording;

pub(crate) const WORDING: Wording = Wording {
    state: "snapshot",
    vouch: "call quorate::vouch for",
    after_lost_majority: "recover the group from a surviving member",
    after_lost_entry: "recover the group from one member, or found a new group from a backup",
    state_waits: "no running peer has offered a snapshot yet; start the members that are down, and \
         keep all directories as they are. If all run, stop them, and continue from an earlier snapshot \
         with quorate::Recovery",
};
