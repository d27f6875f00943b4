//! `fuzzystrmatch`: Levenshtein's distance and Soundex. The other phonetic codes have only signatures.

use quorate_sql_types::{Result, SqlError, Type, Value, work};

use super::Extension;
use crate::call::Call;
use crate::registry::scalar;

pub(super) const EXTENSION: Extension = Extension {
    name: "fuzzystrmatch",
    version: "1.2",
    comment: "measures how much two strings differ in spelling or sound",
    signatures: &[
        "levenshtein;text text;int4;fi!;0;15960",
        "levenshtein;text text int4 int4 int4;int4;fi!;0;15961",
        "levenshtein_less_equal;text text int4;int4;fi!;0;15962",
        "levenshtein_less_equal;text text int4 int4 int4 int4;int4;fi!;0;15963",
        "soundex;text;text;fi!;0;15964",
        "text_soundex;text;text;fi!;0;15965",
        "difference;text text;int4;fi!;0;15966",
        "metaphone;text int4;text;fi!;0;15967",
        "dmetaphone;text;text;fi!;0;15968",
        "dmetaphone_alt;text;text;fi!;0;15969",
        "daitch_mokotoff;text;_text;fi!;0;15970",
    ],
    definitions: &[
        scalar("levenshtein", |c| levenshtein(c, None)),
        scalar("levenshtein_less_equal", |c| {
            // A negative limit means none.
            let limit = c.arguments.last().and_then(Value::as_int).filter(|limit| *limit >= 0);
            levenshtein(c, limit)
        }),
        scalar("soundex, text_soundex", |c| {
            Ok(String::from_iter(soundex(c.text(0)?).into_iter().flatten().map(char::from)).into())
        }),
        scalar("difference", |c| {
            let [left, right] =
                [c.text(0)?, c.text(1)?].map(|text| soundex(text).unwrap_or_default());
            Ok(Value::Int(left.iter().zip(right).filter(|(a, b)| *a == b).count() as i64))
        }),
    ],
    ..Extension::EMPTY
};

/// PostgreSQL's limit for each string. The work grows with the product of both lengths.
const CHARACTERS_MAX: usize = 255;

/// The Soundex digits of the letters from A to Z. Zero marks a letter that is not coded.
const SOUNDEX_DIGITS: &[u8; 26] = b"01230120022455012623010202";

/// The cheapest way to edit the first string into the second. Any cost above `limit` becomes `limit + 1`.
fn levenshtein(call: &Call<'_>, limit: Option<i64>) -> Result<Value> {
    let [insertion, deletion, substitution] = match call.arguments.len() {
        ..5 => [1; 3],
        _ => [call.int(2)?, call.int(3)?, call.int(4)?],
    };
    let (source, target) = (call.text(0)?, call.text(1)?);
    let [source_length, target_length] = [source, target].map(|text| text.chars().count());
    if source.is_empty() || target.is_empty() {
        let cost = target_length as i64 * insertion + source_length as i64 * deletion;
        return Value::integer(cost, Type::INT4);
    }
    if source_length.max(target_length) > CHARACTERS_MAX {
        return Err(SqlError::invalid_parameter(format!(
            "levenshtein takes strings of at most {CHARACTERS_MAX} characters"
        )));
    }
    // `costs[n]` turns the source so far into the first `n` characters of the target. Each character of
    // the source updates that row in place, so `diagonal` keeps the former value of the cell to the left.
    let mut costs = Vec::from_iter((0..=target_length as i64).map(|count| count * insertion));
    for old in source.chars() {
        work::spend(1 + target_length / 8);
        let mut diagonal = costs[0];
        costs[0] += deletion;
        for (new, place) in target.chars().zip(1..) {
            let replaced = diagonal + if old == new { 0 } else { substitution };
            diagonal = costs[place];
            costs[place] = replaced.min(diagonal + deletion).min(costs[place - 1] + insertion);
        }
    }
    let cost = costs[target_length];
    Value::integer(limit.map_or(cost, |limit| cost.min(limit + 1)), Type::INT4)
}

/// The first letter and three digits. `None` for a text without an ASCII letter.
///
/// Neighbours with the same digit count once. As in PostgreSQL, H and W separate them as vowels do, and
/// any other character stands for itself.
fn soundex(text: &str) -> Option<[u8; 4]> {
    let digit_of = |byte: u8| match byte.to_ascii_uppercase() {
        letter @ b'A'..=b'Z' => SOUNDEX_DIGITS[usize::from(letter - b'A')],
        other => other,
    };
    work::read(text.len());
    let word = &text.as_bytes()[text.bytes().position(|byte| byte.is_ascii_alphabetic())?..];
    let digits = word.windows(2).filter_map(|pair| {
        let digit = digit_of(pair[1]);
        (pair[1].is_ascii_alphabetic() && digit != b'0' && digit != digit_of(pair[0]))
            .then_some(digit)
    });
    let mut code = [word[0].to_ascii_uppercase(), b'0', b'0', b'0'];
    code[1..].iter_mut().zip(digits).for_each(|(place, digit)| *place = digit);
    Some(code)
}
