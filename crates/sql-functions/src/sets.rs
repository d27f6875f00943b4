//! Functions that return rows.

use std::cmp::Ordering;

use quorate_sql_types::{Numeric, Result, SqlError, Type, Value};

use crate::CollationUse::{Pattern, Search};
use crate::call::Call;
use crate::registry::{Definition, Role, rows};
use crate::scalar::{array, pattern, time};

/// The rows of one call, computed on demand.
pub type Rows = Box<dyn Iterator<Item = Result<Value>> + Send + Sync>;

pub(crate) type Start = fn(&mut Call<'_>) -> Result<Rows>;

pub(crate) const DEFINITIONS: &[Definition] = &[
    rows("generate_series(integer, ..)", |c| {
        let step = c.optional_int(2).unwrap_or(1);
        series(
            c,
            step.cmp(&0),
            Box::new(move |last| Ok(last.as_int().and_then(|n| n.checked_add(step)).into())),
        )
    }),
    rows("generate_series(numeric, ..)", numeric_series),
    rows("generate_series(timestamp, ..)", timestamp_series),
    rows("generate_series(timestamptz, ..)", timestamp_series).reads_zone(),
    rows("generate_subscripts", |c| {
        let range = array::dimension(c)?.into_iter().flat_map(|d| d.lower..=d.upper());
        let rows = range.map(|subscript| Ok(subscript.into()));
        Ok(if c.flag(2) { Box::new(rows.rev()) } else { Box::new(rows) })
    }),
    rows("unnest(anyarray)", |c| Ok(elements(c.value(0)?.clone()))).role(Role::Unnest),
    rows("_pg_expandarray", |c| {
        let types = [c.function.types[0].element().unwrap_or(Type::TEXT), Type::INT4];
        let numbered = elements(c.value(0)?.clone()).zip(1_i64..);
        Ok(Box::new(numbered.map(move |(x, n)| Ok(Value::record(types, vec![x?, n.into()])))))
    }),
    rows("string_to_table", |c| array::split(c).map(elements)).uses(Search),
    rows("regexp_split_to_table", |c| pattern::split(c).map(elements)).uses(Pattern),
    rows("regexp_matches", |c| pattern::all_matches(c).map(elements)).uses(Pattern),
];

/// The elements of an array as rows. NULL has none.
pub fn elements(array: Value) -> Rows {
    Box::new(
        (0..).map_while(move |at: usize| array.as_array()?.elements().get(at).cloned().map(Ok)),
    )
}

/// Computes the next value, or NULL at the end of the type's range.
type Step = Box<dyn Fn(&Value) -> Result<Value> + Send + Sync>;

fn series(call: &Call<'_>, direction: Ordering, step: Step) -> Result<Rows> {
    if direction.is_eq() {
        return Err(SqlError::invalid_parameter("step size cannot equal zero"));
    }
    let (mut next, end) = (call.value(0)?.clone(), call.value(1)?.clone());
    Ok(Box::new(std::iter::from_fn(move || {
        let value = Some(std::mem::take(&mut next))
            .filter(|value| !value.is_null() && value.cmp(&end) != direction)?;
        Some(step(&value).map(|following| next = following).map(|()| value))
    })))
}

fn numeric_series(call: &mut Call<'_>) -> Result<Rows> {
    let step = if call.arguments.len() > 2 { call.numeric(2)?.clone() } else { Numeric::ONE };
    for (number, name) in
        [(call.numeric(0)?, "start value"), (call.numeric(1)?, "stop value"), (&step, "step size")]
    {
        if !number.is_finite() {
            let kind = if number.is_nan() { "NaN" } else { "infinity" };
            return Err(SqlError::invalid_parameter(format!("{name} cannot be {kind}")));
        }
    }
    let direction = step.signum().cmp(&0);
    let next = move |last: &Value| match last {
        Value::Numeric(last) => Ok(last.add(&step)?.into()),
        _ => Ok(Value::Null),
    };
    series(call, direction, Box::new(next))
}

fn timestamp_series(call: &mut Call<'_>) -> Result<Rows> {
    let (step, zone, ty) = (call.interval(2)?, time::zone(call, 3)?, call.function.result);
    if !step.is_finite() {
        return Err(SqlError::invalid_parameter("step size cannot be infinite"));
    }
    let next = move |last: &Value| match last {
        Value::Timestamp(last) | Value::TimestampTz(last) => {
            Ok(time::add(*last, step, &zone)?.into_value(ty))
        }
        _ => Ok(Value::Null),
    };
    series(call, step.span().cmp(&0), Box::new(next))
}
