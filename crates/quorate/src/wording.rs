//! The library's part of the messages about repairs.

use quorate_raft_runtime::upkeep::Wording;

use crate::config::Config;

impl Config {
    pub(crate) fn wording(&self) -> &'static Wording {
        if self.is_of_host { &HOSTED_WORDING } else { &WORDING }
    }
}

const WORDING: Wording = Wording {
    state: "snapshot",
    vouch: "call quorate::vouch for",
    after_lost_majority: "recover the group from a surviving member",
    after_lost_entry: "recover the group from one member, or found a new group from a backup",
    state_waits: "no running peer has offered a snapshot yet; start the members that are down, and \
         keep all directories as they are. If all run, stop them, and continue from an earlier snapshot \
         with quorate::Recovery",
};

/// For the members of a [`Host`](crate::Host).
const HOSTED_WORDING: Wording = Wording {
    after_lost_majority: "restore all hosts from a backup",
    after_lost_entry: "restore all hosts from a backup, or remove the group and create it again",
    state_waits: "no running host has offered this group's snapshot yet; start the hosts that are down, \
         and keep all directories as they are",
    ..WORDING
};
