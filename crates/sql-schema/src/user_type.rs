//! The types and extensions that users create.

use std::sync::Arc;

use quorate_sql_types::{EnumLabel, Oid, Result, SqlError, SqlState, Type, Typmod};
use quorate_sql_types::{quote_identifier, truncate_name};

use crate::{Catalog, Extension, SearchPath, oids};

/// The result of CREATE TYPE … AS ENUM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enum {
    /// Its OID, which is even. Its array has the next one.
    pub oid: Oid,
    /// Its schema.
    pub schema: Oid,
    /// Its name.
    pub name: String,
    /// The role that owns it.
    pub owner: Oid,
    /// In ascending order.
    pub labels: Vec<EnumLabel>,
}

impl Enum {
    /// The type of its values.
    pub fn ty(&self) -> Type {
        Type::of_enum(self.oid)
    }

    /// The name of its array type.
    pub fn array_name(&self) -> String {
        truncate_name(&format!("_{}", self.name)).into()
    }
}

impl Extension {
    /// Every database of PostgreSQL has `plpgsql`, so migrations request it without using it.
    /// `pg_dump` skips it because of its low OID.
    pub fn always_present() -> Self {
        Self { oid: 13_678, name: "plpgsql".into(), schema: oids::PG_CATALOG, since_level: None }
    }
}

impl Catalog {
    /// The enum with this name in a schema.
    pub fn enum_named(&self, schema: Oid, name: &str) -> Option<&Arc<Enum>> {
        self.enums().find(|it| it.schema == schema && it.name == name)
    }

    /// The type that an object defines.
    pub fn type_defined_by(&self, object: Oid) -> Option<Type> {
        Some(self.enum_type(object)?.ty())
    }

    /// A built-in type, or a type of this database.
    pub fn type_with_oid(&self, database: Oid, oid: Oid) -> Option<Type> {
        let ty = Type::try_from(oid).ok()?;
        let Some(definition) = ty.definition() else { return Some(ty) };
        self.type_defined_by(definition)?;
        (self.database_with(definition) == Some(database)).then_some(ty)
    }

    /// Finds a built-in type or an enum, or the array of either, by its name in `pg_type`.
    ///
    /// # Errors
    /// 42704 or 3F000 if the type or schema is missing, 0A000 for a type that only PostgreSQL has,
    /// and those of [`usable_schema`](Self::usable_schema).
    pub fn resolve_type(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Result<Type> {
        let missing = |code, noun, name: &str| {
            SqlError::new(code, format!("{noun} \"{name}\" does not exist"))
        };
        let within = |schema| match schema {
            oids::PG_CATALOG => Some(Type::from_name(name))
                .filter(|found| !matches!(found, Err(it) if it.code == SqlState::UNDEFINED_OBJECT)),
            _ => match self.enum_named(schema, name) {
                Some(found) => Some(Ok(found.ty())),
                None => self.enum_named(schema, name.strip_prefix('_')?)?.ty().array().map(Ok),
            },
        };
        let undefined = |name: &str| Err(missing(SqlState::UNDEFINED_OBJECT, "type", name));
        let Some(schema) = schema else {
            return path.searched().find_map(within).unwrap_or_else(|| undefined(name));
        };
        match self.usable_schema(path, schema)? {
            Some(found) => {
                within(found.oid).unwrap_or_else(|| undefined(&format!("{schema}.{name}")))
            }
            None => Err(missing(SqlState::INVALID_SCHEMA_NAME, "schema", schema)),
        }
    }

    /// A type as `format_type` prints it. An enum has its schema unless the path finds it.
    pub fn format_type(&self, path: &SearchPath, ty: Type, typmod: Typmod) -> String {
        let Some(oid) = ty.definition() else { return typmod.format(ty) };
        let Some(found) = self.enum_type(oid) else { return "???".into() };
        let name = quote_identifier(&found.name) + if ty.is_array() { "[]" } else { "" };
        match self.schema(found.schema) {
            Some(schema) if self.resolve_type(path, None, &found.name) != Ok(found.ty()) => {
                format!("{}.{name}", quote_identifier(&schema.name))
            }
            _ => name.into(),
        }
    }
}
