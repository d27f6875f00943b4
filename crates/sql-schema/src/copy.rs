//! Prepares descriptors for another place. Restores and CREATE DATABASE … TEMPLATE share this.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_types::Oid;

use crate::{Catalog, Header, Index, Object, ObjectId, Schema, Statistics, StorageId, ValidFrom};

impl Catalog {
    /// Reduces objects of this catalog to a copy of one database, or else of the cluster. They still
    /// have their former numbers.
    pub fn prepare_copy(&self, objects: &mut Vec<Object>, database: Option<Oid>) {
        let omitted = unneeded_temporary_schemas(self);
        objects.retain(|object| belongs(self, object, database, &omitted));
        objects.iter_mut().for_each(adapt);
        let storages = BTreeSet::from_iter(objects.iter().flat_map(Object::storages));
        // A copy has no samples. The cluster takes new ones.
        let counts = storages.iter().filter_map(|storage| self.statistics(*storage));
        objects
            .extend(counts.map(|count| Object::Statistics(Statistics { sampling: None, ..count })));
    }
}

impl Object {
    /// All OIDs that it has or names.
    pub fn oids(&self) -> BTreeSet<Oid> {
        let oids = RefCell::new(BTreeSet::new());
        self.clone().renumber(&|oid| {
            oids.borrow_mut().insert(oid);
            oid
        });
        oids.into_inner()
    }

    /// Gives it new storages. The map must have all its present ones.
    pub fn relocate(&mut self, storages: &BTreeMap<StorageId, StorageId>) {
        let relocate = |storage: &mut StorageId| *storage = storages[storage];
        match self {
            Self::Table(table) => {
                let table = Arc::make_mut(table);
                relocate(&mut table.storage);
                table.indexes.iter_mut().for_each(|index| relocate(&mut index.storage));
            }
            Self::Sequence(sequence) => relocate(&mut Arc::make_mut(sequence).storage),
            Self::Statistics(statistics) => relocate(&mut statistics.storage),
            _ => {}
        }
    }
}

/// A lasting object can need a temporary one, as a trigger can call a function in `pg_temp`. That
/// schema returns too. The cluster then drops it with its dependents, as at the end of its session.
fn unneeded_temporary_schemas(source: &Catalog) -> BTreeSet<Oid> {
    let temporary = source.temporary_schemas();
    let is_needed = |schema: Oid| {
        let mut users = source.user_oids(schema).flat_map(|member| source.user_oids(member));
        users.any(|user| source.header(user).is_some_and(|header| header.parent != Some(schema)))
    };
    temporary.map(|schema| schema.oid).filter(|schema| !is_needed(*schema)).collect()
}

/// Whether an object is a copied part of this database, or else of the cluster.
fn belongs(
    source: &Catalog,
    object: &Object,
    database: Option<Oid>,
    omitted: &BTreeSet<Oid>,
) -> bool {
    let is_chosen = |oid| database.is_none_or(|chosen| chosen == oid);
    match object {
        Object::Properties(it) => match source.object(ObjectId::Oid(it.object)) {
            Some(subject) => belongs(source, &subject, database, omitted),
            None => database.is_none(),
        },
        Object::Role(_) | Object::Settings(_) => database.is_none(),
        // They follow their storages.
        Object::Statistics(_) => false,
        _ => object.header().is_some_and(|Header { oid, parent, .. }| {
            !parent.into_iter().chain([oid]).any(|schema| omitted.contains(&schema))
                && source.database_with(oid).is_some_and(is_chosen)
        }),
    }
}

fn adapt(object: &mut Object) {
    match object {
        // No node has the number 0, so the schema counts as abandoned.
        Object::Schema(schema) if schema.is_temporary() => {
            Arc::make_mut(schema).name = format!("{}0_{}", Schema::TEMPORARY_PREFIX, schema.oid);
        }
        Object::Table(table) => {
            let table = Arc::make_mut(table);
            // The source's timestamps mean nothing here, and older snapshots would see a part of the load.
            table.valid_from = ValidFrom::Commit;
            table.indexes.retain(Index::is_ready);
            table.indexes.iter_mut().for_each(|index| index.valid_from = ValidFrom::Always);
        }
        _ => {}
    }
}
