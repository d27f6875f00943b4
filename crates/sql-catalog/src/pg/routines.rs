//! `pg_proc`, and the functions that describe its rows. All come from the registry.

use quorate_sql_functions::{Class, Entry, Volatility, entry_with_oid};
use quorate_sql_schema::oids;
use quorate_sql_types::{Array, Oid, Result, SqlError, Value};

use crate::{Sink, Viewer, emit};

const LANGUAGE_INTERNAL: Oid = 12;

pub(crate) fn functions(_: Viewer<'_>, out: &mut Sink<'_>) {
    for entry in quorate_sql_functions::functions().filter(|entry| entry.extension().is_none()) {
        let parameters = entry.parameters.iter().copied().map(Value::Oid);
        emit!(
            out,
            oid = entry.oid,
            proname = entry.name,
            pronamespace = oids::PG_CATALOG,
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
    pub(crate) fn function_arguments(self, oid: Oid) -> Option<String> {
        Some(self.type_names(&listed_function(oid)?.parameters).join(", "))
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
