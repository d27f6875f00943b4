//! A group in memory: its durable outline, and the locations of its entries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_raft::{Configuration, EntryId, LogIndex, Recovered, SnapshotMeta};

use super::directory::Statement;
use super::outline::Outline;
use crate::index::{Index, Location};
use crate::reader::Wanted;
use crate::record::Base;

/// Invariants, between batches:
/// - `index` has exactly the entries of `outline`.
/// - `remains` has only entries that `outline` owes.
/// - `pins` counts the locations in `index` and `remains`.
pub(super) struct Group {
    outline: Outline,
    index: Index,
    /// The intact entries after a lost one.
    remains: BTreeMap<EntryId, Location>,
    pins: Pins,
    /// The latest segment with both an outline and the configuration of the base.
    pub(super) stated_in: u32,
}

/// The number of needed copies in each segment that has any.
#[derive(Default)]
struct Pins(BTreeMap<u32, usize>);

impl Group {
    /// A group without entries. `adopt` completes it.
    pub(super) fn new(snapshot: SnapshotMeta, stated_in: u32) -> Self {
        Self {
            outline: Outline::new(Default::default(), snapshot.last),
            index: Index::at(&Base { last: snapshot.last, snapshot }),
            remains: BTreeMap::new(),
            pins: Pins::default(),
            stated_in,
        }
    }

    pub(super) fn outline(&self) -> &Outline {
        &self.outline
    }

    pub(super) fn index(&self) -> &Index {
        &self.index
    }

    /// Describes the group for a batch, so that its outline needs no segment before `segment`.
    pub(super) fn statement(&self, segment: u32) -> Statement {
        let configuration =
            (self.stated_in < segment).then(|| self.index.snapshot().configuration.clone());
        Statement { outline: self.outline.clone(), configuration }
    }

    pub(super) fn recovered(&self) -> Recovered {
        self.index.recovered(self.outline.hard_state)
    }

    pub(super) fn remains(&self) -> impl Iterator<Item = Wanted> {
        self.remains.iter().map(|(&id, &location)| Wanted { id, location })
    }

    /// The oldest segment with a copy that the group needs.
    pub(super) fn oldest_segment(&self) -> Option<u32> {
        self.pins.0.keys().next().copied()
    }

    /// The needed copies in a segment: first those of the log in order, then those of the remains.
    pub(super) fn copies_in(&self, segment: u32) -> impl Iterator<Item = Wanted> {
        let entries = self.indexes().filter_map(|index| self.index.wanted(LogIndex(index)));
        let count = self.pins.0.get(&segment).copied().unwrap_or(0);
        entries.chain(self.remains()).filter(move |it| it.location.segment == segment).take(count)
    }

    pub(super) fn append(
        &mut self,
        id: EntryId,
        location: Location,
        configuration: Option<Configuration>,
    ) {
        self.unpin(id.index.0..=self.index.last().index.0);
        if let Some(restored) = self.remains.remove(&id) {
            self.pins.remove(restored);
        }
        self.pins.add(location);
        self.index.append(id, location, configuration);
    }

    pub(super) fn rebase(&mut self, base: &Base) {
        let (first, last) = self.indexes().into_inner();
        let is_emptied = base.last == base.snapshot.last;
        self.unpin(first..=if is_emptied { last } else { base.snapshot.last.index.0 });
        self.index.rebase(base);
    }

    /// Sets the location of an entry of the log or of the remains.
    pub(super) fn locate(&mut self, id: EntryId, location: Location) {
        let old = match self.outline.holds(id) {
            true => Some(self.index.relocate(id.index, location)),
            false => self.remains.insert(id, location),
        };
        self.pins.add(location);
        old.into_iter().for_each(|old| self.pins.remove(old));
    }

    /// Takes the outline that describes the changes so far.
    pub(super) fn adopt(&mut self, outline: Outline) {
        assert_eq!(outline.ids.first(), self.index.snapshot().last, "the bases must agree");
        assert_eq!(outline.ids.last(), self.index.last(), "the last entries must agree");
        // A later base ends the debt for the first of the remains, and a payment for all.
        while let Some(first) = self.remains.first_entry().filter(|it| !outline.owes(*it.key())) {
            self.pins.remove(first.remove());
        }
        self.outline = outline;
    }

    fn indexes(&self) -> RangeInclusive<u64> {
        self.index.snapshot().last.index.next().0..=self.index.last().index.0
    }

    fn unpin(&mut self, indexes: RangeInclusive<u64>) {
        for index in indexes {
            self.pins.remove(self.index.location(LogIndex(index)).expect("the log has the entry"));
        }
    }
}

impl Pins {
    fn add(&mut self, location: Location) {
        *self.0.entry(location.segment).or_default() += 1;
    }

    fn remove(&mut self, location: Location) {
        let count = self.0.get_mut(&location.segment).expect("every location is counted");
        *count -= 1;
        if *count == 0 {
            self.0.remove(&location.segment);
        }
    }
}
