//! The coordinates of a `point`, and the distance of two.

use quorate_sql_types::{Result, SqlError, SqlState, Type, Value};

use super::float;
use crate::call::Call;
use crate::registry::{Definition, scalar};

/// Coordinates that differ by no more than this count as the same.
const TOLERANCE: f64 = 1e-6;

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("point(float8, float8)", |c| Ok(Value::Point([c.float(0)?, c.float(1)?]))).cheap(),
    scalar("[](point, _)", |c| {
        let point = c.point(0)?;
        Ok(axis(c.int(1)?).map(|axis| point[axis]).into())
    })
    .cheap(),
    scalar("[]=(point, ..)", with_coordinate),
    scalar("<->(point, point)", distance).cheap(),
    scalar("~=(point, point)", |c| are_same(c).map(Value::from)).cheap(),
    scalar("<>(point, point)", |c| Ok((!are_same(c)?).into())).cheap(),
];

fn axis(subscript: i64) -> Option<usize> {
    usize::try_from(subscript).ok().filter(|axis| *axis < 2)
}

/// A point cannot have a NULL coordinate, so an assignment that would give one changes nothing.
fn with_coordinate(call: &mut Call<'_>) -> Result<Value> {
    let subscript = call.optional_int(2).ok_or_else(|| {
        let message = "array subscript in assignment must not be null";
        SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
    })?;
    let (Ok(mut point), Ok(coordinate)) = (call.point(0), call.float(1)) else {
        return call.value(0).cloned();
    };
    let axis = axis(subscript).ok_or_else(|| {
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range")
    })?;
    point[axis] = coordinate;
    Ok(Value::Point(point))
}

/// `hypot` would round differently from PostgreSQL's formula, which divides by the longer side.
fn distance(call: &mut Call<'_>) -> Result<Value> {
    let (from, to) = (call.point(0)?, call.point(1)?);
    let side = |axis: usize| {
        let length = (from[axis] - to[axis]).abs();
        float::sum(length, Type::FLOAT8, &[from[axis], to[axis]]).map(|_| length)
    };
    let (width, height) = (side(0)?, side(1)?);
    if width.is_infinite() || height.is_infinite() {
        return Ok(f64::INFINITY.into());
    }
    if width.is_nan() || height.is_nan() {
        return Ok(f64::NAN.into());
    }
    let (longer, shorter) = (width.max(height), width.min(height));
    let ratio = if shorter == 0.0 { 0.0 } else { shorter / longer };
    float::sum(longer * (1.0 + ratio * ratio).sqrt(), Type::FLOAT8, &[longer])
}

/// With NaN in any coordinate, the comparison is exact, and NaN equals itself.
fn are_same(call: &Call<'_>) -> Result<bool> {
    let (left, right) = (call.point(0)?, call.point(1)?);
    if left.iter().chain(&right).any(|coordinate| coordinate.is_nan()) {
        return Ok(call.value(0)? == call.value(1)?);
    }
    Ok(left.into_iter().zip(right).all(|(a, b)| a == b || (a - b).abs() <= TOLERANCE))
}
