//! The stored form of a value, for rows, temporary files and messages between nodes.
//!
//! The first byte gives the variant and tells how to find the end, so a reader can skip a value
//! without knowing its type:
//!
//! ```text
//! 0x00..=0x02  NULL, false, true
//! 0x03..=0x05  numeric NaN, Infinity, -Infinity
//! 0x10..=0x17  one varint: integer, oid, "char", date, time, timestamp, timestamptz, pg_lsn
//! 0x20..=0x21  two varints: numeric (scale, units), timetz (time, offset)
//! 0x28         three varints: interval (months, days, microseconds)
//! 0x30..=0x3E  a length, and so many bytes:
//!                text, bytea, real, double precision, uuid, json, jsonb, jsonpath
//!                inet (length of the prefix, address)
//!                enum (OID, key)
//!                character (number of trailing spaces, the other bytes)
//!                large numeric (scale, units in two's complement)
//!                array (number of dimensions, lower bound and length of each, elements)
//!                record (OID and value of each field), and record with names (OID, value, name)
//! 0x40..=0x7F  text of 0 to 63 bytes
//! 0x80..=0xFF  integer from 0 to 127
//! ```
//!
//! Varints are LEB128, in zigzag form except for the length. Other numbers are little-endian.

use num_bigint::BigInt;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::json::path::JsonPath;
use crate::numeric::Form;
use crate::{Array, Date, Dimension, Interval, Numeric, Result, SqlError, Time, TimeTz};
use crate::{Inet, Jsonb, Record, Timestamp, Value, announce_size};

/// The version of this form and of keys. A container stores it once for all its values.
pub const VERSION: u8 = 1;

/// Records and arrays can nest so deeply in a stored value.
const DEPTH_MAX: usize = 100;

const NULL: u8 = 0x00;
const FALSE: u8 = 0x01;
const TRUE: u8 = 0x02;
const NAN: u8 = 0x03;
const INFINITY: u8 = 0x04;
const NEG_INFINITY: u8 = 0x05;
const INT: u8 = 0x10;
const OID: u8 = 0x11;
const CHAR: u8 = 0x12;
const DATE: u8 = 0x13;
const TIME: u8 = 0x14;
const TIMESTAMP: u8 = 0x15;
const TIMESTAMPTZ: u8 = 0x16;
const LSN: u8 = 0x17;
const NUMERIC: u8 = 0x20;
const TIMETZ: u8 = 0x21;
const INTERVAL: u8 = 0x28;
const TEXT: u8 = 0x30;
const BYTEA: u8 = 0x31;
const FLOAT4: u8 = 0x32;
const FLOAT8: u8 = 0x33;
const UUID: u8 = 0x34;
const BPCHAR: u8 = 0x35;
const LARGE_NUMERIC: u8 = 0x36;
const ARRAY: u8 = 0x37;
const RECORD: u8 = 0x38;
const NAMED_RECORD: u8 = 0x39;
const JSON: u8 = 0x3A;
const JSONB: u8 = 0x3B;
const JSONPATH: u8 = 0x3C;
const INET: u8 = 0x3D;
const ENUM: u8 = 0x3E;
const SHORT_TEXT: u8 = 0x40;
const SMALL_INT: u8 = 0x80;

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
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(value) => out.push(if *value { TRUE } else { FALSE }),
        Value::Int(number @ 0..128) => out.push(SMALL_INT + *number as u8),
        Value::Int(number) => put_numbers(INT, &[*number], out),
        Value::Oid(oid) => put_numbers(OID, &[(*oid).into()], out),
        Value::Char(byte) => put_numbers(CHAR, &[(*byte).into()], out),
        Value::Date(date) => put_numbers(DATE, &[date.0.into()], out),
        Value::Time(time) => put_numbers(TIME, &[time.0], out),
        Value::Timestamp(time) => put_numbers(TIMESTAMP, &[time.0], out),
        Value::TimestampTz(time) => put_numbers(TIMESTAMPTZ, &[time.0], out),
        Value::TimeTz(time) => put_numbers(TIMETZ, &[time.time.0, time.offset.into()], out),
        Value::Interval(span) => {
            put_numbers(INTERVAL, &[span.months.into(), span.days.into(), span.micros], out);
        }
        Value::Text(text) if text.len() < 64 => {
            out.push(SHORT_TEXT + text.len() as u8);
            out.extend_from_slice(text.as_bytes());
        }
        Value::Text(text) => put_bytes(TEXT, text.as_bytes(), out),
        Value::Bytea(bytes) => put_bytes(BYTEA, bytes, out),
        Value::Float4(number) => put_bytes(FLOAT4, &number.to_le_bytes(), out),
        Value::Float8(number) => put_bytes(FLOAT8, &number.to_le_bytes(), out),
        Value::Uuid(bytes) => put_bytes(UUID, bytes, out),
        Value::Lsn(position) => put_numbers(LSN, &[*position as i64], out),
        Value::Json(text) => put_bytes(JSON, text.as_bytes(), out),
        Value::Jsonb(document) => put_bytes(JSONB, document.bytes(), out),
        Value::JsonPath(path) => put_bytes(JSONPATH, path.text.as_bytes(), out),
        Value::Inet(inet) => put_bytes(INET, &[vec![inet.prefix()], inet.octets()].concat(), out),
        Value::Enum { ty, key } => put_body(ENUM, out, &|out| {
            put_signed(ty.oid().into(), out);
            out.extend_from_slice(key);
        }),
        Value::Bpchar(text) => put_body(BPCHAR, out, &|out| {
            let spaces = text.bytes().rev().take_while(|byte| *byte == b' ').count();
            put_signed(spaces as i64, out);
            out.extend_from_slice(&text.as_bytes()[..text.len() - spaces]);
        }),
        Value::Numeric(number) => match number.0 {
            Form::NaN => out.push(NAN),
            Form::Infinity => out.push(INFINITY),
            Form::NegativeInfinity => out.push(NEG_INFINITY),
            Form::Small { units, scale } if i64::try_from(units).is_ok() => {
                put_numbers(NUMERIC, &[scale.into(), units as i64], out);
            }
            _ => put_body(LARGE_NUMERIC, out, &|out| {
                put_signed(number.scale().into(), out);
                out.extend(number.units().to_signed_bytes_le());
            }),
        },
        Value::Array(array) => put_body(ARRAY, out, &|out| {
            put_signed(array.dimensions().len() as i64, out);
            for dimension in array.dimensions() {
                put_signed(dimension.lower.into(), out);
                put_signed(dimension.length.into(), out);
            }
            array.elements().iter().for_each(|element| encode(element, out));
        }),
        Value::Record(record) => put_record(record, out),
    }
}

fn put_record(record: &Record, out: &mut Vec<u8>) {
    put_body(if record.names.is_empty() { RECORD } else { NAMED_RECORD }, out, &|out| {
        for (place, (ty, field)) in record.types.iter().zip(&record.values).enumerate() {
            put_signed(ty.oid().into(), out);
            encode(field, out);
            if !record.names.is_empty() {
                put_bytes(TEXT, record.name(place).as_bytes(), out);
            }
        }
    });
}

/// Reads one value, and advances the input.
///
/// # Errors
/// XX001 if the bytes are damaged.
pub fn decode(input: &mut &[u8]) -> Result<Value> {
    take_value(input, 0).ok_or_else(damaged)
}

/// Advances the input by one value, without allocating.
///
/// # Errors
/// XX001 if the end of the value cannot be found.
pub fn skip(input: &mut &[u8]) -> Result<()> {
    let (varints, bytes) = match *input.split_off_first().ok_or_else(damaged)? {
        NULL..=NEG_INFINITY | SMALL_INT.. => return Ok(()),
        INT..=LSN => (1, 0),
        NUMERIC | TIMETZ => (2, 0),
        INTERVAL => (3, 0),
        TEXT..=ENUM => (0, take_varint(input)? as usize),
        tag @ SHORT_TEXT..SMALL_INT => (0, usize::from(tag - SHORT_TEXT)),
        _ => return Err(damaged()),
    };
    for _ in 0..varints {
        take_varint(input)?;
    }
    input.split_off(..bytes).map(drop).ok_or_else(damaged)
}

/// Appends a number in LEB128.
#[inline]
pub fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Reads a number in LEB128.
///
/// # Errors
/// XX001 if it does not end.
#[inline]
pub fn take_varint(input: &mut &[u8]) -> Result<u64> {
    let mut number = 0;
    for place in 0..10 {
        let byte = *input.split_off_first().ok_or_else(damaged)?;
        number |= u64::from(byte & 0x7F) << (7 * place);
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(damaged())
}

fn damaged() -> SqlError {
    SqlError::corrupt("value")
}

fn put_signed(number: i64, out: &mut Vec<u8>) {
    put_varint((number << 1 ^ number >> 63) as u64, out);
}

fn signed<T: TryFrom<i64>>(input: &mut &[u8]) -> Option<T> {
    let zigzag = take_varint(input).ok()?;
    T::try_from((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64)).ok()
}

fn put_numbers(tag: u8, numbers: &[i64], out: &mut Vec<u8>) {
    out.push(tag);
    numbers.iter().for_each(|number| put_signed(*number, out));
}

fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Writes the body first, and then moves its length in front of it.
fn put_body(tag: u8, out: &mut Vec<u8>, write: &dyn Fn(&mut Vec<u8>)) {
    out.push(tag);
    let start = out.len();
    write(out);
    let length = out.len() - start;
    put_varint(length as u64, out);
    out[start..].rotate_left(length);
}

fn take_value(input: &mut &[u8], depth: usize) -> Option<Value> {
    Some(match *input.split_off_first()? {
        NULL => Value::Null,
        FALSE => false.into(),
        TRUE => true.into(),
        NAN => Numeric::NAN.into(),
        INFINITY => Numeric::INFINITY.into(),
        NEG_INFINITY => Numeric::NEG_INFINITY.into(),
        INT => Value::Int(signed(input)?),
        OID => Value::Oid(signed(input)?),
        LSN => Value::Lsn(signed::<i64>(input)? as u64),
        CHAR => Value::Char(signed(input)?),
        DATE => Date(signed(input)?).into(),
        TIME => Time::new(signed(input)?).ok()?.into(),
        TIMESTAMP => Value::Timestamp(Timestamp(signed(input)?)),
        TIMESTAMPTZ => Value::TimestampTz(Timestamp(signed(input)?)),
        NUMERIC => {
            let scale: u16 = signed(input)?;
            Numeric::new(signed(input)?, scale.into()).ok()?.into()
        }
        TIMETZ => TimeTz { time: Time::new(signed(input)?).ok()?, offset: signed(input)? }.into(),
        INTERVAL => {
            Interval { months: signed(input)?, days: signed(input)?, micros: signed(input)? }.into()
        }
        tag @ TEXT..=ENUM if depth < DEPTH_MAX => {
            let length = take_varint(input).ok()? as usize;
            from_body(tag, input.split_off(..length)?, depth)?
        }
        tag @ SHORT_TEXT..SMALL_INT => {
            str::from_utf8(input.split_off(..usize::from(tag - SHORT_TEXT))?).ok()?.into()
        }
        tag @ SMALL_INT.. => Value::Int((tag - SMALL_INT).into()),
        _ => return None,
    })
}

fn from_body(tag: u8, mut body: &[u8], depth: usize) -> Option<Value> {
    Some(match tag {
        TEXT => str::from_utf8(body).ok()?.into(),
        BYTEA => body.into(),
        FLOAT4 => f32::from_le_bytes(body.try_into().ok()?).into(),
        FLOAT8 => f64::from_le_bytes(body.try_into().ok()?).into(),
        UUID => Value::Uuid(body.try_into().ok()?),
        JSON => Value::Json(str::from_utf8(body).ok()?.into()),
        JSONB => Jsonb::from_bytes(body).ok()?.into(),
        JSONPATH => JsonPath::parse(str::from_utf8(body).ok()?).ok()?.into(),
        INET => Inet::from_octets(body.get(1..)?, body[0])?.into(),
        ENUM => Value::Enum { ty: signed::<u32>(&mut body)?.try_into().ok()?, key: body.into() },
        BPCHAR => {
            let spaces: usize = signed(&mut body)?;
            announce_size(spaces).ok()?;
            let mut padded = vec![b' '; body.len() + spaces];
            padded[..body.len()].copy_from_slice(body);
            Value::Bpchar(str::from_utf8(&padded).ok()?.into())
        }
        LARGE_NUMERIC => {
            let scale: u16 = signed(&mut body)?;
            Numeric::from_units(BigInt::from_signed_bytes_le(body), scale.into()).ok()?.into()
        }
        ARRAY => {
            let dimensions: Vec<_> = (0..signed::<u8>(&mut body)?)
                .map(|_| Some(Dimension { lower: signed(&mut body)?, length: signed(&mut body)? }))
                .collect::<Option<_>>()?;
            let mut elements = Vec::new();
            while !body.is_empty() {
                elements.push(take_value(&mut body, depth + 1)?);
            }
            // What was stored must stay readable, even if it exceeds the limit on new values.
            match dimensions[..] {
                [Dimension { lower: 1, length }] if length as usize == elements.len() => {
                    Value::array(elements)
                }
                _ => Array::new(dimensions, elements).ok()?.into(),
            }
        }
        RECORD | NAMED_RECORD => {
            let (mut names, mut types, mut values) = (Vec::new(), Vec::new(), Vec::new());
            while !body.is_empty() {
                types.push(signed::<u32>(&mut body)?.try_into().ok()?);
                values.push(take_value(&mut body, depth + 1)?);
                if tag == NAMED_RECORD {
                    names.push(take_value(&mut body, depth + 1)?.as_str()?.to_owned());
                }
            }
            Value::named_record(names, types, values)
        }
        _ => return None,
    })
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
