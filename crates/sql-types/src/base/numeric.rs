//! `numeric`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use num_bigint::BigInt;

use super::{Io, Operations};
use crate::binary::{invalid, take};
use crate::codec::{self, put_body, put_numbers, put_signed, signed};
use crate::key::{END, KeyReader, invert, put_integer};
use crate::numeric::Form;
use crate::text::put;
use crate::{Numeric, Result, Type, Value};

// The signs of the binary form.
const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xC000;
const INFINITY: u16 = 0xD000;
const NEG_INFINITY: u16 = 0xF000;

pub(crate) struct NumericOps;

impl Operations for NumericOps {
    type Datum = Numeric;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Numeric, right: &Numeric) -> Ordering {
        left.cmp(right)
    }

    fn hash(number: &Numeric, state: &mut impl Hasher) {
        number.hash(state);
    }

    fn is_identical(left: &Numeric, right: &Numeric) -> bool {
        left == right && left.scale() == right.scale()
    }

    fn heap_size(number: &Numeric) -> usize {
        number.heap_size()
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        Numeric::parse(text).map(Value::from)
    }

    fn write_text(number: &Numeric, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put(out, format_args!("{number}"));
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        read_numeric(input).map(Value::from)
    }

    fn write_binary(number: &Numeric, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        write_numeric(number, out);
        Ok(())
    }

    fn read_stored(tag: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let number = match tag {
            codec::NAN => Numeric::NAN,
            codec::INFINITY => Numeric::INFINITY,
            codec::NEG_INFINITY => Numeric::NEG_INFINITY,
            codec::NUMERIC => {
                let scale: u16 = signed(input)?;
                Numeric::new(signed(input)?, scale.into()).ok()?
            }
            _ => {
                let scale: u16 = signed(input)?;
                Numeric::from_units(BigInt::from_signed_bytes_le(input), scale.into()).ok()?
            }
        };
        Some(number.into())
    }

    fn write_stored(number: &Numeric, out: &mut Vec<u8>) {
        match number.0 {
            Form::NaN => out.push(codec::NAN),
            Form::Infinity => out.push(codec::INFINITY),
            Form::NegativeInfinity => out.push(codec::NEG_INFINITY),
            Form::Small { units, scale } if i64::try_from(units).is_ok() => {
                put_numbers(codec::NUMERIC, &[scale.into(), units as i64], out);
            }
            _ => put_body(codec::LARGE_NUMERIC, out, &|out| {
                put_signed(out, number.scale().into());
                out.extend(number.units().to_signed_bytes_le());
            }),
        }
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        take_numeric(key).map(Value::from)
    }

    fn write_key(number: &Numeric, out: &mut Vec<u8>) {
        put_numeric(number, out);
    }
}

fn write_numeric(number: &Numeric, out: &mut Vec<u8>) {
    let digits = number.digits();
    // PostgreSQL sends infinities with a scale of 32, which means nothing.
    let (sign, scale) = match number.0 {
        Form::NaN => (NAN, 0),
        Form::Infinity => (INFINITY, 32),
        Form::NegativeInfinity => (NEG_INFINITY, 32),
        _ => (if digits.negative { NEGATIVE } else { POSITIVE }, number.scale() as u16),
    };
    let first = digits.weight();
    let last = (digits.point - digits.significant.len() as i32).div_euclid(4);
    let count = if digits.significant.is_empty() { 0 } else { first - last + 1 };
    let groups = (0..count).map(|place| digits.group(first - place));
    for word in [count as u16, first as u16, sign, scale].into_iter().chain(groups) {
        out.extend(word.to_be_bytes());
    }
}

fn read_numeric(bytes: &mut &[u8]) -> Result<Numeric> {
    let wrong = |part| Err(invalid(&format!("invalid {part} in external \"numeric\" value")));
    let mut word = || take(bytes).map(u16::from_be_bytes);
    let (count, weight, sign, scale) = (word()?, word()? as i16, word()?, word()?);
    if scale > 0x3FFF {
        return wrong("scale");
    }
    let mut digits = String::new();
    for _ in 0..count {
        let group @ ..10_000 = word()? else { return wrong("digit") };
        digits.extend([1000, 100, 10, 1].map(|unit| char::from(b'0' + (group / unit % 10) as u8)));
    }
    // Digits beyond the scale are cut off.
    let (given, scale) = (4 * (i32::from(count) - 1 - i32::from(weight)), i32::from(scale));
    digits.truncate(digits.len().saturating_sub((given - scale).max(0) as usize));
    let magnitude = || Numeric::from_digits(&digits, 10, given.min(scale))?.round(scale);
    match sign {
        POSITIVE => magnitude(),
        NEGATIVE => Ok(magnitude()?.negate()),
        NAN => Ok(Numeric::NAN),
        INFINITY => Ok(Numeric::INFINITY),
        NEG_INFINITY => Ok(Numeric::NEG_INFINITY),
        _ => wrong("sign"),
    }
}

pub(super) fn put_numeric(number: &Numeric, out: &mut Vec<u8>) {
    out.push(number.class());
    let (digits, start) = (number.digits(), out.len());
    if digits.significant.is_empty() {
        return;
    }
    put_integer(digits.point.into(), out);
    for pair in digits.significant.as_bytes().chunks(2) {
        out.push(1 + (pair[0] - b'0') * 10 + pair.get(1).map_or(0, |digit| digit - b'0'));
    }
    out.push(END);
    if digits.negative {
        invert(&mut out[start..]);
    }
}

pub(super) fn take_numeric(key: &mut KeyReader<'_, '_>) -> Option<Numeric> {
    match key.byte()? {
        0 => Some(Numeric::NEG_INFINITY),
        1 => Some(take_magnitude(&mut key.inverted())?.negate()),
        2 => Some(Numeric::ZERO),
        3 => take_magnitude(key),
        4 => Some(Numeric::INFINITY),
        5 => Some(Numeric::NAN),
        _ => None,
    }
}

fn take_magnitude(key: &mut KeyReader<'_, '_>) -> Option<Numeric> {
    let (point, mut digits) = (key.integer()?, String::new());
    while let Some(pair) = key.byte()?.checked_sub(1) {
        digits.push(char::from_digit((pair / 10).into(), 10)?);
        digits.push(char::from(b'0' + pair % 10));
    }
    let digits = digits.trim_end_matches('0');
    Numeric::from_digits(digits, 10, (digits.len() as i32).checked_sub(point)?).ok()
}
