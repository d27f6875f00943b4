//! The followed tables at one position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::{Catalog, Column, StorageId, Table};
use quorate_sql_store::history::{RowDecoder, storage_of};

use crate::recent::Topic;
use crate::{Event, Selector};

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
        let tables = selector(&catalog).into_iter().filter_map(|oid| catalog.table(oid));
        let tables = tables.map(|table| {
            (table.storage, Followed { table: Arc::clone(table), decoder: RowDecoder::new(table) })
        });
        Self { tables: tables.collect(), catalog }
    }

    pub(crate) fn table_of(&self, key: &[u8]) -> Option<&Followed> {
        self.tables.get(&storage_of(key)?)
    }

    pub(crate) fn topics(&self) -> BTreeSet<Topic> {
        self.tables.keys().copied().map(Topic::Rows).chain([Topic::Catalog]).collect()
    }

    /// What a commit has done to whole tables, if this is the schema after it.
    pub(crate) fn events_since(&self, before: &Self) -> Vec<Event> {
        let former = before.tables.values().map(|followed| &followed.table);
        let dropped = former.filter(|table| self.catalog.table(table.oid).is_none());
        let mut events = Vec::from_iter(dropped.cloned().map(Event::Drop));
        let mut truncated = Vec::new();
        for Followed { table: new, .. } in self.tables.values() {
            let Some(old) = before.catalog.table(new.oid) else { continue };
            if before.name_of(old) != self.name_of(new) || !have_equal_columns(old, new) {
                events.push(Event::Alter { old: Arc::clone(old), new: Arc::clone(new) });
            }
            if old.storage != new.storage {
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

fn have_equal_columns(old: &Table, new: &Table) -> bool {
    let agree = |(old, new): (&Column, &Column)| {
        old.id == new.id && old.name == new.name && old.ty == new.ty && old.typmod == new.typmod
    };
    old.columns.len() == new.columns.len() && old.columns.iter().zip(&new.columns).all(agree)
}
