//! Functions of `smallint`, `integer` and `bigint`.

use num_bigint::BigInt;
use quorate_sql_types::work;
use quorate_sql_types::{Numeric, Result, SqlError, SqlState, Type, Value};

use crate::Arithmetic;
use crate::call::Call;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("+(integer)", |c| c.value(0).cloned()).cheap(),
    scalar("-(integer)", |c| fit(c, c.int(0)?.checked_neg())).cheap(),
    scalar("+(integer, integer)", |c| fit(c, c.int(0)?.checked_add(c.int(1)?)))
        .cheap()
        .role(Role::Arithmetic(Arithmetic::Add)),
    scalar("-(integer, integer)", |c| fit(c, c.int(0)?.checked_sub(c.int(1)?)))
        .cheap()
        .role(Role::Arithmetic(Arithmetic::Subtract)),
    scalar("*(integer, integer)", |c| fit(c, c.int(0)?.checked_mul(c.int(1)?)))
        .cheap()
        .role(Role::Arithmetic(Arithmetic::Multiply)),
    scalar("/(integer, ..)", |c| fit(c, c.int(0)?.checked_div(divisor(c)?)))
        .cheap()
        .role(Role::Arithmetic(Arithmetic::Divide)),
    scalar("%, mod(integer, ..)", |c| Ok(c.int(0)?.wrapping_rem(divisor(c)?).into()))
        .cheap()
        .role(Role::Arithmetic(Arithmetic::Remainder)),
    scalar("@, abs(integer, ..)", |c| fit(c, c.int(0)?.checked_abs())).cheap(),
    scalar("&(integer, ..)", |c| Ok((c.int(0)? & c.int(1)?).into())).cheap(),
    scalar("|(integer, ..)", |c| Ok((c.int(0)? | c.int(1)?).into())).cheap(),
    scalar("#(integer, ..)", |c| Ok((c.int(0)? ^ c.int(1)?).into())).cheap(),
    scalar("~(integer, ..)", |c| Ok((!c.int(0)?).into())),
    scalar("<<(integer, ..)", |c| Ok(wrap(c.int(0)? << distance(c)?, c.function.result))),
    scalar(">>(integer, ..)", |c| Ok((c.int(0)? >> distance(c)?).into())),
    scalar("gcd(integer, ..)", |c| fit(c, gcd(c)?.try_into().ok())),
    scalar("lcm(integer, ..)", |c| {
        let product = i128::from(c.int(0)?) * i128::from(c.int(1)?);
        fit(c, (product.abs() / i128::from(gcd(c)?.max(1))).try_into().ok())
    }),
    scalar("to_hex(integer, ..)", |c| Ok(format!("{:x}", unsigned(c)?).into())),
    scalar("to_oct(integer, ..)", |c| Ok(format!("{:o}", unsigned(c)?).into())),
    scalar("to_bin(integer, ..)", |c| Ok(format!("{:b}", unsigned(c)?).into())),
    scalar("chr(integer, ..)", chr),
    scalar("factorial(integer, ..)", factorial),
    scalar("pg_size_pretty(integer, ..)", |c| super::numeric::pretty_size(&c.int(0)?.into())),
];

#[inline]
fn fit(call: &Call<'_>, number: Option<i64>) -> Result<Value> {
    let ty = call.function.result;
    Value::integer(number.ok_or_else(|| SqlError::out_of_range(ty))?, ty)
}

/// Drops the bits that the type does not have.
pub(crate) fn wrap(bits: i64, ty: Type) -> Value {
    match ty {
        Type::INT2 => (bits as i16).into(),
        Type::INT4 => (bits as i32).into(),
        _ => bits.into(),
    }
}

fn divisor(call: &Call<'_>) -> Result<i64> {
    Some(call.int(1)?).filter(|divisor| *divisor != 0).ok_or_else(SqlError::division_by_zero)
}

/// PostgreSQL leaves large shifts to the processor, which ignores the higher bits.
fn distance(call: &Call<'_>) -> Result<i64> {
    Ok(call.int(1)? & if call.function.result == Type::INT8 { 63 } else { 31 })
}

fn unsigned(call: &Call<'_>) -> Result<u64> {
    Ok(call.int(0)? as u64
        & if call.function.types[0] == Type::INT8 { u64::MAX } else { u32::MAX.into() })
}

fn gcd(call: &Call<'_>) -> Result<u64> {
    let (mut a, mut b) = (call.int(0)?.unsigned_abs(), call.int(1)?.unsigned_abs());
    while b != 0 {
        (a, b) = (b, a % b);
    }
    Ok(a)
}

fn chr(call: &mut Call<'_>) -> Result<Value> {
    let message = match call.int(0)? {
        ..0 => return Err(SqlError::invalid_parameter("character number must be positive")),
        0 => "null character not permitted".into(),
        code => match char::from_u32(code as u32) {
            Some(c) => return Ok(c.to_string().into()),
            None => format!("requested character not valid for encoding: {code}"),
        },
    };
    Err(SqlError::shared_limit(message))
}

fn factorial(call: &mut Call<'_>) -> Result<Value> {
    let message = match call.int(0)? {
        ..0 => "factorial of a negative number is undefined",
        last @ 0..=32_177 => {
            let product = (1..=last).fold(BigInt::from(1), |product, factor| {
                work::read(product.bits() as usize / 8);
                product * factor
            });
            return Ok(Numeric::from_units(product, 0)?.into());
        }
        _ => "value overflows numeric format",
    };
    Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
}
