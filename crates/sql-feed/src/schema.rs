//! The followed tables at one position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::{Catalog, Column, StorageId, Table};
use quorate_sql_store::MESSAGES;
use quorate_sql_store::history::{RowDecoder, storage_of};
use quorate_sql_types::Oid;

use crate::recent::{Part, Topic};
use crate::{Detail, Event, Selector};

pub(crate) struct Schema {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) tables: BTreeMap<StorageId, Followed>,
}

pub(crate) struct Followed {
    pub(crate) table: Arc<Table>,
    pub(crate) decoder: RowDecoder,
}

impl Schema {
    pub(crate) fn new(catalog: Arc<Catalog>, selector: &Selector) -> Self {
        Self::of_tables(&selector(&catalog), catalog)
    }

    pub(crate) fn of_tables(oids: &[Oid], catalog: Arc<Catalog>) -> Self {
        let tables = oids.iter().filter_map(|oid| catalog.table(*oid));
        let tables = tables.map(|table| {
            (table.storage, Followed { table: Arc::clone(table), decoder: RowDecoder::new(table) })
        });
        Self { tables: tables.collect(), catalog }
    }

    pub(crate) fn table_of(&self, key: &[u8]) -> Option<&Followed> {
        self.tables.get(&storage_of(key)?)
    }

    pub(crate) fn topics(&self, detail: Detail) -> BTreeSet<Topic> {
        let messages =
            (detail == Detail::EachChange).then_some(Topic::Storage(MESSAGES, Part::ChangeLog));
        let tables = self.tables.keys().flat_map(|storage| Topic::of_table(*storage, detail));
        tables.chain(messages).chain([Topic::Catalog]).collect()
    }

    /// The rewritten tables whose rows the feed deletes one by one. A truncation would also take a
    /// subscriber's own rows, and would fail if another table references them.
    pub(crate) fn emptied_by_row(&self, before: &Self) -> Vec<Oid> {
        let mut chosen = Vec::new();
        // A chosen table is not truncated, so it can add its parents.
        loop {
            let is_truncated = |table: &Table| {
                !chosen.contains(&table.oid)
                    && before
                        .catalog
                        .table(table.oid)
                        .is_none_or(|old| old.storage != table.storage)
            };
            let needs_deletes = |new: &Table| {
                let Some(old) = before.catalog.table(new.oid) else { return false };
                let mut children = self.catalog.references_to(new.oid);
                old.identity_index().is_some()
                    && (changes_other_columns(old, new)
                        || children.any(|(it, _)| !is_truncated(it)))
            };
            let mut tables = self.tables.values().map(|followed| &followed.table);
            match tables.find(|table| is_truncated(table) && needs_deletes(table)) {
                Some(table) => chosen.push(table.oid),
                None => return chosen,
            }
        }
    }

    pub(crate) fn created_since(&self, before: &Self) -> Vec<Oid> {
        let tables = self.tables.values().map(|followed| followed.table.oid);
        tables.filter(|oid| before.catalog.table(*oid).is_none()).collect()
    }

    /// What a commit has done to whole tables, if this is the schema after it. The caller reports by
    /// itself how the `emptied` tables have lost their rows.
    pub(crate) fn events_since(&self, before: &Self, emptied: &[Oid]) -> Vec<Event> {
        let former = before.tables.values().map(|followed| &followed.table);
        let dropped = former.filter(|table| self.catalog.table(table.oid).is_none());
        let mut events = Vec::from_iter(dropped.cloned().map(Event::Drop));
        let mut truncated = Vec::new();
        for Followed { table: new, .. } in self.tables.values() {
            let Some(old) = before.catalog.table(new.oid) else { continue };
            if before.name_of(old) != self.name_of(new) || !have_equal_columns(old, new) {
                events.push(Event::Alter { old: Arc::clone(old), new: Arc::clone(new) });
            }
            if old.storage != new.storage && !emptied.contains(&new.oid) {
                truncated.push(Event::Truncate(Arc::clone(new)));
            }
        }
        events.extend(truncated);
        events
    }

    fn name_of<'a>(&'a self, table: &'a Table) -> Option<[&'a str; 2]> {
        Some([&self.catalog.schema(table.schema)?.name, &table.name])
    }
}

/// Whether columns change, but the replica identity still finds the rows of a copy.
fn changes_other_columns(old: &Table, new: &Table) -> bool {
    let stays = |old: &Column| new.columns.iter().any(|it| it.id == old.id && it.ty == old.ty);
    let mut columns = old.columns.iter().enumerate();
    !have_equal_columns(old, new)
        && columns.all(|(position, column)| !old.identifies_by(position) || stays(column))
}

fn have_equal_columns(old: &Table, new: &Table) -> bool {
    let agree = |(old, new): (&Column, &Column)| {
        old.id == new.id && old.name == new.name && old.ty == new.ty && old.typmod == new.typmod
    };
    old.columns.len() == new.columns.len() && old.columns.iter().zip(&new.columns).all(agree)
}
