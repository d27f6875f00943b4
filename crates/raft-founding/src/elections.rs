//! Tells a fork from a mere lag.
//!
//! If a disk is rolled back unnoticed, a group can elect a second leader in one term, or a leader that
//! lacks committed entries. Raft compares entries only by term and index, so it would mix the two logs,
//! or replace one by a snapshot. Members therefore keep a list of the latest elections beside their logs.
//!
//! # Example
//!
//! A leads term 2, and commits entry 6 with B, while C has only entry 5. Then A is cut off, and B's disk
//! is rolled back to entry 5. B and C elect C in term 3, which records entry 5 as its *base*. When A
//! returns, it shows that it has committed entry 6. C's base ends before that entry, so the list
//! [has lost](Elections::have_lost) it, and the two refuse each other. Had A merely lagged, every entry
//! that it has committed would be within the base.
//!
//! If B has also forgotten term 2, C may win that term again. The two elections then have different
//! random numbers, and the lists [contradict](Elections::contradict) each other.
//!
//! The host has one duty: after the list has grown, it shows it to a peer before any further message.

use std::collections::BTreeMap;

use quorate_raft::{EntryId, Term};

/// Elections that a member remembers. A fork before them shows only if the logs still overlap.
pub const ELECTIONS_MAX: usize = 128;

/// The beginning of one leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    /// A random number, which tells two leaders of one term apart.
    pub number: u64,
    /// The winner's last entry of an earlier term.
    pub base: EntryId,
}

/// How far a member is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub term: Term,
    /// The last entry that it knows to be committed.
    pub committed: EntryId,
}

/// The latest elections that a member knows of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Elections(BTreeMap<Term, Election>);

impl Elections {
    /// In the order of their terms.
    pub fn iter(&self) -> impl Iterator<Item = (Term, Election)> {
        self.0.iter().map(|(&term, &election)| (term, election))
    }

    /// Adds an election, or replaces that of its term.
    pub fn insert(&mut self, term: Term, election: Election) {
        self.0.insert(term, election);
        if self.0.len() > ELECTIONS_MAX {
            self.0.pop_first();
        }
        assert!(self.0.len() <= ELECTIONS_MAX, "a claim must stay short");
    }

    /// Forgets elections in which a member with this term has had no part.
    pub fn forget_after(&mut self, term: Term) {
        self.0.retain(|known, _| *known <= term);
    }

    /// Whether the two know different leaders of one term.
    pub fn contradict(&self, other: &Self) -> bool {
        self.0.iter().any(|(term, ours)| other.0.get(term).is_some_and(|theirs| ours != theirs))
    }

    /// Whether the latest leader certainly lacks an entry that a member has committed.
    pub fn have_lost(&self, Position { term, committed }: Position) -> bool {
        // An entry can be committed in a later term than its own (paper, figure 8), but not in a later
        // one than the member's. Only leaders from there on must have it.
        let Some((&latest, _)) = self.0.range(term..).next_back() else { return false };
        // Each base leads to the leader that wrote it, and so back through the latest leader's log.
        let mut writer = latest;
        while writer > committed.term {
            let base = self.0.get(&writer).map(|election| election.base);
            let Some(base) = base.filter(|base| base.term < writer) else { return false };
            if base.term < committed.term || base.index < committed.index {
                return true;
            }
            writer = base.term;
        }
        false
    }
}
