//! Finds the events of a slice that each watcher wants. All watchers share one event for each change.
//!
//! Usually each change is looked up in the map of watched ranges. But thousands of watchers of one
//! range and a delete of thousands of keys make millions of pairs, and most of them would not fit
//! into an outbox. Then the changes are sorted instead, and a watcher gets its list only when its
//! stream has room.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::WatchEvent;
use super::hub::{StreamId, WatcherKey};
use super::pulls::Interest;
use super::read::Change;
use super::stream::{State, Stream, Watcher};
use crate::response::KvEvent;

/// Pairs of a change and a watcher of its key that are visited before the changes are sorted.
const PAIRS_MAX: usize = 1 << 17;

type Events<F> = Vec<Arc<WatchEvent<F>>>;
type Pair<F> = (WatcherKey, Arc<WatchEvent<F>>);

pub(super) enum Shares<F> {
    /// Ordered by watcher, and then as the changes are.
    Listed(Vec<Pair<F>>),
    Sorted(Sorted<F>),
}

/// The events in their order, and the places of the puts and of the deletes in key order.
pub(super) struct Sorted<F> {
    events: Events<F>,
    puts: Vec<usize>,
    deletes: Vec<usize>,
}

impl<F: Default> Shares<F> {
    pub(super) fn new(
        streams: &BTreeMap<StreamId, Stream>,
        interest: &Interest,
        changes: &[Change],
    ) -> Self {
        let (mut events, mut pairs) = (Vec::new(), 0);
        for event in changes.iter().map(shared) {
            if pairs > PAIRS_MAX {
                return Self::Sorted(Sorted::new(changes));
            }
            interest.for_each(event.event.key(), |key| {
                pairs += 1;
                let watcher = streams.get(&key.0).and_then(|stream| stream.watchers.get(&key.1));
                if watcher.is_some_and(|watcher| watcher.takes(&event.event)) {
                    events.push((*key, Arc::clone(&event)));
                }
            });
        }
        events.sort_by_key(|(key, _)| *key);
        Self::Listed(events)
    }

    /// For a slice of the tail: the synced watchers that want an event, in order.
    pub(super) fn watchers(&self, streams: &BTreeMap<StreamId, Stream>) -> Vec<WatcherKey> {
        let sorted = match self {
            Self::Listed(events) => {
                return events.chunk_by(|a, b| a.0 == b.0).map(|pairs| pairs[0].0).collect();
            }
            Self::Sorted(sorted) => sorted,
        };
        let of_streams = streams.iter().flat_map(|(&id, stream)| {
            let wanting = stream.watchers.iter().filter(|(_, watcher)| {
                watcher.state == State::Synced && sorted.places(watcher).next().is_some()
            });
            wanting.map(move |(&watch, _)| (id, watch))
        });
        of_streams.collect()
    }

    pub(super) fn has_any(&self, key: WatcherKey, watcher: &Watcher) -> bool {
        match self {
            Self::Listed(events) => !pairs_of(events, key).is_empty(),
            Self::Sorted(sorted) => sorted.places(watcher).next().is_some(),
        }
    }

    /// The events for a watcher, in the order of the changes.
    pub(super) fn events(&self, key: WatcherKey, watcher: &Watcher) -> Events<F> {
        let sorted = match self {
            Self::Listed(events) => {
                return pairs_of(events, key).iter().map(|(_, event)| Arc::clone(event)).collect();
            }
            Self::Sorted(sorted) => sorted,
        };
        let mut places: Vec<usize> = sorted.places(watcher).collect();
        places.sort_unstable();
        places.into_iter().map(|place| Arc::clone(&sorted.events[place])).collect()
    }
}

fn pairs_of<F>(pairs: &[Pair<F>], key: WatcherKey) -> &[Pair<F>] {
    let later = &pairs[pairs.partition_point(|(of, _)| *of < key)..];
    &later[..later.iter().take_while(|(of, _)| *of == key).count()]
}

fn shared<F: Default>(change: &Change) -> Arc<WatchEvent<F>> {
    let Change { event, previous } = change.clone();
    Arc::new(WatchEvent { event, previous, form: F::default() })
}

impl<F: Default> Sorted<F> {
    fn new(changes: &[Change]) -> Self {
        let mut places: Vec<usize> = (0..changes.len()).collect();
        places.sort_by_key(|&place| changes[place].event.key());
        let is_put = |place: &usize| matches!(changes[*place].event, KvEvent::Put(_));
        let (puts, deletes) = places.into_iter().partition(is_put);
        Self { events: changes.iter().map(shared).collect(), puts, deletes }
    }

    /// The places of the events that a watcher wants, in no particular order.
    fn places<'a>(&'a self, watcher: &'a Watcher) -> impl Iterator<Item = usize> + 'a {
        let (request, event) = (&watcher.request, |place: usize| &self.events[place].event);
        let is_due =
            self.events.last().is_some_and(|last| last.event.mod_revision() >= watcher.cursor);
        let kinds = [(&self.puts, request.no_put), (&self.deletes, request.no_delete)];
        let wanted = kinds.into_iter().filter(move |(_, is_filtered)| is_due && !is_filtered);
        let in_range = wanted.flat_map(move |(places, _)| {
            let first =
                places.partition_point(|&place| event(place).key() < &request.range.key[..]);
            let later = places[first..].iter().copied();
            later.take_while(move |&place| request.range.contains(event(place).key()))
        });
        in_range.filter(move |&place| watcher.takes(event(place)))
    }
}
