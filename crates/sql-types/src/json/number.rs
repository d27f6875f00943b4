//! The numbers of `jsonb`. They stay in the text form of `numeric`, because most are only printed.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::Result;
use crate::numeric::{INTEGER_DIGITS_MAX, SCALE_MAX, overflow};

/// The digits before and after the point.
fn split(number: &[u8]) -> (&[u8], Option<&[u8]>) {
    let mut parts = number.strip_prefix(b"-").unwrap_or(number).splitn(2, |byte| *byte == b'.');
    (parts.next().unwrap_or_default(), parts.next())
}

/// Whether `numeric` prints some value in this way.
pub(super) fn is_plain(number: &[u8]) -> bool {
    let fits = |digits: &[u8], most: i32| {
        (1..=most as usize).contains(&digits.len()) && digits.iter().all(u8::is_ascii_digit)
    };
    let (whole, fraction) = split(number);
    fits(whole, INTEGER_DIGITS_MAX)
        && fraction.is_none_or(|digits| fits(digits, SCALE_MAX))
        && !matches!(whole, [b'0', _, ..])
        && (number[0] != b'-' || significant(number) != b"-0")
}

/// Rewrites a number of JSON's grammar without an exponent.
pub(super) fn to_plain(number: &str) -> Result<Cow<'_, str>> {
    if is_plain(number.as_bytes()) {
        return Ok(number.into());
    }
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let digits = digits.trim_start_matches(['-', '0']);
    let scale = (fraction.len() as i32).saturating_sub(exponent.parse().map_err(|_| overflow())?);
    let scale = if digits.is_empty() { scale.max(0) } else { scale };
    if scale > SCALE_MAX || (digits.len() as i32).saturating_sub(scale) > INTEGER_DIGITS_MAX {
        return Err(overflow());
    }
    let sign = if whole.starts_with('-') && !digits.is_empty() { "-" } else { "" };
    let zeros = |count: i32| "0".repeat(count.max(0) as usize);
    let mut plain =
        [sign, &zeros(scale + 1 - digits.len() as i32), digits, &zeros(-scale)].concat();
    if scale > 0 {
        plain.insert(plain.len() - scale as usize, '.');
    }
    Ok(plain.into())
}

/// Drops the zeros that end a fraction, so that equal numbers have equal text.
pub(super) fn significant(mut number: &[u8]) -> &[u8] {
    if number.contains(&b'.') {
        while let [rest @ .., b'0'] = number {
            number = rest;
        }
    }
    number.strip_suffix(b".").unwrap_or(number)
}

pub(super) fn compare(a: &[u8], b: &[u8]) -> Ordering {
    let magnitude = |number| (split(number).0.len(), significant(number));
    match (a.starts_with(b"-"), b.starts_with(b"-")) {
        (false, false) => magnitude(a).cmp(&magnitude(b)),
        (true, true) => magnitude(b).cmp(&magnitude(a)),
        (a_is_negative, b_is_negative) => b_is_negative.cmp(&a_is_negative),
    }
}
