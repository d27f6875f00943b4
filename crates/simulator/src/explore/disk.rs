//! The disk of a member, and the writes that wait for it.
//!
//! Every log here begins with the first entry, also after a compaction: the entries up to its
//! snapshot stand for the state that the snapshot holds. So the invariants compare snapshots and logs
//! alike. The core never gets these entries back.

use quorate_raft::{
    Entry, EntryId, HardState, Load, LogIndex, Payload, Persist, Recovered, SnapshotMeta,
};

/// The durable state of a member.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    pub(crate) entries: Vec<Entry>,
    /// The snapshot that the log starts from; `None` while the log is whole.
    pub(crate) snapshot: Option<SnapshotMeta>,
    /// The last entry of the stored state. A crash may undo a compaction, but not this.
    pub(crate) stored: LogIndex,
}

/// Work for the disk, which is done in order.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Write {
    Persist {
        persist: Persist,
        /// The state of its snapshot; empty without a snapshot.
        state: Vec<Entry>,
    },
    /// Discards the log up to this snapshot.
    Compact(SnapshotMeta),
}

impl Write {
    pub(crate) fn persist_mut(&mut self) -> Option<&mut Persist> {
        match self {
            Self::Persist { persist, .. } => Some(persist),
            Self::Compact(_) => None,
        }
    }

    pub(crate) fn change(&self, log: &mut Vec<Entry>) {
        let Self::Persist { persist, state } = self else { return };
        if persist.snapshot.is_some() {
            log.clone_from(state);
        }
        if let Some(first) = persist.entries.first() {
            log.truncate(count(first.id.index.previous()));
            log.extend_from_slice(&persist.entries);
        }
    }
}

impl Disk {
    pub(crate) fn write(&mut self, write: &Write) {
        write.change(&mut self.entries);
        let snapshot = match write {
            Write::Persist { persist, .. } => {
                self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
                persist.snapshot.as_ref()
            }
            Write::Compact(snapshot) => Some(snapshot),
        };
        if let Some(snapshot) = snapshot {
            self.stored = self.stored.max(snapshot.last.index);
            self.snapshot = Some(snapshot.clone());
        }
    }

    pub(crate) fn compacted(&self) -> LogIndex {
        self.snapshot.as_ref().map_or(LogIndex(0), |snapshot| snapshot.last.index)
    }

    pub(crate) fn load(&self, load: &Load) -> Vec<Entry> {
        if load.from <= self.compacted() {
            return Vec::new();
        }
        let wanted = self.entries.iter().take(count(load.to)).skip(count(load.from.previous()));
        wanted.cloned().collect()
    }

    /// What a start finds. A whole log starts from the snapshot `first`.
    pub(crate) fn recovered(&self, first: SnapshotMeta) -> Recovered {
        let mut terms: Vec<EntryId> = Vec::new();
        let mut configurations = Vec::new();
        for entry in self.entries.iter().skip(count(self.compacted())) {
            if terms.last().is_none_or(|run| run.term != entry.id.term) {
                terms.push(entry.id);
            }
            if let Payload::Configuration { configuration, .. } = &entry.payload {
                configurations.push((entry.id.index, (**configuration).clone()));
            }
        }
        Recovered {
            hard_state: self.hard_state,
            snapshot: self.snapshot.clone().unwrap_or(first),
            terms,
            last: self.entries.last().map_or(LogIndex(0), |entry| entry.id.index),
            configurations,
            applied: self.stored,
            ..Recovered::default()
        }
    }
}

/// The number of entries up to an index.
pub(crate) fn count(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("logs are short here")
}
