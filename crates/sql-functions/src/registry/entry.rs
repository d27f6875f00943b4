//! One overload of a function or operator.

use std::collections::BTreeMap;
use std::fmt;

use quorate_sql_types::{Oid, Type};

use super::{Definition, fields, number, volatility};
use crate::{Extension, Volatility, polymorphic};

/// A signature, and its implementation if Quorate has one.
pub struct Entry {
    /// Zero for syntax and for Quorate's own functions, which no catalog lists.
    pub oid: Oid,
    pub name: &'static str,
    /// Where the function appears.
    pub home: Home,
    /// Types that may be polymorphic, or unknown to Quorate.
    pub parameters: Vec<Oid>,
    /// The type of the result, or of each row.
    pub result: Oid,
    pub class: Class,
    /// As PostgreSQL declares it. [`Function::volatility`](crate::Function::volatility) can differ.
    pub volatility: Volatility,
    /// A NULL argument makes the result NULL.
    pub is_strict: bool,
    /// It reveals nothing about its arguments except through its result, not even in an error.
    pub is_leakproof: bool,
    /// The last parameter can repeat.
    pub is_variadic: bool,
    /// So many of the last parameters are optional.
    pub defaults: usize,
    /// The names of the parameters. Spaces separate the items of this list and the next two.
    pub(crate) names: &'static str,
    pub(crate) default_values: &'static str,
    /// The OUT parameters, each as its name, a colon, and the OID of its type.
    pub(crate) outputs: &'static str,
    /// The OID of the operator that is another name for this function.
    pub(crate) operator: Option<Oid>,
    pub(crate) definition: Option<&'static Definition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// A function with one result.
    Function,
    Operator,
    Aggregate,
    SetReturning,
    Window,
}

/// The schema of a function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Home {
    /// `pg_catalog`
    Catalog,
    /// `information_schema`
    InformationSchema,
    /// The schema that CREATE EXTENSION chose.
    Extension(&'static Extension),
}

impl Entry {
    /// Reads a line in the format of `postgres/signatures.txt`, which `postgres/export.sql` explains.
    pub(super) fn parse(
        line: &'static str,
        extension: Option<&'static Extension>,
        type_oids: &BTreeMap<&str, Oid>,
    ) -> Self {
        let [name, parameters, result, flags, defaults, oid, names, default_values, outputs] =
            fields(line, ';');
        Self {
            oid: number(oid),
            name,
            home: match extension {
                Some(extension) => Home::Extension(extension),
                None if name.starts_with("_pg_") => Home::InformationSchema,
                None => Home::Catalog,
            },
            parameters: parameters.split_terminator(' ').map(|name| type_oids[name]).collect(),
            result: type_oids[result],
            class: match &flags[..1] {
                "o" => Class::Operator,
                "a" => Class::Aggregate,
                "s" => Class::SetReturning,
                "w" => Class::Window,
                _ => Class::Function,
            },
            volatility: volatility(&flags[1..2]),
            is_strict: flags.contains('!'),
            is_leakproof: flags.contains('L'),
            is_variadic: flags.contains('*'),
            defaults: number(defaults) as usize,
            names,
            default_values,
            outputs,
            operator: None,
            definition: None,
        }
    }

    pub fn extension(&self) -> Option<&'static Extension> {
        match self.home {
            Home::Extension(extension) => Some(extension),
            Home::Catalog | Home::InformationSchema => None,
        }
    }

    /// Whether `pg_catalog` has a function with the same signature, which hides this one.
    pub fn is_copy(&self) -> bool {
        !super::overloads(self.name).iter().any(|entry| std::ptr::eq(entry, self))
    }

    /// `None` if the parameter has no name.
    pub fn parameter_name(&self, place: usize) -> Option<&'static str> {
        self.names.split_terminator(' ').nth(place)
    }

    /// Whether it belongs in `pg_proc`.
    pub fn is_listed_function(&self) -> bool {
        self.class != Class::Operator && self.oid != 0
    }

    /// The format level from which every node has its body, apart from the level of an extension.
    pub fn since_level(&self) -> Option<u32> {
        Some(self.definition?.since_level)
    }

    /// Whether it has the definition of its operator, and none of its own.
    pub fn only_calls_operator(&self) -> bool {
        self.definition.is_some_and(|definition| definition.selectors.is_empty())
    }

    /// Whether Quorate has its body and all its types.
    pub fn is_implemented(&self) -> bool {
        let exists = |oid: &Oid| polymorphic::is_supported(*oid) || Type::from_oid(*oid).is_some();
        self.definition.is_some() && self.parameters.iter().chain([&self.result]).all(exists)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |oid: &Oid| Type::from_oid(*oid).map_or(oid.to_string(), |ty| ty.name().into());
        write!(f, "{}({})", self.name, Vec::from_iter(self.parameters.iter().map(name)).join(", "))
    }
}
