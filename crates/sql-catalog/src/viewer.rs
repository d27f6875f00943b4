//! A session's view of the catalog, and its three parts.
//!
//! | Part | Depends on | Answers |
//! |---|---|---|
//! | [`Objects`] | the database | Which objects exist, and what do they store? |
//! | [`SqlText`] | the search path and the formats | What does this name mean? How is this object written? |
//! | [`UserAccess`] | the user | What may the user see and do? |
//!
//! A function takes the smallest part that it needs. So its signature shows whether its result can
//! differ between two users, or between two search paths. The whole [`Viewer`] is for the functions that
//! combine parts, and for the row sources that share a signature in `sources.rs`.

use quorate_sql_schema::{Catalog, Domain, Enum, Relation, Rights, Schema, SearchPath, oids};
use quorate_sql_types::{FormatContext, Oid, Result, Type};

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

/// The objects of one database, and those that all databases share. It checks no rights.
#[derive(Clone, Copy)]
pub struct Objects<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) database: Oid,
}

/// Reads names, and prints names and definitions, under one search path.
#[derive(Clone, Copy)]
pub struct SqlText<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) path: &'a SearchPath,
    pub(crate) format: &'a dyn FormatContext,
}

/// The rights of one session's user in one database.
#[derive(Clone, Copy)]
pub struct UserAccess<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) database: Oid,
    /// The session's temporary schema.
    pub(crate) temporary: Option<Oid>,
    pub(crate) user: Oid,
}

impl<'a> Viewer<'a> {
    pub fn objects(self) -> Objects<'a> {
        Objects { catalog: self.catalog, database: self.path.database }
    }

    pub fn sql_text(self) -> SqlText<'a> {
        SqlText { catalog: self.catalog, path: self.path, format: self.format }
    }

    pub fn access(self) -> UserAccess<'a> {
        UserAccess::new(self.catalog, self.path, self.user)
    }

    /// Implements [`FormatContext::object_name`].
    pub fn object_name(self, ty: Type, oid: Oid) -> Option<String> {
        self.sql_text().object_name(ty, oid)
    }

    /// Implements [`FormatContext::object_oid`].
    ///
    /// # Errors
    /// 42602 for wrong syntax, or the code for a missing object of that kind.
    pub fn object_oid(self, ty: Type, text: &str) -> Result<Oid> {
        self.sql_text().object_oid(ty, text)
    }
}

impl<'a> SqlText<'a> {
    pub(crate) fn objects(self) -> Objects<'a> {
        Objects { catalog: self.catalog, database: self.path.database }
    }
}

impl<'a> UserAccess<'a> {
    pub fn new(catalog: &'a Catalog, path: &SearchPath, user: Oid) -> Self {
        Self { catalog, database: path.database, temporary: path.temporary, user }
    }

    pub fn objects(self) -> Objects<'a> {
        Objects { catalog: self.catalog, database: self.database }
    }

    pub fn catalog(self) -> &'a Catalog {
        self.catalog
    }

    pub fn database(self) -> Oid {
        self.database
    }

    pub fn user(self) -> Oid {
        self.user
    }

    pub fn rights(self) -> Rights<'a> {
        self.rights_in(self.catalog)
    }

    /// The same user's rights in another version of the catalog.
    pub fn rights_in(self, catalog: &Catalog) -> Rights<'_> {
        catalog.rights(self.user, self.database)
    }
}

impl<'a> Objects<'a> {
    pub fn catalog(self) -> &'a Catalog {
        self.catalog
    }

    /// A relation of the session's database.
    pub fn relation(&self, oid: Oid) -> Option<&'a Relation> {
        self.catalog
            .relation(oid)
            .filter(|relation| self.catalog.is_in_database(relation, self.database))
    }

    /// Dumps and migration tools would take the schema `quorate` for a user's, so no table lists it.
    pub(crate) fn is_listed(&self, schema: Oid) -> bool {
        let is_ours = |schema: &Schema| {
            schema.database.is_none_or(|database| database == self.database) && !schema.is_hidden()
        };
        schema != oids::QUORATE && self.catalog.schema(schema).is_some_and(|schema| is_ours(schema))
    }

    pub(crate) fn schemas(self) -> impl Iterator<Item = &'a Schema> {
        self.catalog
            .all_schemas()
            .map(|schema| &**schema)
            .filter(move |schema| self.is_listed(schema.oid))
    }

    pub(crate) fn relations(self) -> impl Iterator<Item = &'a Relation> {
        self.catalog.all_relations().filter(move |relation| self.is_listed(relation.schema()))
    }

    pub(crate) fn enums(self) -> impl Iterator<Item = &'a Enum> {
        self.catalog
            .enums()
            .map(|enumeration| &**enumeration)
            .filter(move |enumeration| self.is_listed(enumeration.schema))
    }

    pub(crate) fn domains(self) -> impl Iterator<Item = &'a Domain> {
        self.catalog.domains().map(|own| &**own).filter(move |own| self.is_listed(own.schema))
    }
}
