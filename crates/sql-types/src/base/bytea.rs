//! `bytea`, and the types whose values are bytes too: `tid` and the snapshots.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::snapshot::TransactionSnapshot;
use super::{ALLOCATION, Io, Operations, tid};
use crate::codec::{BYTEA, put_bytes};
use crate::key::{KeyReader, put_string};
use crate::text::put;
use crate::{ByteaOutput, Result, SqlError, SqlState, Type, Value, work};

pub(crate) struct ByteaOps;

impl Operations for ByteaOps {
    type Datum = Arc<[u8]>;

    fn compare(left: &Arc<[u8]>, right: &Arc<[u8]>) -> Ordering {
        compare_bytes(left, right)
    }

    fn hash(bytes: &Arc<[u8]>, state: &mut impl Hasher) {
        bytes.hash(state);
    }

    fn heap_size(bytes: &Arc<[u8]>) -> usize {
        ALLOCATION + bytes.len()
    }

    fn steps(bytes: &Arc<[u8]>) -> usize {
        bytes.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        match io.ty {
            Type::TID => return tid::read_text(text),
            Type::PG_SNAPSHOT | Type::TXID_SNAPSHOT => {
                return Ok(TransactionSnapshot::read_text(text)?.to_value());
            }
            _ => {}
        }
        text.strip_prefix("\\x").map_or_else(|| parse_escaped(text), parse_hex).map(Value::from)
    }

    fn write_text(bytes: &Arc<[u8]>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        match io.ty {
            Type::TID => tid::write_text(bytes, out),
            Type::PG_SNAPSHOT | Type::TXID_SNAPSHOT => {
                TransactionSnapshot::decode(bytes)?.write_text(out);
            }
            _ => write_bytea(bytes, io.context.settings().bytea_output, out),
        }
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        match io.ty {
            Type::TID => Err(tid::no_binary_form()),
            Type::PG_SNAPSHOT | Type::TXID_SNAPSHOT => {
                Ok(TransactionSnapshot::read_binary(input)?.to_value())
            }
            _ => Ok(std::mem::take(input).into()),
        }
    }

    fn write_binary(bytes: &Arc<[u8]>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        if io.ty == Type::TID {
            return Err(tid::no_binary_form());
        }
        out.extend_from_slice(bytes);
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some((*input).into())
    }

    fn write_stored(bytes: &Arc<[u8]>, out: &mut Vec<u8>) {
        put_bytes(BYTEA, bytes, out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.string().map(Value::from)
    }

    fn write_key(bytes: &Arc<[u8]>, out: &mut Vec<u8>) {
        put_string(bytes, out);
    }
}

#[inline]
pub(super) fn compare_bytes(left: &[u8], right: &[u8]) -> Ordering {
    /// The processor compares about this many in the time of a step.
    const BYTES_PER_STEP: usize = 512;
    let common_bytes = left.len().min(right.len());
    if common_bytes >= BYTES_PER_STEP {
        work::spend(common_bytes / BYTES_PER_STEP);
    }
    left.cmp(right)
}

/// Reads pairs of hexadecimal digits, with white space between pairs.
///
/// # Errors
/// 22023 for other characters, or half a pair.
pub fn parse_hex(text: &str) -> Result<Vec<u8>> {
    let digit = |c: char| {
        let invalid = || SqlError::invalid_parameter(format!("invalid hexadecimal digit: \"{c}\""));
        c.to_digit(16).ok_or_else(invalid)
    };
    let odd = || SqlError::invalid_parameter("invalid hexadecimal data: odd number of digits");
    let (mut chars, mut bytes) = (text.chars(), Vec::with_capacity(text.len() / 2));
    while let Some(high) = chars.find(|c| !matches!(c, ' ' | '\n' | '\t' | '\r')) {
        bytes.push((digit(high)? << 4 | digit(chars.next().ok_or_else(odd)?)?) as u8);
    }
    Ok(bytes)
}

/// Reads bytes with the escapes `\\` and `\ooo`.
///
/// # Errors
/// 22P02 for any other backslash.
pub fn parse_escaped(text: &str) -> Result<Vec<u8>> {
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::with_capacity(text.len()));
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => (octal([a, b, c]), 4),
            [b'\\', ..] => {
                let message = "invalid input syntax for type bytea";
                return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
            }
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

pub(super) fn octal(digits: [u8; 3]) -> u8 {
    digits.iter().fold(0, |byte, digit| byte << 3 | (digit - b'0'))
}

/// Appends two hexadecimal digits in lower case for each byte.
pub fn write_hex(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + 2 * bytes.len(), 0);
    hex::encode_to_slice(bytes, &mut out[start..]).expect("there is room for two digits a byte");
}

pub(super) fn write_bytea(bytes: &[u8], form: ByteaOutput, out: &mut Vec<u8>) {
    if form == ByteaOutput::Hex {
        out.extend(b"\\x");
        return write_hex(bytes, out);
    }
    for byte in bytes {
        match byte {
            b'\\' => out.extend(b"\\\\"),
            b' '..=b'~' => out.push(*byte),
            _ => put(out, format_args!("\\{byte:03o}")),
        }
    }
}
