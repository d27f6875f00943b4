//! The functions and operators of `json` and `jsonb`.

pub(crate) mod build;
mod change;
mod contain;
pub(crate) mod path;
mod populate;
mod read;
pub(crate) mod standard;

use quorate_sql_types::inverted::Operator;
use quorate_sql_types::json::{Draft, Escapes, Node, Parsed};
use quorate_sql_types::{Jsonb, Result, SqlError, Type, Value, work};

use crate::CollationUse::Pattern;
use crate::aggregate::Kind;
use crate::call::Call;
use crate::find_cast;
use crate::registry::{Definition, Role, aggregate, rows, scalar};
use crate::sets::elements;
use build::Recipe;

pub(crate) const DEFINITIONS: &[Definition] = &[
    // Building documents.
    scalar("to_json, to_jsonb, row_to_json, array_to_json", build::convert),
    scalar("json_build_array, jsonb_build_array", |c| build::variadic(c, Recipe::ARRAY)),
    scalar("json_build_object, jsonb_build_object", |c| build::variadic(c, Recipe::OBJECT)),
    scalar("json_object, jsonb_object", build::from_arrays),
    collect("json_agg, jsonb_agg", Recipe::ARRAY),
    collect("json_agg_strict, jsonb_agg_strict", Recipe::ARRAY.strict()),
    collect("json_object_agg, jsonb_object_agg", Recipe::OBJECT),
    collect("json_object_agg_strict, jsonb_object_agg_strict", Recipe::OBJECT.strict()),
    collect("json_object_agg_unique, jsonb_object_agg_unique", Recipe::OBJECT.unique()),
    collect(
        "json_object_agg_unique_strict, jsonb_object_agg_unique_strict",
        Recipe::OBJECT.unique().strict(),
    ),
    // Reading them.
    scalar("->, ->>", read::child).cheap(),
    scalar("json_object_field, json_object_field_text", read::child),
    scalar("jsonb_object_field, jsonb_object_field_text", read::child),
    scalar("json_array_element, json_array_element_text", read::child),
    scalar("jsonb_array_element, jsonb_array_element_text", read::child),
    scalar("#>, #>>", |c| read::descendant(c, c.array(1)?.elements())).cheap(),
    scalar("[](jsonb, _)", |c| read::descendant(c, c.from(1))).cheap(),
    scalar("json_extract_path, json_extract_path_text", |c| read::descendant(c, c.from(1))),
    scalar("jsonb_extract_path, jsonb_extract_path_text", |c| read::descendant(c, c.from(1))),
    scalar("json_typeof", |c| Ok(read::outline(c)?.0.name().into())),
    scalar("jsonb_typeof", |c| Ok(read::outline(c)?.0.name().into())).cheap(),
    scalar("json_array_length, jsonb_array_length", read::array_length),
    scalar("jsonb_pretty", |c| Ok(c.jsonb(0)?.to_pretty_text()?.into())),
    rows("json_array_elements, json_array_elements_text", |c| {
        read::array_elements(c).map(elements)
    }),
    rows("jsonb_array_elements, jsonb_array_elements_text", |c| {
        read::array_elements(c).map(elements)
    }),
    rows("json_each, json_each_text, json_object_keys", |c| read::members(c).map(elements)),
    rows("jsonb_each, jsonb_each_text, jsonb_object_keys", |c| read::members(c).map(elements)),
    scalar("json_to_record, jsonb_to_record", populate::record).role(Role::TakesColumns),
    scalar("json_populate_record, jsonb_populate_record", populate::record)
        .role(Role::TakesColumns),
    rows("json_to_recordset, jsonb_to_recordset", |c| populate::records(c).map(elements))
        .role(Role::TakesColumns),
    rows("json_populate_recordset, jsonb_populate_recordset", |c| {
        populate::records(c).map(elements)
    })
    .role(Role::TakesColumns),
    scalar("jsonb_populate_record_valid", populate::is_valid).role(Role::TestsRecord),
    // Containment.
    scalar("@>, jsonb_contains(jsonb, jsonb)", |c| contain::contains(c.jsonb(0)?, c.jsonb(1)?))
        .cheap()
        .role(Role::Search(Operator::Contains)),
    scalar("<@, jsonb_contained(jsonb, jsonb)", |c| contain::contains(c.jsonb(1)?, c.jsonb(0)?))
        .cheap()
        .role(Role::SearchRight(Operator::Contains)),
    scalar("?, jsonb_exists", |c| {
        Ok(c.jsonb(0)?.names().any(|name| Some(name) == c.optional_text(1)).into())
    })
    .cheap()
    .role(Role::Search(Operator::HasKey)),
    scalar("?|, jsonb_exists_any(jsonb, _)", |c| {
        Ok(contain::found_names(c)?.any(|found| found).into())
    })
    .cheap()
    .role(Role::Search(Operator::HasAnyKey)),
    scalar("?&, jsonb_exists_all", |c| Ok(contain::found_names(c)?.all(|found| found).into()))
        .cheap()
        .role(Role::Search(Operator::HasAllKeys)),
    // Changes.
    scalar("||, jsonb_concat(jsonb, jsonb)", change::concatenate),
    scalar("-, jsonb_delete(jsonb, _)", change::delete).cheap(),
    scalar("#-, jsonb_delete_path", change::delete_path),
    scalar("jsonb_set, jsonb_set_lax", change::set),
    scalar("jsonb_insert", change::insert),
    scalar("[]=(jsonb, ..)", change::assign),
    scalar("json_strip_nulls, jsonb_strip_nulls", change::strip_nulls),
    // Paths.
    scalar("@?", path::exists).role(Role::Search(Operator::PathExists)).uses(Pattern),
    scalar("@@(jsonb, jsonpath)", path::matches)
        .role(Role::Search(Operator::Matches))
        .uses(Pattern),
    scalar("jsonb_path_exists, jsonb_path_exists_tz", path::exists).uses(Pattern),
    scalar("jsonb_path_match, jsonb_path_match_tz", path::matches).uses(Pattern),
    scalar("jsonb_path_query_first, jsonb_path_query_first_tz", |c| {
        Ok(path::query(c)?.into_iter().next().into())
    })
    .uses(Pattern),
    scalar("jsonb_path_query_array, jsonb_path_query_array_tz", |c| {
        let items = path::query(c)?;
        finished(Draft::Array(items.iter().map(|item| Draft::Node(item.root())).collect()))
    })
    .uses(Pattern),
    rows("jsonb_path_query, jsonb_path_query_tz", |c| {
        Ok(Box::new(path::query(c)?.into_iter().map(|item| Ok(item.into()))))
    })
    .uses(Pattern),
];

const fn collect(names: &'static str, recipe: Recipe) -> Definition {
    aggregate(names, Kind::Json(recipe.of_aggregate()))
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
pub(crate) fn typed(text: String, ty: Type) -> Result<Value> {
    work::read(text.len());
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
