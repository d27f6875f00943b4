//! Functions of arrays, and `||`.

use std::collections::BTreeSet;

use quorate_sql_types::inverted::Operator;
use quorate_sql_types::work::{self, stepping};
use quorate_sql_types::{
    ARRAY_ELEMENTS_MAX, Array, Dimension, Result, SqlError, SqlState, Type, Value,
};

use super::format;
use crate::CollationUse::{Equality, Order, Search};
use crate::call::Call;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("||(bytea, bytea)", |c| Ok([c.bytes(0)?, c.bytes(1)?].concat().into())),
    scalar("||, array_cat(anycompatiblearray, anycompatiblearray)", concatenate),
    scalar("||, array_append(anycompatiblearray, anycompatible)", |c| {
        insert(c.value(0)?, usize::MAX, c.value(1)?)
    })
    .role(Role::Append),
    scalar("||, array_prepend(anycompatible, anycompatiblearray)", |c| {
        insert(c.value(1)?, 0, c.value(0)?)
    }),
    scalar("@>(anyarray, anyarray)", |c| {
        Ok(found_in(c.array(1)?, c.array(0)?).all(|found| found).into())
    })
    .compares_elements()
    .uses(Equality)
    .cheap()
    .role(Role::Search(Operator::Contains)),
    scalar("<@(anyarray, anyarray)", |c| {
        Ok(found_in(c.array(0)?, c.array(1)?).all(|found| found).into())
    })
    .compares_elements()
    .uses(Equality)
    .cheap()
    .role(Role::SearchRight(Operator::Contains)),
    scalar("&&(anyarray, anyarray)", |c| {
        Ok(found_in(c.array(0)?, c.array(1)?).any(|found| found).into())
    })
    .compares_elements()
    .uses(Equality)
    .cheap()
    .role(Role::Search(Operator::Overlaps)),
    scalar("cardinality", |c| Ok((c.array(0)?.elements().len() as i64).into()))
        .role(Role::Dimensions),
    scalar("array_ndims", |c| {
        Ok(Some(c.array(0)?.dimensions().len() as i64).filter(|count| *count > 0).into())
    }),
    scalar("array_length", |c| Ok(dimension(c)?.map(|d| d.length).into())).role(Role::Dimensions),
    scalar("array_lower", |c| Ok(dimension(c)?.map(|d| d.lower).into())).role(Role::Dimensions),
    scalar("array_upper", |c| Ok(dimension(c)?.map(Dimension::upper).into()))
        .role(Role::Dimensions),
    scalar("array_dims", |c| {
        let bounds =
            c.array(0)?.dimensions().iter().map(|d| format!("[{}:{}]", d.lower, d.upper()));
        Ok(bounds.reduce(|all, next| all + &next).into())
    }),
    scalar("array_position", position).compares_elements().uses(Equality),
    scalar("array_positions", |c| Ok(positions(c)?.map(Value::array).into()))
        .compares_elements()
        .uses(Equality),
    scalar("array_remove", |c| {
        let (Some(array), unwanted) = (flat(c, "removing elements from")?, c.value(1)?) else {
            return Ok(Value::Null);
        };
        like(
            array,
            array.elements().iter().filter(|element| *element != unwanted).cloned().collect(),
        )
    })
    .compares_elements()
    .uses(Equality),
    scalar("array_replace", |c| {
        let [Value::Array(array), old, new] = c.arguments else { return Ok(Value::Null) };
        Ok(array.map(&|element| Ok(if element == old { new } else { element }.clone()))?.into())
    })
    .compares_elements()
    .uses(Equality),
    scalar("array_to_string", |c| {
        let [Value::Array(array), Value::Text(separator), null @ ..] = c.arguments else {
            return Ok(Value::Null);
        };
        let values = array
            .elements()
            .iter()
            .map(|value| null.first().filter(|_| value.is_null()).unwrap_or(value));
        format::join(c, values, c.function.types[0].element().unwrap_or(Type::TEXT), separator)
    }),
    scalar("string_to_array", split).uses(Search),
    scalar("array_fill", fill),
    scalar("array_reverse", |c| rearrange(c.array(0)?, &|rows| rows.reverse())),
    scalar("array_sort", sort).compares_elements().uses(Order),
    scalar("trim_array", trim),
    scalar("width_bucket(anycompatible, anycompatiblearray)", bucket)
        .compares_elements()
        .uses(Order),
];

/// An array of one dimension. It stops reading the values when they become too large.
pub(crate) fn collect(values: &mut dyn Iterator<Item = Result<Value>>) -> Result<Value> {
    let (mut elements, mut size) = (Vec::new(), 0);
    for value in values {
        size += elements.push_mut(value?).memory_size();
        quorate_sql_types::check_size(size)?;
    }
    Ok(Value::array(elements))
}

pub(crate) fn dimension(call: &Call<'_>) -> Result<Option<Dimension>> {
    let dimensions = call.array(0)?.dimensions();
    Ok(usize::try_from(call.int(1)? - 1).ok().and_then(|place| dimensions.get(place)).copied())
}

fn lower(array: &Array) -> i32 {
    array.dimensions().first().map_or(1, |dimension| dimension.lower)
}

/// An array of one dimension with the lower bound of another.
pub(super) fn like(model: &Array, elements: Vec<Value>) -> Result<Value> {
    let dimension = Dimension { lower: lower(model), length: elements.len() as i32 };
    Ok(Array::new(vec![dimension], elements)?.into())
}

fn flat<'a>(call: &Call<'a>, action: &str) -> Result<Option<&'a Array>> {
    match call.value(0)?.as_array() {
        Some(array) if array.dimensions().len() > 1 => {
            Err(SqlError::unsupported_by_postgres(format_args!("{action} multidimensional arrays")))
        }
        array => Ok(array),
    }
}

fn insert(array: &Value, place: usize, element: &Value) -> Result<Value> {
    let empty = Array::default();
    let array = array.as_array().unwrap_or(&empty);
    if array.dimensions().len() > 1 {
        return Err(SqlError::new(
            SqlState::DATA_EXCEPTION,
            "the array can have at most one dimension",
        ));
    }
    let mut elements = array.elements().to_vec();
    elements.insert(place.min(elements.len()), element.clone());
    like(array, elements)
}

fn concatenate(call: &mut Call<'_>) -> Result<Value> {
    let (a, b) = match (call.value(0)?, call.value(1)?) {
        (Value::Array(a), Value::Array(b)) => (a, b),
        (Value::Null, other) | (other, _) => return Ok(other.clone()),
    };
    let (outer, added) = match (a.dimensions(), b.dimensions()) {
        ([], _) => return Ok(Value::Array(b.clone())),
        (_, []) => return Ok(Value::Array(a.clone())),
        (x, y) if x[1..] == y[1..] => (x, y[0].length),
        (x, y) | (y, x) if x[1..] == *y => (x, 1),
        _ => {
            return Err(SqlError::new(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                "cannot concatenate incompatible arrays",
            ));
        }
    };
    let mut dimensions = outer.to_vec();
    dimensions[0].length += added;
    Ok(Array::new(dimensions, [a.elements(), b.elements()].concat())?.into())
}

fn found_in<'a>(wanted: &'a Array, array: &'a Array) -> impl Iterator<Item = bool> {
    let mut present = BTreeSet::new();
    present.extend(stepping(array.elements()));
    stepping(wanted.elements()).map(move |element| !element.is_null() && present.contains(element))
}

fn positions(call: &Call<'_>) -> Result<Option<Vec<Value>>> {
    let (Some(array), wanted) = (flat(call, "searching for elements in")?, call.value(1)?) else {
        return Ok(None);
    };
    let numbered = array.elements().iter().zip(i64::from(lower(array))..);
    Ok(Some(
        numbered.filter(|(element, _)| *element == wanted).map(|(_, place)| place.into()).collect(),
    ))
}

fn position(call: &mut Call<'_>) -> Result<Value> {
    let Some(places) = positions(call)? else { return Ok(Value::Null) };
    let needs_no_search =
        call.array(0)?.elements().is_empty() || (places.is_empty() && call.value(1)?.is_null());
    match call.arguments.get(2) {
        Some(Value::Null) if !needs_no_search => Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "initial position must not be null",
        )),
        start => Ok(places.into_iter().find(|place| Some(place) >= start).into()),
    }
}

pub(crate) fn split(call: &mut Call<'_>) -> Result<Value> {
    let parts: &mut dyn Iterator<Item = &str> = match (call.optional_text(0), call.optional_text(1))
    {
        (None, _) => return Ok(Value::Null),
        (Some(""), _) => return Ok(Array::default().into()),
        (Some(text), None) => &mut text.matches(|_| true),
        (Some(text), Some(delimiter)) => &mut call.collation().split(text, delimiter),
    };
    let key = |text: &str| call.collation().collate(&text.into());
    let null = call.optional_text(2).map(key);
    let values = parts.map(|part| {
        Some(part).filter(|part| null.as_ref().is_none_or(|null| key(part) != *null)).into()
    });
    like(&Array::default(), stepping(values).take(ARRAY_ELEMENTS_MAX + 1).collect())
}

fn fill(call: &mut Call<'_>) -> Result<Value> {
    let null =
        || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "dimension values cannot be null");
    let shape =
        || SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
    if call.arguments.iter().skip(1).any(Value::is_null) {
        return Err(null());
    }
    let numbers = |place| match call.array(place)? {
        array if array.dimensions().len() > 1 => Err(shape()),
        array => {
            array.elements().iter().map(|n| n.as_int().map(|n| n as i32).ok_or_else(null)).collect()
        }
    };
    let lengths: Vec<_> = numbers(1)?;
    let lowers = if call.arguments.len() > 2 { numbers(2)? } else { vec![1; lengths.len()] };
    if lowers.len() != lengths.len() {
        return Err(shape());
    }
    let dimensions: Vec<_> = lowers
        .into_iter()
        .zip(lengths)
        .map(|(lower, length)| Dimension { lower, length })
        .collect();
    let count = Array::count(&dimensions)?;
    quorate_sql_types::announce_size(count.saturating_mul(call.value(0)?.memory_size()))?;
    Ok(Array::new(dimensions, vec![call.value(0)?.clone(); count])?.into())
}

/// The elements for each subscript of the first dimension.
pub(super) fn rows(array: &Array) -> Vec<&[Value]> {
    let width = array.dimensions().iter().skip(1).map(|d| d.length as usize).product();
    array.elements().chunks(width).collect()
}

/// Changes the order within the first dimension.
fn rearrange(array: &Array, change: &dyn Fn(&mut [&[Value]])) -> Result<Value> {
    let mut rows = rows(array);
    change(&mut rows);
    Ok(Array::new(array.dimensions().to_vec(), rows.concat())?.into())
}

fn sort(call: &mut Call<'_>) -> Result<Value> {
    let (array, descending) = (call.array(0)?, call.flag(1));
    let nulls_first = if call.arguments.len() > 2 { call.bool(2)? } else { descending };
    let goes_last =
        |row: &[Value]| array.dimensions().len() == 1 && row[0].is_null() != nulls_first;
    rearrange(array, &|rows| {
        rows.sort_by(|a, b| {
            work::spend(1);
            goes_last(a).cmp(&goes_last(b)).then(if descending { b.cmp(a) } else { a.cmp(b) })
        });
    })
}

/// Counts the sorted thresholds that a value has reached.
fn bucket(call: &mut Call<'_>) -> Result<Value> {
    let (value, thresholds) = (call.value(0)?, call.array(1)?);
    if thresholds.dimensions().len() > 1 {
        return Err(SqlError::new(
            SqlState::ARRAY_SUBSCRIPT_ERROR,
            "thresholds must be one-dimensional array",
        ));
    }
    if thresholds.elements().contains(&Value::Null) {
        return Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "thresholds array must not contain NULLs",
        ));
    }
    // The library's search probes other places, which shows if the thresholds are not sorted.
    let (mut low, mut high) = (0, thresholds.elements().len());
    while low < high {
        let middle = high.midpoint(low);
        (low, high) =
            if *value < thresholds.elements()[middle] { (low, middle) } else { (middle + 1, high) };
    }
    Ok((low as i64).into())
}

fn trim(call: &mut Call<'_>) -> Result<Value> {
    let (array, count) = (call.array(0)?, call.int(1)? as i32);
    let length = array.dimensions().first().map_or(0, |dimension| dimension.length);
    if !(0..=length).contains(&count) {
        let message = format!("the count to trim must be from 0 to {length}, the array's length");
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    }
    let last = lower(array).checked_add(length - count - 1);
    Ok(last.map(|last| array.slice(&[(None, Some(last))])).unwrap_or_default().into())
}
