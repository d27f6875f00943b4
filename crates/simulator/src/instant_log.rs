//! A log whose writes are instant, and which is never compacted.

use quorate_raft::{
    Configuration, Entry, HardState, Load, LogIndex, Payload, Persist, Recovered, WriteId,
};

#[derive(Clone, Default)]
pub(crate) struct InstantLog {
    /// The configuration before the first entry.
    pub(crate) first: Configuration,
    pub(crate) hard_state: HardState,
    pub(crate) entries: Vec<Entry>,
}

impl InstantLog {
    pub(crate) fn recover(&self) -> Recovered {
        let mut recovered = Recovered { hard_state: self.hard_state, ..Recovered::default() };
        recovered.snapshot.configuration = self.first.clone();
        for Entry { id, payload } in &self.entries {
            if recovered.last_id().term != id.term {
                recovered.terms.push(*id);
            }
            if let Payload::Configuration { configuration, .. } = payload {
                recovered.configurations.push((id.index, Configuration::clone(configuration)));
            }
            recovered.last = id.index;
        }
        recovered
    }

    pub(crate) fn persist(&mut self, persist: Persist) -> WriteId {
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        if let Some(first) = persist.entries.first() {
            self.entries.truncate(position(first.id.index));
        }
        self.entries.extend(persist.entries);
        persist.write
    }

    pub(crate) fn load(&self, load: &Load) -> Vec<Entry> {
        self.entries.get(position(load.from)..=position(load.to)).unwrap_or_default().to_vec()
    }
}

pub(crate) fn position(index: LogIndex) -> usize {
    index.0 as usize - 1
}
