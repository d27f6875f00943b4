#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod definitions;
mod fixed;
mod functions;
mod hash_partition;
mod inquiries;
mod names;
mod objects;
mod pg;
mod privileges;
mod settings;
mod sink;
mod sources;
mod standard;

use quorate_sql_schema::{Catalog, Domain, Enum, Relation, Rights, Schema, SearchPath, oids};
use quorate_sql_types::{FormatContext, Oid};

pub use fixed::virtual_tables;
pub use settings::PostgresSetting;
pub use sink::{Cell, Sink};

/// The catalog as one session sees it. The objects of other databases are hidden.
#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    /// With the changes of the session's transaction.
    pub catalog: &'a Catalog,
    /// Names the database, and decides which names need their schema.
    pub path: &'a SearchPath,
    /// The role whose rights apply.
    pub user: Oid,
    /// Prints the constants in definitions.
    pub format: &'a dyn FormatContext,
}

impl<'a> Viewer<'a> {
    /// A relation of the session's database.
    pub fn relation(&self, oid: Oid) -> Option<&'a Relation> {
        self.catalog.relation(oid).filter(|it| self.catalog.is_in_database(it, self.path.database))
    }

    /// Dumps and migration tools would take the schema `quorate` for a user's, so no table lists it.
    fn is_listed(&self, schema: Oid) -> bool {
        let is_ours =
            |it: &Schema| it.database.is_none_or(|database| database == self.path.database);
        schema != oids::QUORATE && self.catalog.schema(schema).is_some_and(|it| is_ours(it))
    }

    fn schemas(self) -> impl Iterator<Item = &'a Schema> {
        self.catalog.all_schemas().map(|it| &**it).filter(move |it| self.is_listed(it.oid))
    }

    fn relations(self) -> impl Iterator<Item = &'a Relation> {
        self.catalog.all_relations().filter(move |it| self.is_listed(it.schema()))
    }

    fn enums(self) -> impl Iterator<Item = &'a Enum> {
        self.catalog.enums().map(|it| &**it).filter(move |it| self.is_listed(it.schema))
    }

    fn domains(self) -> impl Iterator<Item = &'a Domain> {
        self.catalog.domains().map(|own| &**own).filter(move |own| self.is_listed(own.schema))
    }

    fn rights(&self) -> Rights<'a> {
        self.catalog.rights(self.user, self.path.database)
    }
}
