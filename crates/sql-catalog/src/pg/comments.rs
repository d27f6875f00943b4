//! `pg_description` and `pg_shdescription`.

use quorate_sql_schema::{
    Address, CatalogRow, Class, Extension, LargeObjectSchema, Part, Properties, Relation,
};
use quorate_sql_types::{Oid, Result, SqlError, Value};

use crate::{Objects, Sink, emit};

pub(crate) fn descriptions(objects: Objects<'_>, out: &mut Sink<'_>) {
    let is_shared = out.scan.table.name == "pg_shdescription";
    let holders = match out.sought("objoid").and_then(Value::as_oid) {
        Some(object) => vec![objects.properties_about(object)],
        None => objects.catalog.all_properties().map(|properties| &**properties).collect(),
    };
    let stored = holders.into_iter().flat_map(|properties| objects.comments_in(properties));
    for (at, text) in stored.chain(objects.initial_comments()) {
        if matches!(at.class, Class::Database | Class::Role) == is_shared {
            emit!(
                out,
                objoid = at.oid,
                classoid = at.class,
                objsubid = at.column,
                description = text
            );
        }
    }
}

impl<'a> Objects<'a> {
    /// The result of `obj_description` and its kin.
    pub(crate) fn description(
        self,
        object: Oid,
        column: i64,
        table: Option<&str>,
    ) -> Result<Value> {
        // The binder has replaced the call if that name is a constant.
        if table == Some("pg_largeobject")
            && LargeObjectSchema::of(self.catalog, self.database).is_some()
        {
            return Err(SqlError::unsupported("a computed catalog name for a large object"));
        }
        Ok(self.comment(object, column, table).into())
    }

    /// `table` names the table of `pg_catalog` that lists the object.
    pub(crate) fn comment(self, object: Oid, column: i64, table: Option<&str>) -> Option<&'a str> {
        let mut all =
            self.comments_in(self.properties_about(object)).chain(self.initial_comments());
        let (at, text) = all.find(|(at, _)| at.oid == object && i64::from(at.column) == column)?;
        (table.is_none() || table == self.relation(at.class as Oid).map(Relation::name))
            .then_some(text)
    }

    /// An extension has its own description until COMMENT replaces or removes it.
    fn initial_comments(self) -> impl Iterator<Item = (CatalogRow, &'a str)> {
        let stored = &self.catalog.properties(self.database).comments;
        let installed = self.extensions().iter().cloned().chain([Extension::always_present()]);
        installed
            .filter(|extension| !stored.contains_key(&Part::Extension(extension.oid)))
            .filter_map(|extension| {
                let row = CatalogRow { class: Class::Extension, oid: extension.oid, column: 0 };
                Some((row, quorate_sql_functions::Extension::named(&extension.name)?.comment))
            })
            .chain(super::search::comments())
    }

    /// The properties that would hold a comment on this object.
    fn properties_about(self, object: Oid) -> &'a Properties {
        self.catalog.properties(match self.catalog.relation(object) {
            Some(Relation::Index(table, _)) => table.oid,
            Some(_) => object,
            None if self.extensions().iter().any(|extension| extension.oid == object) => {
                self.database
            }
            None => (self.catalog.constraint_holder(object).map(Relation::oid))
                .or_else(|| self.catalog.domain_with_constraint(object).map(|domain| domain.oid))
                .or_else(|| self.catalog.type_with_oid(self.database, object)?.definition())
                .unwrap_or(object),
        })
    }

    /// Leaves out the comments on dropped parts, and on the objects of other databases.
    fn comments_in(
        self,
        properties: &'a Properties,
    ) -> impl Iterator<Item = (CatalogRow, &'a str)> {
        let object = properties.object;
        let is_local = self.catalog.database_with(object).is_none_or(|own| own == self.database);
        properties.comments.iter().filter(|(_, text)| !text.is_empty()).filter_map(
            move |(part, text)| {
                let row = self.catalog.locate(Address { object, part: *part })?;
                (is_local || row.class == Class::Database).then_some((row, text.as_str()))
            },
        )
    }
}
