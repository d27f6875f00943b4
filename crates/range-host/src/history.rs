//! The latest terms of a replica's committed entries, including entries that its log has discarded.
//! Another replica compares them with its own entries, to find a fork.
//!
//! The history needs no format level. On disk it follows the replica's record. It travels as the
//! answer to a repair, with a round that no repair reaches. The comparison of replicas leaves it
//! out.

use std::sync::Arc;

use quorate_raft::{EntryId, EntryIds};
use serde::{Deserialize, Serialize};

/// Ended terms that a replica remembers.
const TERMS_MAX: usize = 32;

/// The last entry of each ended term, in rising order and without a gap.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct History(Arc<[EntryId]>);

impl History {
    /// The reverse of [`ids`](Self::ids).
    pub(crate) fn of(ids: &EntryIds) -> Self {
        let runs = ids.runs();
        let latest = &runs[runs.len().saturating_sub(TERMS_MAX)..];
        Self(latest.iter().filter_map(|first| ids.last_before(first.term)).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn end_term(&mut self, last: EntryId) {
        let kept = &self.0[self.0.len().saturating_sub(TERMS_MAX - 1)..];
        self.0 = kept.iter().copied().chain([last]).collect();
    }

    /// The entries from the end of the oldest term up to `last`, which is in the present term.
    pub(crate) fn ids(&self, last: EntryId) -> EntryIds {
        let mut ids = EntryIds::of(self.0.first().copied().unwrap_or(last));
        for (before, end) in self.0.iter().zip(self.0.iter().chain([&last]).skip(1)) {
            ids.end_with(EntryId { term: end.term, index: before.index.next() });
            ids.end_with(*end);
        }
        ids
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::LogIndex;

    use super::*;

    #[test]
    fn a_history_names_each_entry_of_its_latest_terms() {
        let mut history = History::default();
        (1..=40).for_each(|term| history.end_term(EntryId::new(2 * term, 10 * term)));
        let ids = history.ids(EntryId::new(99, 401));
        assert_eq!(ids.first(), EntryId::new(18, 90));
        for (term, index) in [(20, 91), (20, 100), (22, 101), (80, 400), (99, 401)] {
            assert_eq!(ids.at(LogIndex(index)), Some(EntryId::new(term, index)));
        }
        assert_eq!(History::of(&ids), history);
    }
}
