//! The index of the log in memory: the location of each entry, the terms as runs, and the
//! configurations.

use std::collections::VecDeque;
use std::ops::Range;

use quorate_raft::{Configuration, EntryId, HardState, LogIndex, Recovered, SnapshotMeta, Term};

use crate::error::WalError;
use crate::reader::ENTRY_OVERHEAD_BYTES;
use crate::record::Base;

/// The place of an entry's bytes. Kept small, because there is one for every entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) segment: u32,
    pub(crate) offset: u32,
    pub(crate) bytes: u32,
    pub(crate) checksum: u32,
}

impl Location {
    /// The entry's bytes in its segment.
    pub(crate) fn range(self) -> Range<usize> {
        self.offset as usize..self.offset as usize + self.bytes as usize
    }
}

/// Invariants:
/// - The log has the entries after `snapshot.last` up to `last`. If it is empty, the two are equal.
/// - `locations` has the entries from `located_from` to the last. That is the whole log, except
///   during recovery: a checkpoint may name entries whose segments are gone, before a later record
///   says that they were compacted.
/// - `terms` has the first entry of each term, in order; the first is the first entry of the log.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    snapshot: SnapshotMeta,
    last: EntryId,
    located_from: LogIndex,
    locations: VecDeque<Location>,
    terms: Vec<EntryId>,
    configurations: Vec<(LogIndex, Configuration)>,
}

impl Index {
    /// The log as a checkpoint describes it, whose entries are in earlier segments.
    pub(crate) fn at(base: &Base) -> Self {
        let first = EntryId { term: base.last.term, index: base.snapshot.last.index.next() };
        Self {
            snapshot: base.snapshot.clone(),
            last: base.last,
            located_from: base.last.index.next(),
            locations: VecDeque::new(),
            terms: if first.index <= base.last.index { vec![first] } else { Vec::new() },
            configurations: Vec::new(),
        }
    }

    pub(crate) fn snapshot(&self) -> &SnapshotMeta {
        &self.snapshot
    }

    pub(crate) fn last(&self) -> EntryId {
        self.last
    }

    pub(crate) fn terms(&self) -> &[EntryId] {
        &self.terms
    }

    pub(crate) fn configurations(&self) -> &[(LogIndex, Configuration)] {
        &self.configurations
    }

    /// The total bytes of the log up to certain entries: about every 64 KiB, and the last.
    pub(crate) fn sizes(&self) -> Vec<(LogIndex, u64)> {
        const MARK_BYTES: u64 = 64 << 10;
        let (mut total, mut marked) = (0, 0);
        let mut sizes = Vec::new();
        let mut index = self.located_from;
        for location in &self.locations {
            total += u64::from(location.bytes) + ENTRY_OVERHEAD_BYTES as u64;
            if total - marked >= MARK_BYTES || index == self.last.index {
                sizes.push((index, total));
                marked = total;
            }
            index = index.next();
        }
        sizes
    }

    /// What the core starts from.
    pub(crate) fn recovered(&self, hard_state: HardState) -> Recovered {
        Recovered {
            hard_state,
            snapshot: self.snapshot().clone(),
            terms: self.terms().to_vec(),
            last: self.last().index,
            configurations: self.configurations().to_vec(),
            applied: self.snapshot().last.index,
            sizes: self.sizes(),
        }
    }

    /// The checkpoint that describes the log now.
    pub(crate) fn base(&self) -> Base {
        Base { snapshot: self.snapshot.clone(), last: self.last }
    }

    /// The log after a snapshot is installed. Entries after the snapshot stay only if the log
    /// contains the snapshot's last entry.
    pub(crate) fn rebased(&self, snapshot: &SnapshotMeta) -> Result<Base, WalError> {
        if snapshot.last.index < self.snapshot.last.index {
            return Err(WalError::NotInLog { requested: snapshot.last });
        }
        let holds = self.term(snapshot.last.index) == Some(snapshot.last.term);
        let last = if holds { self.last } else { snapshot.last };
        Ok(Base { snapshot: snapshot.clone(), last })
    }

    /// The first and last entry without a location, if any.
    pub(crate) fn missing(&self) -> Option<(LogIndex, LogIndex)> {
        let first = self.snapshot.last.index.next();
        (first < self.located_from).then(|| (first, self.located_from.previous()))
    }

    /// Whether an entry with this index can be appended, perhaps in place of others.
    pub(crate) fn accepts(&self, index: LogIndex) -> bool {
        self.snapshot.last.index < index && index <= self.last.index.next()
    }

    /// The term of an entry of the log, or of the snapshot's last entry.
    pub(crate) fn term(&self, index: LogIndex) -> Option<Term> {
        if index == self.snapshot.last.index {
            return Some(self.snapshot.last.term);
        }
        if index < self.snapshot.last.index || index > self.last.index {
            return None;
        }
        let run = self.terms.partition_point(|first| first.index <= index);
        self.terms[..run].last().map(|first| first.term)
    }

    pub(crate) fn location(&self, index: LogIndex) -> Option<Location> {
        let at = index.0.checked_sub(self.located_from.0)?;
        self.locations.get(usize::try_from(at).ok()?).copied()
    }

    /// Points an entry of the log to another copy, and returns its old location. Segments then no
    /// longer rise with the entries, which `entries_in` and `oldest_segment` require.
    pub(crate) fn relocate(&mut self, index: LogIndex, location: Location) -> Location {
        std::mem::replace(&mut self.locations[(index.0 - self.located_from.0) as usize], location)
    }

    /// The entries whose records are in this segment.
    pub(crate) fn entries_in(&self, segment: u32) -> Vec<(EntryId, Location)> {
        let first = self.locations.partition_point(|location| location.segment < segment);
        let indexes = (self.located_from.0 + first as u64..).map(LogIndex);
        let within =
            indexes.zip(self.locations.range(first..)).take_while(|(_, it)| it.segment == segment);
        within
            .filter_map(|(index, it)| Some((EntryId { term: self.term(index)?, index }, *it)))
            .collect()
    }

    /// The oldest segment with an entry of the log.
    pub(crate) fn oldest_segment(&self) -> Option<u32> {
        self.locations.front().map(|location| location.segment)
    }

    /// Appends an entry. It replaces the entries from its index on.
    pub(crate) fn append(
        &mut self,
        id: EntryId,
        location: Location,
        configuration: Option<Configuration>,
    ) {
        assert!(self.accepts(id.index), "entries are checked before they are added to the index");
        if id.index <= self.last.index {
            self.truncate(id.index);
        }
        if self.terms.last().is_none_or(|run| run.term != id.term) {
            self.terms.push(id);
        }
        self.locations.push_back(location);
        self.configurations.extend(configuration.map(|it| (id.index, it)));
        self.last = id;
    }

    /// Removes the entries that the base does not keep.
    pub(crate) fn rebase(&mut self, base: &Base) {
        if base.last.index < self.last.index {
            self.truncate(base.last.index.next());
        }
        let first = base.snapshot.last.index.next();
        if let Some(term) = self.term(first).filter(|_| first <= base.last.index) {
            self.terms.retain(|run| run.index > first);
            self.terms.insert(0, EntryId { term, index: first });
        } else {
            self.terms.clear();
        }
        while self.located_from < first && self.locations.pop_front().is_some() {
            self.located_from = self.located_from.next();
        }
        if self.locations.is_empty() {
            self.located_from = self.located_from.max(first).min(base.last.index.next());
        }
        self.configurations.retain(|(index, _)| *index >= first);
        self.snapshot = base.snapshot.clone();
        self.last = base.last;
    }

    /// Removes the entries from `from` on.
    fn truncate(&mut self, from: LogIndex) {
        let kept = from.0.saturating_sub(self.located_from.0);
        self.locations.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.located_from = self.located_from.min(from);
        self.terms.retain(|run| run.index < from);
        self.configurations.retain(|(index, _)| *index < from);
    }
}
