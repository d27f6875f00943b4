//! Functions of bit strings. Positions count from the left.

use quorate_sql_types::{
    Bits, CastContext, Result, SqlError, SqlState, Type, Typmod, Value, check_size, text,
};

use super::string::{overlay_range, substring_range};
use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("&, bitand(bit, bit)", |c| Bitwise::And.apply(c.bits(0)?, c.bits(1)?)),
    scalar("|, bitor(bit, bit)", |c| Bitwise::Or.apply(c.bits(0)?, c.bits(1)?)),
    scalar("#, bitxor(bit, bit)", |c| Bitwise::Xor.apply(c.bits(0)?, c.bits(1)?)),
    scalar("~, bitnot(bit)", invert),
    scalar("<<, bitshiftleft(bit, int4)", |c| shift_left(c, c.int(1)?)),
    scalar(">>, bitshiftright(bit, int4)", |c| shift_left(c, -c.int(1)?)),
    scalar("||, bitcat(varbit, varbit)", |c| join(c, &[c.bits(0)?, c.bits(1)?])),
    scalar("length, bit_length(bit)", |c| Ok(count(c.bits(0)?.len()))),
    scalar("octet_length(bit)", |c| Ok(count(c.bits(0)?.len().div_ceil(8)))),
    scalar("bit_count(bit)", |c| Ok(count(c.bits(0)?.matches('1').count()))),
    scalar("get_bit(bit, ..)", get_bit),
    scalar("set_bit(bit, ..)", set_bit),
    scalar("position(bit, bit)", position),
    scalar("substring(bit, ..)", substring),
    scalar("overlay(bit, ..)", overlay),
    scalar("bit(integer, int4)", of_integer),
];

/// An operation on two strings of equal length.
#[derive(Clone, Copy)]
pub(crate) enum Bitwise {
    And,
    Or,
    Xor,
}

impl Bitwise {
    pub(crate) fn apply(self, left: &str, right: &str) -> Result<Value> {
        // The result for none, one and two ones.
        let (name, results) = match self {
            Self::And => ("AND", b"001"),
            Self::Or => ("OR", b"011"),
            Self::Xor => ("XOR", b"010"),
        };
        if left.len() != right.len() {
            let message = format!("cannot {name} bit strings of different sizes");
            return Err(SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message));
        }
        let ones = left.bytes().zip(right.bytes()).map(|(left, right)| (left & 1) + (right & 1));
        let digits = String::from_iter(ones.map(|ones| char::from(results[usize::from(ones)])));
        Ok(Bits::value(digits, Type::BIT))
    }
}

/// Casts to an integer, or to the other kind of bit string.
pub(crate) fn cast(bits: &Bits, target: Type) -> Result<Value> {
    if !target.is_integer() {
        return Ok(Bits::value(bits.digits(), target));
    }
    if bits.digits().len() > 8 * target.length() as usize {
        return Err(SqlError::out_of_range(target));
    }
    let number = bits.digits().bytes().fold(0, |number, digit| number << 1 | i64::from(digit & 1));
    Ok(super::integer::wrap(number, target))
}

fn of_integer(call: &mut Call<'_>) -> Result<Value> {
    // PostgreSQL takes a length that no value can have for 1.
    let length = Some(call.int(1)? as i32).filter(|length| (1..=i32::MAX - 7).contains(length));
    Typmod(length.unwrap_or(1)).apply(Bits::of_integer(call.int(0)?), CastContext::Explicit)
}

fn count(number: usize) -> Value {
    Value::Int(number as i64)
}

fn join(call: &Call<'_>, parts: &[&str]) -> Result<Value> {
    check_size(parts.iter().map(|part| part.len()).sum())?;
    Ok(Bits::value(parts.concat(), call.function.result))
}

fn split(digits: &str, count: i64) -> (&str, &str) {
    digits.split_at(count.clamp(0, digits.len() as i64) as usize)
}

fn invert(call: &mut Call<'_>) -> Result<Value> {
    let digits = call.bits(0)?.bytes().map(|digit| char::from(digit ^ 1));
    Ok(Bits::value(String::from_iter(digits), Type::BIT))
}

fn shift_left(call: &Call<'_>, distance: i64) -> Result<Value> {
    let digits = call.bits(0)?;
    let zeros = "0".repeat(digits.len().min(distance.unsigned_abs() as usize));
    match distance {
        0.. => join(call, &[&digits[zeros.len()..], &zeros]),
        _ => join(call, &[&zeros, &digits[..digits.len() - zeros.len()]]),
    }
}

fn index(call: &Call<'_>) -> Result<usize> {
    let (place, last) = (call.int(1)?, call.bits(0)?.len() as i64 - 1);
    if !(0..=last).contains(&place) {
        let message = format!("bit index {place} out of valid range (0..{last})");
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    }
    Ok(place as usize)
}

fn get_bit(call: &mut Call<'_>) -> Result<Value> {
    Ok(i64::from(call.bits(0)?.as_bytes()[index(call)?] & 1).into())
}

fn set_bit(call: &mut Call<'_>) -> Result<Value> {
    let (digits, place) = (call.bits(0)?, index(call)?);
    let new @ (0 | 1) = call.int(2)? else {
        return Err(SqlError::invalid_parameter("new bit must be 0 or 1"));
    };
    join(call, &[&digits[..place], &new.to_string(), &digits[place + 1..]])
}

/// Unlike an empty text, an empty bit string does not contain itself.
fn position(call: &mut Call<'_>) -> Result<Value> {
    let whole = call.bits(0)?;
    let found = text::find(whole, call.bits(1)?).filter(|_| !whole.is_empty());
    Ok(count(found.map_or(0, |place| place + 1)))
}

fn substring(call: &mut Call<'_>) -> Result<Value> {
    let range = substring_range(call)?;
    join(call, &[split(split(call.bits(0)?, range.end).0, range.start).1])
}

fn overlay(call: &mut Call<'_>) -> Result<Value> {
    let (digits, new) = (call.bits(0)?, call.bits(1)?);
    let cut = overlay_range(call, new.len() as i64)?;
    join(call, &[split(digits, cut.start).0, new, split(digits, cut.end).1])
}
