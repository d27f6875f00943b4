//! Turns objects into records.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_types::json::{Escapes, Kind, Parsed};
use quorate_sql_types::{Array, Dimension, FormatContext, Record, Result, SqlError, SqlState};
use quorate_sql_types::{CastContext, Type, Typmod, Value, attributes_of, text};

use super::read::require;
use crate::call::Call;
use crate::scalar::array::collect;

/// The record that gives the columns and their defaults, and the text of the document.
fn arguments<'a>(call: &Call<'a>) -> Result<(&'a Record, Option<String>)> {
    let has_base = call.function.entry().parameters.len() > 1;
    if has_base && !call.function.result.is_row() {
        let message = format!("first argument of {} must be a row type", call.function.name());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let ([Value::Record(base), ..] | [.., Value::Record(base)]) = call.arguments else {
        let message =
            format!("could not determine row type for result of {}", call.function.name());
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    if matches!(call.arguments, [.., Value::Record(columns)] if columns.types != base.types) {
        let message = "function return row and query-specified return row do not match";
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let document = Some(call.value(has_base.into())?).filter(|it| !it.is_null());
    Ok((base, document.map(|it| text::to_string(it, Type::JSON, call.context)).transpose()?))
}

pub(super) fn record(call: &mut Call<'_>) -> Result<Value> {
    let (base, Some(text)) = arguments(call)? else { return call.value(0).cloned() };
    fill(call, base, &Parsed::new(&text, Escapes::Checked)?)
}

pub(super) fn records(call: &Call<'_>) -> Result<Value> {
    let (base, Some(text)) = arguments(call)? else { return Ok(Value::Null) };
    let whole = Parsed::new(&text, Escapes::Checked)?;
    require(call, Kind::Array, whole.kind())?;
    collect(&mut whole.elements().iter().map(|object| fill(call, base, object)))
}

fn fill(call: &Call<'_>, base: &Record, object: &Parsed<'_>) -> Result<Value> {
    require(call, Kind::Object, object.kind())?;
    filled(base, object, call.context)
}

/// Converts a whole document for JSON_QUERY. Unlike in a field, a string keeps its quotes.
pub(super) fn whole(
    document: &str,
    ty: Type,
    typmod: Typmod,
    context: &dyn FormatContext,
) -> Result<Value> {
    if ty.is_composite() {
        return row(&Parsed::new(document, Escapes::Checked)?, &Value::Null, ty, context);
    }
    let Some(element) = ty.element() else { return text::input(document, ty, typmod, context) };
    typmod.apply(
        array(&Parsed::new(document, Escapes::Checked)?, element, context)?,
        CastContext::Assignment,
    )
}

fn filled(base: &Record, object: &Parsed<'_>, context: &dyn FormatContext) -> Result<Value> {
    let (members, mut record) = (BTreeMap::from_iter(object.members()), base.clone());
    for (place, name) in base.names(context)?.iter().enumerate() {
        if let Some(part) = members.get(&**name) {
            record.values[place] = field(part, &base.values[place], base.types[place], context)?;
        }
    }
    Ok(record.into())
}

/// A nested object fills a nested row. `old` has the fields that it omits.
fn row(part: &Parsed<'_>, old: &Value, ty: Type, context: &dyn FormatContext) -> Result<Value> {
    if part.kind() != Kind::Object {
        return Err(SqlError::invalid_parameter(format!(
            "a value of type {ty} needs a JSON object"
        )));
    }
    if let Value::Record(base) = old {
        return filled(base, part, context);
    }
    let types: Arc<[Type]> = attributes_of(ty, context)?.iter().map(|own| own.ty).collect();
    let values = vec![Value::Null; types.len()];
    filled(&Record { ty, names: Arc::default(), types, values }, part, context)
}

/// The binder enforces lengths and domains on the result.
fn field(part: &Parsed<'_>, old: &Value, ty: Type, context: &dyn FormatContext) -> Result<Value> {
    let ty = ty.base();
    match (part.kind(), ty.element()) {
        (Kind::Null, _) => Ok(Value::Null),
        _ if matches!(ty, Type::JSON | Type::JSONB) => {
            text::input(part.text, ty, Typmod::NONE, context)
        }
        (kind, _) if kind != Kind::String && ty.is_composite() => row(part, old, ty, context),
        (Kind::String, _) | (_, None) => text::input(&part.unquoted(), ty, Typmod::NONE, context),
        (_, Some(element)) => array(part, element, context),
    }
}

/// The first element of each level decides whether another dimension follows.
fn array(part: &Parsed<'_>, element: Type, context: &dyn FormatContext) -> Result<Value> {
    let (mut level, mut dimensions) = (vec![part], Vec::new());
    while let Some(first) =
        level.first().filter(|it| dimensions.is_empty() || it.kind() == Kind::Array)
    {
        let length = first.elements().len();
        if level.iter().any(|it| it.kind() != Kind::Array || it.elements().len() != length) {
            return Err(SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                "malformed JSON array",
            ));
        }
        dimensions.push(Dimension { lower: 1, length: length as i32 });
        level = level.into_iter().flat_map(Parsed::elements).collect();
    }
    let flat = collect(&mut level.into_iter().map(|it| field(it, &Value::Null, element, context)))?;
    Ok(Array::new(dimensions, flat.as_array().map_or(&[][..], Array::elements).to_vec())?.into())
}
