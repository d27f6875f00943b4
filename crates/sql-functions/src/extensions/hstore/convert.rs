//! Converts between `hstore` and arrays, rows and JSON.

use quorate_sql_types::hstore::{Hstore, null_key};
use quorate_sql_types::{Array, Dimension, FormatContext, Record, Result, SqlError, SqlState};
use quorate_sql_types::{Type, Typmod, Value, attributes_of, check_size, json, text};

use crate::call::Call;

fn no_pairs() -> SqlError {
    let message = "the arrays do not form pairs of keys and values";
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

fn from_values<'a>(pairs: impl Iterator<Item = (&'a Value, &'a Value)>) -> Result<Value> {
    let pairs = pairs.map(|(key, value)| Ok((key.as_str().ok_or_else(null_key)?, value.as_str())));
    Hstore::from_pairs(pairs.collect::<Result<Vec<_>>>()?)
}

/// Keys and values alternate, or form the two columns of a matrix.
pub(crate) fn from_array(array: &Array) -> Result<Value> {
    match (array.dimensions(), array.elements().as_chunks()) {
        ([] | [_] | [_, Dimension { length: 2, .. }], (pairs, [])) => {
            from_values(pairs.iter().map(|[key, value]| (key, value)))
        }
        _ => Err(no_pairs()),
    }
}

/// Without the second array, all values are NULL.
pub(super) fn from_keys_and_values(call: &mut Call<'_>) -> Result<Value> {
    let Some(keys) = call.value(0)?.as_array() else { return Ok(Value::Null) };
    let values = call.value(1)?.as_array();
    if keys.dimensions().len() > 1
        || values.is_some_and(|own| own.dimensions() != keys.dimensions())
    {
        return Err(no_pairs());
    }
    let values =
        values.into_iter().flat_map(Array::elements).chain(std::iter::repeat(&Value::Null));
    from_values(keys.elements().iter().zip(values))
}

/// A NULL of a row type counts as a row of NULLs.
fn row_of_nulls(ty: Type, context: &dyn FormatContext) -> Result<Record> {
    if !ty.is_composite() {
        return Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            "a NULL of type record has no fields",
        ));
    }
    let types = Vec::from_iter(attributes_of(ty, context)?.iter().map(|attribute| attribute.ty));
    let values = vec![Value::Null; types.len()];
    Ok(Record { ty, names: [].into(), types: types.into(), values })
}

pub(super) fn from_record(call: &mut Call<'_>) -> Result<Value> {
    let record = match call.value(0)? {
        Value::Record(record) => &**record,
        _ => &row_of_nulls(call.function.types[0], call.context)?,
    };
    let (mut texts, mut bytes) = (Vec::new(), 0);
    for (value, ty) in record.values.iter().zip(&*record.types) {
        let shown = text::to_string(value, *ty, call.context)?;
        bytes += shown.len();
        check_size(bytes)?;
        texts.push((!value.is_null()).then_some(shown));
    }
    let names = record.names(call.context)?;
    Hstore::from_pairs(names.iter().zip(&texts).map(|(name, text)| (&**name, text.as_deref())))
}

/// Replaces each field whose name is a key. The caller enforces domains and modifiers.
pub(super) fn populate_record(call: &mut Call<'_>) -> Result<Value> {
    let ty = call.function.result.base();
    if !ty.is_row() {
        return Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "first argument must be a row type",
        ));
    }
    let Value::Hstore(hstore) = call.value(1)? else { return call.value(0).cloned() };
    // After the two arguments, the binder can add a row of NULLs with the columns that the query expects.
    let mut record = match call.arguments {
        [Value::Record(base), _, Value::Record(columns)] if base.types != columns.types => {
            let message = "the function's rows do not have the columns that the query declares";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        [Value::Record(base), ..] | [.., Value::Record(base)] => Record::clone(base),
        _ => row_of_nulls(ty, call.context)?,
    };
    let pairs = Vec::from_iter(record.names(call.context)?.iter().map(|name| hstore.find(name)));
    for ((value, ty), pair) in record.values.iter_mut().zip(&*record.types).zip(pairs) {
        match pair {
            Some((_, Some(text))) => *value = text::input(text, *ty, Typmod::NONE, call.context)?,
            Some((_, None)) => *value = Value::Null,
            None => {}
        }
    }
    Ok(record.into())
}

pub(super) fn to_json(call: &Call<'_>, write_value: fn(&str, &mut String)) -> Result<Value> {
    to_document(call.hstore(0)?, write_value, call.function.result)
}

/// An object of the type `json` or `jsonb`.
pub(crate) fn to_document(
    hstore: &Hstore,
    write_value: fn(&str, &mut String),
    ty: Type,
) -> Result<Value> {
    let mut object = String::new();
    hstore.write_json(write_value, &mut object);
    check_size(object.len())?;
    crate::json::typed(object, ty)
}

/// Writes `t` and `f` as booleans, and a text in JSON's syntax of numbers as a number.
pub(super) fn write_loosely(value: &str, out: &mut String) {
    let is_number = || {
        value.starts_with(|first: char| first == '-' || first.is_ascii_digit())
            && value.ends_with(|last: char| last.is_ascii_digit())
            && json::Parsed::new(value, json::Escapes::Checked).is_ok()
    };
    match value {
        "t" => out.push_str("true"),
        "f" => out.push_str("false"),
        _ if is_number() => out.push_str(value),
        _ => json::quote(value, out),
    }
}
