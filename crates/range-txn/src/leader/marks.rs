//! Announces commits in one round to readers, and keeps these commits in timestamp order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_channel::oneshot::{self, Receiver, Sender};
use quorate_range_placement::{RangeId, Span};

/// A key is marked from before its commit's timestamp is requested, until the entry has an outcome
/// or its term has ended. All channels here signal by closing.
#[derive(Default)]
pub(crate) struct Marks {
    last_number: u64,
    keys: BTreeSet<(Bytes, u64)>,
    readers: BTreeMap<u64, Vec<Sender<()>>>,
    last_in_range: BTreeMap<RangeId, LastMark>,
}

struct LastMark {
    number: u64,
    proposed: Receiver<()>,
}

pub(crate) struct Mark {
    number: u64,
    range: RangeId,
    pub(super) keys: Vec<Bytes>,
}

/// A commit's place in the order of its range's proposals. Dropping it lets the next commit propose.
pub(crate) struct Turn {
    previous: Option<Receiver<()>>,
    _proposed: Sender<()>,
}

impl Turn {
    pub(crate) async fn wait(&mut self) {
        if let Some(previous) = self.previous.take() {
            let _ = previous.await;
        }
    }
}

impl Marks {
    pub(crate) fn place(&mut self, range: RangeId, keys: Vec<Bytes>) -> (Mark, Turn) {
        self.last_number += 1;
        let number = self.last_number;
        self.keys.extend(keys.iter().map(|key| (key.clone(), number)));
        let (sender, proposed) = oneshot::channel();
        let previous = self.last_in_range.insert(range, LastMark { number, proposed });
        let turn = Turn { previous: previous.map(|last| last.proposed), _proposed: sender };
        (Mark { number, range, keys }, turn)
    }

    pub(crate) fn remove(&mut self, mark: Mark) {
        for key in mark.keys {
            self.keys.remove(&(key, mark.number));
        }
        self.readers.remove(&mark.number);
        if self.last_in_range.get(&mark.range).is_some_and(|last| last.number == mark.number) {
            self.last_in_range.remove(&mark.range);
        }
    }

    pub(crate) fn has_any(&self, spans: &[Span]) -> bool {
        self.within(spans).next().is_some()
    }

    /// One signal for the end of each mark that is on the spans now.
    pub(crate) fn watch(&mut self, spans: &[Span]) -> Vec<Receiver<()>> {
        let numbers = BTreeSet::from_iter(self.within(spans));
        let watch = |number| {
            let (sender, receiver) = oneshot::channel();
            self.readers.entry(number).or_default().push(sender);
            receiver
        };
        numbers.into_iter().map(watch).collect()
    }

    fn within(&self, spans: &[Span]) -> impl Iterator<Item = u64> {
        spans.iter().flat_map(|span| {
            let from_start = self.keys.range((span.start.clone(), 0)..);
            from_start.take_while(|(key, _)| *key < span.end).map(|(_, number)| *number)
        })
    }
}
