//! Replaces the schemas and databases that a recovery has lost, if their contents have survived. No
//! query or check would find those otherwise.
//!
//! A lost schema must return to its own database. In another one, its keys, partitions and types would
//! point across databases, and that one's owner could drop its tables. Only its descriptor named the
//! database, but objects that need each other share one. So those ties tell it. Without any, the
//! schema goes to a new database that only superusers can enter.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_schema::{Acl, Class, Database, Object, Properties, Schema, oids};
use quorate_sql_types::Oid;

use super::Changes;

/// The new objects. A new database gets `free_oid`.
pub(super) fn homes_for_orphans(objects: &[Object], free_oid: Oid) -> Changes {
    let headers = Vec::from_iter(objects.iter().filter_map(Object::header));
    let existing = BTreeSet::from_iter(headers.iter().map(|header| header.oid));
    let mut databases = BTreeSet::new();
    let mut lost_schemas = BTreeSet::new();
    for header in &headers {
        match (header.class, header.parent) {
            (Class::Database, _) => drop(databases.insert(header.oid)),
            (Class::Schema | Class::Publication | Class::Cast, parent) => databases.extend(parent),
            (_, schema) => {
                lost_schemas
                    .extend(schema.filter(|oid| is_stored(*oid) && !existing.contains(oid)));
            }
        }
    }

    let mut new = Vec::new();
    let ties = (!lost_schemas.is_empty()).then(|| Ties::new(objects));
    let mut homes = databases.clone();
    for &oid in &lost_schemas {
        let tied = ties.as_ref().and_then(|ties| ties.only_database_of(oid, &databases));
        let database = match oid {
            oids::FIRST_PUBLIC => oids::FIRST_DATABASE,
            _ => tied.unwrap_or(free_oid),
        };
        homes.insert(database);
        let name = format!("lost_{oid}");
        let owner = oids::FIRST_ROLE;
        new.push(Object::Schema(Schema::new(oid, Some(database), name, owner).into()));
        // Its own grants may be lost as well, so none must remain.
        new.push(Object::Properties(Properties::new(oid).into()));
    }
    for &oid in homes.difference(&existing) {
        let name = format!("lost_{oid}");
        let owner = oids::FIRST_ROLE;
        new.push(Object::Database(Database { oid, name, owner, ..Database::default() }.into()));
        let closed = Properties { acl: Some(Acl::default()), ..Properties::new(oid) };
        new.push(Object::Properties(closed.into()));
    }
    new.into_iter().map(|object| (object.id(), Some(object))).collect()
}

/// Built-in objects belong to every database, so they tie none.
fn is_stored(oid: Oid) -> bool {
    [oids::FIRST_DATABASE, oids::FIRST_PUBLIC].contains(&oid) || oid >= oids::FIRST_FREE
}

/// For each object, the objects that are certainly in the same database.
struct Ties(BTreeMap<Oid, Vec<Oid>>);

impl Ties {
    fn new(objects: &[Object]) -> Self {
        let mut ties = Self(BTreeMap::new());
        ties.add(oids::FIRST_PUBLIC, oids::FIRST_DATABASE);
        for object in objects {
            let Some(header) = object.header() else { continue };
            let mut others = object.certain_needs();
            others.extend(header.parent);
            if let Object::Database(database) = object {
                others.extend(database.extensions.iter().map(|extension| extension.schema));
            }
            others.into_iter().for_each(|other| ties.add(header.oid, other));
        }
        ties
    }

    fn add(&mut self, first: Oid, second: Oid) {
        if is_stored(first) && is_stored(second) {
            self.0.entry(first).or_default().push(second);
            self.0.entry(second).or_default().push(first);
        }
    }

    /// Follows the ties up to the databases. Returns `None` unless they lead to exactly one.
    fn only_database_of(&self, schema: Oid, databases: &BTreeSet<Oid>) -> Option<Oid> {
        let mut seen = BTreeSet::from([schema]);
        let mut open = vec![schema];
        let mut found = Vec::new();
        while let Some(oid) = open.pop() {
            if oid == oids::FIRST_DATABASE || databases.contains(&oid) {
                found.push(oid);
            } else {
                open.extend(
                    self.0.get(&oid).into_iter().flatten().filter(|&&user| seen.insert(user)),
                );
            }
        }
        if let [only] = found[..] { Some(only) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::{Catalog, Column, Enum, Literal, ObjectId, StoredSql, Table};
    use quorate_sql_types::{Type, Typmod, Value};

    use super::*;

    const FREE: Oid = 90_000;
    const APP: Oid = 20_000;
    const APP_PUBLIC: Oid = 20_001;
    const LOST: Oid = 20_002;
    const MOOD: Oid = 20_004;

    fn table(oid: Oid, schema: Oid, ty: Type) -> Object {
        let columns = vec![Column::new(1, "value", ty)];
        Object::Table(Table { oid, schema, columns, ..Table::default() }.into())
    }

    fn mood(schema: Oid) -> Object {
        let name = "mood".into();
        let labels = Vec::new();
        let owner = oids::FIRST_ROLE;
        Object::Enum(Enum { oid: MOOD, schema, name, owner, labels, known_recoveries: 0 }.into())
    }

    /// Beside the first objects, and the schema `public` of another database.
    fn homes(survivors: impl IntoIterator<Item = Object>) -> Changes {
        let name = "public".into();
        let owner = oids::FIRST_ROLE;
        let public =
            Schema { oid: APP_PUBLIC, database: Some(APP), name, owner, named_roles: Vec::new() };
        let mut objects = Vec::from(Catalog::first_objects());
        objects.extend(survivors.into_iter().chain([Object::Schema(public.into())]));
        homes_for_orphans(&objects, FREE)
    }

    fn app() -> Object {
        Object::Database(Database { oid: APP, ..Database::default() }.into())
    }

    fn database_of_lost_schema(changes: &Changes) -> Option<Oid> {
        let Some(Object::Schema(schema)) = &changes[&ObjectId::Oid(LOST)] else { panic!() };
        assert_eq!(schema.name, "lost_20002");
        schema.database
    }

    fn is_closed(changes: &Changes, database: Oid) -> bool {
        matches!(&changes[&ObjectId::Properties(database)],
            Some(Object::Properties(own)) if own.acl == Some(Acl::default()))
    }

    #[test]
    fn a_whole_catalog_needs_nothing() {
        assert!(homes([app(), table(20_010, APP_PUBLIC, Type::INT4)]).is_empty());
    }

    #[test]
    fn a_schema_returns_to_the_database_that_it_needs_or_that_needs_it() {
        for (of_table, of_type) in [(LOST, APP_PUBLIC), (APP_PUBLIC, LOST)] {
            let ty = Type::try_from(MOOD).unwrap();
            let changes = homes([app(), mood(of_type), table(20_010, of_table, ty)]);
            assert_eq!((database_of_lost_schema(&changes), changes.len()), (Some(APP), 2));
        }
    }

    #[test]
    fn a_schema_without_ties_goes_to_a_closed_database_even_beside_a_single_one() {
        let mut objects = Vec::from(Catalog::first_objects());
        objects.push(table(20_010, LOST, Type::INT4));
        let changes = homes_for_orphans(&objects, FREE);
        assert_eq!(database_of_lost_schema(&changes), Some(FREE));
        assert!(is_closed(&changes, FREE));
    }

    /// Any role that may create a view in the schema can write such a constant.
    #[test]
    fn a_constant_draws_no_schema_into_a_database() {
        let ty = Type::REGNAMESPACE;
        let value = Value::Oid(APP_PUBLIC);
        let literal = Literal { text: APP_PUBLIC.to_string(), ty, typmod: Typmod::NONE, value };
        let mut column = Column::new(1, "value", ty);
        column.default = Some(StoredSql { literals: vec![literal], ..StoredSql::default() });
        let orphan = Table { oid: 20_010, schema: LOST, columns: vec![column], ..Table::default() };
        let changes = homes([app(), Object::Table(orphan.into())]);
        assert_eq!(database_of_lost_schema(&changes), Some(FREE));
    }

    #[test]
    fn a_lost_database_returns_closed_with_its_schemas() {
        let changes = homes([]);
        let Some(Object::Database(database)) = &changes[&ObjectId::Oid(APP)] else { panic!() };
        assert_eq!(database.name, "lost_20000");
        assert!(is_closed(&changes, APP));
    }
}
