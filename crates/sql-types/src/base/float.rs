//! `real` and `double precision`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{FLOAT4, FLOAT8, put_bytes};
use crate::key::KeyReader;
use crate::text::number;
use crate::{Result, Type, Value};

pub(crate) struct Float4Ops;

impl Operations for Float4Ops {
    type Datum = f32;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &f32, right: &f32) -> Ordering {
        float_rank(f64::from(*left)).cmp(&float_rank(f64::from(*right)))
    }

    fn hash(number: &f32, state: &mut impl Hasher) {
        float_rank(f64::from(*number)).hash(state);
    }

    fn is_identical(left: &f32, right: &f32) -> bool {
        left.to_bits() == right.to_bits()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        number::parse_float(text, io.ty)
    }

    fn write_text(number: &f32, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        number::write_float(f64::from(*number), Type::FLOAT4, io.context.settings(), out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(f32::from_be_bytes(take(input)?).into())
    }

    fn write_binary(number: &f32, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(number.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(f32::from_le_bytes((*input).try_into().ok()?).into())
    }

    fn write_stored(number: &f32, out: &mut Vec<u8>) {
        put_bytes(FLOAT4, &number.to_le_bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some((from_key(key)? as f32).into())
    }

    fn write_key(number: &f32, out: &mut Vec<u8>) {
        out.extend(float_rank(f64::from(*number)).to_be_bytes());
    }
}

pub(crate) struct Float8Ops;

impl Operations for Float8Ops {
    type Datum = f64;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &f64, right: &f64) -> Ordering {
        float_rank(*left).cmp(&float_rank(*right))
    }

    fn hash(number: &f64, state: &mut impl Hasher) {
        float_rank(*number).hash(state);
    }

    fn is_identical(left: &f64, right: &f64) -> bool {
        left.to_bits() == right.to_bits()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        number::parse_float(text, io.ty)
    }

    fn write_text(number: &f64, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        number::write_float(*number, Type::FLOAT8, io.context.settings(), out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(f64::from_be_bytes(take(input)?).into())
    }

    fn write_binary(number: &f64, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(number.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(f64::from_le_bytes((*input).try_into().ok()?).into())
    }

    fn write_stored(number: &f64, out: &mut Vec<u8>) {
        put_bytes(FLOAT8, &number.to_le_bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        from_key(key).map(Value::from)
    }

    fn write_key(number: &f64, out: &mut Vec<u8>) {
        out.extend(float_rank(*number).to_be_bytes());
    }
}

/// Maps a float to an integer with SQL's order: the zeros are equal, and NaN is greatest.
fn float_rank(number: f64) -> u64 {
    if number.is_nan() {
        u64::MAX
    } else if number < 0.0 {
        !number.to_bits()
    } else {
        number.to_bits() | 1 << 63
    }
}

pub(super) fn from_key(key: &mut KeyReader<'_, '_>) -> Option<f64> {
    let rank = key.fixed(0, 8)? as u64;
    Some(f64::from_bits(if rank >> 63 == 1 { rank ^ 1 << 63 } else { !rank }))
}
