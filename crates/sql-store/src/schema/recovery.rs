//! Makes the catalog safe to use after a forced recovery.
//!
//! Any range may then be turned back or empty, while the others keep what came later: bans, rows with
//! their IDs, and data of tables that the catalog has forgotten. So every counter leaps beyond the
//! numbers that it may have handed out. The first node that joins afterwards does that, under the
//! lock of the head.
//!
//! Column IDs cannot leap, because a row has a value for each. Nor can the keys of enum labels, which
//! give their order. Tables and enums get a mark instead, which ADD COLUMN and ADD VALUE heed.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_range_placement::FormatLevel;
use quorate_range_txn::{Direction, Epoch, Pass, ScanOptions, Snapshot, Transaction};
use quorate_sql_schema::{Catalog, ColumnId, Object, ObjectId, Schema, StorageId, Table, oids};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result};

use super::cache::decode_object;
use super::{Changes, Head};
use crate::SqlTransaction;
use crate::errors::Attempt;
use crate::format::{keys, record, row};
use crate::sequences::raise_oid_counter;
use crate::store::Shared;

/// More than the joins between two recoveries. Each row stores an epoch, so it should stay short.
const EPOCH_LEAP: u64 = 1 << 24;
/// More than the changes of the catalog between two recoveries.
const VERSION_LEAP: u64 = 1 << 40;
/// Added to the highest OID that a key reveals. Constraints and the labels of enums have no keys.
const OID_LEAP: u32 = 1 << 20;

impl Shared {
    pub(super) async fn repair_catalog(
        &self,
        transaction: &mut Transaction,
        head: &mut Head,
    ) -> Attempt {
        let reader = self.node.transactions();
        let mut objects = Vec::<Object>::new();
        for row in reader.scan(keys::all_objects(), ScanOptions::default()).await? {
            objects.push(decode_object(&row.value, row.version)?);
        }

        // A dropped table may have returned. Its erasure would then take new rows too.
        let mut storages = BTreeSet::from_iter(objects.iter().flat_map(Object::storages));
        for row in reader.scan(keys::all_dropped(), ScanOptions::default()).await? {
            if !storages.insert(record::decode(&row.value)?) {
                transaction.delete_blind(row.key).await?;
            }
        }

        let last = ScanOptions {
            direction: Direction::Backward,
            limit: Some(1),
            ..ScanOptions::default()
        };
        let last = reader.scan(keys::all_data(), last).await?;
        storages.extend(last.iter().filter_map(|row| Some(keys::split(&row.key)?.0)));
        let level = self.node.format_level();
        let mut changes = missing_first_objects(&objects);
        objects.extend(changes.values().flatten().cloned());
        changes.extend(replacements_for_lost_schemas(&objects));
        if level > FormatLevel::ONE {
            changes.extend(objects.iter().filter_map(with_mark));
        }

        let named = objects.iter().filter_map(|object| match object.id() {
            ObjectId::Oid(oid)
            | ObjectId::Properties(oid)
            | ObjectId::Statistics(StorageId(oid)) => Some(oid),
            ObjectId::Settings => None,
        });
        let highest = named.chain(storages.last().map(|it| it.0)).max().unwrap_or(0);
        raise_oid_counter(transaction, highest.saturating_add(OID_LEAP)).await?;

        // The head may have forgotten members and bans, so all earlier epochs depart.
        head.recovered = self.recovered;
        head.last_epoch = head.last_epoch.max(Epoch(u64::from(self.recovered) * EPOCH_LEAP));
        head.members.clear();
        let (roster, epoch) = (self.node.roster(), head.last_epoch);
        head.departed = roster.nodes.iter().map(|it| Pass { node: it.number, epoch }).collect();
        head.version = head.version.max(u64::from(self.recovered) * VERSION_LEAP);
        head.recent.clear();
        head.add_version(transaction, &changes, level).await.map(drop)
    }
}

impl SqlTransaction {
    /// Whether any table or enum may have stray values, because level 1 cannot store their marks.
    pub fn lacks_recovery_marks(&self) -> bool {
        self.shared.recovered > 0 && self.format_level() == FormatLevel::ONE
    }

    /// Reads all rows, and returns the highest column ID among them.
    pub async fn last_stored_column(&mut self, table: &Table) -> Result<ColumnId> {
        self.scan_column_ids(table).await.map_err(|fault| self.explain(fault))
    }

    async fn scan_column_ids(&mut self, table: &Table) -> Attempt<ColumnId> {
        let spans = vec![keys::all_rows(table)];
        let mut cursor = self.inner.open(spans, ScanOptions::default(), Snapshot::Newest)?;
        let mut highest = 0;
        while let Some(page) = self.inner.next_page(&mut cursor).await? {
            for stored in &page {
                highest = highest.max(row::last_column(&stored.value)?);
            }
            yield_now().await;
        }
        Ok(highest)
    }
}

/// `None` if it needs no mark, or has one.
fn with_mark(object: &Object) -> Option<(ObjectId, Option<Object>)> {
    let mut marked = object.clone();
    let mark = match &mut marked {
        Object::Table(table) if !table.is_partitioned() && table.materialized.is_none() => {
            &mut Arc::make_mut(table).may_have_stray_values
        }
        Object::Enum(ty) => &mut Arc::make_mut(ty).may_have_stray_values,
        _ => return None,
    };
    (!std::mem::replace(mark, true)).then_some((object.id(), Some(marked)))
}

/// Without its schema, a table is in no database, so that no query or check would find it.
fn replacements_for_lost_schemas(objects: &[Object]) -> Changes {
    let (mut lost, mut databases) = (BTreeSet::<Oid>::new(), BTreeSet::new());
    lost.extend(objects.iter().filter_map(|object| match object {
        Object::Table(table) => Some(table.schema),
        Object::View(view) => Some(view.schema),
        Object::Sequence(sequence) => Some(sequence.schema),
        Object::Enum(ty) => Some(ty.schema),
        Object::Domain(ty) => Some(ty.schema),
        Object::Composite(ty) => Some(ty.schema),
        Object::Routine(routine) => Some(routine.schema),
        _ => None,
    }));
    lost.retain(|oid| *oid == oids::FIRST_PUBLIC || *oid >= oids::FIRST_FREE);
    for object in objects {
        match object {
            Object::Schema(schema) => drop(lost.remove(&schema.oid)),
            Object::Database(database) => drop(databases.insert(database.oid)),
            _ => {}
        }
    }
    let mut changes = Changes::new();
    for oid in lost {
        // Most schemas are created right after their database.
        let database = databases.range(..oid).next_back().or(databases.first()).copied();
        let schema = Schema { oid, database, name: format!("lost_{oid}"), owner: oids::FIRST_ROLE };
        changes.insert(ObjectId::Oid(oid), Some(Object::Schema(Arc::new(schema))));
        // The database is a guess, so the former rights must not apply.
        changes.insert(ObjectId::Properties(oid), None);
    }
    changes
}

/// An operator needs the first superuser, and some database.
fn missing_first_objects(objects: &[Object]) -> Changes {
    let has_database = objects.iter().any(|it| matches!(it, Object::Database(_)));
    let is_needed = |id| id == ObjectId::Oid(oids::FIRST_ROLE) || !has_database;
    let first = Catalog::first_objects().into_iter().map(|object| (object.id(), Some(object)));
    first.filter(|(id, _)| is_needed(*id) && objects.iter().all(|it| it.id() != *id)).collect()
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::Database;

    use super::*;

    #[test]
    fn a_table_without_a_schema_gets_one_without_rights() {
        let table = |oid, schema| Object::Table(Table { oid, schema, ..Table::default() }.into());
        let database = Object::Database(Database { oid: 20_000, ..Database::default() }.into());
        let mut objects = Vec::from(Catalog::first_objects());
        objects.extend([database, table(20_002, 20_001), table(20_003, oids::FIRST_PUBLIC)]);

        let changes = replacements_for_lost_schemas(&objects);
        assert_eq!(changes.len(), 2);
        assert!(changes[&ObjectId::Properties(20_001)].is_none());
        let Some(Object::Schema(schema)) = &changes[&ObjectId::Oid(20_001)] else { panic!() };
        assert_eq!((&schema.name[..], schema.database), ("lost_20001", Some(20_000)));
    }
}
