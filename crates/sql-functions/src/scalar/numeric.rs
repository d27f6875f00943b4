//! Functions of `numeric`.

use quorate_sql_types::{Numeric, Result, SqlError, SqlState, Type, Value};

use super::transcendental::{check_digits, exp, ln, log, power, sqrt};
use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("+(numeric)", |c| c.value(0).cloned()).cheap(),
    scalar("-(numeric)", |c| Ok(c.numeric(0)?.negate().into())).cheap(),
    scalar("+(numeric, numeric)", |c| binary(c, Numeric::add)).cheap(),
    scalar("-(numeric, numeric)", |c| binary(c, Numeric::subtract)).cheap(),
    scalar("*(numeric, ..)", |c| binary(c, Numeric::multiply)).cheap(),
    scalar("/(numeric, ..)", |c| binary(c, Numeric::divide)).cheap(),
    scalar("%, mod(numeric, ..)", |c| binary(c, Numeric::remainder)).cheap(),
    scalar("div(numeric, ..)", |c| binary(c, Numeric::divide_whole)),
    scalar("@, abs(numeric, ..)", |c| Ok(c.numeric(0)?.abs().into())).cheap(),
    scalar("round(numeric, ..)", |c| {
        Ok(c.numeric(0)?.round(c.optional_int(1).unwrap_or(0) as i32)?.into())
    }),
    scalar("trunc(numeric, ..)", |c| {
        Ok(c.numeric(0)?.truncate(c.optional_int(1).unwrap_or(0) as i32)?.into())
    }),
    scalar("floor(numeric, ..)", |c| unary(c, floor)),
    scalar("ceil, ceiling(numeric, ..)", |c| unary(c, |x| Ok(floor(&x.negate())?.negate()))),
    scalar("sign(numeric, ..)", |c| {
        unary(c, |x| Ok(if x.is_nan() { Numeric::NAN } else { i64::from(x.signum()).into() }))
    }),
    scalar("scale(numeric, ..)", |c| c.numeric(0).map(|x| x.is_finite().then(|| x.scale()).into())),
    scalar("min_scale(numeric, ..)", |c| {
        c.numeric(0).map(|x| x.is_finite().then(|| x.min_scale()).into())
    }),
    scalar("trim_scale(numeric, ..)", |c| unary(c, |x| x.round(x.min_scale()))),
    scalar("gcd(numeric, ..)", |c| binary(c, gcd)),
    scalar("lcm(numeric, ..)", |c| binary(c, lcm)),
    scalar("sqrt(numeric, ..)", |c| unary(c, sqrt)),
    scalar("exp(numeric, ..)", |c| unary(c, exp)),
    scalar("ln(numeric, ..)", |c| unary(c, ln)),
    scalar("log(numeric, numeric)", |c| binary(c, log)),
    scalar("log, log10(numeric)", |c| unary(c, |x| log(&10.into(), x))),
    scalar("^, pow, power(numeric, ..)", |c| binary(c, power)),
    scalar("width_bucket(numeric, ..)", width_bucket),
    scalar("pg_size_pretty(numeric, ..)", |c| pretty_size(c.numeric(0)?)),
];

fn unary(call: &Call<'_>, function: fn(&Numeric) -> Result<Numeric>) -> Result<Value> {
    function(call.numeric(0)?).map(Value::Numeric)
}

fn binary(call: &Call<'_>, function: fn(&Numeric, &Numeric) -> Result<Numeric>) -> Result<Value> {
    function(call.numeric(0)?, call.numeric(1)?).map(Value::Numeric)
}

pub(crate) fn floor(number: &Numeric) -> Result<Numeric> {
    let whole = number.truncate(0)?;
    if whole > *number { whole.subtract(&Numeric::ONE) } else { Ok(whole) }
}

fn gcd(a: &Numeric, b: &Numeric) -> Result<Numeric> {
    if !a.is_finite() || !b.is_finite() {
        return Ok(Numeric::NAN);
    }
    let (scale, mut a, mut b) = (a.scale().max(b.scale()), a.abs(), b.abs());
    check_digits(a.exponent().min(b.exponent()).unwrap_or(0) + scale)?;
    while b.signum() != 0 {
        (b, a) = (a.remainder(&b)?, b);
    }
    a.round(scale)
}

fn lcm(a: &Numeric, b: &Numeric) -> Result<Numeric> {
    match gcd(a, b)? {
        divisor if divisor.signum() == 0 => Ok(divisor),
        divisor => a.divide_whole(&divisor)?.multiply(b)?.abs().round(divisor.scale()),
    }
}

pub(super) fn bucket_error(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, message)
}

pub(super) fn check_buckets(call: &Call<'_>) -> Result<i64> {
    match call.int(3)? {
        ..=0 => Err(bucket_error("count must be greater than zero")),
        _ if call.value(1)? == call.value(2)? => {
            Err(bucket_error("lower bound cannot equal upper bound"))
        }
        count => Ok(count),
    }
}

fn width_bucket(call: &mut Call<'_>) -> Result<Value> {
    let (value, low, count) = (call.numeric(0)?, call.numeric(1)?, check_buckets(call)?);
    let (distance, width) = (value.subtract(low)?, call.numeric(2)?.subtract(low)?);
    if value.is_nan() || !width.is_finite() {
        return Err(bucket_error("the operand cannot be NaN, and the bounds must be finite"));
    }
    if distance.signum() == -width.signum() {
        return Ok(0.into());
    }
    let before = distance.multiply(&count.into())?.divide_whole(&width)?;
    Value::integer(before.to_i64().unwrap_or(count).min(count) + 1, Type::INT4)
}

pub(super) fn pretty_size(bytes: &Numeric) -> Result<Value> {
    let (mut size, mut unit) = (bytes.clone(), "bytes");
    let mut halves = Numeric::from(512);
    for next in ["kB", "MB", "GB", "TB", "PB"] {
        if size.abs() < 10_240.into() {
            break;
        }
        (size, unit) =
            (bytes.divide_whole(&halves)?.multiply(&Numeric::new(5, 1)?)?.round(0)?, next);
        halves = halves.multiply(&1024.into())?;
    }
    Ok(format!("{size} {unit}").into())
}
