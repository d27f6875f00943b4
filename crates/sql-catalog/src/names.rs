//! The names of objects, and the text forms of `regclass` and its kin.

use quorate_sql_bind::{RoutineSignature, resolve_type};
use quorate_sql_functions::{Extension, functions};
use quorate_sql_schema::{ColumnId, Relation};
use quorate_sql_types::CollationId;
use quorate_sql_types::{
    Oid, Result, SqlError, SqlState, Type, Typmod, Value, quote_identifier, split_identifiers,
};

use crate::fixed::Fixed;
use crate::pg::cluster::TEMPLATES;
use crate::{Objects, SqlText, UserAccess};

pub(crate) fn missing(code: SqlState, noun: &str, name: &str) -> SqlError {
    SqlError::new(code, format!("{noun} \"{name}\" does not exist"))
}

/// Matches a separator outside quotes and parentheses, in a search from the start.
fn outermost(separator: char) -> impl FnMut(char) -> bool {
    let (mut is_quoted, mut depth) = (false, 0);
    move |next| {
        let is_outermost = !is_quoted && depth == 0;
        is_quoted ^= next == '"';
        if !is_quoted {
            depth += i32::from(next == '(') - i32::from(next == ')');
        }
        is_outermost && next == separator
    }
}

/// The name and the types of `name(type, …)`.
pub(crate) fn split_signature(text: &str) -> Result<(&str, Vec<&str>)> {
    let parts = text.trim_end().strip_suffix(')').and_then(|text| text.split_once(outermost('(')));
    let Some((name, types)) = parts else {
        return Err(SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            "expected a name, and types in parentheses",
        ));
    };
    Ok((name, types.trim().split_terminator(outermost(',')).collect()))
}

impl UserAccess<'_> {
    /// Whether the schema belongs to another session.
    pub fn is_foreign_temporary(self, schema: Oid) -> bool {
        self.catalog.is_temporary(schema) && self.temporary != Some(schema)
    }
}

impl SqlText<'_> {
    /// The name that the OID alias `ty` prints, if the object exists.
    pub(crate) fn object_name(self, ty: Type, oid: Oid) -> Option<String> {
        let quoted = |name: &str| quote_identifier(name).into_owned();
        match ty {
            Type::REGTYPE => self.type_name(oid, None),
            Type::REGCLASS => self
                .objects()
                .relation(oid)
                .map(|relation| self.short_name(relation.schema(), relation.name())),
            Type::REGPROC => self.routine_name(oid),
            Type::REGPROCEDURE => self.routine_signature(oid),
            Type::REGOPERATOR => self.operator_signature(oid),
            Type::REGNAMESPACE => {
                let schema = self.catalog.schema(oid)?;
                schema
                    .database
                    .is_none_or(|database| database == self.path.database)
                    .then(|| quoted(&schema.name))
            }
            Type::REGCONFIG | Type::REGDICTIONARY => self.search_object_name(ty, oid),
            Type::REGROLE => self.catalog.role(oid).map(|role| quoted(&role.name)),
            Type::REGCOLLATION => {
                self.objects().collation(CollationId(oid))?;
                self.catalog.format_collation(self.path, CollationId(oid))
            }
            _ => None,
        }
    }

    /// Reads a name as the OID alias `ty`.
    ///
    /// # Errors
    /// 42602 for wrong syntax, or the code for a missing object of that kind.
    pub(crate) fn object_oid(self, ty: Type, text: &str) -> Result<Oid> {
        let parts = split_identifiers(text, '.').unwrap_or_default();
        match (ty, &parts[..]) {
            (Type::REGTYPE, _) => self.type_oid(text),
            (Type::REGPROCEDURE, _) => self.overload_oid(text),
            (Type::REGOPERATOR, _) => self.operator_oid(text),
            (Type::REGCLASS, [_, ..]) => Ok(self.catalog.resolve(self.path, &parts)?.oid()),
            (Type::REGPROC, [_, ..]) => match &self.signatures(&parts)?[..] {
                [only] => Ok(only.oid),
                [_, ..] => Err(SqlError::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    format!("more than one function named \"{text}\""),
                )),
                [] => Err(missing(SqlState::UNDEFINED_FUNCTION, "function", text)),
            },
            (Type::REGNAMESPACE, [name]) => self.objects().schema_oid(name),
            (Type::REGCONFIG | Type::REGDICTIONARY, [_, ..]) => self.search_object_oid(ty, &parts),
            (Type::REGROLE, [name]) => self.objects().role_oid(name),
            (Type::REGCOLLATION, [_, ..]) => {
                let (schema, name) = self.catalog.split_name(self.path.database, &parts)?;
                Ok(self.catalog.resolve_collation(self.path, schema, name)?.0)
            }
            (
                Type::REGCOLLATION
                | Type::REGCLASS
                | Type::REGCONFIG
                | Type::REGDICTIONARY
                | Type::REGPROC
                | Type::REGNAMESPACE
                | Type::REGROLE,
                _,
            ) => Err(SqlError::new(SqlState::INVALID_NAME, "invalid name syntax")),
            _ => Err(SqlError::unsupported(format_args!("a name as {ty}"))),
        }
    }

    /// Without a schema, the functions of extensions are there even outside the path.
    fn signatures(self, parts: &[String]) -> Result<Vec<RoutineSignature>> {
        let (schema, name) = self.catalog.split_name(self.path.database, parts)?;
        let mut found = match self.scope().signatures_named(schema, name) {
            Err(error) if error.code == SqlState::INVALID_SCHEMA_NAME => Vec::new(),
            found => found?,
        };
        if found.is_empty() && schema.is_none() {
            found.extend(
                functions().filter(|entry| entry.name == name).map(RoutineSignature::built_in),
            );
        }
        Ok(found)
    }

    /// Reads `name(type, …)`.
    pub(crate) fn overload_oid(self, text: &str) -> Result<Oid> {
        let (name, types) = split_signature(text)?;
        let types = types.into_iter().map(|ty| self.type_oid(ty)).collect::<Result<Vec<_>>>()?;
        let parts = split_identifiers(name, '.').unwrap_or_default();
        self.signatures(&parts)?
            .iter()
            .find(|own| own.inputs == types)
            .map(|own| own.oid)
            .ok_or_else(|| missing(SqlState::UNDEFINED_FUNCTION, "function", text))
    }

    pub(crate) fn type_names(self, oids: &[Oid]) -> Vec<String> {
        oids.iter().filter_map(|oid| self.type_name(*oid, None)).collect()
    }

    /// Also finds the types that only `pg_type` has.
    pub(crate) fn type_oid(self, text: &str) -> Result<Oid> {
        let (parsed, types) = (quorate_sql_parser::parse_type_name(text)?, Fixed::of("pg_type"));
        let ty = match self.catalog.resolve_type(
            self.path,
            parsed.name.schema.as_deref(),
            &parsed.name.name,
        ) {
            Err(error) if error.code == SqlState::FEATURE_NOT_SUPPORTED => {
                let listed = types.find([("typname", Value::text(&parsed.name.name))]);
                return types
                    .get(listed, if parsed.is_array { "typarray" } else { "oid" })
                    .as_oid()
                    .ok_or(error);
            }
            // The binder tells a missing type from a row type or a domain.
            Err(error) => return Err(resolve_type(&parsed, &self.scope()).err().unwrap_or(error)),
            Ok(ty) => ty,
        };
        Typmod::new(ty, &parsed.modifiers)?;
        let ty = if parsed.is_array { ty.array() } else { Some(ty) };
        ty.map(Type::oid).ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "type", text))
    }

    pub(crate) fn type_name(self, oid: Oid, typmod: Option<i64>) -> Option<String> {
        let Some(ty) = self.catalog.type_with_oid(self.path.database, oid) else {
            let listed = Fixed::of("pg_type").get(oid, "typname");
            return listed.as_str().map(|name| {
                name.strip_prefix('_').map_or(name.into(), |element| format!("{element}[]"))
            });
        };
        Some(match typmod {
            None if ty.is_in_pg_catalog() => ty.to_string(),
            _ => self.catalog.format_type(self.path, ty, Typmod(typmod.unwrap_or(-1) as i32)),
        })
    }

    /// Whether the search path finds this relation.
    pub(crate) fn is_visible(self, schema: Oid, name: &str) -> bool {
        self.catalog.search(self.path, name).map(Relation::schema) == Some(schema)
    }

    /// A relation's name, with its schema if it needs that.
    pub(crate) fn short_name(self, schema: Oid, name: &str) -> String {
        if self.is_visible(schema, name) {
            quote_identifier(name).into()
        } else {
            self.qualified_name(schema, name)
        }
    }

    pub(crate) fn qualified_name(self, schema: Oid, name: &str) -> String {
        let schema = if self.path.temporary == Some(schema) {
            "pg_temp"
        } else {
            self.objects().schema_name(schema)
        };
        [schema, name].map(quote_identifier).join(".")
    }
}

impl<'a> Objects<'a> {
    /// The schema of an extension, if this database has installed it.
    pub(crate) fn extension_schema(self, extension: &Extension) -> Option<Oid> {
        let installed = self.extensions().iter().find(|installed| installed.name == extension.name);
        installed.map(|installed| installed.schema)
    }

    pub(crate) fn base_type(self, oid: Oid) -> Option<Oid> {
        match self.catalog.type_with_oid(self.database, oid) {
            Some(ty) => Some(self.catalog.base_type(ty, Typmod::NONE).0.oid()),
            None => Fixed::of("pg_type").get(oid, "oid").as_oid(),
        }
    }

    pub(crate) fn role_oid(self, name: &str) -> Result<Oid> {
        self.catalog
            .role_named(name)
            .map(|role| role.oid)
            .ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role", name))
    }

    pub(crate) fn schema_oid(self, name: &str) -> Result<Oid> {
        let found = self.catalog.schema_named(self.database, name).map(|schema| schema.oid);
        found.ok_or_else(|| missing(SqlState::INVALID_SCHEMA_NAME, "schema", name))
    }

    pub(crate) fn database_oid(self, name: &str) -> Result<Oid> {
        let template =
            TEMPLATES.iter().find(|(_, template)| *template == name).map(|(oid, _)| *oid);
        let found = self.catalog.database_named(name).map(|database| database.oid).or(template);
        found.ok_or_else(|| missing(SqlState::INVALID_CATALOG_NAME, "database", name))
    }

    pub(crate) fn column_id(self, relation: Oid, name: &str) -> Result<ColumnId> {
        let relation = self.relation(relation);
        let found =
            relation.into_iter().flat_map(Relation::columns).find(|column| column.name == name);
        found.map(|column| column.id).ok_or_else(|| {
            missing(
                SqlState::UNDEFINED_COLUMN,
                &format!("column \"{name}\" of relation"),
                relation.map_or("", Relation::name),
            )
        })
    }

    pub(crate) fn schema_name(self, oid: Oid) -> &'a str {
        self.catalog.schema(oid).map_or("", |schema| &schema.name)
    }

    /// What `pg_get_userbyid` returns.
    pub fn role_name(self, oid: Oid) -> String {
        self.catalog
            .role(oid)
            .map_or_else(|| format!("unknown (OID={oid})"), |role| role.name.clone())
    }
}
