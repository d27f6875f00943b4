//! Received snapshots that are not installed yet.

use quorate_raft::{EntryId, LogIndex, SnapshotMeta};

/// Keeps a state until it is installed if the replica accepted it, because the log may refer to it
/// after a crash. Other states are returned to be removed.
#[derive(Debug)]
pub(super) struct StagedStates<S> {
    states: Vec<Staged<S>>,
}

#[derive(Debug)]
struct Staged<S> {
    meta: SnapshotMeta,
    state: S,
    /// The replica's log starts with it.
    taken_up: bool,
}

impl<S> Default for StagedStates<S> {
    fn default() -> Self {
        Self { states: Vec::new() }
    }
}

impl<S> StagedStates<S> {
    pub(super) fn metas(&self) -> impl Iterator<Item = &SnapshotMeta> {
        self.states.iter().map(|staged| &staged.meta)
    }

    /// Adds a state that the replica is about to be informed of.
    pub(super) fn insert(&mut self, meta: SnapshotMeta, state: S) {
        self.states.push(Staged { meta, state, taken_up: false });
    }

    /// Adds a state that the replica has accepted.
    pub(super) fn insert_accepted(&mut self, meta: SnapshotMeta, state: S) {
        self.states.push(Staged { meta, state, taken_up: true });
    }

    /// Returns the state to install, and obsolete ones up to the same entry.
    pub(super) fn take(&mut self, meta: &SnapshotMeta) -> (S, Vec<(SnapshotMeta, S)>) {
        let place = self.states.iter().position(|staged| staged.meta == *meta);
        let place = place.expect("a replica installs only what was staged");
        let state = self.states.remove(place).state;
        (state, self.extract(|staged| staged.meta.last.index <= meta.last.index))
    }

    /// Returns the states that the replica did not accept. `compacted` is the entry before the log.
    pub(super) fn take_unwanted(
        &mut self,
        compacted: EntryId,
        applied: LogIndex,
    ) -> Vec<(SnapshotMeta, S)> {
        for staged in &mut self.states {
            let last = staged.meta.last;
            staged.taken_up |= last == compacted && applied < last.index;
        }
        self.extract(|staged| !staged.taken_up)
    }

    fn extract(&mut self, which: impl Fn(&Staged<S>) -> bool) -> Vec<(SnapshotMeta, S)> {
        let extracted = self.states.extract_if(.., |staged| which(staged));
        extracted.map(|staged| (staged.meta, staged.state)).collect()
    }
}
