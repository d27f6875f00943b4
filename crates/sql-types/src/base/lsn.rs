//! `pg_lsn`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{LSN, put_numbers, signed};
use crate::key::{KeyReader, put_integer};
use crate::text::put;
use crate::{Result, SqlError, Type, Value};

pub(crate) struct LsnOps;

impl Operations for LsnOps {
    type Datum = u64;

    fn compare(left: &u64, right: &u64) -> Ordering {
        left.cmp(right)
    }

    fn hash(position: &u64, state: &mut impl Hasher) {
        position.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse_lsn(text).map(Value::Lsn).ok_or_else(|| SqlError::invalid_text(io.ty, text))
    }

    fn write_text(position: &u64, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put(out, format_args!("{:X}/{:X}", position >> 32, *position as u32));
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(Value::Lsn(u64::from_be_bytes(take(input)?)))
    }

    fn write_binary(position: &u64, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(position.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::Lsn(signed::<i64>(input)? as u64))
    }

    fn write_stored(position: &u64, out: &mut Vec<u8>) {
        put_numbers(LSN, &[*position as i64], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.integer().map(Value::Lsn)
    }

    fn write_key(position: &u64, out: &mut Vec<u8>) {
        put_integer((*position).into(), out);
    }
}

fn parse_lsn(text: &str) -> Option<u64> {
    let half = |digits: &str| {
        u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.contains('+'))
    };
    let (high, low) = text.split_once('/')?;
    Some(half(high)? << 32 | half(low)?)
}
