//! Arithmetic on `money`, and its casts.

use quorate_sql_types::{Numeric, Result, SqlError, Type, Value};

use super::float;
use crate::call::Call;
use crate::cast::numeric_to_integer;
use crate::registry::{Definition, scalar};

const CENTS_PER_UNIT: i64 = 100;
const DECIMALS: i32 = 2;

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("+(money, money)", |c| checked(c.money(0)?.checked_add(c.money(1)?))).cheap(),
    scalar("-(money, money)", |c| checked(c.money(0)?.checked_sub(c.money(1)?))).cheap(),
    scalar("*(money, _)", |c| multiply(c, c.money(0)?, 1)).cheap(),
    scalar("*(_, money)", |c| multiply(c, c.money(1)?, 0)).cheap(),
    scalar("/(money, _)", divide).cheap(),
    scalar("money", |c| cast(c.value(0)?)),
];

/// `None` stands for an overflow.
pub(crate) fn checked(cents: Option<i64>) -> Result<Value> {
    cents.map(Value::Money).ok_or_else(|| SqlError::out_of_range(Type::MONEY))
}

/// Converts an integer or a `numeric` to `money`, or `money` to a `numeric`.
pub(crate) fn cast(value: &Value) -> Result<Value> {
    match value {
        Value::Money(cents) => Numeric::new((*cents).into(), DECIMALS).map(Value::from),
        Value::Numeric(amount) => {
            let cents = amount.multiply(&CENTS_PER_UNIT.into())?;
            checked(numeric_to_integer(&cents, Type::INT8)?.as_int())
        }
        _ => checked(value.as_int().and_then(|amount| amount.checked_mul(CENTS_PER_UNIT))),
    }
}

/// Rounds a product or a quotient of these operands, with halves to the even cent.
fn rounded(cents: f64, operands: &[f64]) -> Result<Value> {
    float::product(cents, Type::FLOAT8, operands)?;
    checked(i64::try_from(cents.round_ties_even() as i128).ok().filter(|_| !cents.is_nan()))
}

fn multiply(call: &Call<'_>, cents: i64, factor_place: usize) -> Result<Value> {
    if let Some(factor) = call.optional_int(factor_place) {
        return checked(cents.checked_mul(factor));
    }
    let (cents, factor) = (cents as f64, call.float(factor_place)?);
    rounded(cents * factor, &[cents, factor])
}

/// An integer divisor drops the fraction of a cent, and a float rounds it.
fn divide(call: &mut Call<'_>) -> Result<Value> {
    let cents = call.money(0)?;
    match call.value(1)? {
        Value::Int(0) | Value::Money(0) => Err(SqlError::division_by_zero()),
        Value::Int(divisor) => checked(cents.checked_div(*divisor)),
        Value::Money(divisor) => Ok((cents as f64 / *divisor as f64).into()),
        _ => match call.float(1)? {
            0.0 => Err(SqlError::division_by_zero()),
            divisor => rounded(cents as f64 / divisor, &[cents as f64, divisor]),
        },
    }
}
