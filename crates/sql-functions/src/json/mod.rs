//! The functions and operators of `json` and `jsonb`.
//!
//! Most functions exist for both types, and are listed here without their prefix.

pub(crate) mod build;
mod change;
mod contain;
pub(crate) mod path;
mod populate;
mod read;

use quorate_sql_types::json::{Draft, Escapes, Node, Parsed};
use quorate_sql_types::{Jsonb, Result, SqlError, Type, Value};

use crate::call::{Call, Scalar};
use crate::find_cast;
use crate::sets::{Start, elements};
pub(crate) use populate::takes_columns;

/// The name without `json_` or `jsonb_`.
pub(crate) fn stem(name: &str) -> Option<&str> {
    name.strip_prefix("json_").or_else(|| name.strip_prefix("jsonb_"))
}

pub(crate) fn find(name: &str, first: Type) -> Option<Scalar> {
    Some(match name {
        "to_json" | "to_jsonb" | "row_to_json" | "array_to_json" => build::convert,
        "JSON_OBJECT" | "JSONB_OBJECT" | "JSON_ARRAY" | "JSONB_ARRAY" => build::standard,
        "IS JSON" => read::is_json,
        _ if matches!(first, Type::JSON | Type::JSONB) => {
            return find_stem(stem(name).unwrap_or(name));
        }
        _ => return find_stem(stem(name)?),
    })
}

fn find_stem(stem: &str) -> Option<Scalar> {
    Some(match stem.trim_end_matches("_text").trim_end_matches("_tz") {
        "->" | "->>" | "object_field" | "array_element" => read::child,
        "#>" | "#>>" => |c| read::descendant(c, c.array(1)?.elements()),
        "[]" | "extract_path" => |c| read::descendant(c, c.from(1)),
        "typeof" => |c| Ok(read::outline(c)?.0.name().into()),
        "array_length" => read::array_length,
        "pretty" => |c| Ok(c.jsonb(0)?.to_pretty_text()?.into()),
        "@>" | "contains" => |c| contain::contains(c.jsonb(0)?, c.jsonb(1)?),
        "<@" | "contained" => |c| contain::contains(c.jsonb(1)?, c.jsonb(0)?),
        "?" | "exists" => {
            |c| Ok(c.jsonb(0)?.names().any(|it| Some(it) == c.optional_text(1)).into())
        }
        "?|" | "exists_any" => |c| Ok(contain::found_names(c)?.any(|found| found).into()),
        "?&" | "exists_all" => |c| Ok(contain::found_names(c)?.all(|found| found).into()),
        "||" | "concat" => change::concatenate,
        "-" | "delete" => change::delete,
        "#-" | "delete_path" => change::delete_path,
        "set" | "set_lax" => change::set,
        "insert" => change::insert,
        "[]=" => change::assign,
        "strip_nulls" => change::strip_nulls,
        "build_array" | "build_object" => build::variadic,
        "object" => build::from_arrays,
        "to_record" | "populate_record" => populate::record,
        "@?" | "path_exists" => path::exists,
        "@@" | "path_match" => path::matches,
        "path_query_first" => |c| Ok(path::query(c)?.into_iter().next().into()),
        "path_query_array" => |c| {
            let items = path::query(c)?;
            finished(Draft::Array(items.iter().map(|item| Draft::Node(item.root())).collect()))
        },
        _ => return None,
    })
}

pub(crate) fn find_set(name: &str) -> Option<Start> {
    Some(match stem(name)?.trim_end_matches("_text").trim_end_matches("_tz") {
        "array_elements" => |c| read::array_elements(c).map(elements),
        "each" | "object_keys" => |c| read::members(c).map(elements),
        "to_recordset" | "populate_recordset" => |c| populate::records(c).map(elements),
        "path_query" => |c| Ok(Box::new(path::query(c)?.into_iter().map(|item| Ok(item.into())))),
        _ => return None,
    })
}

/// Casts a `jsonb` to a number or a truth value.
pub(crate) fn cast_scalar(node: Node<'_>, target: Type) -> Result<Value> {
    match (node.as_number(), node.as_bool(), node.kind().name()) {
        (Some(number), ..) if target != Type::BOOL => convert(number.into(), Type::NUMERIC, target),
        (_, Some(truth), _) if target == Type::BOOL => Ok(truth.into()),
        (.., "null") => Ok(Value::Null),
        (.., kind) => {
            let kind = if kind == "number" { "numeric" } else { kind };
            Err(SqlError::invalid_parameter(format!("cannot cast jsonb {kind} to type {target}")))
        }
    }
}

/// A cast that needs no settings.
fn convert(value: Value, source: Type, target: Type) -> Result<Value> {
    let cast = find_cast(source, target, crate::CastContext::Explicit);
    cast.ok_or_else(|| SqlError::internal(format!("{source} has no cast to {target}")))?
        .apply(value, &quorate_sql_types::FormatSettings::default())
}

fn finished(draft: Draft<'_>) -> Result<Value> {
    draft.finish().map(Value::from)
}

/// Makes a `json` or a `jsonb` of a valid text.
fn typed(text: String, ty: Type) -> Result<Value> {
    if ty == Type::JSONB {
        Jsonb::parse(&text).map(Value::from)
    } else {
        Ok(Value::Json(text.into()))
    }
}

/// A step of a path, as an index into an array.
fn subscript(step: &str) -> Option<i64> {
    step.trim_start_matches(quorate_sql_types::text::is_space).parse::<i32>().ok().map(i64::from)
}

/// Where an index points. A negative one counts from the end.
fn place(index: i64, count: usize) -> Option<usize> {
    usize::try_from(if index < 0 { index + count as i64 } else { index }).ok()
}

/// The first argument, of either type.
enum Document<'a> {
    Text(Parsed<'a>),
    Binary(Node<'a>),
}

impl<'a> Document<'a> {
    fn of(call: &Call<'a>, escapes: Escapes) -> Result<Self> {
        match call.value(0)? {
            Value::Json(text) => Parsed::new(text, escapes).map(Self::Text),
            _ => call.jsonb(0).map(Self::Binary),
        }
    }
}
