//! Shows the catalog of the transaction's snapshot, above READ COMMITTED.

use quorate_sql_catalog::Viewer;
use quorate_sql_functions::CatalogFunction;
use quorate_sql_schema::{Catalog, Storage};
use quorate_sql_types::{FormatContext, FormatSettings, Oid, Result, Type, UserTypes, Value};

use crate::environment::Environment;
use crate::functions::transaction_in;

/// The session with the catalog whose rows it reads. Constants in definitions need that one too.
pub(crate) struct AsOfSnapshot<'a> {
    session: &'a Environment,
    catalog: &'a Catalog,
}

impl AsOfSnapshot<'_> {
    pub(crate) fn view(&self) -> Viewer<'_> {
        Viewer { catalog: self.catalog, format: self, ..self.session.view() }
    }
}

impl FormatContext for AsOfSnapshot<'_> {
    fn settings(&self) -> &FormatSettings {
        &self.session.format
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

impl Environment {
    pub(super) async fn load_snapshot_catalog(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.snapshot_catalog = Box::pin(transaction_in(storage)?.read_snapshot_catalog()).await?;
        Ok(())
    }

    pub(crate) fn as_of_snapshot(&self) -> AsOfSnapshot<'_> {
        AsOfSnapshot {
            session: self,
            catalog: self.snapshot_catalog.as_ref().unwrap_or(&self.catalog),
        }
    }

    /// A definition agrees with the rows that the transaction has read, so that a dump shows one
    /// moment. Only an object that those lack comes from the newest catalog.
    pub(crate) fn answer_about_catalog(
        &self,
        function: CatalogFunction,
        arguments: &[Value],
    ) -> Result<Value> {
        let has_object = |catalog: &Catalog| {
            arguments.first().and_then(Value::as_oid).is_some_and(|oid| {
                catalog.role(oid).is_some()
                    || catalog.header(oid).is_some()
                    || catalog.type_with_oid(self.path.database, oid).is_some()
            })
        };
        match &self.snapshot_catalog {
            Some(seen)
                if function.describes_object()
                    && (has_object(seen) || !has_object(&self.catalog)) =>
            {
                self.as_of_snapshot().view().function(function, arguments)
            }
            _ => self.view().function(function, arguments),
        }
    }
}
