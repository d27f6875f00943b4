//! `to_char`, `to_date`, `to_timestamp` and `to_number`, in the locale C.

mod notation;
mod number;
mod read_time;
pub(crate) mod standard;
mod write_time;

use quorate_sql_types::{Result, SqlError, SqlState};

use crate::registry::{Definition, scalar};
pub(crate) use write_time::format_time;

const TEMPLATE_BYTES_MAX: usize = 1 << 16;

/// A longer pattern comes before its prefixes.
const TIME_PATTERNS: &[&str] = &[
    "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "CC", "DAY", "DDD", "DD", "DY", "D", "FF1", "FF2",
    "FF3", "FF4", "FF5", "FF6", "FM", "FX", "HH24", "HH12", "HH", "IDDD", "ID", "IW", "IYYY",
    "IYY", "IY", "I", "J", "MI", "MM", "MONTH", "MON", "MS", "OF", "P.M.", "PM", "Q", "RM",
    "SSSSS", "SSSS", "SS", "TM", "TZH", "TZM", "TZ", "US", "WW", "W", "Y,YYY", "YYYY", "YYY", "YY",
    "Y",
];
const ROMAN_MONTHS: [&str; 12] =
    ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("to_char(timestamp|timestamptz|interval, text)", write_time::to_char),
    scalar("to_char(integer|float|numeric, text)", number::to_char),
    scalar("to_number", number::to_number),
    scalar("to_date, to_timestamp(text, text)", read_time::read),
];

#[derive(Clone, Copy)]
enum Item {
    Field(Field),
    Literal(char),
    Quoted(char),
}

#[derive(Clone, Copy)]
struct Field {
    /// In upper case.
    pattern: &'static str,
    case: Case,
    /// The prefix FM or TM, or nothing.
    prefix: &'static str,
    /// The suffix TH.
    ordinal: Option<Case>,
}

#[derive(Clone, Copy)]
enum Case {
    Upper,
    Lower,
    Capitalized,
}

impl Case {
    fn apply(self, name: &str) -> String {
        match self {
            Self::Upper => name.to_ascii_uppercase(),
            Self::Lower => name.to_ascii_lowercase(),
            Self::Capitalized => name.into(),
        }
    }
}

fn take_pattern(rest: &mut &str, pattern: &str) -> Option<Case> {
    let written = rest.get(..pattern.len()).filter(|text| text.eq_ignore_ascii_case(pattern))?;
    let case = match written {
        _ if written == pattern => Case::Upper,
        "Day" | "Dy" | "Month" | "Mon" => Case::Capitalized,
        _ if written.contains(char::is_uppercase) => return None,
        _ => Case::Lower,
    };
    *rest = &rest[pattern.len()..];
    Some(case)
}

fn take_char(rest: &mut &str) -> Option<char> {
    rest.chars().next().inspect(|c| *rest = &rest[c.len_utf8()..])
}

/// In a template for numbers, TH is a pattern, and fields have neither prefix nor suffix.
fn items(mut rest: &str, patterns: &[&'static str]) -> Result<Vec<Item>> {
    if rest.len() > TEMPLATE_BYTES_MAX {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the template is too long"));
    }
    let (has_affixes, mut items, mut pending) = (!patterns.contains(&"TH"), Vec::new(), "");
    loop {
        let prefix = std::mem::take(&mut pending);
        match patterns
            .iter()
            .find_map(|pattern| Some((*pattern, take_pattern(&mut rest, pattern)?)))
        {
            Some((pattern @ ("FM" | "TM"), _)) if has_affixes => pending = pattern,
            Some((pattern, case)) => {
                let ordinal = has_affixes.then(|| take_pattern(&mut rest, "TH")).flatten();
                // PostgreSQL accepts the suffix SP, which has no effect.
                rest = rest
                    .strip_prefix("SP")
                    .filter(|_| has_affixes && ordinal.is_none())
                    .unwrap_or(rest);
                items.push(Item::Field(Field { pattern, case, prefix, ordinal }));
            }
            None => match take_char(&mut rest) {
                None => return Ok(items),
                Some('"') => {
                    while let Some(c) = take_char(&mut rest).filter(|c| *c != '"') {
                        items.push(Item::Quoted(if c == '\\' {
                            take_char(&mut rest).unwrap_or(c)
                        } else {
                            c
                        }));
                    }
                }
                Some('\\') if rest.starts_with('"') => {
                    items.extend(take_char(&mut rest).map(Item::Literal));
                }
                Some(c) => items.push(Item::Literal(c)),
            },
        }
    }
}

fn ordinal_suffix(digits: &str) -> &'static str {
    match digits.as_bytes() {
        [.., b'1', _] => "th",
        [.., b'1'] => "st",
        [.., b'2'] => "nd",
        [.., b'3'] => "rd",
        _ => "th",
    }
}

/// The number of digits of MS, US, or FF1 to FF6.
fn fraction_digits(pattern: &str) -> Option<u32> {
    match pattern {
        "MS" => Some(3),
        "US" => Some(6),
        _ => pattern.strip_prefix("FF")?.parse().ok(),
    }
}
