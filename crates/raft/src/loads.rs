//! Entries that the host loads from its disk. When they arrive, their purpose is checked again, and
//! they are dropped if it no longer exists.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::fault::Fault;
use crate::node::Node;
use crate::ready::Load;
use crate::types::{Entry, EntryId, LoadId, LogIndex, NodeId};

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Loads {
    last: LoadId,
    under_way: BTreeMap<LoadId, UnderWay>,
    applying: bool,
}

#[derive(Clone, Copy, Debug, Hash)]
struct UnderWay {
    from: LogIndex,
    truncations: u64,
    purpose: Purpose,
}

#[derive(Clone, Copy, Debug, Hash)]
enum Purpose {
    Apply,
    Peer(NodeId),
}

impl Node {
    /// Delivers the entries of a [`Load`], contiguous from its first one. An empty list means that
    /// the host's log does not hold them.
    pub fn entries_loaded(&mut self, id: LoadId, mut entries: Vec<Entry>) {
        let Some(load) = self.loads.under_way.remove(&id) else { return };
        if let Purpose::Apply = load.purpose {
            self.loads.applying = false;
        }
        if self.fault.is_some() {
            return;
        }
        if !self.is_in_log(&load, &entries) {
            entries.clear();
        }
        match load.purpose {
            Purpose::Apply if load.from == self.log.handed_out().next() => {
                let limit = self.hand_out_limit();
                entries.retain(|entry| entry.id.index <= limit);
                self.hand_out(entries);
            }
            Purpose::Apply => {}
            Purpose::Peer(peer) => {
                if let Some(progress) = self.role.progress_mut(peer)
                    && progress.loading.take_if(|loading| *loading == id).is_some()
                    && progress.next == load.from
                    && !entries.is_empty()
                {
                    self.send_entries(peer, entries);
                }
            }
        }
    }

    /// Whether these are still the log's entries. If they differ although the log was not truncated
    /// since the request, the host's log is faulty.
    fn is_in_log(&mut self, load: &UnderWay, entries: &[Entry]) -> bool {
        let expected = |index| Some(EntryId { term: self.log.term(index)?, index });
        let fault = if entries.is_empty() {
            let is_retained = load.from > self.log.snapshot().last.index;
            let missing = expected(load.from).filter(|_| is_retained);
            missing.map(|expected| Fault::EntryMissing { expected })
        } else {
            let indexes = (load.from.0..).map(LogIndex);
            let differs = |(entry, at): &(&Entry, LogIndex)| expected(*at) != Some(entry.id);
            let Some((entry, at)) = entries.iter().zip(indexes).find(differs) else { return true };
            expected(at).map(|expected| Fault::LogMismatch { expected, loaded: entry.id })
        };
        if let Some(fault) = fault.filter(|_| load.truncations == self.log.truncations) {
            self.fail(fault);
        }
        false
    }

    pub(crate) fn load_for_applying(&mut self, from: LogIndex, to: LogIndex, room: usize) {
        if !self.loads.applying {
            self.loads.applying = true;
            self.load(from, to, room, Purpose::Apply);
        }
    }

    /// Stops waiting for entries to apply. The load may be stuck at a damaged one.
    pub(crate) fn abandon_load_for_applying(&mut self) {
        self.loads.under_way.retain(|_, load| !matches!(load.purpose, Purpose::Apply));
        self.loads.applying = false;
    }

    pub(crate) fn load_for_peer(&mut self, peer: NodeId, from: LogIndex, to: LogIndex) {
        if let Some(progress) = self.role.progress_mut(peer) {
            progress.catching_up = true;
        }
        let load = self.load(from, to, self.request_bytes_max(peer), Purpose::Peer(peer));
        if let Some(progress) = self.role.progress_mut(peer) {
            progress.loading = Some(load);
        }
    }

    fn load(&mut self, from: LogIndex, to: LogIndex, bytes_max: usize, purpose: Purpose) -> LoadId {
        self.loads.last.0 += 1;
        let id = self.loads.last;
        let truncations = self.log.truncations;
        self.loads.under_way.insert(id, UnderWay { from, truncations, purpose });
        self.ready.loads.push(Load { id, from, to, bytes_max });
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::configuration::Configuration;
    use crate::recovered::Recovered;
    use crate::types::{HardState, Millis, Payload, SnapshotMeta, Term};

    /// Regression test: a load ignored how much of the window was in use, so the state machine
    /// could get twice its limit.
    #[test]
    fn loads_respect_the_apply_window() {
        let entry = |index| Entry { id: EntryId::new(1, index), payload: Payload::Empty };
        let snapshot = SnapshotMeta {
            configuration: Configuration::of_voters([NodeId(1)]),
            ..SnapshotMeta::default()
        };
        let recovered = Recovered {
            hard_state: HardState { term: Term(1), vote: None },
            snapshot,
            terms: Vec::from([EntryId::new(1, 1)]),
            last: LogIndex(9),
            ..Recovered::default()
        };
        let window = 10 * entry(1).size_bytes();
        let config = Config { apply_bytes_max: window, ..Config::new(NodeId(1), 0) };
        let mut node = Node::new(config, recovered, Millis(0));
        node.campaign();
        let mut load = None;
        while load.is_none() {
            let ready = node.take_ready();
            assert!(!ready.is_empty(), "elected, and everything committed");
            load = ready.loads.first().copied();
            ready.persist.into_iter().for_each(|persist| node.persisted(persist.write));
        }
        let first = load.expect("the log is on disk alone");
        assert_eq!(first.bytes_max, window);
        node.entries_loaded(first.id, Vec::from([entry(1)]));
        let second = node.take_ready().loads[0];
        assert_eq!(second.from, LogIndex(2));
        assert_eq!(second.bytes_max, window - entry(1).size_bytes());
    }
}
