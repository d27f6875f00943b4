//! Finds the objects of one database in another database, by their names.

use std::collections::BTreeSet;

use quorate_sql_types::{Oid, Type};

use crate::{Catalog, Class, Header, Object, Relation};

/// A search for the objects of `source` in `target`.
pub struct Namesakes<'a> {
    pub source: &'a Catalog,
    pub target: &'a Catalog,
    /// The database of `target` in which it searches.
    pub database: Oid,
}

impl Namesakes<'_> {
    /// The object of the same kind with the same name, in the schema with the same name.
    pub fn of(&self, oid: Oid) -> Option<Oid> {
        let (Header { class, name, parent, .. }, target) = (self.source.header(oid)?, self.target);
        if class == Class::Schema {
            return Some(target.schema_named(self.database, name)?.oid);
        }
        let schema = self.of(parent?)?;
        match class {
            Class::Relation => {
                let (old, new) = (self.source.relation(oid)?, target.relation_named(schema, name)?);
                (old.row_type().is_some() == new.row_type().is_some()).then(|| new.oid())
            }
            Class::Type => {
                let found = target.type_named(schema, name)?.definition()?;
                target.member(found).map(|_| found)
            }
            Class::Routine => {
                let inputs = self.source.routine(oid)?.inputs().map(|input| self.of_type(input.ty));
                let inputs = inputs.collect::<Option<Vec<_>>>()?;
                Some(target.routine_with(schema, name, &inputs)?.oid)
            }
            _ => {
                let mut members = target.members().filter_map(Object::header);
                let wanted = (class, Some(schema), name);
                members.find(|new| (new.class, new.parent, new.name) == wanted).map(|new| new.oid)
            }
        }
    }

    fn of_type(&self, ty: Type) -> Option<Type> {
        let is_known = ty.definition().is_none_or(|oid| self.of(oid).is_some());
        is_known.then(|| ty.renumbered(&|oid| self.of(oid).unwrap_or(oid)))
    }
}

/// The objects of a database that values of types such as `regclass` can name.
pub(crate) fn nameable_objects(catalog: &Catalog, database: Oid) -> BTreeSet<Oid> {
    let others = catalog.headers().filter(|header| {
        use Class::{Collation, Routine, Schema, SearchConfiguration, SearchDictionary, Type};
        matches!(
            header.class,
            Collation | Routine | Schema | SearchConfiguration | SearchDictionary | Type
        )
    });
    let all = catalog.all_relations().map(Relation::oid).chain(others.map(|header| header.oid));
    all.filter(|oid| catalog.database_with(*oid) == Some(database)).collect()
}
