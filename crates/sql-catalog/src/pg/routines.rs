//! `pg_proc`, and the functions that describe its rows. All come from the registry.

use quorate_sql_functions::{Class, Entry, Volatility, entry_with_oid};
use quorate_sql_schema::oids;
use quorate_sql_types::{Array, Oid, Result, SqlError, Type, Value, quote_identifier};

use crate::{Sink, Viewer, emit};

const LANGUAGE_INTERNAL: Oid = 12;
/// The OID of `pg_proc`.
pub(crate) const FUNCTION_CLASS: Oid = 1255;

pub(crate) fn functions(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for entry in quorate_sql_functions::functions() {
        let Some(schema) = viewer.function_schema(entry) else { continue };
        let parameters = entry.parameters.iter().copied().map(Value::Oid);
        emit!(
            out,
            oid = entry.oid,
            proname = entry.name,
            pronamespace = schema,
            proowner = oids::FIRST_ROLE,
            prolang = LANGUAGE_INTERNAL,
            prokind = kind_letter(entry.class),
            proleakproof = entry.is_leakproof,
            proisstrict = entry.is_strict,
            proretset = entry.class == Class::SetReturning,
            provolatile = volatility_letter(entry.volatility),
            pronargs = entry.parameters.len(),
            prorettype = entry.result,
            proargtypes = Value::from(Array::vector(parameters.collect())),
            prosrc = entry.name,
        );
    }
}

/// The rows of `pg_depend` that make types and functions members of their extensions. pg_dump skips those.
pub(crate) fn memberships(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for installed in viewer.extensions() {
        let is_member =
            |entry: &&Entry| entry.extension().is_some_and(|own| own.name == installed.name);
        let functions = quorate_sql_functions::functions().filter(is_member);
        let types = Type::of_extension(&installed.name)
            .map(|ty| (quorate_sql_schema::Class::Type as Oid, ty.oid()));
        for (class, member) in functions.map(|entry| (FUNCTION_CLASS, entry.oid)).chain(types) {
            emit!(
                out,
                classid = class,
                objid = member,
                objsubid = 0,
                refclassid = quorate_sql_schema::Class::Extension,
                refobjid = installed.oid,
                refobjsubid = 0,
                deptype = b'e'
            );
        }
    }
}

fn kind_letter(class: Class) -> u8 {
    match class {
        Class::Aggregate => b'a',
        Class::Window => b'w',
        Class::Function | Class::Operator | Class::SetReturning => b'f',
    }
}

fn volatility_letter(volatility: Volatility) -> u8 {
    match volatility {
        Volatility::Immutable => b'i',
        Volatility::Stable => b's',
        Volatility::Volatile => b'v',
    }
}

pub(crate) fn listed_function(oid: Oid) -> Option<&'static Entry> {
    entry_with_oid(oid).filter(|entry| entry.is_listed_function())
}

impl Viewer<'_> {
    /// `None` if this database has not installed the function's extension.
    pub(crate) fn function_schema(self, entry: &Entry) -> Option<Oid> {
        entry
            .extension()
            .map_or(Some(oids::PG_CATALOG), |extension| self.extension_schema(extension))
    }

    pub(crate) fn is_function_visible(self, entry: &Entry) -> bool {
        let is_hidden = |schema| !self.path.searched().any(|searched| searched == schema);
        !entry.is_copy() && !self.function_schema(entry).is_some_and(is_hidden)
    }

    /// The text form of `regprocedure`.
    pub(crate) fn function_signature(self, entry: &Entry) -> String {
        let name = match self.function_schema(entry) {
            Some(schema) if !self.is_function_visible(entry) => {
                self.qualified_name(schema, entry.name)
            }
            _ => quote_identifier(entry.name).into(),
        };
        format!("{name}({})", self.type_names(&entry.parameters).join(","))
    }

    pub(crate) fn function_arguments(self, oid: Oid) -> Option<String> {
        let entry = listed_function(oid)?;
        let types = self.type_names(&entry.parameters).into_iter().enumerate();
        let parameters = types.map(|(place, ty)| match entry.parameter_name(place) {
            Some(name) => format!("{} {ty}", quote_identifier(name)),
            None => ty,
        });
        Some(Vec::from_iter(parameters).join(", "))
    }

    pub(crate) fn function_result(self, oid: Oid) -> Option<String> {
        let entry = listed_function(oid)?;
        let prefix = if entry.class == Class::SetReturning { "SETOF " } else { "" };
        Some(format!("{prefix}{}", self.type_name(entry.result, None)?))
    }

    pub(crate) fn function_definition(self, oid: Oid) -> Result<Option<String>> {
        match listed_function(oid) {
            Some(_) => Err(SqlError::unsupported("printing the definition of a built-in function")),
            None => Ok(None),
        }
    }
}
