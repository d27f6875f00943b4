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
    /// Whether a batch was lost since the last record that named the end.
    pub(crate) is_end_hidden: bool,
    /// The last entry of the latest damaged base record's snapshot.
    unreadable_root: Option<EntryId>,
    /// The commit index for `rooted`.
    pub(crate) rooted_commit: LogIndex,
    pub(crate) commit: LogIndex,
}

impl History {
    pub(crate) fn new() -> Self {
        Self {
            snapshot: SnapshotMeta::default(),
            rooted: EntryIds::of(EntryId::default()),
            detached: None,
            is_end_hidden: true,
            unreadable_root: None,
            rooted_commit: LogIndex(0),
            commit: LogIndex(0),
        }
    }

    /// The last entries of the log, as far back as they are certain.
    pub(crate) fn end(&self) -> &EntryIds {
        self.detached.as_ref().unwrap_or(&self.rooted)
    }

    /// Takes an entry, which replaces all entries from its index on.
    pub(crate) fn append(&mut self, id: EntryId) {
        let is_unbroken = !self.is_end_hidden;
        let previous = self.end().at(id.index.previous());
        let follows_commit = id.index.0 > 0
            && id.index.previous() <= self.rooted_commit
            && self.rooted.at(id.index.previous()).is_some();
        if is_unbroken && previous.is_some_and(|previous| previous < id) {
            self.detached.as_mut().unwrap_or(&mut self.rooted).end_with(id);
        } else if follows_commit {
            self.detached = None;
            self.rooted.end_with(id);
            self.is_end_hidden = false;
        } else {
            self.end_at(id);
        }
    }

    /// Takes the news that the log ends with this entry.
    pub(crate) fn end_at(&mut self, id: EntryId) {
        self.is_end_hidden = false;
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
        if keeps_end || self.is_end_hidden {
            return;
        }
        if root.term < first.term && root.index < first.index {
            // The entry that the log had at that index is unknown.
            self.is_end_hidden = true;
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
