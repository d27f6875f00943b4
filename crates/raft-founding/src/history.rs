//! Identifies a founding by the disks of its founders.
//!
//! The IDs of a cluster and its members follow from their settings, so a second founding has the
//! same ones. But each founding needs a majority of the founders, and two majorities share a
//! member. That member has forgotten the first founding, so it had another disk in each. Disks have
//! random numbers, which therefore tell the two histories apart.
//!
//! For example, A and B found a cluster with the disks a1 and b1. B loses its disk while A is down, and
//! founds again with C, now with b2. One history lists b1 and the other b2. So they
//! [contradict](History::contradicts) each other, even if A meets only C.
//!
//! A founder begins with its own disk, and learns the others from its peers. The host has two duties:
//!
//! 1. Before it delivers a peer's message, it durably [merges](History::merge) the peer's history.
//! 2. After its history has grown, it shows that to a peer before it sends a further message.
//!
//! Then a member knows every founder's disk on which its log and its votes depend, and never two
//! first disks of one founder. So all that it has seen is one run of Raft in which no voter has
//! forgotten anything.
//!
//! A single random number would not suffice. A founder that lost its disk could learn it again from
//! a peer that has no entries yet, and the two could begin another log under it.

use std::collections::BTreeMap;

use quorate_raft::NodeId;

/// Founders that a history remembers. It has one record for each, whatever members come later.
pub const FOUNDERS_MAX: usize = 256;

/// The number of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    /// Its member believes that it has never had another.
    First(u64),
    /// Its member knows that it has lost an earlier one, and so cannot found anything.
    Later(u64),
}

/// One disk for each member.
pub type Disks = BTreeMap<NodeId, Disk>;

/// The identity of one founding, as far as a member knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    pub founders: Disks,
    /// Whether an operator has decided that it continues beside an earlier history.
    pub is_kept: bool,
}

impl History {
    /// The history of a member that has stored none. `is_voter` and `recorded` come from its latest
    /// member list.
    pub fn initial(
        member: NodeId,
        disk: Disk,
        is_voter: impl Fn(NodeId) -> bool,
        recorded: &Disks,
    ) -> Self {
        let mut founders = Disks::new();
        match recorded.get(&member) {
            // Its history is lost, or its data is from before 0.4.0 and has none. The voters stand
            // for the founders. A learner's record may still be replaced, so it proves nothing.
            Some(&known) if known == disk => {
                founders.extend(recorded.iter().filter(|(id, _)| is_voter(**id)));
            }
            None if is_voter(member) && matches!(disk, Disk::First(_)) => {
                founders.insert(member, disk);
            }
            // It joins, and learns the history from its first peer.
            _ => {}
        }
        Self { founders, is_kept: false }
    }

    /// Whether the two know different first disks of one founder.
    pub fn contradicts(&self, other: &Self) -> bool {
        self.founders.iter().any(|(id, disk)| match (disk, other.founders.get(id)) {
            (Disk::First(ours), Some(Disk::First(theirs))) => ours != theirs,
            _ => false,
        })
    }

    /// All that the two know. `None` if they contradict each other.
    pub fn merge(&self, other: &Self) -> Option<Self> {
        if self.contradicts(other) {
            return None;
        }
        let mut founders = self.founders.clone();
        for (&id, &disk) in &other.founders {
            let is_news = match founders.get(&id) {
                Some(_) => matches!(disk, Disk::First(_)),
                None => founders.len() < FOUNDERS_MAX,
            };
            if is_news {
                founders.insert(id, disk);
            }
        }
        let merged = Self { founders, is_kept: self.is_kept || other.is_kept };
        assert!(!merged.contradicts(self), "a history never changes a founder's first disk");
        Some(merged)
    }
}
