//! What all objects with an owner have in common. Renames, moves and new owners work on this alone.

use std::sync::Arc;

use quorate_sql_types::Oid;

use crate::{Catalog, Class, Object, Relation, Securable};
use crate::{Database, Publication, Routine, Schema, Table, UserCast, oids};

/// The identity of an object.
#[derive(Clone, Copy, Debug)]
pub struct Header<'a> {
    pub oid: Oid,
    /// Its schema, or the database of a stored schema, a publication or a cast.
    pub parent: Option<Oid>,
    /// Its name within the parent.
    pub name: &'a str,
    pub owner: Oid,
    /// Where `pg_catalog` lists it.
    pub class: Class,
    /// The word for it in messages.
    pub noun: &'static str,
    /// `None` if it has no privileges, like an index or a publication.
    pub kind: Option<Securable>,
}

/// The fields of a [`Header`] that can change.
pub struct HeaderMut<'a> {
    /// `None` if the object is in no schema.
    pub schema: Option<&'a mut Oid>,
    pub name: &'a mut String,
    pub owner: &'a mut Oid,
}

/// Implements both accessors for the descriptors that have `oid`, `schema`, `name` and `owner`.
macro_rules! headers {
    ($($variant:ident: $class:ident, $noun:literal, $kind:expr;)*) => {
        impl Object {
            /// `None` for a role, and for rows that are no objects of SQL.
            pub fn header(&self) -> Option<Header<'_>> {
                Some(match self {
                    $(Self::$variant(own) => Header {
                        oid: own.oid,
                        parent: Some(own.schema),
                        name: &own.name,
                        owner: own.owner,
                        class: Class::$class,
                        noun: $noun,
                        kind: $kind,
                    },)*
                    Self::Table(table) => table.header(),
                    Self::Routine(routine) => routine.header(),
                    Self::Cast(cast) => cast.header(),
                    Self::Database(database) => database.header(),
                    Self::Schema(schema) => schema.header(),
                    Self::Publication(publication) => publication.header(),
                    Self::Role(_) | Self::Statistics(_) | Self::Settings(_) => return None,
                    Self::Properties(_) | Self::XminTracking(_) => return None,
                    Self::ZoneVersion(_) => return None,
                })
            }

            /// Copies the descriptor first, if it is shared.
            pub fn header_mut(&mut self) -> Option<HeaderMut<'_>> {
                let (schema, name, owner) = match self {
                    $(Self::$variant(own) => {
                        let crate::$variant { schema, name, owner, .. } = Arc::make_mut(own);
                        (Some(schema), name, owner)
                    })*
                    Self::Table(table) => {
                        let Table { schema, name, owner, .. } = Arc::make_mut(table);
                        (Some(schema), name, owner)
                    }
                    Self::Routine(routine) => {
                        let Routine { schema, name, owner, .. } = Arc::make_mut(routine);
                        (Some(schema), name, owner)
                    }
                    Self::Database(database) => {
                        let Database { name, owner, .. } = Arc::make_mut(database);
                        (None, name, owner)
                    }
                    Self::Schema(schema) => {
                        let Schema { name, owner, .. } = Arc::make_mut(schema);
                        (None, name, owner)
                    }
                    Self::Publication(publication) => {
                        let Publication { name, owner, .. } = Arc::make_mut(publication);
                        (None, name, owner)
                    }
                    Self::Role(_) | Self::Statistics(_) | Self::Settings(_) => return None,
                    Self::Properties(_) | Self::XminTracking(_) | Self::ZoneVersion(_) | Self::Cast(_) => return None,
                };
                Some(HeaderMut { schema, name, owner })
            }
        }
    };
}

// Each line has a variant of `Object`, its class, its noun, and its kind of privileges.
headers! {
    View: Relation, "view", Some(Securable::Table);
    Sequence: Relation, "sequence", Some(Securable::Sequence);
    Composite: Relation, "type", Some(Securable::Type);
    StatisticsObject: Statistics, "statistics object", None;
    Enum: Type, "type", Some(Securable::Type);
    Domain: Type, "type", Some(Securable::Type);
    RangeType: Type, "type", Some(Securable::Type);
    SearchConfiguration: SearchConfiguration, "text search configuration", None;
    SearchDictionary: SearchDictionary, "text search dictionary", None;
    NamedCollation: Collation, "collation", None;
}

impl Table {
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid,
            parent: Some(self.schema),
            name: &self.name,
            owner: self.owner,
            class: Class::Relation,
            noun: if self.materialized.is_some() { "materialized view" } else { "table" },
            kind: Some(Securable::Table),
        }
    }
}

impl Routine {
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid,
            parent: Some(self.schema),
            name: &self.name,
            owner: self.owner,
            class: Class::Routine,
            noun: self.kind.noun(),
            kind: Some(Securable::Function),
        }
    }
}

impl UserCast {
    /// A cast has neither a name nor an owner. The owners of its types may drop it.
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid,
            parent: Some(self.database),
            name: "",
            owner: oids::FIRST_ROLE,
            class: Class::Cast,
            noun: "cast",
            kind: None,
        }
    }
}

impl Database {
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid,
            parent: None,
            name: &self.name,
            owner: self.owner,
            class: Class::Database,
            noun: "database",
            kind: Some(Securable::Database),
        }
    }
}

impl Schema {
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid,
            parent: self.database,
            name: &self.name,
            owner: self.owner,
            class: Class::Schema,
            noun: "schema",
            kind: Some(Securable::Schema),
        }
    }
}

impl Publication {
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid,
            parent: Some(self.database),
            name: &self.name,
            owner: self.owner,
            class: Class::Publication,
            noun: "publication",
            kind: None,
        }
    }
}

impl Relation {
    fn header(&self) -> Header<'_> {
        Header {
            oid: self.oid(),
            parent: Some(self.schema()),
            name: self.name(),
            owner: self.owner(),
            class: Class::Relation,
            noun: self.noun(),
            kind: match self {
                Self::Index(..) => None,
                Self::Composite(_) => Some(Securable::Type),
                Self::Sequence(_) => Some(Securable::Sequence),
                Self::Table(_) | Self::View(_) | Self::Virtual(_) => Some(Securable::Table),
            },
        }
    }
}

impl Catalog {
    /// The header of any object but a role. Indexes and built-in tables have one too.
    pub fn header(&self, oid: Oid) -> Option<Header<'_>> {
        (self.relation(oid).map(Relation::header))
            .or_else(|| self.schema(oid).map(|schema| schema.header()))
            .or_else(|| self.member(oid).or_else(|| self.callables.get(oid))?.header())
            .or_else(|| self.publication(oid).map(|publication| publication.header()))
            .or_else(|| self.database(oid).map(|database| database.header()))
    }

    /// The headers of all stored objects, and of the built-in schemas.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let relations = self.all_relations().filter(|relation| relation.is_stored());
        (relations.map(Relation::header))
            .chain(self.members().chain(self.callables.all()).filter_map(Object::header))
            .chain(self.all_publications().map(|publication| publication.header()))
            .chain(self.all_schemas().map(|schema| schema.header()))
            .chain(self.databases().map(|database| database.header()))
    }

    /// The database that is or contains an object. `None` if all databases share the object.
    pub fn database_with(&self, oid: Oid) -> Option<Oid> {
        match self.header(oid)? {
            Header { class: Class::Database, .. } => Some(oid),
            Header { parent, .. } => self.database_with(parent?),
        }
    }
}
