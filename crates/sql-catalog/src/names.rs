//! The text forms of `regclass`, `regtype`, `regproc`, `regnamespace` and `regrole`.

use quorate_sql_functions::{function_name, function_oids};
use quorate_sql_schema::Relation;
use quorate_sql_types::{
    Oid, Result, SqlError, SqlState, Type, Typmod, quote_identifier, split_identifiers,
};

use crate::Viewer;

fn missing(code: SqlState, noun: &str, name: &str) -> SqlError {
    SqlError::new(code, format!("{noun} \"{name}\" does not exist"))
}

impl Viewer<'_> {
    /// The name that the OID alias `ty` prints, if the object exists.
    pub fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        let name = match ty {
            Type::REGTYPE => return Some(Type::from_oid(oid)?.to_string()),
            Type::REGCLASS => match self.relation(oid)? {
                relation if self.is_visible(relation) => relation.name(),
                relation => return Some(self.qualified_name(relation)),
            },
            Type::REGPROC => match function_name(oid)? {
                name if function_oids(name).len() == 1 => name,
                name => return Some(format!("pg_catalog.{}", quote_identifier(name))),
            },
            Type::REGNAMESPACE => {
                &self.catalog.schemas(self.path.database).find(|schema| schema.oid == oid)?.name
            }
            _ => &self.catalog.role(oid)?.name,
        };
        Some(quote_identifier(name).into())
    }

    /// Reads a name as the OID alias `ty`.
    ///
    /// # Errors
    /// 42602 for wrong syntax, or the code for a missing object of that kind.
    pub fn object_oid(&self, ty: Type, text: &str) -> Result<Oid> {
        let parts = split_identifiers(text, '.').unwrap_or_default();
        match (ty, &parts[..]) {
            (Type::REGTYPE, _) => type_oid(text),
            (Type::REGCLASS, [_, ..]) => Ok(self.catalog.resolve(self.path, &parts)?.oid()),
            (Type::REGPROC, [.., name]) => match (
                self.catalog.split_name(self.path.database, &parts)?.0,
                &function_oids(name)[..],
            ) {
                (None | Some("pg_catalog"), [oid]) => Ok(*oid),
                (None | Some("pg_catalog"), [_, ..]) => Err(SqlError::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    format!("more than one function named \"{text}\""),
                )),
                _ => Err(missing(SqlState::UNDEFINED_FUNCTION, "function", text)),
            },
            (Type::REGNAMESPACE, [name]) => {
                let schema = self.catalog.schema_named(self.path.database, name);
                Ok(schema
                    .ok_or_else(|| missing(SqlState::INVALID_SCHEMA_NAME, "schema", name))?
                    .oid)
            }
            (Type::REGROLE, [name]) => Ok(self
                .catalog
                .role_named(name)
                .ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role", name))?
                .oid),
            _ => Err(SqlError::new(SqlState::INVALID_NAME, "invalid name syntax")),
        }
    }

    pub(crate) fn is_visible(&self, relation: &Relation) -> bool {
        self.catalog.search(self.path, relation.name()).map(Relation::oid) == Some(relation.oid())
    }

    pub(crate) fn qualified_name(&self, relation: &Relation) -> String {
        [self.schema_name(relation.schema()), relation.name()].map(quote_identifier).join(".")
    }

    pub(crate) fn schema_name(&self, oid: Oid) -> &str {
        self.catalog.schema(oid).map_or("", |schema| &schema.name)
    }

    pub(crate) fn role_name(&self, oid: Oid) -> String {
        self.catalog
            .role(oid)
            .map_or_else(|| format!("unknown (OID={oid})"), |role| role.name.clone())
    }
}

fn type_oid(text: &str) -> Result<Oid> {
    let undefined = || missing(SqlState::UNDEFINED_OBJECT, "type", text);
    let parsed = quorate_sql_parser::parse_type_name(text)?;
    if parsed.name.schema.is_some_and(|schema| schema != "pg_catalog") {
        return Err(undefined());
    }
    let ty = Type::from_name(&parsed.name.name)?;
    Typmod::new(ty, &parsed.modifiers)?;
    Ok(if parsed.is_array { ty.array().ok_or_else(undefined)? } else { ty }.oid())
}
