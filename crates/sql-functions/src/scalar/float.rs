//! Functions of `real` and `double precision`.
//!
//! We compute `real` in double precision and round once more, which is exact for `+ - * /`.

use std::f64::consts::PI;

use quorate_sql_types::{Result, SqlError, SqlState, Type, Value};

use super::degrees;
use super::numeric::{bucket_error, check_buckets};
use super::transcendental::{check_logarithm, complex_power, negative_root, power_of_zero};
use crate::call::{Call, Scalar};

pub(super) fn find(name: &str, second: Type) -> Option<Scalar> {
    Some(match name {
        "+" if second == Type::VOID => |c| c.value(0).cloned(),
        "-" if second == Type::VOID => |c| total(c, |x| -x),
        "+" => |c| both(c).and_then(|[a, b]| sum(a + b, c.function.result, &[a, b])),
        "-" => |c| both(c).and_then(|[a, b]| sum(a - b, c.function.result, &[a, b])),
        "*" => |c| both(c).and_then(|[a, b]| product(a * b, c.function.result, &[a, b])),
        "/" => |c| match both(c)? {
            [a, 0.0] if !a.is_nan() => Err(SqlError::division_by_zero()),
            [a, b] => product(a / b, c.function.result, &[a, b]),
        },
        "^" | "pow" | "power" => |c| match both(c)? {
            [0.0, ..0.0] => Err(power_of_zero()),
            [..0.0, b] if b.floor() < b => Err(complex_power()),
            [a, b] => product(a.powf(b), Type::FLOAT8, &[a, b]),
        },
        "|/" | "sqrt" => {
            |c| if c.float(0)? < 0.0 { Err(negative_root()) } else { total(c, f64::sqrt) }
        }
        "||/" | "cbrt" => |c| total(c, f64::cbrt),
        "@" | "abs" => |c| total(c, f64::abs),
        "ceil" | "ceiling" => |c| total(c, f64::ceil),
        "floor" => |c| total(c, f64::floor),
        "round" => |c| total(c, f64::round_ties_even),
        "trunc" => |c| total(c, f64::trunc),
        "sign" => |c| total(c, |x| f64::from(x > 0.0) - f64::from(x < 0.0)),
        "exp" => |c| scaling(c, f64::exp),
        "degrees" => |c| scaling(c, |x| x / (PI / 180.0)),
        "radians" => |c| scaling(c, f64::to_radians),
        "ln" => |c| logarithm(c, f64::ln),
        "log" | "log10" => |c| logarithm(c, f64::log10),
        "pi" => |_| Ok(PI.into()),
        "sin" => |c| partial(c, f64::sin),
        "cos" => |c| partial(c, f64::cos),
        "tan" => |c| partial(c, f64::tan),
        "cot" => |c| partial(c, |x| 1.0 / x.tan()),
        "asin" => |c| partial(c, f64::asin),
        "acos" => |c| partial(c, f64::acos),
        "atan" => |c| total(c, f64::atan),
        "atan2" => |c| Ok(c.float(0)?.atan2(c.float(1)?).into()),
        "sinh" => |c| total(c, f64::sinh),
        "cosh" => |c| total(c, f64::cosh),
        "tanh" => |c| total(c, f64::tanh),
        "sind" => |c| partial(c, degrees::sin),
        "cosd" => |c| partial(c, degrees::cos),
        "tand" => |c| partial(c, degrees::tan),
        "cotd" => |c| partial(c, degrees::cot),
        "asind" => |c| partial(c, degrees::asin),
        "acosd" => |c| partial(c, degrees::acos),
        "atand" => |c| total(c, |x| degrees::from_arc(x.atan())),
        "atan2d" => |c| Ok(degrees::from_arc(c.float(0)?.atan2(c.float(1)?)).into()),
        "width_bucket" if second == Type::FLOAT8 => width_bucket,
        _ => return None,
    })
}

fn both(call: &Call<'_>) -> Result<[f64; 2]> {
    Ok([call.float(0)?, call.float(1)?])
}

fn narrow(number: f64, ty: Type) -> f64 {
    if ty == Type::FLOAT4 { (number as f32).into() } else { number }
}

fn typed(number: f64, ty: Type) -> Value {
    if ty == Type::FLOAT4 { (number as f32).into() } else { number.into() }
}

/// Checks a result that is infinite only if an operand is.
pub(crate) fn sum(result: f64, ty: Type, operands: &[f64]) -> Result<Value> {
    if narrow(result, ty).is_infinite() && operands.iter().all(|x| x.is_finite()) {
        return Err(SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "value out of range: overflow",
        ));
    }
    Ok(typed(result, ty))
}

/// Checks a result that is zero or infinite only if an operand is one of the two.
pub(crate) fn product(result: f64, ty: Type, operands: &[f64]) -> Result<Value> {
    if narrow(result, ty) == 0.0 && operands.iter().all(|x| x.is_finite() && *x != 0.0) {
        return Err(SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "value out of range: underflow",
        ));
    }
    sum(result, ty, operands)
}

fn total(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Value> {
    Ok(typed(function(call.float(0)?), call.function.result))
}

fn partial(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Value> {
    match function(call.float(0)?) {
        result if result.is_nan() && !call.float(0)?.is_nan() => {
            Err(SqlError::out_of_range("input is"))
        }
        result => Ok(result.into()),
    }
}

fn scaling(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Value> {
    product(function(call.float(0)?), Type::FLOAT8, &[call.float(0)?])
}

fn logarithm(call: &Call<'_>, function: fn(f64) -> f64) -> Result<Value> {
    check_logarithm(call.value(0)?.cmp(&Value::Float8(0.0)))?;
    total(call, function)
}

fn width_bucket(call: &mut Call<'_>) -> Result<Value> {
    let (value, low, high, count) =
        (call.float(0)?, call.float(1)?, call.float(2)?, check_buckets(call)?);
    if value.is_nan() || !low.is_finite() || !high.is_finite() {
        return Err(bucket_error("the operand cannot be NaN, and the bounds must be finite"));
    }
    // Mirror descending bounds, and halve bounds whose distance would overflow.
    let factor = (high - low).signum() * if (high - low).is_finite() { 1.0 } else { 0.5 };
    let bucket = match [value, low, high].map(|x| x * factor) {
        [value, low, _] if value < low => 0,
        [value, _, high] if value >= high => count + 1,
        [value, low, high] => count.min((count as f64 * ((value - low) / (high - low))) as i64 + 1),
    };
    Value::integer(bucket, Type::INT4)
}
