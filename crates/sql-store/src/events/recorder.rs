//! Picks the changes of rows that matter to constraints.

use quorate_range_placement::Timestamp;
use quorate_sql_schema::{
    Catalog, ColumnId, Deferral, IndexKind, KeyAction, Row, RowChange, Table,
};
use quorate_sql_types::{Result, Value};

use super::{Cause, Event, EventKind, Timing};
use crate::format::row::Handle;

/// Collects the events of one write. It allocates nothing for a table without such constraints.
#[derive(Default)]
pub(crate) struct Recorder(Vec<Watch>);

/// One constraint.
struct Watch {
    positions: Vec<usize>,
    /// A key with this many NULLs needs nothing.
    exempt_nulls: usize,
    event: Event,
}

impl Recorder {
    pub(crate) fn of_inserts(table: &Table) -> Self {
        let cause = |kind, constraint, deferral| Cause {
            kind,
            constraint,
            owner: table.oid,
            changed: table.oid,
            initially: timing(deferral),
        };
        let references = table.foreign_keys.iter().map(|key| {
            let exempt_nulls = if key.is_match_full { key.columns.len() } else { 1 };
            Watch::new(
                cause(EventKind::Referenced, key.oid, key.deferral),
                positions(table, &key.columns),
                exempt_nulls,
            )
        });
        let keys = table.indexes.iter().filter_map(|index| {
            let constraint = index.constraint.filter(|_| index.deferral.is_deferrable())?;
            let exempt_nulls =
                if index.kind == IndexKind::UniqueWithNulls { usize::MAX } else { 1 };
            Some(Watch::new(
                cause(EventKind::Taken, constraint, index.deferral),
                index.positions().collect(),
                exempt_nulls,
            ))
        });
        Self(references.chain(keys).collect())
    }

    pub(crate) fn of_updates(catalog: &Catalog, table: &Table, changes: &[RowChange]) -> Self {
        let mut recorder = Self::of_inserts(table);
        // A table can have hundreds of children, and its keys seldom change.
        let mut keys = table.indexes.iter().filter(|it| it.is_key()).flat_map(|it| it.positions());
        if keys.any(|position| {
            changes.iter().any(|it| !it.old[position].is_identical(&it.new[position]))
        }) {
            recorder.0.extend(Self::of_parents(catalog, table, EventKind::Updated).0);
        }
        recorder
    }

    pub(crate) fn of_deletes(catalog: &Catalog, table: &Table) -> Self {
        Self::of_parents(catalog, table, EventKind::Deleted)
    }

    fn of_parents(catalog: &Catalog, table: &Table, kind: EventKind) -> Self {
        let watches = catalog.references_to(table.oid).map(|(child, key)| {
            let action = if kind == EventKind::Deleted { key.on_delete } else { key.on_update };
            let initially = timing(key.deferral).filter(|_| action == KeyAction::NoAction);
            let cause = Cause {
                kind,
                constraint: key.oid,
                owner: child.oid,
                changed: table.oid,
                initially,
            };
            Watch::new(cause, positions(table, &key.parent_columns), 1)
        });
        Self(watches.collect())
    }

    pub(crate) fn insert(&mut self, row: &[Value], address: &[u8]) {
        self.0.iter_mut().for_each(|watch| watch.add_new(row, address));
    }

    pub(crate) fn delete(&mut self, row: &[Value]) {
        self.0.iter_mut().for_each(|watch| watch.add(row, Row::new()));
    }

    pub(crate) fn update(
        &mut self,
        table: &Table,
        RowChange { old, new }: &RowChange,
        address: &[u8],
    ) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        // An earlier event of this transaction may look for the row at its old address.
        let handle = Handle::of_row(table, old)?;
        let has_escaped = handle.read_at == Timestamp::ZERO && handle.key != address;
        for watch in &mut self.0 {
            let mut positions = watch.positions.iter();
            if watch.event.cause.kind == EventKind::Updated {
                if positions.any(|it| !old[*it].is_identical(&new[*it])) {
                    watch.add(old, watch.key(new));
                }
            } else if has_escaped || positions.any(|it| old[*it] != new[*it]) {
                watch.add_new(new, address);
            }
        }
        Ok(())
    }

    pub(super) fn into_events(mut self) -> impl Iterator<Item = Event> {
        self.0.sort_by_key(|watch| watch.event.cause);
        self.0.into_iter().map(|watch| watch.event).filter(|event| !event.rows.is_empty())
    }
}

impl Watch {
    fn new(cause: Cause, positions: Vec<usize>, exempt_nulls: usize) -> Self {
        Self { positions, exempt_nulls, event: Event { cause, rows: Vec::new() } }
    }

    fn key(&self, row: &[Value]) -> Row {
        self.positions.iter().map(|position| row[*position].clone()).collect()
    }

    fn add_new(&mut self, row: &[Value], address: &[u8]) {
        let is_child = self.event.cause.kind == EventKind::Referenced;
        self.add(row, Row::from_iter(is_child.then(|| address.to_vec().into())));
    }

    fn add(&mut self, row: &[Value], rest: Row) {
        let mut values = self.key(row);
        if values.iter().filter(|value| value.is_null()).count() < self.exempt_nulls {
            values.extend(rest);
            self.event.rows.push(values);
        }
    }
}

fn positions(table: &Table, columns: &[ColumnId]) -> Vec<usize> {
    columns.iter().map(|id| table.position_of(*id)).collect()
}

fn timing(deferral: Deferral) -> Option<Timing> {
    match deferral {
        Deferral::NotDeferrable => None,
        Deferral::InitiallyImmediate => Some(Timing::Immediate),
        Deferral::InitiallyDeferred => Some(Timing::Deferred),
    }
}
