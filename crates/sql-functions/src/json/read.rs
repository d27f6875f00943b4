//! Takes documents apart.

use std::sync::Arc;

use quorate_sql_types::json::{Escapes, Kind, Node, Parsed};
use quorate_sql_types::{Jsonb, Result, SqlError, Type, Value};

use super::{Document, place, subscript};
use crate::call::Call;
use crate::scalar::array::collect;

/// A part of a `json`, as that type or as `text`.
fn text_part(part: &Parsed<'_>, ty: Type) -> Result<Value> {
    Ok(match part.kind() {
        _ if ty == Type::JSON => Value::Json(part.text.into()),
        Kind::Null => Value::Null,
        _ => Value::text(part.unquoted()),
    })
}

/// A part of a `jsonb`, as that type or as `text`.
fn binary_part(node: Node<'_>, ty: Type) -> Result<Value> {
    Ok(match node.scalar_text() {
        _ if ty == Type::JSONB => Jsonb::from(node).into(),
        _ if node.kind() == Kind::Null => Value::Null,
        Some(text) => text.into(),
        None => node.to_text()?.into(),
    })
}

fn text_element<'a>(array: &'a Parsed<'a>, index: i64) -> Option<&'a Parsed<'a>> {
    array.elements().get(place(index, array.elements().len())?)
}

fn binary_element(array: Node<'_>, index: i64) -> Option<Node<'_>> {
    array.elements().nth(place(index, array.count())?)
}

pub(super) fn child(call: &mut Call<'_>) -> Result<Value> {
    let ty = call.function.result;
    let found = match (Document::of(call, Escapes::Checked)?, call.optional_text(1)) {
        (Document::Text(whole), Some(key)) => {
            whole.members().rfind(|(name, _)| name == key).map(|(_, it)| text_part(it, ty))
        }
        (Document::Text(whole), None) => {
            text_element(&whole, call.int(1)?).map(|it| text_part(it, ty))
        }
        (Document::Binary(whole), Some(key)) => whole.get(key).map(|it| binary_part(it, ty)),
        // PostgreSQL stores a scalar as an array of one element, which shows here.
        (Document::Binary(whole), None) if whole.kind().is_scalar() => {
            matches!(call.int(1)?, -1 | 0).then(|| binary_part(whole, ty))
        }
        (Document::Binary(whole), None) => {
            binary_element(whole, call.int(1)?).map(|it| binary_part(it, ty))
        }
    };
    found.unwrap_or(Ok(Value::Null))
}

pub(super) fn descendant(call: &Call<'_>, path: &[Value]) -> Result<Value> {
    let Some(path) = Option::<Vec<_>>::from_iter(path.iter().map(Value::as_str)) else {
        return Ok(Value::Null);
    };
    let found = match Document::of(call, Escapes::Checked)? {
        Document::Text(whole) => {
            last_match(&whole, &path).map(|it| text_part(it, call.function.result))
        }
        Document::Binary(whole) => path
            .iter()
            .try_fold(whole, |node, step| {
                node.get(step).or_else(|| binary_element(node, subscript(step)?))
            })
            .map(|it| binary_part(it, call.function.result)),
    };
    found.unwrap_or(Ok(Value::Null))
}

/// With duplicate keys, a path can match several parts.
fn last_match<'a>(part: &'a Parsed<'a>, path: &[&str]) -> Option<&'a Parsed<'a>> {
    let [step, rest @ ..] = path else { return Some(part) };
    let members = part.members().filter(|(key, _)| key == step).map(|(_, value)| value);
    let element = subscript(step).and_then(|index| text_element(part, index));
    members.rev().chain(element).find_map(|child| last_match(child, rest))
}

/// The kind of a document, and its length if it is an array.
pub(super) fn outline(call: &Call<'_>) -> Result<(Kind, usize)> {
    Ok(match Document::of(call, Escapes::Unchecked)? {
        Document::Text(whole) => (whole.kind(), whole.elements().len()),
        Document::Binary(whole) => (whole.kind(), whole.count()),
    })
}

pub(super) fn array_length(call: &mut Call<'_>) -> Result<Value> {
    let what = match outline(call)? {
        (Kind::Array, length) => return Ok((length as i64).into()),
        (Kind::Object, _) => "non-array",
        _ => "scalar",
    };
    Err(SqlError::invalid_parameter(format!("cannot get array length of a {what}")))
}

pub(super) fn require(call: &Call<'_>, wanted: Kind, found: Kind) -> Result<()> {
    let what = match found {
        _ if found == wanted => return Ok(()),
        Kind::Array => "an array",
        Kind::Object => "an object",
        _ => "a scalar",
    };
    Err(SqlError::invalid_parameter(format!("cannot call {} on {what}", call.function.name())))
}

pub(super) fn array_elements(call: &Call<'_>) -> Result<Value> {
    let ty = call.function.result;
    match Document::of(call, if ty == Type::TEXT { Escapes::Checked } else { Escapes::Unchecked })?
    {
        Document::Text(whole) => {
            require(call, Kind::Array, whole.kind())?;
            collect(&mut whole.elements().iter().map(|it| text_part(it, ty)))
        }
        Document::Binary(whole) => {
            require(call, Kind::Array, whole.kind())?;
            collect(&mut whole.elements().map(|it| binary_part(it, ty)))
        }
    }
}

/// A row for each member: its key, or a record of its key and value.
pub(super) fn members(call: &Call<'_>) -> Result<Value> {
    let columns = call.function.columns();
    let names = Arc::from_iter(columns.iter().map(|(name, _)| name.to_string()));
    let types = Arc::from_iter(columns.iter().map(|(_, ty)| *ty));
    let row = |key: &str, value: &dyn Fn(Type) -> Result<Value>| match types.last() {
        Some(ty) => {
            Ok(Value::named_record(names.clone(), types.clone(), vec![key.into(), value(*ty)?]))
        }
        None => Ok(key.into()),
    };
    match Document::of(call, Escapes::Checked)? {
        Document::Text(whole) => {
            require(call, Kind::Object, whole.kind())?;
            collect(&mut whole.members().map(|(key, it)| row(&key, &|ty| text_part(it, ty))))
        }
        Document::Binary(whole) => {
            require(call, Kind::Object, whole.kind())?;
            collect(&mut whole.members().map(|(key, it)| row(key, &|ty| binary_part(it, ty))))
        }
    }
}
