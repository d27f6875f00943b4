//! Picks the changes of rows that matter to constraints.

use std::borrow::Cow;

use quorate_range_placement::Timestamp;
use quorate_sql_schema::{
    Catalog, ColumnId, ColumnMap, Deferral, IndexKind, KeyAction, Row, RowChange, Table,
};
use quorate_sql_types::{Oid, Result, Value};

use super::{Cause, Event, EventKind, Timing};
use crate::format::row::Handle;
use crate::rows::Removal;
use crate::transaction::Modes;

/// Collects the events of one write. It allocates nothing for a table without such constraints.
#[derive(Default)]
pub(crate) struct Recorder {
    watches: Vec<Watch>,
    /// The place of the next row in the write.
    place: usize,
}

/// An event for one row of a write.
pub(crate) struct RowTrigger {
    /// The row's place in the write.
    pub(crate) row: usize,
    /// The events of a row happen in the order of these names.
    pub(crate) name: Cow<'static, str>,
    pub(crate) event: Event,
}

/// One constraint.
struct Watch {
    positions: Vec<usize>,
    /// A key with this many NULLs needs nothing.
    exempt_nulls: usize,
    cause: Cause,
    /// The rows of its event.
    rows: Vec<Row>,
    /// The place of each in the write.
    places: Vec<usize>,
}

impl Recorder {
    pub(crate) fn of_inserts(modes: &Modes, table: &Table) -> Self {
        let cause = |kind, constraint, deferral| Cause {
            kind,
            constraint,
            owner: table.oid,
            changed: table.oid,
            initially: timing(deferral),
        };
        let enabled = table
            .foreign_keys
            .iter()
            .filter(|key| !key.is_unenforced && modes.is_enabled(key.on_child));
        let references = enabled.map(|key| {
            let exempt_nulls = if key.is_match_full { key.columns.len() } else { 1 };
            Watch::new(
                cause(EventKind::Referenced, key.oid, key.deferral),
                positions(table, &key.columns),
                exempt_nulls,
            )
        });
        let keys = table.indexes.iter().filter_map(|index| {
            let constraint = index.constraint?;
            if index.is_exclusion() {
                // Its rows come only from `exclude`.
                let cause = cause(EventKind::Taken, constraint, index.deferral);
                return Some(Watch::new(cause, Vec::new(), 0));
            }
            if !index.deferral.is_deferrable() {
                return None;
            }
            let exempt_nulls =
                if index.kind == IndexKind::UniqueWithNulls { usize::MAX } else { 1 };
            Some(Watch::new(
                cause(EventKind::Taken, constraint, index.deferral),
                index.positions().collect(),
                exempt_nulls,
            ))
        });
        Self { watches: references.chain(keys).collect(), place: 0 }
    }

    pub(crate) fn of_updates(
        catalog: &Catalog,
        modes: &Modes,
        table: &Table,
        changes: &[RowChange],
    ) -> Self {
        let mut recorder = Self::of_inserts(modes, table);
        // A table can have hundreds of children, and its keys seldom change.
        let mut keys =
            table.indexes.iter().filter(|index| index.is_key()).flat_map(|index| index.positions());
        if keys.any(|position| {
            changes.iter().any(|change| !change.old[position].is_identical(&change.new[position]))
        }) {
            recorder.watches.extend(
                Self::of_parents(catalog, modes, table, EventKind::Updated, Removal::Deletion)
                    .watches,
            );
        }
        recorder
    }

    pub(crate) fn of_deletes(
        catalog: &Catalog,
        modes: &Modes,
        table: &Table,
        removal: Removal,
    ) -> Self {
        Self::of_parents(catalog, modes, table, EventKind::Deleted, removal)
    }

    /// For the keys that reference a partitioned table, a move between its leaves is an update.
    pub(crate) fn of_move(
        catalog: &Catalog,
        modes: &Modes,
        root: &Table,
        old: &Row,
        new: Option<&Row>,
    ) -> Self {
        let kind = new.map_or(EventKind::Deleted, |_| EventKind::Updated);
        let mut recorder = Self::of_parents(catalog, modes, root, kind, Removal::Deletion);
        for watch in &mut recorder.watches {
            watch.add(0, old, new.map(|new| watch.key(new)).unwrap_or_default());
        }
        recorder
    }

    /// Watches the keys that reference the table, and unless its rows only move, its ancestors.
    fn of_parents(
        catalog: &Catalog,
        modes: &Modes,
        table: &Table,
        kind: EventKind,
        removal: Removal,
    ) -> Self {
        // Once a partition is leaving, its parent can have the same keys in a default partition.
        let parents = std::iter::successors(Some(table), |below| {
            let is_member = removal == Removal::Deletion && !below.is_detaching();
            Some(&**catalog.table(below.parent().filter(|_| is_member)?)?)
        });
        let references = parents.flat_map(|parent| {
            catalog.references_to(parent.oid).map(move |(child, key)| (parent, child, key))
        });
        // The key of a partitioned child acts for the copies that its partitions have.
        let enabled = references.filter(|(_, child, key)| {
            !key.is_unenforced
                && modes.is_enabled(key.on_parent)
                && child.inheritance_of(key.oid).is_none()
        });
        let watches = enabled.map(|(parent, child, key)| {
            let action = if kind == EventKind::Deleted { key.on_delete } else { key.on_update };
            let initially = timing(key.deferral).filter(|_| action == KeyAction::NoAction);
            let cause = Cause {
                kind,
                constraint: key.oid,
                owner: child.oid,
                changed: table.oid,
                initially,
            };
            let mut positions = positions(parent, &key.parent_columns);
            if parent.oid != table.oid {
                positions = ColumnMap::new(table, parent).leaf_positions(&positions).into_owned();
            }
            Watch::new(cause, positions, 1)
        });
        Self { watches: watches.collect(), place: 0 }
    }

    /// Takes the next row's events for exclusion constraints, each with the constraint's OID.
    pub(crate) fn exclude(&mut self, events: &mut Vec<(Oid, Row)>) {
        for (constraint, row) in events.drain(..) {
            let mut watches = self.watches.iter_mut();
            if let Some(watch) = watches.find(|watch| watch.cause.constraint == constraint) {
                watch.rows.push(row);
                watch.places.push(self.place);
            }
        }
    }

    pub(crate) fn insert(&mut self, row: &[Value], address: &[u8]) {
        self.watches.iter_mut().for_each(|watch| watch.add_new(self.place, row, address));
        self.place += 1;
    }

    pub(crate) fn delete(&mut self, row: &[Value]) {
        self.watches.iter_mut().for_each(|watch| watch.add(self.place, row, Row::new()));
        self.place += 1;
    }

    pub(crate) fn update(
        &mut self,
        table: &Table,
        RowChange { old, new }: &RowChange,
        address: &[u8],
        last_own_version: Timestamp,
    ) -> Result<()> {
        if self.watches.is_empty() {
            return Ok(());
        }
        // An earlier event of this transaction may look for the row at its old address.
        let handle = Handle::of_row(table, old)?;
        let has_escaped = handle.read_at <= last_own_version && handle.key != address;
        for watch in &mut self.watches {
            let mut positions = watch.positions.iter();
            if watch.cause.kind == EventKind::Updated {
                if positions.any(|position| !old[*position].is_identical(&new[*position])) {
                    watch.add(self.place, old, watch.key(new));
                }
            } else if has_escaped || positions.any(|position| old[*position] != new[*position]) {
                watch.add_new(self.place, new, address);
            }
        }
        self.place += 1;
        Ok(())
    }

    /// Merges its events with those of the triggers, which ascend by their rows.
    pub(super) fn into_events(mut self, triggers: Vec<RowTrigger>) -> Vec<Event> {
        let mut parts = Vec::new();
        self.watches.sort_by_key(|watch| watch.cause);
        self.watches.into_iter().for_each(|watch| watch.split(&triggers, &mut parts));
        parts.extend(triggers);
        parts.sort_by(|left, right| (left.row, &left.name).cmp(&(right.row, &right.name)));
        parts.into_iter().map(|part| part.event).collect()
    }
}

impl Watch {
    fn new(cause: Cause, positions: Vec<usize>, exempt_nulls: usize) -> Self {
        Self { positions, exempt_nulls, cause, rows: Vec::new(), places: Vec::new() }
    }

    /// Gives each row with a trigger its own event. The rows between them still share one.
    fn split(self, triggers: &[RowTrigger], parts: &mut Vec<RowTrigger>) {
        // PostgreSQL enforces constraints with triggers whose names begin like this.
        let name = match self.cause.kind {
            EventKind::Referenced => "RI_ConstraintTrigger_c",
            // PostgreSQL checks such an exclusion constraint before any trigger.
            EventKind::Taken if self.cause.initially.is_none() => "",
            EventKind::Taken => "Unique_ConstraintTrigger",
            _ => "RI_ConstraintTrigger_a",
        };
        for (place, values) in self.places.into_iter().zip(self.rows) {
            let so_far = &triggers[..triggers.partition_point(|trigger| trigger.row <= place)];
            let row = so_far.last().map_or(0, |trigger| place.min(trigger.row + 1));
            match parts.last_mut() {
                Some(last) if last.row == row && last.event.cause == self.cause => {
                    last.event.rows.push(values);
                }
                _ => {
                    let event = Event { cause: self.cause, rows: vec![values], trigger: None };
                    parts.push(RowTrigger { row, name: name.into(), event });
                }
            }
        }
    }

    fn key(&self, row: &[Value]) -> Row {
        self.positions.iter().map(|position| row[*position].clone()).collect()
    }

    fn add_new(&mut self, place: usize, row: &[Value], address: &[u8]) {
        let is_child = self.cause.kind == EventKind::Referenced;
        self.add(place, row, Row::from_iter(is_child.then(|| address.to_vec().into())));
    }

    fn add(&mut self, place: usize, row: &[Value], rest: Row) {
        let mut values = self.key(row);
        if values.iter().filter(|value| value.is_null()).count() < self.exempt_nulls {
            values.extend(rest);
            self.rows.push(values);
            self.places.push(place);
        }
    }
}

fn positions(table: &Table, columns: &[ColumnId]) -> Vec<usize> {
    columns.iter().map(|id| table.position_of(*id)).collect()
}

pub(super) fn timing(deferral: Deferral) -> Option<Timing> {
    match deferral {
        Deferral::NotDeferrable => None,
        Deferral::InitiallyImmediate => Some(Timing::Immediate),
        Deferral::InitiallyDeferred => Some(Timing::Deferred),
    }
}
