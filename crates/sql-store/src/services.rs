//! What the store needs from the layers above it.

use std::sync::Arc;

use quorate_sql_resources::Share;
use quorate_sql_schema::{
    Catalog, Evaluator, Index, IndexInputs, Partitions, Row, SearchKind, SearchPath, Table,
};
use quorate_sql_types::{
    FormatContext, FormatSettings, Oid, Result, Type, UserTypes, Value, quote_identifier,
};

/// The store itself knows neither SQL text nor files.
pub struct Services {
    /// Loads the programs of scans.
    pub evaluator: Evaluator,
    /// Compiles the expressions and the predicate of an index.
    pub compiler: Compiler,
    /// Compiles the generated column at this position, as a key of one part.
    pub generator: Generator,
    /// Finds the definitions that the routines of an index can reach.
    pub index_inputs: fn(&Catalog, &Table, &Index) -> IndexInputs,
    /// Finds the direct partition of a table that takes a key.
    pub partition_for: fn(&Table, &Partitions, &[Value]) -> Result<Option<Oid>>,
    /// The memory and files of transactions that belong to no session.
    pub share: Share,
    /// Further memory, for the samples of tables.
    pub sample_bytes: usize,
}

pub(crate) type Compiler = fn(&Catalog, &Table, &Index) -> Result<Arc<dyn IndexProgram>>;
type Generator = fn(&Catalog, &Table, usize) -> Result<Arc<dyn IndexProgram>>;

/// Computes the keys of an index. The result depends only on the row.
pub trait IndexProgram: Send + Sync {
    /// One value for each part of the key, or `None` if the predicate excludes the row.
    fn key(&self, row: &[Value]) -> Result<Option<Row>>;

    /// Fails with 0A000 if its routines would give the row another key under a session's settings.
    /// `schemas` is their search path, which is empty for an index.
    fn check_under(&self, row: &[Value], settings: &FormatSettings, schemas: &[Oid]) -> Result<()>;

    /// False if a routine that it calls may differ in this catalog.
    fn holds_in(&self, catalog: &Catalog) -> bool;

    /// Whether a built-in function can take the name of a time zone from the row, or takes a constant
    /// that passes the test.
    fn takes_zone(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool;

    /// The parts of the key, for messages.
    fn label(&self) -> &str;
}

/// Reads and prints values without a session.
pub struct PlainFormat<'a> {
    catalog: &'a Catalog,
    settings: FormatSettings,
}

impl<'a> PlainFormat<'a> {
    /// With the default settings.
    pub fn new(catalog: &'a Catalog) -> Self {
        Self { catalog, settings: FormatSettings::default() }
    }
}

impl FormatContext for PlainFormat<'_> {
    fn settings(&self) -> &FormatSettings {
        &self.settings
    }

    fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        if let Type::REGCONFIG | Type::REGDICTIONARY = ty {
            let database = self.catalog.database_with(oid).unwrap_or_default();
            let path = SearchPath { database, ..SearchPath::default() };
            return self.catalog.format_search_object(&path, SearchKind::of_alias(ty), oid);
        }
        self.catalog.header(oid).map(|object| quote_identifier(object.name).into_owned())
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        self.settings.object_oid(ty, name)
    }

    fn user_types(&self) -> Option<&dyn UserTypes> {
        Some(self.catalog)
    }
}
