//! The binary forms of the protocol and of COPY.

use crate::array::too_many_dimensions;
use crate::numeric::Form;
use crate::text::{self, from_utf8, no_input};
use crate::{ARRAY_DIMENSIONS_MAX, Array, Date, Dimension, Interval, NAME_BYTES_MAX, Numeric};
use crate::{FormatContext, Inet, Typmod};
use crate::{Result, SqlError, SqlState, Time, TimeTz, Timestamp, Type, Value, check_size};

const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xC000;
const INFINITY: u16 = 0xD000;
const NEG_INFINITY: u16 = 0xF000;
/// Precedes the text of a `jsonb` or `jsonpath`.
const JSON_VERSION: u8 = 1;

/// Reads a whole parameter or field. The caller applies any type modifier.
///
/// # Errors
/// 08P01 if bytes are missing, 22P03 if some are left or wrong, or the error of the type's range.
pub fn input(mut bytes: &[u8], ty: Type, context: &dyn FormatContext) -> Result<Value> {
    let value = read(&mut bytes, ty, context)?;
    if bytes.is_empty() { Ok(value) } else { Err(invalid("incorrect binary data format")) }
}

/// Appends a value without its length. NULL appends nothing.
///
/// # Errors
/// 54000 if an array or record is too large.
pub fn output(
    value: &Value,
    ty: Type,
    context: &dyn FormatContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    let start = out.len();
    match value {
        Value::Null => {}
        Value::Bool(value) => out.push((*value).into()),
        Value::Int(number) if ty == Type::INT2 => out.extend((*number as i16).to_be_bytes()),
        Value::Int(number) if ty == Type::INT4 => out.extend((*number as i32).to_be_bytes()),
        Value::Int(number) => out.extend(number.to_be_bytes()),
        Value::Float4(number) => out.extend(number.to_be_bytes()),
        Value::Float8(number) => out.extend(number.to_be_bytes()),
        Value::Numeric(number) => write_numeric(number, out),
        Value::Text(text) | Value::Bpchar(text) => out.extend_from_slice(text.as_bytes()),
        Value::Char(byte) => out.push(*byte),
        Value::Bytea(bytes) => out.extend_from_slice(bytes),
        Value::Oid(oid) => out.extend(oid.to_be_bytes()),
        Value::Date(date) => out.extend(date.0.to_be_bytes()),
        Value::Time(time) => out.extend(time.0.to_be_bytes()),
        Value::TimeTz(time) => {
            out.extend(time.time.0.to_be_bytes());
            out.extend(time.offset.wrapping_neg().to_be_bytes());
        }
        Value::Timestamp(time) | Value::TimestampTz(time) => out.extend(time.0.to_be_bytes()),
        Value::Interval(interval) => {
            out.extend(interval.micros.to_be_bytes());
            out.extend(interval.days.to_be_bytes());
            out.extend(interval.months.to_be_bytes());
        }
        Value::Uuid(bytes) => out.extend_from_slice(bytes),
        Value::Json(_) | Value::Enum { .. } => text::output(value, ty, context, out)?,
        Value::Jsonb(_) | Value::JsonPath(_) => {
            out.push(JSON_VERSION);
            text::output(value, ty, context, out)?;
        }
        Value::Inet(inet) => {
            out.extend([family(*inet), inet.prefix(), (ty == Type::CIDR).into(), inet.width() / 8]);
            out.extend(inet.octets());
        }
        Value::Lsn(position) => out.extend(position.to_be_bytes()),
        Value::Array(array) => {
            let element =
                ty.element().ok_or_else(|| SqlError::internal(format!("{ty} is not an array")))?;
            out.extend((array.dimensions().len() as i32).to_be_bytes());
            out.extend(i32::from(array.elements().iter().any(Value::is_null)).to_be_bytes());
            out.extend(element.oid().to_be_bytes());
            for dimension in array.dimensions() {
                out.extend(dimension.length.to_be_bytes());
                out.extend(dimension.lower.to_be_bytes());
            }
            for value in array.elements() {
                write_field(value, element, context, out)?;
                check_size(out.len() - start)?;
            }
        }
        Value::Record(record) => {
            out.extend((record.values.len() as i32).to_be_bytes());
            for (ty, value) in record.types.iter().zip(&record.values) {
                out.extend(ty.oid().to_be_bytes());
                write_field(value, *ty, context, out)?;
                check_size(out.len() - start)?;
            }
        }
    }
    Ok(())
}

fn write_field(
    value: &Value,
    ty: Type,
    context: &dyn FormatContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    out.extend([0; 4]);
    let start = out.len();
    output(value, ty, context, out)?;
    let length = if value.is_null() { -1 } else { (out.len() - start) as i32 };
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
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

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

const TOO_SHORT: &str = "insufficient data left in message";

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    let chunk = bytes.split_off(..N).and_then(|chunk| chunk.try_into().ok());
    chunk.ok_or_else(|| SqlError::new(SqlState::PROTOCOL_VIOLATION, TOO_SHORT))
}

fn int4(bytes: &mut &[u8]) -> Result<i32> {
    take(bytes).map(i32::from_be_bytes)
}

fn int8(bytes: &mut &[u8]) -> Result<i64> {
    take(bytes).map(i64::from_be_bytes)
}

fn read(bytes: &mut &[u8], ty: Type, context: &dyn FormatContext) -> Result<Value> {
    Ok(match ty {
        Type::BOOL => (take(bytes)? != [0]).into(),
        Type::CHAR => Value::Char(u8::from_be_bytes(take(bytes)?)),
        Type::INT2 => i16::from_be_bytes(take(bytes)?).into(),
        Type::INT4 => int4(bytes)?.into(),
        Type::INT8 => int8(bytes)?.into(),
        Type::XID8 => Value::integer(int8(bytes)?, ty)?,
        Type::FLOAT4 => f32::from_be_bytes(take(bytes)?).into(),
        Type::FLOAT8 => f64::from_be_bytes(take(bytes)?).into(),
        Type::NUMERIC => read_numeric(bytes)?.into(),
        Type::NAME if bytes.len() > NAME_BYTES_MAX => {
            return Err(SqlError::new(SqlState::NAME_TOO_LONG, "identifier too long"));
        }
        Type::TEXT | Type::VARCHAR | Type::NAME | Type::UNKNOWN => {
            from_utf8(std::mem::take(bytes))?.into()
        }
        Type::BPCHAR => Value::Bpchar(from_utf8(std::mem::take(bytes))?.into()),
        Type::BYTEA => std::mem::take(bytes).into(),
        Type::UUID => Value::Uuid(take(bytes)?),
        Type::VOID => Value::void(),
        Type::DATE => match Date(int4(bytes)?) {
            date if date.is_finite() => Date::new(date.0.into())?.into(),
            infinite => infinite.into(),
        },
        Type::TIME => Time::new(int8(bytes)?)?.into(),
        Type::TIMETZ => TimeTz::new(Time::new(int8(bytes)?)?, int4(bytes)?.wrapping_neg())?.into(),
        Type::TIMESTAMP | Type::TIMESTAMPTZ => match Timestamp(int8(bytes)?) {
            time if time.is_finite() => Timestamp::new(time.0.into())?.into_value(ty),
            infinite => infinite.into_value(ty),
        },
        Type::INTERVAL => {
            Interval { micros: int8(bytes)?, days: int4(bytes)?, months: int4(bytes)? }.into()
        }
        Type::INET | Type::CIDR => read_inet(bytes, ty)?.into(),
        Type::PG_LSN => Value::Lsn(int8(bytes)? as u64),
        Type::JSONB | Type::JSONPATH if take(bytes)? != [JSON_VERSION] => {
            return Err(invalid(&format!("unsupported {ty} version number")));
        }
        _ if ty.is_enum() || matches!(ty, Type::JSON | Type::JSONB | Type::JSONPATH) => {
            text::input(from_utf8(std::mem::take(bytes))?, ty, Typmod::NONE, context)?
        }
        _ if ty.holds_oid() => Value::Oid(int4(bytes)? as u32),
        _ => {
            let array = read_array(bytes, ty.element().ok_or_else(|| no_input(ty))?, context)?;
            let is_plain = || {
                matches!(array.dimensions(), [] | [Dimension { lower: 0, .. }])
                    && !array.elements().contains(&Value::Null)
            };
            if matches!(ty, Type::INT2VECTOR | Type::OIDVECTOR) && !is_plain() {
                return Err(invalid(&format!("invalid {ty} data")));
            }
            array.into()
        }
    })
}

fn family(inet: Inet) -> u8 {
    if inet.width() == 32 { 2 } else { 3 }
}

fn read_inet(bytes: &mut &[u8], ty: Type) -> Result<Inet> {
    let [given_family, prefix, _, length] = take(bytes)?;
    bytes
        .split_off(..length.into())
        .and_then(|octets| Inet::from_octets(octets, prefix))
        .filter(|inet| {
            family(*inet) == given_family && (ty == Type::INET || *inet == inet.network())
        })
        .ok_or_else(|| invalid(&format!("invalid external \"{ty}\" value")))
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

fn read_array(bytes: &mut &[u8], element: Type, context: &dyn FormatContext) -> Result<Array> {
    let count =
        usize::try_from(int4(bytes)?).map_err(|_| invalid("invalid number of dimensions"))?;
    if count > ARRAY_DIMENSIONS_MAX {
        return Err(too_many_dimensions());
    }
    if !matches!(int4(bytes)?, 0 | 1) {
        return Err(invalid("invalid array flags"));
    }
    let (given, expected) = (int4(bytes)? as u32, element.oid());
    if given != expected {
        let message =
            format!("binary data has array element type {given} instead of expected {expected}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let dimensions: Vec<_> = (0..count)
        .map(|_| Ok(Dimension { length: int4(bytes)?, lower: int4(bytes)? }))
        .collect::<Result<_>>()?;
    let (mut elements, mut size) = (Vec::new(), 0);
    for _ in 0..Array::count(&dimensions)? {
        let value = match int4(bytes)? {
            -1 => Value::Null,
            length => input(
                bytes.split_off(..length as usize).ok_or_else(|| invalid(TOO_SHORT))?,
                element,
                context,
            )?,
        };
        size += value.memory_size();
        check_size(size)?;
        elements.push(value);
    }
    Array::new(dimensions, elements)
}
