//! Functions of `text`. Positions count characters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorate_sql_types::work::{self, stepping};
use quorate_sql_types::{Result, SqlError, SqlState, Type, Value};
use quorate_sql_types::{announce_size, quote_identifier};
use unicode_normalization::UnicodeNormalization;

use crate::CollationUse::{Case, Search};
use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("length, char_length, character_length(string, ..)", |c| {
        let is_padded = c.function.types[0] == Type::BPCHAR;
        Ok(length(c.text(0)?.trim_end_matches(|c| is_padded && c == ' ')).into())
    })
    .cheap(),
    scalar("lower(string, ..)", |c| Ok(c.collation().lower(c.text(0)?).into())).cheap().uses(Case),
    scalar("upper(string, ..)", |c| Ok(c.collation().upper(c.text(0)?).into())).cheap().uses(Case),
    scalar("casefold", |c| Ok(c.collation().fold(c.text(0)?).into())).cheap().uses(Case),
    scalar("initcap", |c| Ok(c.collation().capitalize(c.text(0)?).into())).uses(Case),
    scalar("ascii(string, ..)", |c| Ok(c.text(0)?.chars().next().map_or(0, |c| c as i64).into())),
    scalar("reverse(string, ..)", |c| Ok(c.text(0)?.chars().rev().collect::<String>().into())),
    scalar("substring, substr(text, int4, ..)", |c| {
        Ok(slice(c.text(0)?, substring_range(c)?).into())
    }),
    scalar("left(string, ..)", |c| {
        let (text, count) = (c.text(0)?, c.int(1)?);
        Ok(split(text, if count < 0 { length(text) + count } else { count }).0.into())
    }),
    scalar("right(string, ..)", |c| {
        let (text, count) = (c.text(0)?, c.int(1)?);
        Ok(split(text, if count < 0 { -count } else { length(text) - count }).1.into())
    }),
    scalar("overlay(string, ..)", |c| {
        let (text, new) = (c.text(0)?, c.text(1)?);
        let cut = overlay_range(c, length(new))?;
        Ok([split(text, cut.start).0, new, split(text, cut.end).1].concat().into())
    }),
    scalar("position, strpos(string, ..)", |c| {
        let (text, wanted) = (c.text(0)?, c.text(1)?);
        let found = if wanted.is_empty() { Some(0..0) } else { c.collation().find(text, wanted) };
        Ok(found.map_or(0, |found| length(&text[..found.start]) + 1).into())
    })
    .uses(Search),
    scalar("starts_with, ^@(string, ..)", |c| {
        c.deterministic_collation("substring searches")?;
        Ok(c.text(0)?.starts_with(c.text(1)?).into())
    })
    .cheap()
    .uses(Search),
    scalar("btrim(string, ..)", |c| Ok(c.text(0)?.trim_matches(trimmed(c)).into())),
    scalar("ltrim(string, ..)", |c| Ok(c.text(0)?.trim_start_matches(trimmed(c)).into())),
    scalar("rtrim(string, ..)", |c| Ok(c.text(0)?.trim_end_matches(trimmed(c)).into())),
    scalar("lpad(string, ..)", |c| padding(c).map(|(text, padding)| (padding + text).into())),
    scalar("rpad(string, ..)", |c| {
        padding(c).map(|(text, padding)| [text, &padding].concat().into())
    }),
    scalar("repeat(string, ..)", |c| {
        let (text, count) = (c.text(0)?, c.int(1)?.max(0) as usize);
        announce_size(text.len().saturating_mul(count))?;
        Ok(text.repeat(count).into())
    }),
    scalar("replace(string, ..)", |c| {
        let (text, old, new) = (c.text(0)?, c.text(1)?, c.text(2)?);
        announce_size((c.collation().split(text, old).count() - 1).saturating_mul(new.len()))?;
        let mut parts = c.collation().split(text, old);
        let first = parts.next().unwrap_or_default().to_owned();
        Ok(parts.fold(first, |replaced, part| replaced + new + part).into())
    })
    .uses(Search),
    scalar("normalize(string, ..)", |c| normalize(c).map(Value::from)),
    scalar("is_normalized(string, ..)", |c| Ok((normalize(c)? == c.text(0)?).into())),
    scalar("translate(string, ..)", translate),
    scalar("split_part(string, ..)", split_part).uses(Search),
    scalar("quote_ident(string, ..)", |c| Ok(Value::text(quote_identifier(c.text(0)?)))),
    scalar("unicode_assigned", |c| Ok(stepping(c.text(0)?.chars()).all(is_assigned).into())),
    scalar("unicode_version", |_| {
        let (major, minor, _) = unicode_normalization::UNICODE_VERSION;
        Ok(format!("{major}.{minor}").into())
    }),
];

pub(super) fn length(text: &str) -> i64 {
    text.chars().count() as i64
}

/// Splits after so many characters, or at the nearer end.
pub(super) fn split(text: &str, count: i64) -> (&str, &str) {
    // Unlike `char_indices`, this skips characters without decoding them.
    let mut rest = text.chars();
    if count > 0 {
        rest.nth(count as usize - 1);
    }
    text.split_at(text.len() - rest.as_str().len())
}

fn slice(text: &str, range: Range<i64>) -> &str {
    split(split(text, range.end).0, range.start).1
}

fn negative_length() -> SqlError {
    SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed")
}

/// Counts from 0, and may exceed the string at both ends.
pub(super) fn substring_range(call: &Call<'_>) -> Result<Range<i64>> {
    let start = call.int(1)? - 1;
    match call.optional_int(2) {
        Some(..0) => Err(negative_length()),
        length => Ok(start..length.map_or(i64::MAX, |length| start + length)),
    }
}

/// The part that `overlay` replaces, counted from 0.
pub(super) fn overlay_range(call: &Call<'_>, new_length: i64) -> Result<Range<i64>> {
    let start @ 1.. = call.int(2)? else { return Err(negative_length()) };
    let end = start + call.optional_int(3).unwrap_or(new_length);
    Value::integer(end, Type::INT4).map(|_| start - 1..end - 1)
}

fn trimmed(call: &Call<'_>) -> impl Fn(char) -> bool + use<> {
    let set: BTreeSet<_> = work::collect(call.optional_text(1).unwrap_or(" ").chars());
    move |c| {
        work::spend(1);
        set.contains(&c)
    }
}

fn padding<'a>(call: &Call<'a>) -> Result<(&'a str, String)> {
    let (text, fill) = (split(call.text(0)?, call.int(1)?).0, call.optional_text(2).unwrap_or(" "));
    let missing = if fill.is_empty() { 0 } else { (call.int(1)? - length(text)).max(0) };
    let width = length(fill).max(1);
    announce_size((missing / width) as usize * fill.len())?;
    Ok((text, fill.repeat((missing / width) as usize) + split(fill, missing % width).0))
}

fn normalize(call: &Call<'_>) -> Result<String> {
    let text = stepping(call.text(0)?.chars());
    let chars: &mut dyn Iterator<Item = char> =
        match &*call.optional_text(1).unwrap_or("NFC").to_ascii_uppercase() {
            "NFC" => &mut text.nfc(),
            "NFD" => &mut text.nfd(),
            "NFKC" => &mut text.nfkc(),
            "NFKD" => &mut text.nfkd(),
            form => {
                return Err(SqlError::invalid_parameter(format!(
                    "invalid normalization form: {form}"
                )));
            }
        };
    Ok(stepping(chars).take(quorate_sql_types::VALUE_BYTES_MAX + 1).collect())
}

fn is_assigned(character: char) -> bool {
    let is_private = matches!(u32::from(character), 0xE000..=0xF8FF | 0xF_0000..=0xF_FFFD | 0x10_0000..=0x10_FFFD);
    is_private || unicode_normalization::char::is_public_assigned(character)
}

pub(crate) fn translate(call: &mut Call<'_>) -> Result<Value> {
    let (mut table, mut new) = (BTreeMap::new(), call.text(2)?.chars());
    for old in stepping(call.text(1)?.chars()) {
        table.entry(old).or_insert(new.next());
    }
    let chars =
        stepping(call.text(0)?.chars()).filter_map(|c| table.get(&c).copied().unwrap_or(Some(c)));
    Ok(chars.collect::<String>().into())
}

fn split_part(call: &mut Call<'_>) -> Result<Value> {
    let (text, delimiter) = (call.text(0)?, call.text(1)?);
    let place = match call.int(2)? {
        0 => return Err(SqlError::invalid_parameter("field position must not be zero")),
        back @ ..0 => call.collation().split(text, delimiter).count() as i64 + back,
        place => place - 1,
    };
    Ok(usize::try_from(place)
        .ok()
        .and_then(|place| call.collation().split(text, delimiter).nth(place))
        .unwrap_or("")
        .into())
}
