//! Collects the copies of one group's entries during a start, and decides what the group keeps and
//! what it owes.

use std::collections::BTreeMap;

use quorate_raft::{Configuration, EntryId, GroupId, HardState, LogIndex, SnapshotMeta};

use super::Opening;
use super::directory::Listed;
use super::group::Group;
use super::outline::Outline;
use crate::index::Location;
use crate::reader::Wanted;
use crate::record::{RecordKind, decode_entry_configuration, record_checksum};

/// A group's latest outline, and what the batches so far hold for it.
pub(super) struct Salvage {
    pub(super) outline: Outline,
    /// The configuration of the base, with the segment that has it.
    pub(super) stated: Option<(Configuration, u32)>,
    /// One for each entry of the outline; `None` until a batch lists it.
    entries: Vec<Option<Found>>,
    /// Entries of an earlier loss.
    remains: BTreeMap<EntryId, Option<Found>>,
    configurations: BTreeMap<EntryId, Configuration>,
}

/// The best copy of an entry so far.
#[derive(Clone, Copy)]
struct Found {
    location: Location,
    condition: Condition,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Intact,
    /// A power failure explains the damage.
    Torn,
    Damaged,
}

impl Salvage {
    pub(super) fn new(outline: Outline) -> Self {
        let entries = vec![None; outline.entry_count() as usize];
        Self {
            outline,
            stated: None,
            entries,
            remains: BTreeMap::new(),
            configurations: BTreeMap::new(),
        }
    }

    /// Takes a copy that is older than all copies so far.
    pub(super) fn offer(
        &mut self,
        copy: &Listed,
        location: Location,
        bytes: &[u8],
        is_torn: impl FnOnce() -> bool,
    ) {
        let Listed { group, id, checksum, .. } = *copy;
        let best = if self.outline.holds(id) {
            &mut self.entries[(id.index.0 - self.outline.ids.first().index.0 - 1) as usize]
        } else if self.outline.owes(id) {
            self.remains.entry(id).or_default()
        } else {
            return;
        };
        // An older copy helps if a crash has interrupted the entry's move. With another checksum,
        // it is from before the group was dropped.
        if best
            .is_some_and(|it| it.condition == Condition::Intact || it.location.checksum != checksum)
        {
            return;
        }
        if record_checksum(RecordKind::Entry, group, id, bytes) == checksum
            && let Ok(configuration) = decode_entry_configuration(bytes)
        {
            *best = Some(Found { location, condition: Condition::Intact });
            self.configurations.extend(configuration.map(|it| (id, it)));
        } else if best.is_none() {
            let condition = if is_torn() { Condition::Torn } else { Condition::Damaged };
            *best = Some(Found { location, condition });
        }
    }

    /// The first entry of the log whose loss no power failure explains.
    pub(super) fn first_damaged(&self) -> Option<Wanted> {
        let (id, found) = self.listed().find(|(_, it)| it.condition == Condition::Damaged)?;
        Some(Wanted { id, location: found.location })
    }

    /// `None` if the batches never named the group's configuration or one of its entries.
    pub(super) fn finish(&self, id: GroupId, opening: &Opening) -> Option<Group> {
        let state = opening.states.get(&id);
        let (configuration, stated_in) = self.stated.clone()?;
        if self.entries.iter().any(Option::is_none) {
            return None;
        }
        let mut outline = self.outline.clone();
        let mut base = SnapshotMeta { last: outline.ids.first(), configuration };

        // The state replaces the entries that it contains, if the log does not lead up to it.
        if let Some(state) = state.filter(|state| state.last.index >= base.last.index)
            && (!outline.ids.contains(state.last)
                || self.first_lost(&outline).is_some_and(|lost| lost <= state.last.index))
        {
            base = state.clone();
            outline.rebase(base.last);
            if outline.hard_state.term < base.last.term {
                outline.hard_state = HardState { term: base.last.term, vote: None };
            }
        }

        // The log ends before its first lost entry. Intact entries after it become remains.
        if let Some(lost) = self.first_lost(&outline) {
            if self.is_committed_alone(&base, lost) {
                outline.commit = outline.commit.max(lost);
            }
            let written = if opening.records_written { self.written(lost) } else { LogIndex(0) };
            outline.lose_after(outline.ids.at(lost.previous())?, written);
        }
        let mut group = Group::new(base, stated_in);
        for (id, found) in self.listed().filter(|(id, _)| outline.holds(*id)) {
            group.append(id, found.location, self.configurations.get(&id).cloned());
        }
        group.adopt(outline);
        let earlier = self.remains.iter().filter_map(|(&id, &found)| Some((id, found?)));
        for (id, found) in self.listed().chain(earlier) {
            if found.condition == Condition::Intact && group.outline().owes(id) {
                group.locate(id, found.location);
            }
        }
        Some(group)
    }

    /// The last entry before a torn one. The debt must record it, because the next batch makes a torn
    /// entry look damaged.
    fn written(&self, lost: LogIndex) -> LogIndex {
        let torn =
            self.listed().find(|(id, it)| id.index >= lost && it.condition == Condition::Torn);
        torn.map_or(self.outline.ids.last().index, |(id, _)| id.index.previous())
    }

    /// Whether the group's only member had written this lost entry completely. That committed the entry,
    /// although the log learns of a commit only with its next write.
    fn is_committed_alone(&self, base: &SnapshotMeta, lost: LogIndex) -> bool {
        let earlier =
            self.listed().filter(|(id, _)| (base.last.index.next()..lost).contains(&id.index));
        let latest = earlier.filter_map(|(id, _)| self.configurations.get(&id)).last();
        latest.unwrap_or(&base.configuration).members.len() == 1
            && self.listed().any(|(id, it)| id.index == lost && it.condition == Condition::Damaged)
    }

    fn first_lost(&self, outline: &Outline) -> Option<LogIndex> {
        let mut lost = self.listed().filter(|(_, found)| found.condition != Condition::Intact);
        lost.find(|(id, _)| outline.holds(*id)).map(|(id, _)| id.index)
    }

    fn listed(&self) -> impl Iterator<Item = (EntryId, Found)> {
        let ids = &self.outline.ids;
        let indexes = ids.first().index.next().0..=ids.last().index.0;
        indexes.zip(&self.entries).filter_map(|(index, &it)| ids.at(LogIndex(index)).zip(it))
    }
}
