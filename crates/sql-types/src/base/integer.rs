//! `smallint`, `integer`, `bigint` and `xid8`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::{int4, int8, take};
use crate::codec::{INT, SMALL_INT, put_numbers, signed};
use crate::key::{KeyReader, put_integer};
use crate::text::number;
use crate::{Result, Type, Value};

pub(crate) struct IntegerOps;

impl Operations for IntegerOps {
    type Datum = i64;

    #[inline]
    fn compare(left: &i64, right: &i64) -> Ordering {
        left.cmp(right)
    }

    fn hash(number: &i64, state: &mut impl Hasher) {
        number.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        number::parse_integer(text, io.ty)
    }

    fn write_text(number: &i64, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(itoa::Buffer::new().format(*number).as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        match io.ty {
            Type::INT2 => Ok(i16::from_be_bytes(take(input)?).into()),
            Type::INT4 => Ok(int4(input)?.into()),
            _ => Value::integer(int8(input)?, io.ty),
        }
    }

    fn write_binary(number: &i64, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        match io.ty {
            Type::INT2 => out.extend((*number as i16).to_be_bytes()),
            Type::INT4 => out.extend((*number as i32).to_be_bytes()),
            _ => out.extend(number.to_be_bytes()),
        }
        Ok(())
    }

    #[inline]
    fn read_stored(tag: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::Int(if tag == INT { signed(input)? } else { (tag - SMALL_INT).into() }))
    }

    #[inline]
    fn write_stored(number: &i64, out: &mut Vec<u8>) {
        match *number {
            0..128 => out.push(SMALL_INT + *number as u8),
            _ => put_numbers(INT, &[*number], out),
        }
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.integer().map(Value::Int)
    }

    fn write_key(number: &i64, out: &mut Vec<u8>) {
        put_integer((*number).into(), out);
    }
}
