//! Functions of `real` and `double precision`.
//!
//! We compute `real` in double precision and round once more, which is exact for `+ - * /`.

use std::f64::consts::PI;

use quorate_sql_types::{Result, SqlError, SqlState, Type, Value};

use super::degrees;
use super::numeric::{bucket_error, check_buckets};
use super::transcendental::{check_logarithm, complex_power, negative_root, power_of_zero};
use crate::Arithmetic;
use crate::call::Call;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("+(float)", |c| c.value(0).cloned()).cheap(),
    scalar("-(float)", |c| total(c, |x| -x)).cheap(),
    scalar("+(float, float)", |c| {
        both(c).and_then(|[a, b]| sum(a + b, c.function.result, &[a, b]))
    })
    .cheap()
    .role(Role::Arithmetic(Arithmetic::Add)),
    scalar("-(float, float)", |c| {
        both(c).and_then(|[a, b]| sum(a - b, c.function.result, &[a, b]))
    })
    .cheap()
    .role(Role::Arithmetic(Arithmetic::Subtract)),
    scalar("*(float, float)", |c| {
        both(c).and_then(|[a, b]| product(a * b, c.function.result, &[a, b]))
    })
    .cheap()
    .role(Role::Arithmetic(Arithmetic::Multiply)),
    scalar("/(float, ..)", |c| match both(c)? {
        [a, 0.0] if !a.is_nan() => Err(SqlError::division_by_zero()),
        [a, b] => product(a / b, c.function.result, &[a, b]),
    })
    .cheap()
    .role(Role::Arithmetic(Arithmetic::Divide)),
    scalar("^, pow, power(float, ..)", |c| match both(c)? {
        [0.0, ..0.0] => Err(power_of_zero()),
        [..0.0, b] if b.floor() < b => Err(complex_power()),
        [a, b] => product(a.powf(b), Type::FLOAT8, &[a, b]),
    }),
    scalar("|/, sqrt(float, ..)", |c| {
        if c.float(0)? < 0.0 { Err(negative_root()) } else { total(c, f64::sqrt) }
    }),
    scalar("||/, cbrt(float, ..)", |c| total(c, f64::cbrt)),
    scalar("@, abs(float, ..)", |c| total(c, f64::abs)).cheap(),
    scalar("ceil, ceiling(float, ..)", |c| total(c, f64::ceil)),
    scalar("floor(float, ..)", |c| total(c, f64::floor)),
    scalar("round(float, ..)", |c| total(c, f64::round_ties_even)),
    scalar("trunc(float, ..)", |c| total(c, f64::trunc)),
    scalar("sign(float, ..)", |c| total(c, |x| f64::from(x > 0.0) - f64::from(x < 0.0))),
    scalar("exp(float, ..)", |c| scaling(c, f64::exp)),
    scalar("degrees(float, ..)", |c| scaling(c, |x| x / (PI / 180.0))),
    scalar("radians(float, ..)", |c| scaling(c, f64::to_radians)),
    scalar("ln(float, ..)", |c| logarithm(c, f64::ln)),
    scalar("log, log10(float, ..)", |c| logarithm(c, f64::log10)),
    scalar("pi", |_| Ok(PI.into())),
    scalar("sin(float, ..)", |c| partial(c, f64::sin)),
    scalar("cos(float, ..)", |c| partial(c, f64::cos)),
    scalar("tan(float, ..)", |c| partial(c, f64::tan)),
    scalar("cot(float, ..)", |c| partial(c, |x| 1.0 / x.tan())),
    scalar("asin(float, ..)", |c| partial(c, f64::asin)),
    scalar("acos(float, ..)", |c| partial(c, f64::acos)),
    scalar("atan(float, ..)", |c| total(c, f64::atan)),
    scalar("atan2(float, ..)", |c| Ok(c.float(0)?.atan2(c.float(1)?).into())),
    scalar("sinh(float, ..)", |c| total(c, f64::sinh)),
    scalar("cosh(float, ..)", |c| total(c, f64::cosh)),
    scalar("tanh(float, ..)", |c| total(c, f64::tanh)),
    scalar("asinh", |c| total(c, libm::asinh)),
    scalar("acosh", |c| partial(c, |x| if x < 1.0 { f64::NAN } else { libm::acosh(x) })),
    scalar("atanh", |c| partial(c, libm::atanh)),
    scalar("erf", |c| total(c, libm::erf)),
    scalar("erfc", |c| total(c, libm::erfc)),
    scalar("gamma", gamma),
    scalar("lgamma", |c| sum(libm::lgamma(c.float(0)?), Type::FLOAT8, &[c.float(0)?])),
    scalar("sind(float, ..)", |c| partial(c, degrees::sin)),
    scalar("cosd(float, ..)", |c| partial(c, degrees::cos)),
    scalar("tand(float, ..)", |c| partial(c, degrees::tan)),
    scalar("cotd(float, ..)", |c| partial(c, degrees::cot)),
    scalar("asind(float, ..)", |c| partial(c, degrees::asin)),
    scalar("acosd(float, ..)", |c| partial(c, degrees::acos)),
    scalar("atand(float, ..)", |c| total(c, |x| degrees::from_arc(x.atan()))),
    scalar("atan2d(float, ..)", |c| Ok(degrees::from_arc(c.float(0)?.atan2(c.float(1)?)).into())),
    scalar("width_bucket(float, ..)", width_bucket),
];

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

fn gamma(call: &mut Call<'_>) -> Result<Value> {
    let number = call.float(0)?;
    match libm::tgamma(number) {
        // PostgreSQL reports the poles at the negative integers as overflows.
        result if result.is_nan() && !number.is_nan() => sum(f64::INFINITY, Type::FLOAT8, &[]),
        result => product(result, Type::FLOAT8, &[number]),
    }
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
