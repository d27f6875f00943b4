//! The text forms of literals, parameters, results and COPY.

mod bytes;
mod container;
mod number;

use std::fmt;
use std::io::Write;

use crate::datetime::{parse, parse_interval, print};
use crate::json::path::JsonPath;
use crate::json::{Escapes, Parsed};
use crate::work;
use crate::{CastContext, Category, FormatContext, Numeric, Result, SqlError, SqlState};
use crate::{Inet, Jsonb, Type, Typmod, Value, enums, truncate_name};
pub use bytes::{parse_escaped, parse_hex, write_hex};
pub(crate) use number::{split_radix, split_sign, without_underscores};

/// Reads a value, and applies `typmod` as an assignment does. The modifier of an interval also
/// gives bare numbers their unit.
///
/// # Errors
/// Those of PostgreSQL, such as 22P02 for wrong syntax and 22003 for a number that is too large.
pub fn input(text: &str, ty: Type, typmod: Typmod, context: &dyn FormatContext) -> Result<Value> {
    work::read(text.len());
    let invalid = || SqlError::invalid_text(ty, text);
    let value = match ty {
        Type::INT2 | Type::INT4 | Type::INT8 | Type::XID8 => {
            return number::parse_integer(text, ty);
        }
        Type::TEXT | Type::VARCHAR | Type::UNKNOWN => text.into(),
        Type::BPCHAR => Value::Bpchar(text.into()),
        Type::NAME => truncate_name(text).into(),
        Type::BOOL => parse_bool(text.trim_matches(is_space)).ok_or_else(invalid)?.into(),
        Type::FLOAT4 | Type::FLOAT8 => number::parse_float(text, ty)?,
        Type::NUMERIC => Numeric::parse(text)?.into(),
        Type::OID | Type::XID => number::parse_oid(text, ty)?,
        Type::CHAR => Value::Char(bytes::parse_char(text)),
        Type::BYTEA => {
            text.strip_prefix("\\x").map_or_else(|| parse_escaped(text), parse_hex)?.into()
        }
        Type::UUID => Value::Uuid(bytes::parse_uuid(text).ok_or_else(invalid)?),
        Type::INTERVAL => {
            parse_interval::input(text, typmod, context.settings().interval_style)?.into()
        }
        Type::VOID => Value::void(),
        Type::JSON => Parsed::new(text, Escapes::Unchecked).map(|_| Value::Json(text.into()))?,
        Type::JSONB => Jsonb::parse(text)?.into(),
        Type::JSONPATH => JsonPath::parse(text)?.into(),
        Type::INET | Type::CIDR => Inet::parse(text, ty)?.into(),
        Type::PG_LSN => Value::Lsn(bytes::parse_lsn(text).ok_or_else(invalid)?),
        _ if ty.is_enum() => enums::input(text, ty, context)?,
        _ if ty.category() == Category::DateTime => parse::input(text, ty, context.settings())?,
        _ if ty.is_oid_alias() => match text {
            "-" => Value::Oid(0),
            _ if is_digits(text) => number::parse_oid(text, Type::OID)?,
            _ => Value::Oid(context.object_oid(ty, text)?),
        },
        _ => {
            let element = ty.element().ok_or_else(|| no_input(ty))?;
            let read = |text: &str| input(text, element, typmod, context);
            return container::parse(text, ty, &read).map(Value::from);
        }
    };
    typmod.apply(value, CastContext::Assignment)
}

/// Whether [`input`] ignores the settings, the time and the catalog for this type.
pub fn input_is_immutable(ty: Type) -> bool {
    let ty = ty.element().unwrap_or(ty);
    !ty.is_oid_alias()
        && !matches!(ty.category(), Category::DateTime | Category::Timespan | Category::Enum)
}

/// Appends a value in UTF-8. NULL appends nothing. The type matters only for OID aliases, `cidr`
/// and the catalog's vectors.
///
/// # Errors
/// 54000 if an array or record is too large.
pub fn output(
    value: &Value,
    ty: Type,
    context: &dyn FormatContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    work::spend(1 + value.steps());
    let settings = context.settings();
    match value {
        Value::Null | Value::Char(0) => {}
        Value::Bool(value) => out.push(if *value { b't' } else { b'f' }),
        Value::Int(number) => put(out, format_args!("{number}")),
        Value::Float4(number) => number::write_float((*number).into(), Type::FLOAT4, settings, out),
        Value::Float8(number) => number::write_float(*number, Type::FLOAT8, settings, out),
        Value::Numeric(number) => put(out, format_args!("{number}")),
        Value::Text(text) | Value::Bpchar(text) | Value::Json(text) => {
            out.extend_from_slice(text.as_bytes());
        }
        Value::Jsonb(document) => out.extend_from_slice(document.root().to_text()?.as_bytes()),
        Value::JsonPath(path) => out.extend_from_slice(path.text.as_bytes()),
        Value::Enum { ty, key } => out.extend(enums::output(key, *ty, context)?.bytes()),
        Value::Inet(inet) if ty != Type::CIDR && inet.prefix() == inet.width() => {
            out.extend(inet.host().bytes());
        }
        Value::Inet(inet) => put(out, format_args!("{inet}")),
        Value::Lsn(at) => put(out, format_args!("{:X}/{:X}", at >> 32, *at as u32)),
        Value::Char(byte @ ..0x80) => out.push(*byte),
        Value::Char(byte) => put(out, format_args!("\\{byte:o}")),
        Value::Bytea(bytes) => bytes::write_bytea(bytes, settings.bytea_output, out),
        Value::Oid(0) if matches!(ty, Type::REGOPER | Type::REGOPERATOR) => out.push(b'0'),
        Value::Oid(0) if ty.is_oid_alias() => out.push(b'-'),
        Value::Oid(oid) => match ty.is_oid_alias().then(|| context.object_name(ty, *oid)).flatten()
        {
            Some(name) => out.extend_from_slice(name.as_bytes()),
            None => put(out, format_args!("{oid}")),
        },
        Value::Date(date) => print::date(*date, settings.date_style, out),
        Value::Time(time) => print::clock(time.0, out),
        Value::TimeTz(time) => {
            print::clock(time.time.0, out);
            print::offset(time.offset, out);
        }
        Value::Timestamp(time) => print::timestamp(*time, None, settings.date_style, out),
        Value::TimestampTz(time) => {
            print::timestamp(*time, Some(&settings.time_zone), settings.date_style, out);
        }
        Value::Interval(interval) => print::interval(*interval, settings.interval_style, out),
        Value::Uuid(bytes) => bytes::write_uuid(bytes, out),
        Value::Array(array) => container::write_array(array, ty, context, out)?,
        Value::Record(record) => container::write_record(record, context, out)?,
    }
    Ok(())
}

/// As [`output`], into a new string.
pub fn to_string(value: &Value, ty: Type, context: &dyn FormatContext) -> Result<String> {
    let mut bytes = Vec::new();
    output(value, ty, context, &mut bytes)?;
    Ok(String::from_utf8(bytes).expect("text forms are UTF-8"))
}

/// Checks text from a client.
///
/// # Errors
/// 22021 for invalid UTF-8 or a zero byte.
pub fn from_utf8(bytes: &[u8]) -> Result<&str> {
    let rest = match str::from_utf8(bytes) {
        Ok(text) if !bytes.contains(&0) => return Ok(text),
        Ok(_) => &[0],
        Err(error) => &bytes[error.valid_up_to()..],
    };
    let length = if let length @ 2..=4 = rest[0].leading_ones() { length as usize } else { 1 };
    let shown: Vec<_> = rest.iter().take(length).map(|byte| format!("{byte:#04x}")).collect();
    let message = format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" "));
    Err(SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message))
}

/// Reads `true`, `yes`, `on`, `1`, their opposites, or an unambiguous prefix.
pub fn parse_bool(text: &str) -> Option<bool> {
    let starts = |word: &&str| word.get(..text.len()).is_some_and(|w| w.eq_ignore_ascii_case(text));
    let yes = ["true", "yes", "on", "1"].iter().any(starts);
    let no = ["false", "no", "off", "0"].iter().any(starts);
    (yes != no).then_some(yes)
}

/// White space in the locale C. Unlike Rust's, it includes the vertical tab.
pub fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

pub(crate) fn no_input(ty: Type) -> SqlError {
    SqlError::unsupported(format_args!("input of type {ty}"))
}

pub(crate) fn put(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a vector accepts all bytes");
}
