//! The form of a value in a key. Bytes compare as the values do, equal values have equal bytes,
//! and no value is a prefix of another. [`crate::codec::VERSION`] covers this form too.
//!
//! ```text
//! value     0x01 (NULL, first) | 0x02 body | 0x03 (NULL, last); DESC inverts the body
//! integer   0x80 + n and n bytes, or 0x7F - n and n bytes if negative; big-endian
//!           also boolean, "char", oid, pg_lsn, date, time, timestamps, and the span of an interval
//! float     8 bytes, with the sign bit set, or all bits inverted if negative
//! string    its bytes, with 0x00 as 0x01 0x01 and 0x01 as 0x01 0x02; then 0x00
//!           also the key of an enum's label
//! numeric   0 -Infinity | 1 inverted magnitude | 2 zero | 3 magnitude | 4 Infinity | 5 NaN
//! magnitude the place of the point as an integer; 1 + each pair of digits; 0x00
//! timetz    two integers: the time in UTC, and the offset to the west
//! inet      the bytes of an address (4 or 16); network; length of the prefix; address
//! jsonb     0x00 for an empty array, else a node
//! node      1 + its kind; a string, a numeric, or an integer for the count and a node for each item
//! array     values; 0x00; integers: the number of dimensions, lengths, lower bounds
//! record    values; 0x00
//! ```

use crate::datetime::SECOND;
use crate::json::{self, Draft, Kind, Node};
use crate::value::float_rank;
use crate::{Array, Date, Dimension, Interval, Numeric, Result, SqlError, Time, TimeTz};
use crate::{Inet, Timestamp, Type, Value};

/// How one column of a key sorts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Order {
    /// Greater values come first.
    pub descending: bool,
    /// NULL comes before all values.
    pub nulls_first: bool,
}

impl Order {
    /// ASC NULLS LAST.
    pub const ASC: Self = Self { descending: false, nulls_first: false };
    /// DESC NULLS FIRST.
    pub const DESC: Self = Self { descending: true, nulls_first: true };
}

const END: u8 = 0;
const ESCAPE: u8 = 1;
const NULL_FIRST: u8 = 1;
/// The first byte of every value but NULL, in any order. No value starts with 0x00 or 0xFF.
pub const NOT_NULL: u8 = 2;
const NULL_LAST: u8 = 3;

/// Whether [`decode`] returns only an equal value: it loses the scale of a number, the sign of a
/// zero, padding, and the units of an interval. A row must store such a column again.
pub fn is_lossy(ty: Type) -> bool {
    matches!(
        ty.element().unwrap_or(ty),
        Type::NUMERIC
            | Type::FLOAT4
            | Type::FLOAT8
            | Type::INTERVAL
            | Type::BPCHAR
            | Type::RECORD
            | Type::JSONB
    )
}

/// Appends a value, which may be NULL.
pub fn encode(value: &Value, order: Order, out: &mut Vec<u8>) {
    out.push(NOT_NULL);
    let start = out.len();
    match value {
        Value::Null => out[start - 1] = if order.nulls_first { NULL_FIRST } else { NULL_LAST },
        Value::Bool(value) => put_integer((*value).into(), out),
        Value::Int(number) => put_integer((*number).into(), out),
        Value::Char(byte) => put_integer((*byte).into(), out),
        Value::Oid(oid) => put_integer((*oid).into(), out),
        Value::Date(date) => put_integer(date.0.into(), out),
        Value::Time(time) => put_integer(time.0.into(), out),
        Value::Timestamp(time) | Value::TimestampTz(time) => put_integer(time.0.into(), out),
        Value::Interval(interval) => put_integer(interval.span(), out),
        Value::TimeTz(time) => time.sort_key().iter().for_each(|n| put_integer((*n).into(), out)),
        Value::Float4(number) => out.extend(float_rank((*number).into()).to_be_bytes()),
        Value::Float8(number) => out.extend(float_rank(*number).to_be_bytes()),
        Value::Numeric(number) => put_numeric(number, out),
        Value::Text(text) | Value::Json(text) => put_string(text.as_bytes(), out),
        Value::Bpchar(text) => put_string(text.trim_end_matches(' ').as_bytes(), out),
        Value::Bytea(bytes) | Value::Enum { key: bytes, .. } => put_string(bytes, out),
        Value::Uuid(bytes) => out.extend_from_slice(bytes),
        Value::Lsn(position) => put_integer((*position).into(), out),
        Value::Inet(inet) => {
            out.push(inet.width() / 8);
            out.extend([inet.network().octets(), vec![inet.prefix()], inet.octets()].concat());
        }
        Value::JsonPath(path) => put_string(path.text.as_bytes(), out),
        Value::Jsonb(document) if document.sorts_first() => out.push(END),
        Value::Jsonb(document) => put_node(document.root(), out),
        Value::Array(array) => {
            put_values(array.elements(), out);
            array.shape().for_each(|number| put_integer(number.into(), out));
        }
        Value::Record(record) => put_values(&record.values, out),
    }
    if order.descending {
        invert(&mut out[start..]);
    }
}

/// Reads one value of any type that an index can have, and advances the input.
///
/// # Errors
/// XX001 if the bytes are damaged.
pub fn decode(input: &mut &[u8], ty: Type, order: Order) -> Result<Value> {
    let value = match input.split_off_first() {
        Some(&(NULL_FIRST | NULL_LAST)) => Some(Value::Null),
        Some(&NOT_NULL) => Reader { input, mask: if order.descending { 0xFF } else { 0 } }.body(ty),
        _ => None,
    };
    value.ok_or_else(|| SqlError::corrupt("key"))
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

fn put_integer(number: i128, out: &mut Vec<u8>) {
    let length = 16 - (number.max(!number).leading_zeros() / 8) as u8;
    out.push(if number < 0 { 0x7F - length } else { 0x80 + length });
    out.extend_from_slice(&number.to_be_bytes()[16 - usize::from(length)..]);
}

fn put_string(mut bytes: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = bytes.iter().position(|byte| *byte <= ESCAPE) {
        out.extend_from_slice(&bytes[..at]);
        out.extend([ESCAPE, bytes[at] + 1]);
        bytes = &bytes[at + 1..];
    }
    out.extend_from_slice(bytes);
    out.push(END);
}

fn put_values(values: &[Value], out: &mut Vec<u8>) {
    values.iter().for_each(|value| encode(value, Order::ASC, out));
    out.push(END);
}

fn put_node(node: Node<'_>, out: &mut Vec<u8>) {
    out.push(1 + node.kind() as u8);
    if let Some(number) = node.as_number() {
        put_numeric(&number, out);
    } else if node.kind() == Kind::String {
        put_string(node.body(), out);
    } else if !node.kind().is_scalar() {
        put_integer(node.count() as i128, out);
        node.items().for_each(|item| put_node(item, out));
    }
}

fn put_numeric(number: &Numeric, out: &mut Vec<u8>) {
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

struct Reader<'a, 'b> {
    input: &'a mut &'b [u8],
    /// Undoes the inversion.
    mask: u8,
}

impl Reader<'_, '_> {
    fn body(&mut self, ty: Type) -> Option<Value> {
        Some(match ty {
            Type::INT2 | Type::INT4 | Type::INT8 | Type::XID8 => Value::Int(self.integer()?),
            Type::BOOL => Value::Bool(self.integer::<u8>()? != 0),
            Type::CHAR => Value::Char(self.integer()?),
            Type::DATE => Date(self.integer()?).into(),
            Type::TIME => Time::new(self.integer()?).ok()?.into(),
            Type::TIMESTAMP => Value::Timestamp(Timestamp(self.integer()?)),
            Type::TIMESTAMPTZ => Value::TimestampTz(Timestamp(self.integer()?)),
            Type::INTERVAL => Interval::from_span(self.integer()?)?.into(),
            Type::TIMETZ => {
                let (utc, west): (i64, i32) = (self.integer()?, self.integer()?);
                let time = Time::new(utc.checked_sub(i64::from(west) * SECOND)?).ok()?;
                TimeTz { time, offset: west.checked_neg()? }.into()
            }
            Type::FLOAT4 | Type::FLOAT8 => {
                let rank = self.fixed(0, 8)? as u64;
                let number = f64::from_bits(if rank >> 63 == 1 { rank ^ 1 << 63 } else { !rank });
                if ty == Type::FLOAT4 { (number as f32).into() } else { number.into() }
            }
            Type::NUMERIC => self.numeric()?.into(),
            Type::BYTEA => self.string()?.into(),
            Type::BPCHAR => Value::Bpchar(String::from_utf8(self.string()?).ok()?.into()),
            Type::UUID => Value::Uuid(self.fixed(0, 16)?.to_be_bytes()),
            Type::PG_LSN => Value::Lsn(self.integer()?),
            Type::INET | Type::CIDR => {
                let length = usize::from(self.byte()?);
                let bytes: Vec<_> = (0..=2 * length).map(|_| self.byte()).collect::<Option<_>>()?;
                Inet::from_octets(&bytes[length + 1..], bytes[length])?.into()
            }
            Type::JSONB => self.node(0)?.finish().ok()?.into(),
            Type::RECORD | Type::JSON | Type::JSONPATH => return None,
            _ if ty.is_enum() => Value::Enum { ty, key: self.string()?.into() },
            _ if ty.holds_oid() => Value::Oid(self.integer()?),
            _ => match ty.element() {
                Some(element) => self.array(element)?.into(),
                None => String::from_utf8(self.string()?).ok()?.into(),
            },
        })
    }

    fn byte(&mut self) -> Option<u8> {
        Some(self.input.split_off_first()? ^ self.mask)
    }

    fn fixed(&mut self, fill: i128, length: u8) -> Option<i128> {
        (0..length).try_fold(fill, |number, _| Some(number << 8 | i128::from(self.byte()?)))
    }

    fn integer<T: TryFrom<i128>>(&mut self) -> Option<T> {
        let number = match self.byte()? {
            head @ 0x6F..0x80 => self.fixed(-1, 0x7F - head)?,
            head @ 0x80..=0x90 => self.fixed(0, head - 0x80)?,
            _ => return None,
        };
        number.try_into().ok()
    }

    fn string(&mut self) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.input.iter().position(|b| b ^ self.mask == END)?);
        loop {
            match self.byte()? {
                END => return Some(bytes),
                ESCAPE => bytes.push(self.byte()?.checked_sub(1)?),
                byte => bytes.push(byte),
            }
        }
    }

    fn numeric(&mut self) -> Option<Numeric> {
        match self.byte()? {
            0 => Some(Numeric::NEG_INFINITY),
            1 => Some(Reader { input: self.input, mask: !self.mask }.magnitude()?.negate()),
            2 => Some(Numeric::ZERO),
            3 => self.magnitude(),
            4 => Some(Numeric::INFINITY),
            5 => Some(Numeric::NAN),
            _ => None,
        }
    }

    fn magnitude(&mut self) -> Option<Numeric> {
        let (point, mut digits) = (self.integer()?, String::new());
        while let Some(pair) = self.byte()?.checked_sub(1) {
            digits.push(char::from_digit((pair / 10).into(), 10)?);
            digits.push(char::from(b'0' + pair % 10));
        }
        let digits = digits.trim_end_matches('0');
        Numeric::from_digits(digits, 10, (digits.len() as i32).checked_sub(point)?).ok()
    }

    fn node(&mut self, depth: usize) -> Option<Draft<'static>> {
        let Some(kind) = self.byte()?.checked_sub(1) else { return Some(Draft::Array(Vec::new())) };
        Some(match Kind::from_number(kind)? {
            Kind::Null => Draft::Null,
            Kind::False => Draft::Bool(false),
            Kind::True => Draft::Bool(true),
            Kind::String => Draft::String(String::from_utf8(self.string()?).ok()?.into()),
            Kind::Number => Draft::Number(self.numeric()?),
            _ if depth == json::DEPTH_MAX => return None,
            Kind::Array => Draft::Array(
                (0..self.integer::<u32>()?).map(|_| self.node(depth + 1)).collect::<Option<_>>()?,
            ),
            Kind::Object => {
                let members = (0..self.integer::<u32>()?).map(|_| match self.node(depth + 1)? {
                    Draft::String(key) => Some((key, self.node(depth + 1)?)),
                    _ => None,
                });
                Draft::Object(members.collect::<Option<_>>()?)
            }
        })
    }

    fn array(&mut self, element: Type) -> Option<Array> {
        let mut elements = Vec::new();
        loop {
            match self.byte()? {
                END => break,
                NOT_NULL => elements.push(self.body(element)?),
                NULL_LAST => elements.push(Value::Null),
                _ => return None,
            }
        }
        let lengths: Vec<i32> =
            (0..self.integer::<u8>()?).map(|_| self.integer()).collect::<Option<_>>()?;
        let dimensions =
            lengths.into_iter().map(|length| Some(Dimension { lower: self.integer()?, length }));
        Array::new(dimensions.collect::<Option<_>>()?, elements).ok()
    }
}
