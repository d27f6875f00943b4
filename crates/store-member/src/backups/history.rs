//! Tells a cluster's backups from those of a clone that has the same disks.
//!
//! # Example: a machine that is cloned for staging
//!
//! A disk is cloned at entry 90 of term 4. No file shows that the clone is a copy, so its marks of
//! disks name production's series. Production goes on to entry 120, and backs up. If the clone continued
//! that series, its backups would count in place of production's, and make them expire.
//!
//! So before each backup, the leader writes an empty file, the *stamp*. It names the last committed
//! entry, and the random number of the election in that entry's term:
//!
//! ```text
//!   quorate-CLUSTER-SERIES.entry-4-120-NUMBER
//! ```
//!
//! The clone has elected a leader of term 5 after entry 90. Its log therefore lacks the stamp's entry,
//! so it begins another series. The next leader of production has the entry, and continues the series.
//!
//! Nothing says which cluster is the original: the first to back up after the split keeps the series.
//! [Notes](quorate_archive::Notes) keep it from expiring the backups that both clusters share.

use std::fmt;

use quorate_raft::EntryId;
use quorate_raft_founding::elections::{Elections, Position};

/// What a member knows of its cluster's past. Only after a confirmed read does it know all entries
/// that the cluster had committed before.
#[derive(Default)]
pub(super) struct History {
    pub(super) committed: EntryId,
    pub(super) elections: Elections,
}

/// A committed entry that a backup may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) entry: EntryId,
    /// Tells two leaders of the entry's term apart.
    pub(super) election: u64,
}

/// Which cluster has written a stamp. Among the stamps of a series, the greatest decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Author {
    /// The member has forgotten the stamp's election, as after a recovery by force.
    Unknown,
    ThisCluster,
    OtherCluster,
}

impl History {
    /// The stamp for everything that is committed now. `None` if its election is forgotten.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        Some(Stamp { entry: self.committed, election: self.election_of(self.committed)? })
    }

    pub(super) fn author(&self, Stamp { entry, election }: Stamp) -> Author {
        let is_ahead = entry.term > self.committed.term || entry.index > self.committed.index;
        if is_ahead || self.elections.have_lost(Position { term: entry.term, committed: entry }) {
            return Author::OtherCluster;
        }
        match self.election_of(entry) {
            Some(known) if known == election => Author::ThisCluster,
            Some(_) => Author::OtherCluster,
            None => Author::Unknown,
        }
    }

    fn election_of(&self, entry: EntryId) -> Option<u64> {
        self.elections.iter().find(|(term, _)| *term == entry.term).map(|(_, won)| won.number)
    }
}

impl Stamp {
    /// Reads the end of a file's name.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let [term, index, election] = Vec::from_iter(text.split('-'))[..] else { return None };
        let entry = EntryId::new(term.parse().ok()?, index.parse().ok()?);
        Some(Self { entry, election: u64::from_str_radix(election, 16).ok()? })
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:016x}", self.entry.term.0, self.entry.index.0, self.election)
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::Term;
    use quorate_raft_founding::elections::Election;

    use super::*;

    impl History {
        /// A new leader takes over all committed entries, and commits up to this index.
        pub(in crate::backups) fn then(&self, term: u64, number: u64, index: u64) -> Self {
            let mut elections = self.elections.clone();
            elections.insert(Term(term), Election { number, base: self.committed });
            Self { committed: EntryId::new(term, index), elections }
        }
    }

    #[test]
    fn a_stamp_is_own_only_if_the_log_has_its_entry() {
        let [at_split, production] = [90, 120].map(|index| History::default().then(4, 44, index));
        let author = |judge: &History, writer: &History| judge.author(writer.stamp().unwrap());
        let (clone, next_leader) = (at_split.then(5, 1, 500), production.then(5, 2, 600));
        for judge in [&production, &clone, &next_leader] {
            assert_eq!(author(judge, &at_split), Author::ThisCluster);
        }
        assert_eq!(author(&next_leader, &production), Author::ThisCluster);
        assert_eq!(author(&clone, &production), Author::OtherCluster);
        assert_eq!(author(&production, &clone), Author::OtherCluster);
        // Two leaders of one term have begun at the same entry.
        assert_eq!(author(&at_split.then(5, 2, 600), &clone), Author::OtherCluster);
        let recovered = History { committed: EntryId::new(7, 130), ..History::default() };
        assert_eq!(author(&recovered, &production), Author::Unknown);
    }

    #[test]
    fn the_name_of_a_stamp_stays() {
        let stamp = History::default().then(4, 0xab, 120).stamp().unwrap();
        assert_eq!(stamp.to_string(), "4-120-00000000000000ab");
        assert_eq!(Stamp::parse("4-120-00000000000000ab"), Some(stamp));
        assert_eq!(Stamp::parse("4-120-00000000000000ab.part"), None);
    }
}
