//! Works out which entries a log had, from those of its records that are still readable.
//!
//! A lost batch may have appended entries, replaced entries, or installed a snapshot. So the
//! entries before it count as part of the later log only where that can be proved.

use quorate_raft::{EntryId, EntryIds, LogIndex, SnapshotMeta};

use crate::record::Base;

/// The log after the records so far.
#[derive(Debug)]
pub(crate) struct History {
    /// The latest readable snapshot.
    pub(crate) snapshot: SnapshotMeta,
    /// The snapshot's last entry, and the entries that followed it at some time.
    pub(crate) rooted: EntryIds,
    /// The end of the log, if it is not known to continue `rooted`.
    detached: Option<EntryIds>,
    certainty: Certainty,
    /// The last entry of the latest damaged base record's snapshot.
    unreadable_root: Option<EntryId>,
    /// The commit index for `rooted`.
    pub(crate) rooted_commit: LogIndex,
    pub(crate) commit: LogIndex,
}

/// Whether the log still ends as [`History::end`] says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Certainty {
    Certain,
    /// It does, unless the snapshot at this index has emptied it.
    UnlessEmptiedAt(LogIndex),
    /// A batch was lost since the last record that named the end.
    None,
}

impl History {
    pub(crate) fn new() -> Self {
        Self {
            snapshot: SnapshotMeta::default(),
            rooted: EntryIds::of(EntryId::default()),
            detached: None,
            certainty: Certainty::None,
            unreadable_root: None,
            rooted_commit: LogIndex(0),
            commit: LogIndex(0),
        }
    }

    /// The last entries of the log, as far back as they are certain.
    pub(crate) fn end(&self) -> &EntryIds {
        self.detached.as_ref().unwrap_or(&self.rooted)
    }

    pub(crate) fn is_end_hidden(&self) -> bool {
        self.certainty != Certainty::Certain
    }

    pub(crate) fn lose_batch(&mut self) {
        self.certainty = Certainty::None;
    }

    /// Takes an entry, which replaces all entries from its index on.
    pub(crate) fn append(&mut self, id: EntryId) {
        let is_unbroken = match std::mem::replace(&mut self.certainty, Certainty::Certain) {
            Certainty::Certain => true,
            Certainty::UnlessEmptiedAt(index) => id.index > index.next(),
            Certainty::None => false,
        };
        let previous = self.end().at(id.index.previous());
        let follows_commit = id.index.0 > 0
            && id.index.previous() <= self.rooted_commit
            && self.rooted.at(id.index.previous()).is_some();
        if is_unbroken && previous.is_some_and(|previous| previous < id) {
            self.detached.as_mut().unwrap_or(&mut self.rooted).end_with(id);
        } else if follows_commit {
            self.detached = None;
            self.rooted.end_with(id);
        } else {
            self.end_at(id);
        }
    }

    /// Takes the news that the log ends with this entry.
    pub(crate) fn end_at(&mut self, id: EntryId) {
        self.certainty = Certainty::Certain;
        if let Some(detached) = self.detached.as_mut().filter(|ids| ids.leads_to(id)) {
            detached.end_with(id);
        } else if self.rooted.leads_to(id) {
            self.detached = None;
            self.rooted.end_with(id);
        } else {
            self.detached = Some(EntryIds::of(id));
        }
        // A snapshot's last entry is committed, so every later log contains it.
        if let Some((root, detached)) = self.unreadable_root.zip(self.detached.as_mut())
            && precedes(root, detached)
        {
            detached.begin_with(root);
        }
    }

    /// Takes a base record.
    pub(crate) fn rebase(&mut self, Base { snapshot, last }: Base) {
        self.end_at(last);
        let root = snapshot.last;
        if self.end().contains(root) || precedes(root, self.end()) {
            self.rooted = self.detached.take().unwrap_or_else(|| self.rooted.clone());
            self.rooted.begin_with(root);
        } else if self.rooted.contains(root) {
            self.rooted.begin_with(root);
        } else {
            self.rooted = EntryIds::of(root);
        }
        self.rooted_commit = self.rooted_commit.max(root.index);
        self.commit = self.commit.max(root.index);
        self.snapshot = snapshot;
    }

    /// Takes a damaged base record, of which only the snapshot's last entry is known.
    pub(crate) fn rebase_unreadably(&mut self, root: EntryId) {
        self.commit = self.commit.max(root.index);
        self.unreadable_root = Some(root);
        // A snapshot keeps the entries after it only if the log contains its last entry.
        let first = self.end().first();
        let keeps_end = self.end().contains(root)
            || root == self.snapshot.last
            || (root.term == first.term && root < first);
        if keeps_end {
            return;
        }
        if self.is_end_hidden() {
            self.lose_batch();
        } else if root.term < first.term && root.index < first.index {
            // The entry that the log had at that index is unknown.
            self.certainty = Certainty::UnlessEmptiedAt(root.index);
        } else {
            self.end_at(root);
        }
    }

    /// Takes the commit index of a batch, after its records.
    pub(crate) fn commit_to(&mut self, commit: LogIndex) {
        self.commit = self.commit.max(commit);
        if self.detached.is_none() {
            self.rooted_commit = self.rooted_commit.max(commit);
        }
    }
}

/// Whether no unknown entry lies between `root` and `ids`, which are of the same log.
fn precedes(root: EntryId, ids: &EntryIds) -> bool {
    let first = ids.first();
    root < first && (root.term == first.term || root.index.next() == first.index)
}
