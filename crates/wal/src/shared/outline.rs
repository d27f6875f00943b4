//! What a group has promised, and how writes change it.

use quorate_raft::{EntryId, EntryIds, HardState, LogIndex};

use crate::error::WalError;
use crate::pending::Extent;
use crate::remains::Summary;

/// A group's log without the content of its entries.
///
/// Invariants:
/// - `commit` is the index of one of `ids`.
/// - A debt is for a more up-to-date end than that of `ids`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) hard_state: HardState,
    /// The base, and the entries after it.
    pub(super) ids: EntryIds,
    pub(super) commit: LogIndex,
    /// The log as it was before it lost its end.
    pub(super) debt: Option<Summary>,
}

impl Outline {
    pub(super) fn new(hard_state: HardState, base: EntryId) -> Self {
        Self { hard_state, ids: EntryIds::of(base), commit: base.index, debt: None }
    }

    pub(super) fn extent(&self) -> Extent {
        Extent { after: self.ids.first().index, last: self.ids.last().index }
    }

    pub(super) fn entry_count(&self) -> u64 {
        self.ids.last().index.0 - self.ids.first().index.0
    }

    /// Whether the entry is in the log, after its base.
    pub(super) fn holds(&self, id: EntryId) -> bool {
        id.index > self.ids.first().index && self.ids.contains(id)
    }

    /// Whether the entry belongs to the lost end, and the log still lacks it.
    pub(super) fn owes(&self, id: EntryId) -> bool {
        self.debt.as_ref().is_some_and(|debt| debt.ids.contains(id))
            && id.index > self.ids.first().index
            && !self.ids.contains(id)
    }

    /// Appends an entry, which replaces the entries from its index on.
    pub(super) fn append(&mut self, id: EntryId) -> Result<(), WalError> {
        if self.ids.at(id.index.previous()).is_none_or(|previous| previous.term > id.term) {
            let Extent { after, last } = self.extent();
            return Err(WalError::NotContiguous { first: id, after, last });
        }
        self.ids.end_with(id);
        Ok(())
    }

    /// Begins the log after `base`. Later entries stay only if the log contains it.
    pub(super) fn rebase(&mut self, base: EntryId) {
        if self.ids.contains(base) {
            self.ids.begin_with(base);
        } else {
            self.ids = EntryIds::of(base);
        }
        self.restore_invariants();
    }

    /// Ends the log with `last`, and owes the entries after it. Those up to `written` were complete once.
    pub(super) fn lose_after(&mut self, last: EntryId, written: LogIndex) {
        let loss = Summary::new(self.ids.clone(), self.commit);
        let mut debt = self.debt.take().into_iter().fold(loss, Summary::with);
        // The commit index may have risen since an earlier loss.
        if self.ids.at(self.commit).is_some_and(|committed| debt.ids.contains(committed)) {
            debt.commit = debt.commit.max(self.commit);
        }
        let common = self.ids.last_common(&debt.ids).unwrap_or_default();
        debt.written = debt.written.max(written.min(common.index));
        self.debt = Some(debt);
        self.ids.end_with(last);
        self.restore_invariants();
    }

    /// Completes a change of `ids`.
    pub(super) fn restore_invariants(&mut self) {
        let last = self.ids.last();
        self.commit = self.commit.clamp(self.ids.first().index, last.index);
        if let Some(paid) = self.debt.take_if(|debt| debt.owed <= last)
            && paid.ids.at(paid.commit).is_some_and(|committed| self.ids.contains(committed))
        {
            // Otherwise a second loss would treat these entries as uncommitted.
            self.commit = self.commit.max(paid.commit);
        }
    }
}
