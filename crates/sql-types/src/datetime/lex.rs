//! Splits the text of a date, time or interval into tokens, and reads their numbers.

use super::{HOUR, MINUTE, MONTHS, SECOND, WEEKDAYS};
use crate::text::{is_digits, is_space};
use crate::{SqlError, SqlState, Type, work};

const TOKENS_MAX: usize = 25;

#[derive(Clone, Copy)]
pub(super) enum Token<'a> {
    /// Digits with at most one point.
    Number(&'a str),
    /// Digits with colons.
    Clock(&'a str),
    /// Parts with separators: a date, or the name of a zone.
    Joined(&'a str),
    Word(&'a str),
    /// A sign of 1 or -1, and the number, clock or word after it.
    Signed(i64, &'a str),
}

pub(super) enum Fault {
    Syntax,
    Field,
    Offset,
    Other(SqlError),
}

pub(super) type Parsed<T> = Result<T, Fault>;

impl Fault {
    pub(super) fn report(self, text: &str, ty: Type) -> SqlError {
        let name = if matches!(ty, Type::TIME | Type::TIMESTAMP) {
            ty.name().into()
        } else {
            ty.to_string()
        };
        let (code, problem) = match self {
            Self::Syntax => (
                SqlState::INVALID_DATETIME_FORMAT,
                &*format!("invalid input syntax for type {name}"),
            ),
            Self::Field if ty == Type::INTERVAL => {
                (SqlState::INTERVAL_FIELD_OVERFLOW, "interval field value out of range")
            }
            Self::Field => {
                (SqlState::DATETIME_FIELD_OVERFLOW, "date/time field value out of range")
            }
            Self::Offset => (
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                "time zone displacement out of range",
            ),
            Self::Other(error) => return error,
        };
        work::read(text.len());
        SqlError::new(code, format!("{problem}: \"{text}\""))
    }
}

pub(super) fn require(condition: bool, fault: Fault) -> Parsed<()> {
    if condition { Ok(()) } else { Err(fault) }
}

/// The text must be in lower case.
pub(super) fn tokens(mut text: &str) -> Parsed<Vec<Token<'_>>> {
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start_matches(|c: char| {
            is_space(c) || (c.is_ascii_punctuation() && !"+-.".contains(c))
        });
        if text.is_empty() {
            return Ok(tokens);
        }
        require(tokens.len() < TOKENS_MAX, Fault::Syntax)?;
        let length_before = text.len();
        tokens.push(token(&mut text)?);
        work::read(length_before - text.len());
    }
}

fn token<'a>(rest: &mut &'a str) -> Parsed<Token<'a>> {
    let text = *rest;
    let at = |place: usize| text.as_bytes().get(place).copied().unwrap_or(0);
    let run = |from: usize, class: fn(&u8) -> bool, also: &[u8]| {
        from + text.as_bytes()[from..].iter().take_while(|c| class(c) || also.contains(c)).count()
    };
    let digits = |from, also: &[u8]| run(from, u8::is_ascii_digit, also);
    let letters = |from| run(from, u8::is_ascii_lowercase, b"");
    let both = |from, also: &[u8]| run(from, u8::is_ascii_alphanumeric, also);
    let mut take = |end| {
        *rest = &text[end..];
        &text[..end]
    };
    Ok(match at(0) {
        b'0'..=b'9' => {
            let end = digits(0, b"");
            match at(end) {
                b':' => Token::Clock(take(digits(end, b":."))),
                separator @ (b'-' | b'/' | b'.') => match digits(end + 1, b"") {
                    second if second == end + 1 => Token::Joined(take(both(end, &[separator]))),
                    second if separator == b'.' && at(second) != b'.' => {
                        Token::Number(take(second))
                    }
                    second => Token::Joined(take(digits(second, &[separator]))),
                },
                _ => Token::Number(take(end)),
            }
        }
        b'.' => Token::Number(take(digits(1, b""))),
        b'a'..=b'z' => {
            let end = letters(0);
            let joined = matches!(at(end), b'-' | b'/' | b'.')
                || (matches!(at(end), b'+' | b'0'..=b'9') && !is_keyword(&text[..end]));
            if joined { Token::Joined(take(both(end, b"+-/_.:"))) } else { Token::Word(take(end)) }
        }
        sign @ (b'+' | b'-') => {
            let start = run(1, |c| is_space((*c).into()), b"");
            let end =
                if at(start).is_ascii_digit() { digits(start, b":.-") } else { letters(start) };
            require(end > start, Fault::Syntax)?;
            Token::Signed(if sign == b'-' { -1 } else { 1 }, &take(end)[start..])
        }
        _ => return Err(Fault::Syntax),
    })
}

/// A digit after such a word starts a new token. After any other word it continues a POSIX zone.
fn is_keyword(word: &str) -> bool {
    const WORDS: &str = "t d h m s y j jd julian mm am pm ad bc at on dst allballs epoch infinity \
        now today tomorrow yesterday";
    WORDS.split(' ').any(|known| known == word) || month(word).is_some() || is_weekday(word)
}

fn names(name: &str, word: &str) -> bool {
    name.eq_ignore_ascii_case(word) || name[..3].eq_ignore_ascii_case(word)
}

pub(super) fn month(word: &str) -> Option<i64> {
    let word = if word == "sept" { "sep" } else { word };
    MONTHS.iter().position(|name| names(name, word)).map(|place| place as i64 + 1)
}

pub(super) fn is_weekday(word: &str) -> bool {
    matches!(word, "tues" | "weds" | "thur" | "thurs")
        || WEEKDAYS.iter().any(|name| names(name, word))
}

/// Digits that fit 64 bits. No digits mean zero.
pub(super) fn long_number(text: &str) -> Parsed<i64> {
    if text.is_empty() {
        return Ok(0);
    }
    require(is_digits(text), Fault::Syntax)?;
    text.parse().map_err(|_| Fault::Field)
}

/// Digits that fit 32 bits.
pub(super) fn number(text: &str) -> Parsed<i64> {
    Some(long_number(text)?).filter(|number| *number <= i32::MAX.into()).ok_or(Fault::Field)
}

/// The text before the point, and the value of the fraction.
pub(super) fn split_fraction(text: &str) -> Parsed<(&str, f64)> {
    match text.split_once('.').unwrap_or((text, "")) {
        (whole, "") => Ok((whole, 0.0)),
        (whole, _) => Ok((whole, text[whole.len()..].parse().map_err(|_| Fault::Syntax)?)),
    }
}

pub(super) fn to_micros(seconds: f64) -> i64 {
    (seconds * 1e6).round_ties_even() as i64
}

/// Reads `h:m`, `h:m:s.f` or `m:s.f` as microseconds.
pub(super) fn clock(text: &str) -> Parsed<i128> {
    let (whole, fraction) = split_fraction(text)?;
    let mut parts = whole.splitn(3, ':');
    let (hours, minutes, seconds) = match (parts.next(), parts.next(), parts.next()) {
        (Some(minutes), Some(seconds), None) if whole != text => ("", minutes, seconds),
        (Some(hours), Some(minutes), seconds) => (hours, minutes, seconds.unwrap_or("")),
        _ => return Err(Fault::Syntax),
    };
    let (hours, minutes, seconds) = (long_number(hours)?, number(minutes)?, number(seconds)?);
    require(minutes < 60 && seconds <= 60, Fault::Field)?;
    let rest = minutes * MINUTE + seconds * SECOND + to_micros(fraction);
    Ok(i128::from(hours) * i128::from(HOUR) + i128::from(rest))
}
