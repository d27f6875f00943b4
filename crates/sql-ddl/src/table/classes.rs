//! The methods and operator classes of indexes.

use quorate_sql_parser::ddl::{IndexDefinition, Uniqueness};
use quorate_sql_schema::IndexMethod;
use quorate_sql_types::{Collation, Result, SqlError, Type};

pub(super) fn method_of(definition: &IndexDefinition) -> Result<IndexMethod> {
    let method = match definition.method.as_deref() {
        None | Some("btree") => return Ok(IndexMethod::Btree),
        Some("hash") => IndexMethod::Hash,
        Some("gin") => IndexMethod::Gin,
        Some(name @ ("gist" | "spgist" | "brin")) => {
            return Err(SqlError::unsupported(format_args!("USING {name}")));
        }
        Some(name) => {
            return Err(error!(UNDEFINED_OBJECT, "access method \"{name}\" does not exist"));
        }
    };
    let feature =
        if !matches!(definition.uniqueness, Uniqueness::None | Uniqueness::NoneNotDistinct) {
            "unique indexes"
        } else if !definition.included.is_empty() {
            "included columns"
        } else if method == IndexMethod::Hash && definition.columns.len() > 1 {
            "multicolumn indexes"
        } else if definition.columns.iter().any(|column| column.order.is_some()) {
            "ASC/DESC options"
        } else {
            return Ok(method);
        };
    Err(error!(
        FEATURE_NOT_SUPPORTED,
        "access method \"{}\" does not support {feature}",
        method.name()
    ))
}

/// Checks the class of a key, and returns it unless it is the default.
pub(super) fn class_for(
    method: IndexMethod,
    ty: Type,
    class: Option<&str>,
) -> Result<Option<String>> {
    let (family, method_name) = (family(method, ty.base()), method.name());
    let Some(class) = class else {
        let missing = || {
            error!(
                UNDEFINED_OBJECT,
                "data type {ty} has no default operator class for access method \"{method_name}\""
            )
        };
        return family.map(|_| None).ok_or_else(missing);
    };
    let stem = class.strip_suffix("_ops").unwrap_or_default();
    let accepted = match (method, stem) {
        (_, "array") => Some("array"),
        (IndexMethod::Gin, "jsonb" | "jsonb_path") => Some("jsonb"),
        (IndexMethod::Gin, "gin_trgm" | "tsvector") => {
            return Err(SqlError::unsupported(format_args!("operator class {class}")));
        }
        (IndexMethod::Gin, _) => None,
        (_, "enum") => Some("enum"),
        (_, "record") => Some("record"),
        (_, "text_pattern" | "varchar_pattern") => Some("text"),
        (_, "bpchar_pattern") => Some("bpchar"),
        _ if ty.base().extension().is_some()
            && family == Some(stem.trim_end_matches("_pattern")) =>
        {
            family
        }
        _ => Type::from_name(stem).ok().and_then(|ty| self::family(method, ty)),
    };
    match accepted {
        None => Err(error!(
            UNDEFINED_OBJECT,
            "operator class \"{class}\" does not exist for access method \"{method_name}\""
        )),
        _ if accepted == family => Ok((family != Some(stem)).then(|| class.to_owned())),
        Some("text") if ty.is_string_of_extension() => Ok(Some(class.to_owned())),
        _ => Err(error!(
            DATATYPE_MISMATCH,
            "operator class \"{class}\" does not accept data type {ty}"
        )),
    }
}

/// How the entries of an index compare strings whose own order has these rules.
pub(super) fn key_collation(
    method: IndexMethod,
    class: Option<&str>,
    rules: Collation,
) -> Result<Collation> {
    match class.filter(|class| class.ends_with("_pattern_ops")) {
        Some(class) => rules.for_patterns().ok_or_else(|| {
            let problem = "nondeterministic collations are not supported for operator class";
            error!(FEATURE_NOT_SUPPORTED, "{problem} \"{class}\"")
        }),
        None if method == IndexMethod::Btree => Ok(rules),
        None => Ok(rules.for_equality()),
    }
}

/// The default class of a type, without `_ops`.
fn family(method: IndexMethod, ty: Type) -> Option<&'static str> {
    match ty {
        _ if !ty.is_ordered() => None,
        _ if ty.is_array() => Some("array"),
        _ if method == IndexMethod::Gin && ty != Type::JSONB => None,
        _ if ty.is_enum() => Some("enum"),
        _ if ty.is_oid_alias() => Some("oid"),
        Type::VARCHAR => Some("text"),
        Type::CIDR => Some("inet"),
        _ => Some(ty.name()),
    }
}
