//! The binary forms of the protocol and of COPY.

use std::borrow::Cow;

use crate::base::{Io, Operations};
use crate::user_types::form_of;
use crate::{FormatContext, Result, SqlError, SqlState, Type, Typmod, Value};

/// Reads a whole parameter or field. The caller applies any type modifier.
///
/// # Errors
/// 08P01 if bytes are missing, 22P03 if some are left or wrong, or the error of the type's range.
pub fn input(mut bytes: &[u8], ty: Type, context: &dyn FormatContext) -> Result<Value> {
    let (ty, _) = form_of(ty, Typmod::NONE, context);
    let value = (ty.readers().binary)(&mut bytes, Io { ty, typmod: Typmod::NONE, context })?;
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
    let (ty, _) = form_of(ty, Typmod::NONE, context);
    value.write_binary(Io { ty, typmod: Typmod::NONE, context }, out)
}

/// Appends a value with its length, as arrays and records hold it.
pub(crate) fn write_field(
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

pub(crate) fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

pub(crate) const TOO_SHORT: &str = "insufficient data left in message";

pub(crate) fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    let chunk = bytes.split_off(..N).and_then(|chunk| chunk.try_into().ok());
    chunk.ok_or_else(|| SqlError::new(SqlState::PROTOCOL_VIOLATION, TOO_SHORT))
}

pub(crate) fn int4(bytes: &mut &[u8]) -> Result<i32> {
    take(bytes).map(i32::from_be_bytes)
}

pub(crate) fn int8(bytes: &mut &[u8]) -> Result<i64> {
    take(bytes).map(i64::from_be_bytes)
}

/// Takes all remaining bytes, which are in the client's encoding.
pub(crate) fn take_text<'a>(bytes: &mut &'a [u8], io: Io<'_>) -> Result<Cow<'a, str>> {
    io.context.settings().client_encoding.decode(std::mem::take(bytes))
}

/// Appends the text form of a value, in the client's encoding.
pub(crate) fn put_text<T: Operations>(
    value: &T::Datum,
    io: Io<'_>,
    out: &mut Vec<u8>,
) -> Result<()> {
    let start = out.len();
    T::write_text(value, io, out)?;
    io.context.settings().client_encoding.encode_appended(out, start)
}
