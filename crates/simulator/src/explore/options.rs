//! Defines the bounds of an exploration: the size of the group, and how often events may happen.

use std::str::FromStr;

use quorate_raft::unstarted::Unstarted;
use quorate_raft::{ConfigurationChange, Member, MemberChange, NodeId};
use thiserror::Error;

use crate::violation::Checker;

/// The maximum number of members, including members that join.
pub const MEMBERS_MAX: usize = 5;

pub(crate) const COMMANDS_MAX: u8 = 15;
pub(crate) const READS_MAX: u8 = 4;

/// The first state of an exploration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// All logs are empty, and there is no leader.
    Empty,
    /// Member 1 leads in term 1. All members know that its first entry is committed.
    Led,
}

/// A change of the members, requested at most once: `+4`, `-1`, or several steps, `-1,+4`. `L4` adds
/// a learner, `R4` records its incarnation, and `P4` promotes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    text: String,
    pub(crate) change: ConfigurationChange,
}

/// Why bounds are invalid.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BoundsError {
    /// A change has the wrong syntax.
    #[error("invalid change of members `{0}`: write +4, -1 or -1,+4")]
    Change(String),
    /// The first state is unknown.
    #[error("unknown first state `{0}`: use empty or led")]
    Start(String),
    /// The group has no members, or too many.
    #[error("a group has 1 to {MEMBERS_MAX} members, including members that join")]
    Members,
    /// The bounds exceed what states can store.
    #[error("the bounds are too large: use at most 7 terms, 15 commands, 4 reads and 8 changes")]
    TooMuch,
}

/// The bounds of an exploration. The network loses, repeats, delays and reorders without bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Voters at the start, numbered from 1.
    pub voters: usize,
    /// Learners at the start, numbered after the voters. No incarnation is recorded at the start.
    pub learners: usize,
    /// How members treat a learner until its incarnation is recorded.
    pub unstarted: Unstarted,
    /// The highest term in which members may campaign.
    pub terms: u64,
    /// Commands in total.
    pub commands: u8,
    /// Whether followers also get commands and changes, and forward them. Only then are the outcomes
    /// of proposals checked.
    pub forwards: bool,
    /// Whether a leader refuses commands while it has uncommitted entries of its own.
    pub overload: bool,
    /// Linearizable reads in total, on leaders and followers.
    pub reads: u8,
    /// Compactions of logs in total. A follower that needs compacted entries gets a snapshot.
    pub compactions: u8,
    /// Crashes of each member.
    pub crashes: u8,
    /// The ID of the only member that may crash, if only one may.
    pub crash_only: Option<u64>,
    /// Changes of the members, requested in any order.
    pub changes: Vec<Change>,
    /// Copies of disks in total. A member may later start from its copy.
    pub copies: u8,
    /// Leadership transfers in total.
    pub transfers: u8,
    /// Whether other events may happen before a write is durable, or a snapshot is installed.
    pub slow_disks: bool,
    /// Whether an append message has at most one entry.
    pub single_entries: bool,
    /// Whether pre-vote, check-quorum and sticky leaders are on, with real election timeouts.
    pub safeguards: bool,
    /// The first state.
    pub start: Start,
    /// The number of distinct states at which the exploration stops.
    pub states_max: u32,
    /// The distance from the first state at which the exploration stops.
    pub depth_max: u32,
    /// Only this checker ends the search. Broken code often violates several invariants, and any change
    /// of the search can alter which comes first.
    pub sought: Option<Checker>,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            voters: 3,
            learners: 0,
            unstarted: Unstarted::Ordinary,
            terms: 2,
            commands: 3,
            forwards: false,
            overload: false,
            reads: 0,
            compactions: 0,
            crashes: 1,
            crash_only: None,
            changes: Vec::new(),
            copies: 0,
            transfers: 0,
            slow_disks: true,
            single_entries: false,
            safeguards: false,
            start: Start::Empty,
            states_max: u32::MAX - 1,
            depth_max: u32::MAX,
            sought: None,
        }
    }
}

impl Bounds {
    /// The members that changes name.
    fn named(&self) -> impl Iterator<Item = NodeId> {
        self.changes.iter().flat_map(|change| &change.change.steps).map(MemberChange::member)
    }

    pub(crate) fn may_remove(&self, id: NodeId) -> bool {
        self.changes.iter().any(|change| change.change.steps.contains(&MemberChange::Remove { id }))
    }

    /// Whether a violation of this checker ends the search.
    pub(crate) fn seeks(&self, checker: Checker) -> bool {
        self.sought.is_none_or(|sought| sought == checker)
    }

    /// The number of members at the start.
    pub(crate) fn founders(&self) -> usize {
        self.voters.saturating_add(self.learners)
    }

    /// The highest ID of a member.
    pub(crate) fn members(&self) -> usize {
        let named = self.named().map(|id| usize::try_from(id.0).unwrap_or(usize::MAX));
        named.max().unwrap_or(0).max(self.founders())
    }

    /// Returns how often this member may crash.
    pub(crate) fn crashes_of(&self, id: NodeId) -> u8 {
        if self.crash_only.is_none_or(|only| only == id.0) { self.crashes } else { 0 }
    }

    /// The places of voters that no bound names, which are interchangeable.
    pub(crate) fn alike(&self) -> Vec<usize> {
        let is_named =
            |id: u64| self.crash_only == Some(id) || self.named().any(|named| named == NodeId(id));
        (0..self.voters).filter(|place| !is_named(*place as u64 + 1)).collect()
    }

    /// Checks that states can store all that the bounds allow.
    ///
    /// # Errors
    /// The bounds are too large, or the group has no members.
    pub fn check(&self) -> Result<(), BoundsError> {
        if self.voters == 0 || self.members() > MEMBERS_MAX {
            return Err(BoundsError::Members);
        }
        let has_many_requests = self.commands > COMMANDS_MAX || self.reads > READS_MAX;
        if self.terms > 7 || has_many_requests || self.changes.len() > 8 {
            return Err(BoundsError::TooMuch);
        }
        Ok(())
    }
}

impl FromStr for Start {
    type Err = BoundsError;

    fn from_str(text: &str) -> Result<Self, BoundsError> {
        match text {
            "empty" => Ok(Self::Empty),
            "led" => Ok(Self::Led),
            _ => Err(BoundsError::Start(text.to_owned())),
        }
    }
}

impl FromStr for Change {
    type Err = BoundsError;

    fn from_str(text: &str) -> Result<Self, BoundsError> {
        let wrong = || BoundsError::Change(text.to_owned());
        let step = |step: &str| {
            let (sign, number) = step.split_at_checked(1)?;
            let id = NodeId(number.parse().ok().filter(|number| *number > 0)?);
            match sign {
                "+" => Some(MemberChange::AddVoter { id, member: Default::default() }),
                "L" => Some(MemberChange::AddLearner { id, member: Default::default() }),
                "R" => {
                    let member = Member { incarnation: 1, ..Member::default() };
                    Some(MemberChange::Record { id, member })
                }
                "P" => Some(MemberChange::Promote { id }),
                "-" => Some(MemberChange::Remove { id }),
                _ => None,
            }
        };
        let steps = text.split(',').map(step).collect::<Option<Vec<_>>>().ok_or_else(wrong)?;
        let change = ConfigurationChange { steps, ..ConfigurationChange::default() };
        Ok(Self { text: text.to_owned(), change })
    }
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_read() {
        let change: Change = "-1,+4".parse().unwrap();
        let members: Vec<u64> = change.change.steps.iter().map(|step| step.member().0).collect();
        assert_eq!(members, [1, 4]);
        for wrong in ["", "4", "+", "+0", "*3", "+1,", "+99999999999999999999"] {
            assert!(wrong.parse::<Change>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        let six = Bounds { changes: vec!["+6".parse().unwrap()], ..Bounds::default() };
        assert!(matches!(six.check(), Err(BoundsError::Members)));
        let long = Bounds { terms: 8, ..Bounds::default() };
        assert!(matches!(long.check(), Err(BoundsError::TooMuch)));
        let busy = Bounds { reads: 5, ..Bounds::default() };
        assert!(matches!(busy.check(), Err(BoundsError::TooMuch)));
        assert!(Bounds::default().check().is_ok());
    }
}
