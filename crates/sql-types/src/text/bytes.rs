//! The text forms of `bytea`, `uuid`, `pg_lsn` and `"char"`.

use super::put;
use crate::{ByteaOutput, Result, SqlError, SqlState};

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

fn octal(digits: [u8; 3]) -> u8 {
    digits.iter().fold(0, |byte, digit| byte << 3 | (digit - b'0'))
}

pub(super) fn parse_char(text: &str) -> u8 {
    match *text.as_bytes() {
        [b'\\', a @ b'0'..=b'7', b @ b'0'..=b'7', c @ b'0'..=b'7'] => octal([a, b, c]),
        [first, ..] => first,
        [] => 0,
    }
}

/// Braces are optional, and so is a hyphen after any group of four digits.
pub(super) fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let text = text.strip_prefix('{').map_or(Some(text), |text| text.strip_suffix('}'))?;
    let (mut chars, mut number) = (text.chars().peekable(), 0);
    for place in 0..32 {
        chars.next_if(|c| *c == '-' && place > 0 && place % 4 == 0);
        number = number << 4 | u128::from(chars.next()?.to_digit(16)?);
    }
    chars.next().is_none().then_some(number.to_be_bytes())
}

pub(super) fn parse_lsn(text: &str) -> Option<u64> {
    let half = |digits: &str| {
        u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.contains('+'))
    };
    let (high, low) = text.split_once('/')?;
    Some(half(high)? << 32 | half(low)?)
}

/// Appends two hexadecimal digits in lower case for each byte.
pub fn write_hex(bytes: &[u8], out: &mut Vec<u8>) {
    let digit = |half: u8| b"0123456789abcdef"[usize::from(half)];
    out.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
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

pub(super) fn write_uuid(bytes: &[u8; 16], out: &mut Vec<u8>) {
    write_hex(&bytes[..4], out);
    for group in [4..6, 6..8, 8..10, 10..16] {
        out.push(b'-');
        write_hex(&bytes[group], out);
    }
}
