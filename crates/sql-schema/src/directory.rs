//! The catalog's indexes, which lead from a name, a part or a storage to its object.
//!
//! Each change updates only its own entries. An entry includes its object's OID, so the changes of one
//! commit can come in any order.

use std::hash::{DefaultHasher, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

use immutable_chunkmap::map::{Map, MapS};
use immutable_chunkmap::set::SetS;
use quorate_sql_types::Oid;

use crate::{Catalog, Header, Index, Object, Relation, Schema, StorageId, StoredSql, Table};

/// A map allocates room for this many entries at once, and most schemas are small.
const SCHEMA_CHUNK: usize = 32;
/// The parent of a built-in schema, and of a derived key, whose schema is that of another table.
const NO_PARENT: Oid = 0;

#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    /// The relations of each schema.
    relations: MapS<Oid, Map<Arc<str>, Oid, SCHEMA_CHUNK>>,
    names: SetS<Name>,
    /// Pairs of a constraint, trigger, policy or TOAST table, and the object that stores it.
    holders: SetS<(Oid, Oid)>,
    /// Pairs of a storage, and a relation that uses it.
    storages: SetS<(StorageId, Oid)>,
    features: SetS<(TableFeature, Oid)>,
}

/// An object that has a name, or a part with that name. Tenants repeat their names, so the parent is
/// part of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    /// Needs no allocation. Two names can share it, so a look-up must compare the name too.
    hash: u64,
    parent: Oid,
    object: Oid,
}

/// What few tables have, and the node looks for after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableFeature {
    /// Storage parameters.
    Options,
    /// An index that is being built or dropped.
    UnfinishedIndex,
    /// An index that uses a user's routine or cast.
    IndexWithUserCode,
}

impl TableFeature {
    const ALL: [Self; 3] = [Self::Options, Self::UnfinishedIndex, Self::IndexWithUserCode];

    /// Whether the table has it.
    pub fn is_of(self, table: &Table) -> bool {
        let has_user_code = |sql: &StoredSql| !sql.routines.is_empty() || !sql.casts.is_empty();
        match self {
            Self::Options => !table.options.is_empty(),
            Self::UnfinishedIndex => !table.indexes.iter().all(Index::is_ready),
            Self::IndexWithUserCode => {
                table.indexes.iter().flat_map(Index::stored_sql).any(has_user_code)
            }
        }
    }
}

/// Whether an object comes or goes. Both take the same code, so that no entry is left behind.
#[derive(Clone, Copy)]
pub(crate) enum Edit {
    Add,
    Remove,
}

impl Edit {
    fn apply<T: Ord + Clone>(self, set: &mut SetS<T>, entry: T) {
        match self {
            Self::Add => set.insert_cow(entry),
            Self::Remove => set.remove_cow(&entry),
        };
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(name.as_bytes());
    hasher.finish()
}

impl Directory {
    pub(crate) fn edit_relation(&mut self, edit: Edit, relation: &Relation) {
        let (schema, oid) = (relation.schema(), relation.oid());
        self.edit_schema_contents(edit, relation);
        self.edit_name(edit, relation.name(), schema, oid);
        if let Some(storage) = relation.storage() {
            edit.apply(&mut self.storages, (storage, oid));
        }
        for trigger in relation.triggers() {
            edit.apply(&mut self.holders, (trigger.oid, oid));
        }
        let Relation::Table(table) = relation else { return };
        for policy in &table.policies {
            edit.apply(&mut self.holders, (policy.oid, oid));
        }
        if let Some(toast) = table.toast_oid() {
            edit.apply(&mut self.holders, (toast, oid));
            self.edit_name(edit, &table.toast_name(), schema, oid);
        }
        for constraint in table.constraints() {
            edit.apply(&mut self.holders, (constraint.oid, oid));
            self.edit_name(edit, constraint.name, schema, oid);
        }
        for alias in table.partition.iter().flat_map(|partition| &partition.key_aliases) {
            edit.apply(&mut self.holders, (alias.oid, oid));
            self.edit_name(edit, &alias.name, NO_PARENT, alias.oid);
        }
        for feature in TableFeature::ALL.into_iter().filter(|feature| feature.is_of(table)) {
            edit.apply(&mut self.features, (feature, oid));
        }
    }

    /// Indexes a schema, or an object such as an enum. Relations and routines have their own indexes.
    pub(crate) fn edit_object(&mut self, edit: Edit, object: &Object) {
        let Some(Header { oid, parent, name, .. }) = object.header() else { return };
        self.edit_name(edit, name, parent.unwrap_or(NO_PARENT), oid);
        if let Object::Domain(domain) = object {
            for (constraint, _) in domain.constraints() {
                edit.apply(&mut self.holders, (constraint, oid));
            }
        }
    }

    fn edit_schema_contents(&mut self, edit: Edit, relation: &Relation) {
        let (schema, name) = (relation.schema(), Arc::from(relation.name()));
        let names = self.relations.get_or_default_cow(schema);
        match edit {
            Edit::Add => drop(names.insert_cow(name, relation.oid())),
            // Its successor may already have taken the name.
            Edit::Remove if names.get(&name) != Some(&relation.oid()) => {}
            Edit::Remove => drop(names.remove_cow(&name)),
        }
        if names.len() == 0 {
            self.relations.remove_cow(&schema);
        }
    }

    fn edit_name(&mut self, edit: Edit, name: &str, parent: Oid, object: Oid) {
        edit.apply(&mut self.names, Name { hash: hash(name), parent, object });
    }

    fn named(
        &self,
        name: &str,
        parents: RangeInclusive<Oid>,
    ) -> impl Iterator<Item = Oid> + use<'_> {
        let first = Name { hash: hash(name), parent: *parents.start(), object: 0 };
        let last = Name { parent: *parents.end(), object: Oid::MAX, ..first };
        self.names.range(first..=last).map(|name| name.object)
    }

    pub(crate) fn holders(&self, part: Oid) -> impl Iterator<Item = Oid> {
        self.holders.range((part, 0)..=(part, Oid::MAX)).map(|(_, holder)| *holder)
    }
}

/// One schema, or all.
fn schema_range(schema: Option<Oid>) -> RangeInclusive<Oid> {
    schema.map_or(NO_PARENT + 1..=Oid::MAX, |schema| schema..=schema)
}

impl Catalog {
    /// No name leads to the schema of large objects.
    pub fn schema_named(&self, database: Oid, name: &str) -> Option<&Arc<Schema>> {
        self.any_schema_named(database, name).filter(|schema| !schema.is_hidden())
    }

    pub(crate) fn any_schema_named(&self, database: Oid, name: &str) -> Option<&Arc<Schema>> {
        let within = |parent| {
            let mut schemas = self.directory.named(name, parent..=parent);
            schemas.find_map(|oid| self.schema(oid).filter(|schema| schema.name == name))
        };
        within(NO_PARENT).or_else(|| within(database))
    }

    /// The relations of a schema, ascending by name.
    pub fn relations_in(&self, schema: Oid) -> impl Iterator<Item = &Relation> {
        let names = self.directory.relations.get(&schema).into_iter().flatten();
        names.filter_map(|(_, oid)| self.relation(*oid))
    }

    pub fn relation_named(&self, schema: Oid, name: &str) -> Option<&Relation> {
        self.relation(*self.directory.relations.get(&schema)?.get(name)?)
    }

    /// The relations that can have this name, or a constraint or TOAST table of this name. Without a
    /// schema, those of all databases.
    pub fn relations_with_name(
        &self,
        schema: Option<Oid>,
        name: &str,
    ) -> impl Iterator<Item = &Relation> + use<'_> {
        let own = self.directory.named(name, schema_range(schema));
        let derived_keys = self.directory.named(name, NO_PARENT..=NO_PARENT);
        own.inspect(|_| self.count_visits(1))
            .filter_map(|oid| self.relation(oid))
            .chain(derived_keys.filter_map(|key| self.constraint_holder(key)))
            .filter(move |relation| schema.is_none_or(|schema| schema == relation.schema()))
    }

    /// The [members](Self::members) with this name. Without a schema, those of all databases.
    pub fn members_named(
        &self,
        schema: Option<Oid>,
        name: &str,
    ) -> impl Iterator<Item = Header<'_>> {
        let named = self.directory.named(name, schema_range(schema));
        named.filter_map(|oid| self.member(oid)?.header()).filter(move |own| own.name == name)
    }

    /// The tables of a schema that have a constraint with this name.
    pub fn tables_with_constraint(
        &self,
        schema: Oid,
        name: &str,
    ) -> impl Iterator<Item = &Arc<Table>> {
        let tables = self.directory.named(name, schema..=schema).filter_map(|oid| self.table(oid));
        tables.filter(move |table| table.has_constraint(name))
    }

    /// The relation that has the constraint, trigger or policy with this OID.
    pub fn constraint_holder(&self, constraint: Oid) -> Option<&Relation> {
        self.directory.holders(constraint).find_map(|holder| {
            let partition = self.table(holder).and_then(|table| table.partition.as_ref());
            let mut aliases = partition.into_iter().flat_map(|partition| &partition.key_aliases);
            let Some(alias) = aliases.find(|alias| alias.oid == constraint) else {
                return self.relation(holder);
            };
            // The referenced partition stores a derived key, but the referencing table lists it.
            let child = self.directory.holders(alias.key).find_map(|oid| self.table(oid))?;
            let key = self.derived_keys(child).find(|key| key.alias.oid == constraint)?;
            key.restated(self).and(self.relation(child.oid))
        })
    }

    /// The relations that use these storages, ascending by storage. A table shares its own with its
    /// primary key.
    pub fn relations_stored_in(
        &self,
        storages: RangeInclusive<StorageId>,
    ) -> impl Iterator<Item = &Relation> {
        let pairs = (*storages.start(), 0)..=(*storages.end(), Oid::MAX);
        self.directory.storages.range(pairs).filter_map(|(_, oid)| self.relation(*oid))
    }

    /// The table whose rows or index use a storage.
    pub fn table_stored_in(&self, storage: StorageId) -> Option<&Arc<Table>> {
        self.relations_stored_in(storage..=storage).find_map(|relation| match relation {
            Relation::Table(table) | Relation::Index(table, _) => Some(table),
            _ => None,
        })
    }

    /// The tables of all databases that have a feature.
    pub fn tables_with(&self, feature: TableFeature) -> impl Iterator<Item = &Arc<Table>> {
        let pairs = self.directory.features.range((feature, 0)..=(feature, Oid::MAX));
        pairs.filter_map(|(_, table)| self.table(*table))
    }
}
