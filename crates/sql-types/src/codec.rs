//! The stored form of a value, for rows, temporary files and messages between nodes.
//!
//! The first byte gives the variant and tells how to find the end, so a reader can skip a value
//! without knowing its type:
//!
//! ```text
//! 0x00..=0x02  NULL, false, true
//! 0x03..=0x05  numeric NaN, Infinity, -Infinity
//! 0x10..=0x18  one varint: integer, oid, "char", date, time, timestamp, timestamptz, pg_lsn, money
//! 0x20..=0x21  two varints: numeric (scale, units), timetz (time, offset)
//! 0x22..=0x27  a length, and so many bytes, like the tags from 0x29 on
//!                vector, halfvec (the components)
//!                range value (flags, the bounds that exist)
//!                hstore (see `base/hstore.rs`), macaddr and macaddr8, point (x, y)
//! 0x28         three varints: interval (months, days, microseconds)
//! 0x29..=0x3F  a length, and so many bytes:
//!                xml (its text)
//!                tsvector (see `search/vector.rs`), tsquery (its binary form)
//!                ltree (its text), lquery (0, its text), ltxtquery (1, its text)
//!                string with a sort key (value, key), which no row holds
//!                text, bytea, real, double precision, uuid, json, jsonb, jsonpath
//!                inet (length of the prefix, address)
//!                enum (OID, key)
//!                character (number of trailing spaces, the other bytes)
//!                large numeric (scale, units in two's complement)
//!                array (number of dimensions, lower bound and length of each, elements)
//!                record (OID and value of each field), and record with names (OID, value, name)
//!                value of a row type (zero, its OID, then as a record)
//!                bit string (8 * its kind + the unused bits of the last byte, the packed bits)
//! 0x40..=0x7F  text of 0 to 63 bytes
//! 0x80..=0xFF  integer from 0 to 127
//! ```
//!
//! Varints are LEB128, in zigzag form except for the length. Other numbers are little-endian.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) use quorate_codec::put_signed;
pub use quorate_codec::put_varint;

use crate::numeric::{Form, SCALE_MAX};
use crate::{Date, Numeric, Result, SqlError, Timestamp, Value};

/// The version of this form and of keys. A container stores it once for all its values.
pub const VERSION: u8 = 1;

/// Records and arrays can nest so deeply in a stored value.
const DEPTH_MAX: usize = 100;

pub(crate) const NULL: u8 = 0x00;
pub(crate) const FALSE: u8 = 0x01;
pub(crate) const TRUE: u8 = 0x02;
pub(crate) const NAN: u8 = 0x03;
pub(crate) const INFINITY: u8 = 0x04;
pub(crate) const NEG_INFINITY: u8 = 0x05;
/// No reader accepts it.
pub(crate) const UNREAD: u8 = 0x06;
pub(crate) const INT: u8 = 0x10;
pub(crate) const OID: u8 = 0x11;
pub(crate) const CHAR: u8 = 0x12;
pub(crate) const DATE: u8 = 0x13;
pub(crate) const TIME: u8 = 0x14;
pub(crate) const TIMESTAMP: u8 = 0x15;
pub(crate) const TIMESTAMPTZ: u8 = 0x16;
pub(crate) const LSN: u8 = 0x17;
pub(crate) const MONEY: u8 = 0x18;
pub(crate) const NUMERIC: u8 = 0x20;
pub(crate) const TIMETZ: u8 = 0x21;
pub(crate) const RANGE: u8 = 0x22;
/// From here to [`SHORT_TEXT`], a length follows each tag except [`INTERVAL`].
const FIRST_WITH_LENGTH: u8 = 0x22;
pub(crate) const VECTOR: u8 = 0x23;
pub(crate) const HALFVEC: u8 = 0x24;
pub(crate) const HSTORE: u8 = 0x25;
pub(crate) const MAC_ADDRESS: u8 = 0x26;
pub(crate) const POINT: u8 = 0x27;
pub(crate) const INTERVAL: u8 = 0x28;
pub(crate) const XML: u8 = 0x29;
pub(crate) const LTREE: u8 = 0x2B;
pub(crate) const LTREE_QUERY: u8 = 0x2C;
pub(crate) const TSVECTOR: u8 = 0x2D;
pub(crate) const TSQUERY: u8 = 0x2E;
pub(crate) const COLLATED: u8 = 0x2F;
pub(crate) const TEXT: u8 = 0x30;
pub(crate) const BYTEA: u8 = 0x31;
pub(crate) const FLOAT4: u8 = 0x32;
pub(crate) const FLOAT8: u8 = 0x33;
pub(crate) const UUID: u8 = 0x34;
pub(crate) const BPCHAR: u8 = 0x35;
pub(crate) const LARGE_NUMERIC: u8 = 0x36;
pub(crate) const ARRAY: u8 = 0x37;
pub(crate) const RECORD: u8 = 0x38;
pub(crate) const NAMED_RECORD: u8 = 0x39;
pub(crate) const JSON: u8 = 0x3A;
pub(crate) const JSONB: u8 = 0x3B;
pub(crate) const JSONPATH: u8 = 0x3C;
pub(crate) const INET: u8 = 0x3D;
pub(crate) const ENUM: u8 = 0x3E;
pub(crate) const BITS: u8 = 0x3F;
pub(crate) const SHORT_TEXT: u8 = 0x40;
pub(crate) const SMALL_INT: u8 = 0x80;

/// Checks a container's version.
///
/// # Errors
/// 0A000 with the number, if this program cannot read it.
pub fn check_version(version: u8) -> Result<()> {
    if version == VERSION {
        return Ok(());
    }
    Err(SqlError::unsupported(format_args!("version {version} of stored values")))
}

/// Appends a value, which may be NULL.
pub fn encode(value: &Value, out: &mut Vec<u8>) {
    value.write_stored(out);
}

/// Reads one value, and advances the input.
///
/// # Errors
/// XX001 if the bytes are damaged.
pub fn decode(input: &mut &[u8]) -> Result<Value> {
    take_value(input, 0).ok_or_else(damaged)
}

/// Like [`decode`]. Scans use it, because it writes the most common types straight to their place.
#[inline]
pub fn decode_into(input: &mut &[u8], place: &mut Value) -> Result<()> {
    let (&tag, mut rest) = input.split_first().ok_or_else(damaged)?;
    match tag {
        NULL => *place = Value::Null,
        SMALL_INT.. => *place = Value::Int((tag - SMALL_INT).into()),
        INT | DATE | TIMESTAMPTZ | NUMERIC => {
            let first = take_signed(&mut rest)?;
            match (tag, i32::try_from(first)) {
                (INT, _) => *place = Value::Int(first),
                (TIMESTAMPTZ, _) => *place = Value::TimestampTz(Timestamp(first)),
                (DATE, Ok(days)) => *place = Value::Date(Date(days)),
                (NUMERIC, Ok(scale @ 0..=SCALE_MAX)) => {
                    let units = take_signed(&mut rest)?.into();
                    *place = Value::Numeric(Numeric(Form::Small { units, scale }));
                }
                _ => return Err(damaged()),
            }
        }
        _ => return decode(input).map(|value| *place = value),
    }
    *input = rest;
    Ok(())
}

/// Advances the input by one value, without allocating.
///
/// # Errors
/// XX001 if the end of the value cannot be found.
#[inline(always)]
pub fn skip(input: &mut &[u8]) -> Result<()> {
    let (varints, bytes) = match *input.split_off_first().ok_or_else(damaged)? {
        NULL..=NEG_INFINITY | SMALL_INT.. => return Ok(()),
        INT..=MONEY => (1, 0),
        NUMERIC | TIMETZ => (2, 0),
        INTERVAL => (3, 0),
        FIRST_WITH_LENGTH..SHORT_TEXT => (0, take_varint(input)? as usize),
        tag @ SHORT_TEXT..SMALL_INT => (0, usize::from(tag - SHORT_TEXT)),
        _ => return Err(damaged()),
    };
    for _ in 0..varints {
        take_varint(input)?;
    }
    input.split_off(..bytes).map(drop).ok_or_else(damaged)
}

/// Skips this many values, or all if there are fewer.
#[inline]
pub fn skip_up_to(count: usize, mut input: &[u8]) -> Result<&[u8]> {
    for _ in 0..count {
        if input.is_empty() {
            break;
        }
        skip(&mut input)?;
    }
    Ok(input)
}

/// Reads a number in LEB128.
///
/// # Errors
/// XX001 if it does not end, or has more than 64 bits.
#[inline(always)]
pub fn take_varint(input: &mut &[u8]) -> Result<u64> {
    quorate_codec::take_varint(input).ok_or_else(damaged)
}

#[cold]
fn damaged() -> SqlError {
    SqlError::corrupt("value")
}

pub(crate) fn signed<T: TryFrom<i64>>(input: &mut &[u8]) -> Option<T> {
    T::try_from(take_signed(input).ok()?).ok()
}

#[inline]
fn take_signed(input: &mut &[u8]) -> Result<i64> {
    let zigzag = take_varint(input)?;
    Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

pub(crate) fn put_numbers(tag: u8, numbers: &[i64], out: &mut Vec<u8>) {
    out.push(tag);
    numbers.iter().for_each(|number| put_signed(out, *number));
}

pub(crate) fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Writes the body first, and then moves its length in front of it.
pub(crate) fn put_body(tag: u8, out: &mut Vec<u8>, write: &dyn Fn(&mut Vec<u8>)) {
    out.push(tag);
    let start = out.len();
    write(out);
    let length = out.len() - start;
    put_varint(out, length as u64);
    out[start..].rotate_left(length);
}

pub(crate) fn take_value(input: &mut &[u8], depth: usize) -> Option<Value> {
    let tag = *input.split_off_first()?;
    let length = match tag {
        INTERVAL => return Value::read_stored(tag, input, depth),
        FIRST_WITH_LENGTH..SHORT_TEXT if depth >= DEPTH_MAX => return None,
        FIRST_WITH_LENGTH..SHORT_TEXT => take_varint(input).ok()? as usize,
        SHORT_TEXT..SMALL_INT => usize::from(tag - SHORT_TEXT),
        _ => return Value::read_stored(tag, input, depth),
    };
    Value::read_stored(tag, &mut input.split_off(..length)?, depth)
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        encode(self, &mut bytes);
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
        decode(&mut &bytes[..]).map_err(serde::de::Error::custom)
    }
}
