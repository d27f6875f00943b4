//! The patterns that replace the usual digits: EEEE for scientific notation, and RN for Roman numerals.

use quorate_sql_types::text::is_space;
use quorate_sql_types::{Numeric, Result, SqlError, SqlState, Value};

/// The length of the longest numeral, MMMDCCCLXXXVIII.
pub(super) const ROMAN_WIDTH: usize = 15;
const ROMAN_MAX: i64 = 3999;
const ROMAN_DIGITS: [(&str, i64); 13] = [
    ("M", 1000),
    ("CM", 900),
    ("D", 500),
    ("CD", 400),
    ("C", 100),
    ("XC", 90),
    ("L", 50),
    ("XL", 40),
    ("X", 10),
    ("IX", 9),
    ("V", 5),
    ("IV", 4),
    ("I", 1),
];

/// A number without a numeral fills the width with `#`.
pub(super) fn roman(number: Option<i64>) -> String {
    let Some(mut rest @ 1..=ROMAN_MAX) = number else { return "#".repeat(ROMAN_WIDTH) };
    let mut numeral = String::new();
    for (digit, value) in ROMAN_DIGITS {
        numeral += &digit.repeat((rest / value) as usize);
        rest %= value;
    }
    numeral
}

/// Accepts only the spelling that [`roman`] gives, in either case.
pub(super) fn parse_roman(text: &str) -> Result<i64> {
    let letters = text.trim_start_matches(is_space).chars().map(|c| c.to_ascii_uppercase());
    let numeral =
        String::from_iter(letters.take_while(|c| "MDCLXVI".contains(*c)).take(ROMAN_WIDTH));
    let (mut rest, mut number) = (numeral.as_str(), 0);
    for (digit, value) in ROMAN_DIGITS {
        while let Some(after) = rest.strip_prefix(digit) {
            rest = after;
            number += value;
        }
    }
    if roman(Some(number)) != numeral {
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid Roman numeral"));
    }
    Ok(number)
}

/// The template has so many places before and after its point.
pub(super) fn scientific(value: &Value, whole: usize, decimals: usize) -> Result<String> {
    let (significand, exponent) = match value {
        Value::Int(number) => return scientific(&Numeric::from(*number).into(), whole, decimals),
        Value::Float4(number) => return scientific(&f64::from(*number).into(), whole, decimals),
        Value::Float8(number) if number.is_finite() => {
            let text = format!("{number:.decimals$e}");
            let (significand, exponent) = text.split_once('e').expect("the format has an exponent");
            (significand.to_owned(), exponent.parse().expect("the exponent is a number"))
        }
        Value::Numeric(number) if number.is_finite() => {
            let digits = number.units().magnitude().to_string();
            let exponent =
                if number.signum() == 0 { 0 } else { digits.len() as i32 - 1 - number.scale() };
            // As in PostgreSQL, rounding can give 10, and the exponent stays.
            let kept = &digits[..digits.len().min(decimals + 2)];
            let sign = if number.signum() < 0 { "-" } else { "" };
            let significand = Numeric::parse(&format!("{sign}{}.{}", &kept[..1], &kept[1..]))?;
            (significand.round(decimals as i32)?.to_string(), exponent)
        }
        _ => return Ok(format!(" {}.{}", "#".repeat(whole), "#".repeat(decimals + 4))),
    };
    let blank = if significand.starts_with('-') { "" } else { " " };
    Ok(format!("{blank}{significand}e{exponent:+03}"))
}
