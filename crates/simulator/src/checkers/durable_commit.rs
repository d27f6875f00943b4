//! Checks that an entry that any member regards as committed is on the disks of a quorum at that
//! moment, and never changes in any later life. Disks of stopped members count, and so do disks
//! that were lost since. Disk contents are known from acknowledgements, so a member that counts too
//! early is detected at the first entry, even if no data is lost (openraft #1802, d-engine #447).
//! The quorum is one of the configuration by which the member decides.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::{Configuration, EntryId, LogIndex, NodeId, Status, Term};

use super::recovery::Recovery;
use super::{Verdict, position};
use crate::places::place_of;
use crate::violation::{Checker, Violation};

/// A committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Committed {
    /// The entry's term.
    pub(crate) term: Term,
    /// The term of the leader that committed it.
    pub(crate) committed_in: Term,
}

#[derive(Debug, Default)]
pub(crate) struct DurableCommit {
    committed: Vec<Committed>,
    /// By member: its commit index and term in this life.
    seen: BTreeMap<usize, (u64, Term)>,
}

impl DurableCommit {
    /// The committed entries, from index 1.
    pub(crate) fn committed(&self) -> &[Committed] {
        &self.committed
    }

    /// The term of the committed entry at this index.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.committed.get(position(index)?).map(|committed| committed.term)
    }

    pub(crate) fn contains(&self, id: EntryId) -> bool {
        self.term_at(id.index) == Some(id.term)
    }

    pub(crate) fn started(&mut self, place: usize) {
        self.seen.remove(&place);
    }

    pub(crate) fn stepped(
        &mut self,
        place: usize,
        status: &Status,
        term_at: &impl Fn(LogIndex) -> Option<Term>,
        configurations: &[&Configuration],
        disks: &Recovery,
    ) -> Verdict {
        const CHECKER: Checker = Checker::DurableCommit;
        let (member, commit, leads_in) = (status.id, status.commit.0, status.role.term);
        let before = self.seen.insert(place, (commit, leads_in));
        let (seen, seen_term) = before.unwrap_or_default();
        CHECKER.require(commit >= seen && leads_in >= seen_term, || {
            format!(
                "{member} went back from term {seen_term} and commit index {seen} to {leads_in} and \
                 {commit}"
            )
        })?;
        // Entries before the log's first one are committed, as `Checkers::stepped` checks.
        for index in (seen.max(status.compacted.index.0) + 1..=commit).map(LogIndex) {
            let Some(term) = term_at(index) else {
                let evidence = format!("{member} has committed {index}, which it lacks");
                return Err(Violation::new(CHECKER, evidence));
            };
            if let Some(known) = self.term_at(index) {
                CHECKER.require(known == term, || {
                    format!(
                        "{member} has committed {index}@{term}, where {index}@{known} was committed \
                         before"
                    )
                })?;
                continue;
            }
            let holds = |voter: NodeId| disks.holds(place_of(voter), index.0, term);
            let has_quorum = configurations.iter().any(|of| is_quorum(of, holds));
            CHECKER.require(has_quorum, || {
                let voters = &configurations[0].voters;
                let holders: Vec<_> = voters.iter().filter(|voter| holds(**voter)).collect();
                format!(
                    "{member} regards {index}@{term} as committed, but only {holders:?} of \
                     {voters:?} have it on disk"
                )
            })?;
            self.committed.push(Committed { term, committed_in: leads_in });
        }
        Ok(())
    }
}

/// Whether these members are a quorum. A joint configuration needs a majority of both sets of
/// voters.
pub(crate) fn is_quorum(configuration: &Configuration, holds: impl Fn(NodeId) -> bool) -> bool {
    let majority = |voters: &BTreeSet<NodeId>| {
        2 * voters.iter().filter(|voter| holds(**voter)).count() > voters.len()
    };
    let Configuration { voters, outgoing, .. } = configuration;
    majority(voters) && (outgoing.is_empty() || majority(outgoing))
}

#[cfg(test)]
mod tests {
    use super::super::samples::{entry, log_write, status};
    use super::*;
    use quorate_raft::{Role, SnapshotMeta};

    fn of_three() -> Configuration {
        Configuration::of_voters((1..=3).map(NodeId))
    }

    fn disks(holders: usize) -> Recovery {
        let mut disks = Recovery::new(&vec![SnapshotMeta::default(); 3]);
        for place in 0..holders {
            disks.acknowledged(place, &[log_write(None, &[entry(1, 1, "a")])], &[]);
        }
        disks
    }

    #[test]
    fn commitment_without_a_quorum_of_disks_is_found() {
        let leader = status(1, Role::Leader, 1, 1);
        let in_log = |_: LogIndex| Some(Term(1));
        let mut checker = DurableCommit::default();
        assert!(checker.stepped(0, &leader, &in_log, &[&of_three()], &disks(1)).is_err());
        let mut checker = DurableCommit::default();
        assert_eq!(checker.stepped(0, &leader, &in_log, &[&of_three()], &disks(2)), Ok(()));
    }

    #[test]
    fn whose_disks_count_is_for_the_configuration_to_say() {
        let in_log = |_: LogIndex| Some(Term(1));
        let leader = status(1, Role::Leader, 1, 1);
        let stepped = |configuration: &Configuration| {
            DurableCommit::default().stepped(0, &leader, &in_log, &[configuration], &disks(2))
        };
        assert_eq!(stepped(&Configuration::of_voters([NodeId(1)])), Ok(()));
        assert!(stepped(&Configuration::of_voters([NodeId(2), NodeId(3)])).is_err());
        let outgoing = [NodeId(2), NodeId(3)].into();
        assert!(stepped(&Configuration { outgoing, ..of_three() }).is_err());
        let outgoing = [NodeId(1), NodeId(2)].into();
        assert_eq!(stepped(&Configuration { outgoing, ..of_three() }), Ok(()));
    }

    #[test]
    fn another_entry_in_a_later_life_is_found() {
        let mut checker = DurableCommit::default();
        let member = status(1, Role::Leader, 1, 1);
        assert_eq!(
            checker.stepped(0, &member, &|_| Some(Term(1)), &[&of_three()], &disks(2)),
            Ok(())
        );
        checker.started(0);
        let later = status(1, Role::Follower, 2, 1);
        assert!(checker.stepped(0, &later, &|_| Some(Term(2)), &[&of_three()], &disks(2)).is_err());
    }

    #[test]
    fn a_commit_index_that_falls_is_found() {
        let mut checker = DurableCommit::default();
        let before = status(1, Role::Leader, 1, 1);
        assert_eq!(
            checker.stepped(0, &before, &|_| Some(Term(1)), &[&of_three()], &disks(2)),
            Ok(())
        );
        let after = status(1, Role::Leader, 1, 0);
        assert!(checker.stepped(0, &after, &|_| Some(Term(1)), &[&of_three()], &disks(2)).is_err());
    }
}
