//! The IDs of consecutive entries, without their content. A repair compares logs by them.

use alloc::vec::Vec;

use crate::types::{EntryId, LogIndex, Term};

/// The IDs of consecutive entries of one log; at least one.
///
/// Two logs that have an entry of the same term are equal up to the earlier of those two entries:
/// both are copies of that term's leader up to there (paper, section 5.3). The methods that join
/// two lists rest on this.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EntryIds {
    /// The first entry of each term. Terms and indexes rise strictly.
    runs: Vec<EntryId>,
    /// Has the term of the last run, and is not before it.
    last: EntryId,
}

impl EntryIds {
    /// A single entry.
    pub fn of(id: EntryId) -> Self {
        Self { runs: Vec::from([id]), last: id }
    }

    /// From the first entry of each term, and the last index. `None` unless they rise.
    pub fn from_runs(runs: Vec<EntryId>, last: LogIndex) -> Option<Self> {
        let latest = *runs.last()?;
        let rise = runs.is_sorted_by(|a, b| a.term < b.term && a.index < b.index);
        let last = EntryId { term: latest.term, index: last };
        (rise && latest <= last && last.index.0 < u64::MAX).then_some(Self { runs, last })
    }

    /// The first entry of each term.
    pub fn runs(&self) -> &[EntryId] {
        &self.runs
    }

    /// The first entry.
    pub fn first(&self) -> EntryId {
        self.runs[0]
    }

    /// The last entry.
    pub fn last(&self) -> EntryId {
        self.last
    }

    /// The entry at this index.
    pub fn at(&self, index: LogIndex) -> Option<EntryId> {
        let run = self.runs.partition_point(|run| run.index <= index).checked_sub(1)?;
        (index <= self.last.index).then(|| EntryId { term: self.runs[run].term, index })
    }

    /// Whether this entry is among them.
    pub fn contains(&self, id: EntryId) -> bool {
        self.at(id.index) == Some(id)
    }

    /// Whether they tell all entries that lead to `id`: one of them has its term, and is not after
    /// it.
    pub fn leads_to(&self, id: EntryId) -> bool {
        self.runs.iter().any(|run| run.term == id.term && run.index <= id.index)
    }

    /// Makes `id` the last entry. It must directly follow one of the entries, or they must
    /// [lead to](Self::leads_to) it.
    pub fn end_with(&mut self, id: EntryId) {
        let stays = |run: &EntryId| run.term <= id.term && (run.index < id.index || *run == id);
        self.runs.retain(stays);
        if self.runs.last().is_none_or(|run| run.term != id.term) {
            self.runs.push(id);
        }
        self.last = id;
    }

    /// Makes `id` the first entry. It must be among the entries, or the first one must follow it
    /// directly or in the same term.
    pub fn begin_with(&mut self, id: EntryId) {
        self.runs.retain(|run| run.term > id.term && run.index > id.index);
        self.runs.insert(0, id);
        self.last = self.last.max(id);
    }

    /// Adds the earlier entries that another log reveals.
    pub fn extend_back(&mut self, other: &Self) {
        let first = self.first();
        if other.leads_to(first) {
            let earlier = other.runs.iter().filter(|run| run.term <= first.term);
            self.runs.splice(..1, earlier.copied());
        }
    }

    /// The last entry that both have.
    pub fn last_common(&self, other: &Self) -> Option<EntryId> {
        let ends = |run: &EntryId| Some(self.last_of(run.term)?.min(other.last_of(run.term)?));
        let common = self.runs.iter().rev().find_map(ends)?;
        (self.contains(common) && other.contains(common)).then_some(common)
    }

    /// The last entry of an earlier term than this one.
    pub fn last_before(&self, term: Term) -> Option<EntryId> {
        self.last_of(self.runs.iter().rfind(|run| run.term < term)?.term)
    }

    fn last_of(&self, term: Term) -> Option<EntryId> {
        let run = self.runs.iter().position(|run| run.term == term)?;
        let next = self.runs.get(run + 1);
        Some(next.map_or(self.last, |next| EntryId { term, index: next.index.previous() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entries from index `first` on, with these terms.
    fn ids(first: u64, terms: &[u64]) -> EntryIds {
        let mut all = EntryIds::of(EntryId::new(terms[0], first));
        (first..).zip(terms).for_each(|(index, &term)| all.end_with(EntryId::new(term, index)));
        all
    }

    #[test]
    fn an_entry_replaces_those_from_its_index_on() {
        let mut log = ids(4, &[1, 1, 2, 2, 3]);
        log.end_with(EntryId::new(4, 6));
        assert_eq!(log, ids(4, &[1, 1, 4]));
        log.end_with(EntryId::new(1, 8));
        assert_eq!(log, ids(4, &[1, 1, 1, 1, 1]), "an entry of its term vouches for all between");
        log.begin_with(EntryId::new(1, 7));
        assert_eq!(log, ids(7, &[1, 1]));
    }

    #[test]
    fn only_a_log_with_the_same_term_reveals_earlier_entries() {
        let extended = |other| {
            let mut log = ids(7, &[3, 4]);
            log.extend_back(&other);
            log
        };
        assert_eq!(extended(ids(4, &[1, 3, 5])), ids(4, &[1, 3, 3, 3, 4]));
        assert_eq!(extended(ids(4, &[1, 2, 2, 2])), ids(7, &[3, 4]));
        assert_eq!(extended(ids(8, &[3])), ids(7, &[3, 4]));
    }

    #[test]
    fn logs_part_after_their_last_common_entry() {
        let common = |other| ids(3, &[1, 2, 2, 2, 4]).last_common(&other);
        assert_eq!(common(ids(1, &[1, 1, 1, 2, 2, 3])), Some(EntryId::new(2, 5)));
        assert_eq!(common(ids(7, &[4, 4])), Some(EntryId::new(4, 7)));
        assert_eq!(common(ids(1, &[1, 1])), None, "they do not overlap");
        assert_eq!(common(ids(4, &[3])), None);
    }

    #[test]
    fn runs_must_rise() {
        let of = |runs: &[(u64, u64)], last| {
            let runs = runs.iter().map(|&(term, index)| EntryId::new(term, index));
            EntryIds::from_runs(runs.collect(), LogIndex(last))
        };
        assert_eq!(of(&[(1, 2), (3, 4)], 5), Some(ids(2, &[1, 1, 3, 3])));
        for wrong in
            [of(&[], 1), of(&[(2, 1), (1, 2)], 2), of(&[(1, 2), (2, 2)], 2), of(&[(1, 2)], 1)]
        {
            assert_eq!(wrong, None);
        }
    }
}
