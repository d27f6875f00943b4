//! The text forms of integers, OIDs and floats.

use std::borrow::Cow;

use super::{is_space, put};
use crate::{FormatSettings, Result, SqlError, SqlState, Type, Value, work};

pub(crate) fn split_sign(text: &str) -> (i32, &str) {
    match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    }
}

pub(crate) fn split_radix(text: &str) -> (u32, &str) {
    let radix = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => return (10, text),
    };
    (radix, text[2..].strip_prefix('_').unwrap_or(&text[2..]))
}

fn has_only_digits(text: &str, radix: u32) -> bool {
    work::pieces(text.as_bytes()).flatten().all(|byte| char::from(*byte).is_digit(radix))
}

/// `None` unless the text has only digits, with single underscores between them.
pub(crate) fn without_underscores(text: &str, radix: u32) -> Option<Cow<'_, str>> {
    if has_only_digits(text, radix) {
        return Some(text.into());
    }
    text.split('_')
        .all(|group| !group.is_empty() && has_only_digits(group, radix))
        .then(|| text.replace('_', "").into())
}

fn out_of_range(text: &str, ty: Type) -> SqlError {
    let noun = if matches!(ty, Type::FLOAT4 | Type::FLOAT8) { "" } else { "value " };
    let message = format!("{noun}\"{text}\" is out of range for type {ty}");
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
}

pub(crate) fn parse_integer(text: &str, ty: Type) -> Result<Value> {
    let fit = |number| Value::integer(number, ty).map_err(|_| out_of_range(text, ty));
    if let Ok(number) = text.parse() {
        return fit(number);
    }
    let (sign, body) = split_sign(text.trim_matches(is_space));
    let (radix, body) = split_radix(body);
    let end = body.find(|c: char| !c.is_digit(radix) && c != '_').unwrap_or(body.len());
    let digits = without_underscores(&body[..end], radix).filter(|digits| !digits.is_empty());
    let digits = digits.ok_or_else(|| SqlError::invalid_text(ty, text))?;
    let magnitude = i128::from_str_radix(&digits, radix).unwrap_or(i128::MAX);
    // PostgreSQL reports a clear overflow before it sees what follows the digits.
    let radix = i128::from(radix);
    if end < body.len() && magnitude / radix <= (1 << (8 * ty.length() - 1)) / radix {
        return Err(SqlError::invalid_text(ty, text));
    }
    fit((magnitude * i128::from(sign)).try_into().map_err(|_| out_of_range(text, ty))?)
}

/// OIDs follow C: a leading zero means octal, and negative numbers wrap around.
pub(crate) fn parse_oid(text: &str, ty: Type) -> Result<Value> {
    let (sign, body) = split_sign(text.trim_matches(is_space));
    let (radix, digits) = match body.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &body[2..]),
        [b'0', ..] => (8, body),
        _ => (10, body),
    };
    if digits.is_empty() || !has_only_digits(digits, radix) {
        return Err(SqlError::invalid_text(ty, text));
    }
    match u32::from_str_radix(digits, radix) {
        Ok(oid) if sign > 0 => Ok(Value::Oid(oid)),
        Ok(oid @ ..=0x8000_0000) => Ok(Value::Oid(oid.wrapping_neg())),
        _ => Err(out_of_range(text, ty)),
    }
}

fn nearest_float(text: &str, ty: Type) -> Option<f64> {
    if ty == Type::FLOAT4 { text.parse::<f32>().ok().map(f64::from) } else { text.parse().ok() }
}

pub(crate) fn parse_float(text: &str, ty: Type) -> Result<Value> {
    let trimmed = text.trim_matches(is_space);
    let Some(number) = nearest_float(trimmed, ty) else {
        return Err(match split_radix(split_sign(trimmed).1) {
            (16, digits) if is_hexadecimal_float(digits) => {
                SqlError::unsupported("hexadecimal input of floats")
            }
            _ => SqlError::invalid_text(ty, text),
        });
    };
    let mut mantissa = trimmed.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
    if (number == 0.0 || number.is_infinite()) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
        return Err(out_of_range(trimmed, ty));
    }
    Ok(if ty == Type::FLOAT4 { (number as f32).into() } else { number.into() })
}

/// Whether C's `strtod` reads all of this text after `0x`.
fn is_hexadecimal_float(text: &str) -> bool {
    let (mantissa, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (digits, exponent) = (mantissa.replacen('.', "", 1), split_sign(exponent).1);
    let has_only = |text: &str, radix| !text.is_empty() && text.chars().all(|c| c.is_digit(radix));
    has_only(&digits, 16) && has_only(exponent, 10)
}

pub(crate) fn write_float(number: f64, ty: Type, settings: &FormatSettings, out: &mut Vec<u8>) {
    if number.is_nan() {
        return out.extend(b"NaN");
    }
    if number.is_sign_negative() {
        out.push(b'-');
    }
    if number.is_infinite() || number == 0.0 {
        return out.extend(if number == 0.0 { "0" } else { "Infinity" }.bytes());
    }
    let reliable = if ty == Type::FLOAT4 { f32::DIGITS } else { f64::DIGITS } as i32;
    let precision = (reliable + settings.extra_float_digits.min(0)).max(1);
    let (digits, exponent) = if settings.extra_float_digits > 0 {
        shortest(number.abs(), ty)
    } else {
        split_scientific(&format!("{:.*e}", precision as usize - 1, number.abs()))
    };
    if !(-4..precision).contains(&exponent) {
        let point = if digits.len() > 1 { "." } else { "" };
        put(out, format_args!("{}{point}{}e{exponent:+03}", &digits[..1], &digits[1..]));
    } else if exponent < 0 {
        put(out, format_args!("0.{digits:0>0$}", digits.len() + (-exponent - 1) as usize));
    } else {
        match exponent as usize + 1 {
            whole if whole >= digits.len() => put(out, format_args!("{digits:0<whole$}")),
            whole => put(out, format_args!("{}.{}", &digits[..whole], &digits[whole..])),
        }
    }
}

/// The significant digits and the exponent of Rust's `{:e}`.
fn split_scientific(text: &str) -> (String, i32) {
    let (mantissa, exponent) = text.split_once('e').expect("the format has an exponent");
    (mantissa.trim_end_matches('0').replace('.', ""), exponent.parse().expect("it is a number"))
}

/// The fewest digits that identify a float. PostgreSQL differs from Rust twice: it breaks ties
/// towards an even digit, and it never prints a number that lies halfway between two floats.
fn shortest(number: f64, ty: Type) -> (String, i32) {
    let (text, bits) = match ty {
        Type::FLOAT4 => (format!("{:e}", number as f32), f32::MANTISSA_DIGITS),
        _ => (format!("{number:e}"), f64::MANTISSA_DIGITS),
    };
    // A halfway point needs exactly one bit more than a float has.
    let bits_needed = |(digits, exponent): &(String, i32)| {
        let zeros = u32::try_from(exponent + 1 - digits.len() as i32).ok()?;
        let scaled = digits.parse::<u128>().ok()?.checked_mul(5_u128.checked_pow(zeros)?)?;
        Some(128 - scaled.leading_zeros() - scaled.trailing_zeros())
    };
    let mut best = split_scientific(&text);
    for length in best.0.len()..=17 {
        let rounded = format!("{number:.*e}", length - 1);
        if rounded != text && nearest_float(&rounded, ty) == Some(number) {
            best = split_scientific(&rounded);
        }
        if bits_needed(&best) != Some(bits + 1) {
            break;
        }
    }
    best
}
