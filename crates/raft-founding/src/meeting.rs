//! Decides what follows when one member calls another: whether they share a history, and if not,
//! which history gives way.
//!
//! No clock decides. The later history is the one whose member has another disk than the other
//! history has on record. It gives way only to a caller whose cluster has a quorum, so one forgotten
//! member stops nothing.
//!
//! # Example
//!
//! A founds a cluster alone, on the disk a1, and adds B and C. A loses its disk, starts with its old
//! settings, and founds again on a2. B calls A.
//!
//! 1. B's history lists a1, and A's lists a2. They are not [one history](Meeting::is_one_history), so A
//!    refuses B.
//! 2. B has a1 on record, while A has no disk of B on record. So A's history is
//!    [the later one](Meeting::order_of_receiver).
//! 3. B has confirmed a read with C, so A [gives way](Meeting::gives_way). If B were alone, both would
//!    only [raise the alarm](Meeting::is_split).

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::NodeId;

use crate::history::{Disk, Disks, History};

/// What a member says about itself in a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    pub cluster: u64,
    pub member: NodeId,
    pub disk: Disk,
    /// The founding that it belongs to.
    pub history: History,
    /// The disks in its latest member list.
    pub recorded: Disks,
    /// The names in that list. Only founders have one.
    pub names: BTreeMap<NodeId, String>,
    pub has_entries: bool,
    /// Whether its cluster came from a restore, an import or a recovery.
    pub is_rebuilt: bool,
}

/// How the history of one member relates to that of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// It was founded before.
    Earlier,
    /// It was founded afterwards.
    Later,
    /// The records do not show which came first.
    Unknown,
}

/// Whether a member has just confirmed a read with a quorum of its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// It has.
    Confirmed,
    /// It has not, or its word does not count.
    Unconfirmed,
}

/// Who stops, and joins the caller's cluster unless it holds a client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GivesWay {
    /// Only the receiver.
    Member,
    /// The receiver, and the other members of its history.
    History,
}

/// One member's attempt to connect to another.
#[derive(Clone, Copy, Debug)]
pub struct Meeting<'a> {
    pub caller: &'a Introduction,
    /// The member that the caller expects at the address.
    pub expected: NodeId,
    /// The member at the address.
    pub receiver: &'a Introduction,
}

impl Order {
    /// The order of the other history.
    #[must_use]
    pub fn reverse(self) -> Self {
        match self {
            Self::Earlier => Self::Later,
            Self::Later => Self::Earlier,
            Self::Unknown => Self::Unknown,
        }
    }
}

impl Introduction {
    /// Whether an operator has made or chosen this history. It then never gives way.
    pub fn is_deliberate(&self) -> bool {
        self.is_rebuilt || self.history.is_kept
    }

    fn disks_of(&self, member: NodeId) -> impl Iterator<Item = Disk> {
        self.history.founders.get(&member).into_iter().chain(self.recorded.get(&member)).copied()
    }

    /// Whether the peer takes its disk for its first, although this member knows only others.
    fn knows_other_disk_of(&self, peer: &Self) -> bool {
        matches!(peer.disk, Disk::First(_))
            && self.disks_of(peer.member).next().is_some()
            && self.disks_of(peer.member).all(|disk| disk != peer.disk)
    }

    fn knows_a_disk_of(&self, peer: &Self) -> bool {
        let known = peer.history.founders.iter().chain(&peer.recorded);
        known
            .chain([(&peer.member, &peer.disk)])
            .any(|(&member, &disk)| self.disks_of(member).any(|own| own == disk))
    }
}

impl Meeting<'_> {
    /// Whether the two may exchange entries and votes.
    pub fn is_one_history(&self) -> bool {
        let Self { caller, receiver, .. } = *self;
        if caller.cluster != receiver.cluster || caller.history.contradicts(&receiver.history) {
            return false;
        }
        if caller.knows_a_disk_of(receiver) || receiver.knows_a_disk_of(caller) {
            return true;
        }
        // They have nothing in common. Founders begin like that. But a cluster founded before 0.4.0
        // may have forgotten its founders, and then only the member lists show the difference.
        let have_both_run = !caller.recorded.is_empty() && !receiver.recorded.is_empty();
        !(have_both_run
            || caller.knows_other_disk_of(receiver)
            || receiver.knows_other_disk_of(caller))
    }

    /// The order of the receiver's history, if the caller has another.
    pub fn order_of_receiver(&self) -> Order {
        let Self { caller, expected, receiver } = *self;
        let is_replacement = self.is_namesake()
            && matches!(receiver.disk, Disk::First(_))
            && caller.disks_of(expected).next().is_some();
        match (
            is_replacement || caller.knows_other_disk_of(receiver),
            receiver.knows_other_disk_of(caller),
        ) {
            (true, false) => Order::Later,
            (false, true) => Order::Earlier,
            _ => Order::Unknown,
        }
    }

    /// A restore gives members other IDs than their settings do. Then only address and name show
    /// that the receiver has the settings of the expected member.
    fn is_namesake(&self) -> bool {
        let Self { caller, expected, receiver } = *self;
        caller.is_rebuilt
            && caller.cluster != receiver.cluster
            && caller
                .names
                .get(&expected)
                .is_some_and(|name| receiver.names.get(&receiver.member) == Some(name))
    }

    /// Whether the receiver's cluster was founded with the settings of the caller's. An unrelated
    /// cluster may have taken over the address, and then has the same member ID there.
    fn is_meant(&self) -> bool {
        let Self { caller, receiver, .. } = *self;
        if caller.cluster != receiver.cluster {
            return self.is_namesake() && receiver.history.founders.keys().eq([&receiver.member]);
        }
        // Two members that found alone at one address even share the ID of their clusters.
        let names = caller.names.get(&receiver.member).zip(receiver.names.get(&receiver.member));
        names.is_none_or(|(recorded, own)| recorded == own)
    }

    /// Whether two clusters have run, and both count the receiver's address as their own. Operators
    /// must learn of that.
    pub fn is_split(&self) -> bool {
        let Self { caller, expected, receiver } = *self;
        // Otherwise it is merely a wrong address in the caller's settings.
        let is_related = caller.cluster == receiver.cluster
            || caller.disks_of(expected).next().is_some()
            || self.is_namesake();
        caller.has_entries && receiver.has_entries && is_related && !self.is_one_history()
    }

    /// Who gives way to the caller's history, if anyone.
    pub fn gives_way(&self, of_caller: Quorum) -> Option<GivesWay> {
        let Self { caller, receiver, .. } = *self;
        if of_caller != Quorum::Confirmed || receiver.is_deliberate() || self.is_one_history() {
            return None;
        }
        if receiver.has_entries {
            (self.is_meant() && self.order_of_receiver() == Order::Later)
                .then_some(GivesWay::History)
        } else {
            // The receiver has met a disk of a founding that came to nothing. If its own disk is the
            // unknown one, it has lost its data instead. It learns that from its own calls, but it
            // calls only founders, and those may all have been replaced.
            let learns_by_itself =
                caller.knows_other_disk_of(receiver) && receiver.names.contains_key(&caller.member);
            (caller.cluster == receiver.cluster && !learns_by_itself).then_some(GivesWay::Member)
        }
    }

    /// Whether this is a member of the caller's history, to which the receiver would give way too.
    pub fn is_witness(&self, other: &Introduction) -> bool {
        let with_caller = Meeting { caller: self.caller, expected: other.member, receiver: other };
        other.member != self.expected
            && self.caller.recorded.contains_key(&other.member)
            && with_caller.is_one_history()
            && Meeting { caller: other, ..*self }.gives_way(Quorum::Confirmed).is_some()
    }

    /// Whether these members make up for a caller that cannot prove who it is. Each must have shown
    /// another certificate. The caller writes its own list, so one witness is never enough.
    pub fn is_proved_by<'a>(&self, others: impl Iterator<Item = &'a Introduction>) -> bool {
        let witnesses = others.filter(|other| self.is_witness(other)).map(|other| other.member);
        let count = BTreeSet::from_iter(witnesses).len();
        count >= 2 && 2 * count > self.caller.recorded.len()
    }

    /// Whether the receiver's member list binds a caller of another history. A caller that the list
    /// has with another disk then stops.
    pub fn binds_caller(&self, of_receiver: Quorum) -> bool {
        let Self { caller, receiver, .. } = *self;
        let is_replaced =
            receiver.is_rebuilt && of_receiver == Quorum::Confirmed && !caller.history.is_kept;
        !caller.has_entries || is_replaced
    }
}
