//! `money`: a number of cents. Its text form is that of the locale C, the only `lc_monetary`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::int8;
use crate::codec::{MONEY, put_numbers, signed};
use crate::key::{KeyReader, put_integer};
use crate::text::is_space;
use crate::{Result, SqlError, Type, Value, work};

pub(crate) struct MoneyOps;

impl Operations for MoneyOps {
    type Datum = i64;

    fn compare(left: &i64, right: &i64) -> Ordering {
        left.cmp(right)
    }

    fn hash(cents: &i64, state: &mut impl Hasher) {
        cents.hash(state);
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        parse_cents(text).map(Value::Money)
    }

    fn write_text(cents: &i64, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let digits = format!("{:03}", cents.unsigned_abs());
        let (whole, fraction) = digits.as_bytes().split_at(digits.len() - 2);
        out.extend((*cents < 0).then_some(b'-'));
        for (place, group) in whole.rchunks(3).rev().enumerate() {
            out.push(if place == 0 { b'$' } else { b',' });
            out.extend_from_slice(group);
        }
        out.push(b'.');
        out.extend_from_slice(fraction);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        int8(input).map(Value::Money)
    }

    fn write_binary(cents: &i64, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(cents.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        signed(input).map(Value::Money)
    }

    fn write_stored(cents: &i64, out: &mut Vec<u8>) {
        put_numbers(MONEY, &[*cents], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.integer().map(Value::Money)
    }

    fn write_key(cents: &i64, out: &mut Vec<u8>) {
        put_integer((*cents).into(), out);
    }
}

/// Reads `$1,200.50`, and negative amounts as `-$2`, `$-2`, `2-` or `(2)`. Every part is optional.
fn parse_cents(text: &str) -> Result<i64> {
    let rest = after_currency(text);
    let opens_negative = rest.starts_with(['-', '(']);
    let rest = after_currency(rest.strip_prefix(['-', '(', '+']).unwrap_or(rest));

    // Commas may stand anywhere among the digits that count. Saturation keeps an overflow visible.
    let (mut chars, mut cents, mut decimals) =
        (work::stepping(rest.chars()).peekable(), 0_i128, None);
    while let Some(next) = chars.peek() {
        match (next.to_digit(10), next, decimals) {
            (Some(digit), _, None | Some(..2)) => {
                cents = cents.saturating_mul(10).saturating_add(digit.into());
                decimals = decimals.map(|count| count + 1);
            }
            (_, '.', None) => decimals = Some(0),
            (_, ',', _) => {}
            _ => break,
        }
        chars.next();
    }
    let rounds_up = matches!(chars.peek(), Some('5'..='9'));
    let missing_decimals = 2 - decimals.unwrap_or(0);
    let cents =
        cents.saturating_add(rounds_up.into()).saturating_mul(10_i128.pow(missing_decimals));

    let mut suffix = chars.skip_while(char::is_ascii_digit);
    let is_negative = opens_negative || suffix.clone().any(|c| c == '-');
    let cents = i64::try_from(if is_negative { -cents } else { cents });
    let cents = cents.map_err(|_| SqlError::out_of_range(Type::MONEY))?;
    let is_valid = suffix.all(|c| is_space(c) || "+-)$".contains(c));
    if is_valid { Ok(cents) } else { Err(SqlError::invalid_text(Type::MONEY, text)) }
}

fn after_currency(text: &str) -> &str {
    let text = text.trim_start_matches(is_space);
    text.strip_prefix('$').unwrap_or(text).trim_start_matches(is_space)
}
