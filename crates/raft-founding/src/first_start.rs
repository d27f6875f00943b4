//! Decides whether a member without data founds the cluster that its settings describe.
//!
//! A member that lost its disk starts with the same settings as a founder. Only its peers can tell
//! the two apart, so it asks them first.

/// Milliseconds that a founder looks for a running cluster. Members call each other more often.
pub const LOOKING_MS: u64 = 1000;

/// Which founders a new cluster needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Founders {
    /// A member does not wait for answers. So a member that lost its disk and one that has never
    /// heard of it can found a second cluster. Only an operator chooses this, or a host that has
    /// already heard from all founders.
    Majority,
    /// Every peer must confirm that this member has never run. A majority would not do: this member
    /// may have acknowledged writes together with the one that is silent now.
    All,
}

/// What a member without data has learned from its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survey {
    /// From the latest member list, if a peer has one.
    pub listing: Option<MemberStatus>,
    /// The peers that have not answered, except those that the cluster has removed.
    pub silent: usize,
}

/// What a running cluster knows about the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Whether the cluster has the ID that the member's settings give.
    pub is_own_cluster: bool,
    /// Whether it was restored from a backup. Settings do not give the ID of such a cluster.
    pub is_restored: bool,
    /// Its record of the member.
    pub record: Record,
}

/// The record at the member's address, or else the one with the member's ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// There is none, or that member has run at another address.
    Missing,
    /// The member has had a disk.
    HasRun,
    /// It is a founder that has not run yet.
    Founder,
    /// It was added later, and has not run yet.
    Added,
}

/// What the member is, and so what it may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It creates the log of a founder.
    Found,
    /// It asks again.
    Wait,
    /// It has lost its data, and may return only without its vote.
    DataLost,
    /// The others were restored without it. It joins them.
    JoinRestored,
    /// The running cluster has added it, so it is no founder.
    Added,
    /// The running cluster has no member at its address any more.
    Removed,
}

impl Survey {
    /// Decides after one round of questions.
    pub fn decide(&self, needed: Founders) -> Step {
        match self.listing.and_then(MemberStatus::objection) {
            Some(step) => step,
            None if needed == Founders::All && self.silent > 0 => Step::Wait,
            None => Step::Found,
        }
    }
}

impl MemberStatus {
    /// Why the member must not start as a founder.
    fn objection(self) -> Option<Step> {
        match self.record {
            Record::HasRun => Some(Step::DataLost),
            Record::Founder if self.is_restored => Some(Step::JoinRestored),
            // The other founders were faster.
            Record::Founder if self.is_own_cluster => None,
            Record::Founder | Record::Added => Some(Step::Added),
            Record::Missing if self.is_own_cluster || self.is_restored => Some(Step::Removed),
            // The settings may list a member of another cluster by mistake.
            Record::Missing => None,
        }
    }
}
