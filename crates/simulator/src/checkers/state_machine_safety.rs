//! Checks state machine safety (paper, figure 3): if a member has applied an entry at an index, no
//! other member will ever apply a different one there.
//!
//! Members apply the entries after their state in order, each once. No command is in the log twice.

use std::collections::BTreeMap;

use quorate_raft::{
    Configuration, Entry, EntryId, LogIndex, Payload, RequestId, SnapshotMeta, Term,
};

use super::{Verdict, fingerprint, position};
use crate::places::first_id_of;
use crate::violation::Checker;

const CHECKER: Checker = Checker::StateMachineSafety;

/// An entry as the first member applied it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedEntry {
    pub(crate) term: Term,
    pub(crate) fingerprint: u64,
    /// The request of a client's command.
    pub(crate) request: Option<RequestId>,
}

#[derive(Debug, Default)]
pub(crate) struct StateMachineSafety {
    entries: Vec<AppliedEntry>,
    /// The entry of each request.
    pub(crate) requests: BTreeMap<RequestId, LogIndex>,
    /// Each configuration, by the index from which it was in force.
    configurations: BTreeMap<LogIndex, Configuration>,
    /// By member: the last entry applied in this life.
    pub(crate) applied: Vec<LogIndex>,
}

impl StateMachineSafety {
    pub(crate) fn new(members: usize, base: &SnapshotMeta) -> Self {
        Self {
            entries: Vec::new(),
            requests: BTreeMap::new(),
            configurations: BTreeMap::from([(base.last.index, base.configuration.clone())]),
            applied: vec![LogIndex(0); members],
        }
    }

    /// Describes the state after this entry; `None` if it was never applied.
    pub(crate) fn snapshot_at(&self, index: LogIndex) -> Option<SnapshotMeta> {
        let last = if index == LogIndex(0) { EntryId::default() } else { self.id_at(index)? };
        let (_, configuration) = self.configurations.range(..=index).next_back()?;
        Some(SnapshotMeta { last, configuration: configuration.clone() })
    }

    /// All applied entries, from index 1.
    pub(crate) fn entries(&self) -> &[AppliedEntry] {
        &self.entries
    }

    pub(crate) fn id_at(&self, index: LogIndex) -> Option<EntryId> {
        self.entries.get(position(index)?).map(|entry| EntryId { term: entry.term, index })
    }

    /// A member starts with the state after this entry.
    pub(crate) fn started(&mut self, place: usize, last: LogIndex) {
        self.applied[place] = last;
    }

    /// A member has installed a snapshot.
    pub(crate) fn installed(&mut self, place: usize, snapshot: EntryId) -> Verdict {
        let before = std::mem::replace(&mut self.applied[place], snapshot.index);
        CHECKER.require(snapshot.index > before, || {
            format!("{} installed {snapshot} after it had applied {before}", first_id_of(place))
        })
    }

    /// A repair has replaced a member's state, perhaps by one of the same entry.
    pub(crate) fn adopted(&mut self, place: usize, state: EntryId) -> Verdict {
        if self.applied[place] == state.index { Ok(()) } else { self.installed(place, state) }
    }

    pub(crate) fn applied(&mut self, place: usize, entry: &Entry) -> Verdict {
        let (member, id) = (first_id_of(place), entry.id);
        let before = self.applied[place];
        CHECKER.require(id.index == before.next(), || {
            format!("{member} applied {id} right after {before}")
        })?;
        self.applied[place] = id.index;
        let command = match &entry.payload {
            Payload::Command { request, .. } => Some(*request),
            Payload::Empty | Payload::Configuration { .. } => None,
        };
        let fingerprint = fingerprint(&entry.payload);
        let this = AppliedEntry { term: id.term, fingerprint, request: command };
        if let Some(known) = position(id.index).and_then(|position| self.entries.get(position)) {
            return CHECKER.require(*known == this, || {
                format!(
                    "{member} applied {id} where another member applied {}@{}: {this:?}, not {known:?}",
                    id.index, known.term
                )
            });
        }
        if let Some(request) = entry.payload.request() {
            let earlier = self.requests.insert(request, id.index);
            CHECKER.require(earlier.is_none(), || {
                format!("{request:?} is in the log at {earlier:?} and at {}", id.index)
            })?;
        }
        if let Payload::Configuration { configuration, .. } = &entry.payload {
            self.configurations.insert(id.index, Configuration::clone(configuration));
        }
        self.entries.push(this);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{entry, request};
    use super::*;

    #[test]
    fn another_entry_at_the_same_index_is_found() {
        let mut checker = StateMachineSafety::new(2, &SnapshotMeta::default());
        assert_eq!(checker.applied(0, &entry(1, 1, "a")), Ok(()));
        assert!(checker.applied(1, &entry(2, 1, "a")).is_err());
        let mut checker = StateMachineSafety::new(2, &SnapshotMeta::default());
        assert_eq!(checker.applied(0, &entry(1, 1, "a")), Ok(()));
        assert!(checker.applied(1, &entry(1, 1, "b")).is_err());
    }

    #[test]
    fn gaps_and_repetitions_are_found() {
        let mut checker = StateMachineSafety::new(1, &SnapshotMeta::default());
        assert!(checker.applied(0, &entry(1, 2, "a")).is_err());
        let mut checker = StateMachineSafety::new(1, &SnapshotMeta::default());
        assert_eq!(checker.applied(0, &entry(1, 1, "a")), Ok(()));
        assert!(checker.applied(0, &entry(1, 1, "a")).is_err());
    }

    #[test]
    fn a_command_that_is_applied_twice_is_found() {
        let mut checker = StateMachineSafety::new(1, &SnapshotMeta::default());
        assert_eq!(checker.applied(0, &entry(1, 1, "a")), Ok(()));
        let payload = Payload::Command { request: request(1), data: b"a".to_vec().into() };
        let again = Entry { id: EntryId::new(1, 2), payload };
        assert!(checker.applied(0, &again).is_err());
    }

    #[test]
    fn a_snapshot_takes_the_place_of_what_it_covers() {
        let mut checker = StateMachineSafety::new(2, &SnapshotMeta::default());
        for index in 1..=3 {
            checker.applied(0, &entry(1, index, "a")).unwrap();
        }
        assert_eq!(checker.installed(1, EntryId::new(1, 2)), Ok(()));
        assert!(checker.applied(1, &entry(1, 2, "a")).is_err(), "again");
        let mut checker = StateMachineSafety::new(2, &SnapshotMeta::default());
        checker.applied(0, &entry(1, 1, "a")).unwrap();
        assert!(checker.installed(0, EntryId::new(1, 1)).is_err(), "nothing new");
    }
}
