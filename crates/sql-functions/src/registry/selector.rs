//! The notation with which a definition selects its entries.
//!
//! | selector | selects |
//! |---|---|
//! | `ceil, ceiling` | all overloads of both names |
//! | `sqrt(float8)`, `pi()` | the overload with these parameters |
//! | `+(integer, integer)` | the overloads on the types of a group, see [`GROUPS`] |
//! | `-(date\|time, _)` | either of two types, and then any type |
//! | `<>(!xid\|point, _)` | any type but these |
//! | `round(numeric, ..)` | any further parameters, or none |
//!
//! Semicolons separate several selectors. Types have their names in `pg_type`.

use std::collections::BTreeMap;

use quorate_sql_types::Oid;

/// Types whose values have the same representation.
const GROUPS: &[(&str, &str)] = &[
    ("integer", "int2|int4|int8"),
    ("float", "float4|float8"),
    ("string", "text|bpchar|name"),
    ("datetime", "date|time|timetz|timestamp|timestamptz"),
];

pub(super) struct Selector {
    names: &'static str,
    parameters: Vec<Parameter>,
    allows_more: bool,
}

enum Parameter {
    Any,
    AnyBut(Vec<Oid>),
    OneOf(Vec<Oid>),
}

impl Parameter {
    fn parse(text: &str, type_oids: &BTreeMap<&str, Oid>) -> Self {
        let oid = |name| *type_oids.get(name).unwrap_or_else(|| panic!("{name} is not a type"));
        if text == "_" {
            return Self::Any;
        }
        if let Some(excluded) = text.strip_prefix('!') {
            return Self::AnyBut(excluded.split('|').map(oid).collect());
        }
        let members =
            |name| GROUPS.iter().find(|group| group.0 == name).map_or(name, |group| group.1);
        Self::OneOf(text.split('|').flat_map(|name| members(name).split('|')).map(oid).collect())
    }

    fn accepts(&self, ty: Oid) -> bool {
        match self {
            Self::Any => true,
            Self::AnyBut(excluded) => !excluded.contains(&ty),
            Self::OneOf(types) => types.contains(&ty),
        }
    }
}

impl Selector {
    pub(super) fn parse_all(text: &'static str, type_oids: &BTreeMap<&str, Oid>) -> Vec<Self> {
        let parse = |text: &'static str| {
            let (names, list) = text.trim_end_matches(')').split_once('(').unwrap_or((text, ".."));
            let fixed = list.trim_end_matches("..").split_terminator(", ");
            Self {
                names,
                parameters: fixed.map(|text| Parameter::parse(text, type_oids)).collect(),
                allows_more: list.ends_with(".."),
            }
        };
        text.split("; ").map(parse).collect()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.names.split(", ")
    }

    pub(super) fn accepts(&self, types: &[Oid]) -> bool {
        let count = self.parameters.len();
        (types.len() == count || (self.allows_more && types.len() > count))
            && self.parameters.iter().zip(types).all(|(parameter, ty)| parameter.accepts(*ty))
    }
}
