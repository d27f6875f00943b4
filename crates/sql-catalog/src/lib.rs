#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod constraints;
mod definitions;
mod fixed;
mod functions;
mod names;
mod relations;
mod rows;

use quorate_sql_schema::{Catalog, Relation, SearchPath, Table};
use quorate_sql_types::Oid;

pub use fixed::{PG_SETTINGS, virtual_tables};
pub use rows::row;

/// The catalog as one session sees it. The relations and schemas of other databases are hidden.
#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    /// With the changes of the session's transaction.
    pub catalog: &'a Catalog,
    /// Names the database, and decides which names need their schema.
    pub path: &'a SearchPath,
    /// The role whose rights apply.
    pub user: Oid,
}

impl<'a> Viewer<'a> {
    fn relation(&self, oid: Oid) -> Option<&'a Relation> {
        self.catalog
            .relation(oid)
            .filter(|found| self.catalog.is_in_database(found, self.path.database))
    }

    fn relations(&self) -> impl Iterator<Item = &'a Relation> + use<'a> {
        self.catalog.relations(self.path.database)
    }

    fn tables(&self) -> impl Iterator<Item = &'a Table> + use<'a> {
        self.relations().filter_map(|relation| {
            if let Relation::Table(table) = relation { Some(&**table) } else { None }
        })
    }
}
