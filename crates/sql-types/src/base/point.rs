//! `point`. SQL cannot compare points, but the entries of a GiST index need an order.

use std::cmp::Ordering;
use std::hash::Hasher;

use super::float::Float8Ops;
use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{POINT, put_bytes};
use crate::key::KeyReader;
use crate::text::{is_space, number};
use crate::{Result, SqlError, SqlState, Type, Value};

pub(crate) struct PointOps;

impl Operations for PointOps {
    type Datum = [f64; 2];

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &[f64; 2], right: &[f64; 2]) -> Ordering {
        Float8Ops::compare(&left[0], &right[0]).then(Float8Ops::compare(&left[1], &right[1]))
    }

    fn hash(point: &[f64; 2], state: &mut impl Hasher) {
        point.iter().for_each(|coordinate| Float8Ops::hash(coordinate, state));
    }

    fn is_identical(left: &[f64; 2], right: &[f64; 2]) -> bool {
        left.map(f64::to_bits) == right.map(f64::to_bits)
    }

    /// The parentheses are optional.
    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let invalid = || SqlError::invalid_text(io.ty, text);
        let trimmed = text.trim_matches(is_space);
        let inner = trimmed.strip_prefix('(').map_or(Some(trimmed), |rest| rest.strip_suffix(')'));
        let (x, y) = inner.and_then(|inner| inner.split_once(',')).ok_or_else(invalid)?;
        let coordinate = |digits| match number::parse_float(digits, Type::FLOAT8) {
            Ok(Value::Float8(number)) => Ok(number),
            Err(error) if error.code != SqlState::INVALID_TEXT_REPRESENTATION => Err(error),
            _ => Err(invalid()),
        };
        Ok(Value::Point([coordinate(x)?, coordinate(y)?]))
    }

    fn write_text(point: &[f64; 2], io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        for (before, coordinate) in (*b"(,").into_iter().zip(point) {
            out.push(before);
            Float8Ops::write_text(coordinate, io, out)?;
        }
        out.push(b')');
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(Value::Point([take(input)?, take(input)?].map(f64::from_be_bytes)))
    }

    fn write_binary(point: &[f64; 2], _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(point.map(f64::to_be_bytes).as_flattened());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let (&[x, y], []) = input.as_chunks() else { return None };
        Some(Value::Point([x, y].map(f64::from_le_bytes)))
    }

    fn write_stored(point: &[f64; 2], out: &mut Vec<u8>) {
        put_bytes(POINT, point.map(f64::to_le_bytes).as_flattened(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Point([super::float::from_key(key)?, super::float::from_key(key)?]))
    }

    fn write_key(point: &[f64; 2], out: &mut Vec<u8>) {
        point.iter().for_each(|coordinate| Float8Ops::write_key(coordinate, out));
    }
}
