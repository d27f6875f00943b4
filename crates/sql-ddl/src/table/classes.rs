//! The methods and operator classes of indexes.

use quorate_sql_parser::ddl::{IndexDefinition, KeyColumn, Uniqueness};
use quorate_sql_schema::DeclaredMethod::{self, Btree, Gist, Hash, Hnsw, IvfFlat, SpGist};
use quorate_sql_schema::{IndexColumn, OperatorClass, Table};
use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::{Collation, Result, SqlError, Type};

use crate::collation::check_indexable_fields;
use crate::extension::keep_extension;
use crate::parameters::class_options;
use crate::parts::{Lookup, Writer};

pub(super) fn method_of(
    lookup: Lookup<'_>,
    definition: &IndexDefinition,
) -> Result<DeclaredMethod> {
    let name = definition.method.as_deref().unwrap_or(Btree.name());
    let method = match DeclaredMethod::named(name) {
        Some(Btree) => return Ok(Btree),
        Some(method) if !matches!(method, Hnsw | IvfFlat) => method,
        Some(method) if lookup.find_extension("vector").is_ok() => method,
        _ => return Err(error!(UNDEFINED_OBJECT, "access method \"{name}\" does not exist")),
    };
    let feature =
        if !matches!(definition.uniqueness, Uniqueness::None | Uniqueness::NoneNotDistinct) {
            "unique indexes"
        } else if !definition.included.is_empty() && !matches!(method, Gist | SpGist) {
            "included columns"
        } else if matches!(method, Hash | SpGist | Hnsw | IvfFlat) && definition.columns.len() > 1 {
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

/// Gives a part of a key its operator class, and the rules by which its entries compare strings.
pub(super) async fn set_class(
    writer: &mut Writer<'_>,
    column: &mut IndexColumn,
    table: &Table,
    method: DeclaredMethod,
    written: &KeyColumn,
) -> Result<()> {
    let ty = column.ty(table);
    let name = written.class.as_deref();
    let listed = listed_class(writer.lookup(), method, ty, name);
    let default = listed_class(writer.lookup(), method, ty, None);
    column.class = match listed {
        Some(class) if !class.accepts(ty) => return Err(mismatch(class.name, ty)),
        Some(class) => {
            default.is_none_or(|usual| usual.oid != class.oid).then(|| class.name.into())
        }
        None if (method, name) == (Hnsw, Some("bit_jaccard_ops")) => {
            return Err(SqlError::unsupported("operator class bit_jaccard_ops"));
        }
        None => class_of_type(method, ty, name)?,
    };
    if !written.class_parameters.is_empty() {
        column.class_options =
            class_options(method, name.unwrap_or_default(), &written.class_parameters)?;
        column.class.clone_from(&written.class);
    }
    check_indexable_fields(writer.lookup(), ty)?;
    let rules =
        writer.lookup().order_of(column.compared_type(table), column.declared_collation(table))?;
    let Some(class) = listed else {
        column.key_collation = key_collation(method, column.class.as_deref(), rules)?;
        return Ok(());
    };
    column.key_collation =
        match class.terms(writer.catalog().default_collation(writer.database()).for_case()) {
            // Indexes of format level 1 record no OID for these classes, so new ones do not either.
            TermClass::Jsonb | TermClass::JsonbPath | TermClass::Array => {
                column.key_collation = rules.for_equality();
                return Ok(());
            }
            TermClass::Trigrams(locale) => locale,
            // Its purpose is to find prefixes.
            _ if method == SpGist => rules.for_equality(),
            _ => rules,
        };
    column.class_oid = Some(class.oid);
    match class.extension {
        Some(extension) => keep_extension(&mut writer.locks, extension).await,
        None => Ok(()),
    }
}

/// A vector index needs a fixed number of dimensions, and its codes must fit into keys.
pub(super) fn check_dimensions(column: &IndexColumn, table: &Table) -> Result<()> {
    let count_max = match column.ty(table).base() {
        Type::VECTOR => 2000,
        Type::HALFVEC => 4000,
        _ => 16_000,
    };
    match column.typmod(table).0 {
        ..0 => Err(error!(INVALID_PARAMETER_VALUE, "column does not have dimensions")),
        count if count <= count_max => Ok(()),
        _ => Err(quorate_sql_types::SqlError::shared_limit(format!(
            "column cannot have more than {count_max} dimensions for a vector index"
        ))),
    }
}

/// The class with this name, or else the default one. A type prefers its own.
fn listed_class(
    lookup: Lookup<'_>,
    method: DeclaredMethod,
    ty: Type,
    name: Option<&str>,
) -> Option<&'static OperatorClass> {
    let fitting = OperatorClass::all().iter().filter(|class| {
        class.method == method
            && name.map_or_else(|| class.is_default && class.accepts(ty), |name| class.name == name)
            && class.extension.is_none_or(|extension| lookup.find_extension(extension).is_ok())
    });
    fitting.min_by_key(|class| class.input != ty.base().name())
}

fn mismatch(class: &str, ty: Type) -> SqlError {
    error!(DATATYPE_MISMATCH, "operator class \"{class}\" does not accept data type {ty}")
}

/// Checks a class that is not listed, and returns it unless it is the default. Only `btree` and `hash`
/// have such classes.
pub(crate) fn class_of_type(
    method: DeclaredMethod,
    ty: Type,
    class: Option<&str>,
) -> Result<Option<String>> {
    let has_any = matches!(method, Btree | Hash);
    let method_name = method.name();
    let lacks_hash = matches!(
        ty.base(),
        Type::BIT
            | Type::VARBIT
            | Type::TSVECTOR
            | Type::TSQUERY
            | Type::VECTOR
            | Type::HALFVEC
            | Type::MONEY
    );
    let family = family(ty.base()).filter(|_| has_any && !(method == Hash && lacks_hash));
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
    let accepted = match stem {
        _ if !has_any => None,
        "array" | "enum" | "range" | "record" => Some(stem),
        "text_pattern" | "varchar_pattern" => Some("text"),
        "bpchar_pattern" => Some("bpchar"),
        _ if ty.is_string_of_extension() && family == Some(stem.trim_end_matches("_pattern")) => {
            family
        }
        _ => Type::from_name(stem).ok().and_then(self::family),
    };
    match accepted {
        None => Err(error!(
            UNDEFINED_OBJECT,
            "operator class \"{class}\" does not exist for access method \"{method_name}\""
        )),
        _ if accepted == family => Ok((family != Some(stem)).then(|| class.to_owned())),
        Some("text") if ty.is_string_of_extension() => Ok(Some(class.to_owned())),
        _ => Err(mismatch(class, ty)),
    }
}

/// How the entries of an index compare strings whose own order has these rules.
fn key_collation(
    method: DeclaredMethod,
    class: Option<&str>,
    rules: Collation,
) -> Result<Collation> {
    match class.filter(|class| class.ends_with("_pattern_ops")) {
        Some(class) => rules.for_patterns().ok_or_else(|| {
            let problem = "nondeterministic collations are not supported for operator class";
            error!(FEATURE_NOT_SUPPORTED, "{problem} \"{class}\"")
        }),
        None if method == Btree => Ok(rules),
        None => Ok(rules.for_equality()),
    }
}

/// The default class of a type, without `_ops`.
fn family(ty: Type) -> Option<&'static str> {
    match ty {
        _ if !ty.is_ordered() => None,
        _ if ty.is_array() => Some("array"),
        _ if ty.is_enum() => Some("enum"),
        _ if ty.is_range() => Some("range"),
        _ if ty.is_oid_alias() => Some("oid"),
        Type::VARCHAR => Some("text"),
        Type::CIDR => Some("inet"),
        _ => Some(ty.name()),
    }
}
