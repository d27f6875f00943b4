//! Prints values so that they mean the same at a subscriber.

use quorate_sql_catalog::Viewer;
use quorate_sql_schema::{Catalog, SearchPath, oids};
use quorate_sql_types::{FormatContext, FormatSettings, Oid, Result, Type, UserTypes};

/// A subscriber has other OIDs, and reads with an empty search path. So a value such as a `regclass`
/// needs the name of its object, with the schema.
pub(crate) struct ValueFormat<'a> {
    catalog: &'a Catalog,
    path: SearchPath,
    settings: FormatSettings,
}

impl<'a> ValueFormat<'a> {
    pub(crate) fn new(catalog: &'a Catalog, database: Oid, settings: FormatSettings) -> Self {
        Self { catalog, path: SearchPath { database, ..SearchPath::default() }, settings }
    }

    fn view(&self) -> Viewer<'_> {
        Viewer { catalog: self.catalog, path: &self.path, user: oids::PUBLIC, format: self }
    }
}

impl FormatContext for ValueFormat<'_> {
    fn settings(&self) -> &FormatSettings {
        &self.settings
    }

    fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        self.view().object_name(ty, oid)
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        self.view().object_oid(ty, name)
    }

    fn user_types(&self) -> Option<&dyn UserTypes> {
        Some(self.catalog)
    }
}
