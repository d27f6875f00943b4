//! SIMILAR TO, the ESCAPE of patterns, and the functions of regular expressions.

use std::ops::Range;
use std::rc::Rc;

use quorate_sql_types::inverted::Operator;
use quorate_sql_types::{Collation, Result, SqlError, SqlState, Value, check_size, work};

use super::bytes::as_latin1;
use super::string;
use crate::CollationUse::{Case, Pattern};
use crate::call::Call;
use crate::regex::{Flags, Matcher, Regex};
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("like_escape(text, text)", |c| Ok(like_escape(c.text(0)?, escape(c, 1)?).into())),
    scalar("like_escape(bytea, bytea)", |c| {
        let pattern =
            like_escape(&as_latin1(c.bytes(0)?), only_character(&as_latin1(c.bytes(1)?))?);
        Ok(Vec::from_iter(work::stepping(pattern.chars()).map(|character| character as u8)).into())
    }),
    scalar("similar_to_escape", |c| Ok(similar_to_regex(c.text(0)?, escape(c, 1)?)?.into())),
    scalar("~(string, text)", |c| Ok(is_match(c, &*regex(c, 2)?)?.into()))
        .role(Role::RegexMatch)
        .uses(Pattern),
    scalar("regexp_like", |c| Ok(is_match(c, &*regex(c, 2)?)?.into())).uses(Pattern),
    scalar("!~", |c| Ok((!is_match(c, &*regex(c, 2)?)?).into())).uses(Pattern),
    scalar("~*", |c| Ok(is_match_ignoring_case(c)?.into()))
        .role(Role::Search(Operator::RegexIgnoringCase))
        .uses(Case),
    scalar("!~*", |c| Ok((!is_match_ignoring_case(c)?).into())).uses(Case),
    scalar("substring(text, text, ..)", substring).uses(Pattern),
    scalar("regexp_match", first_match).uses(Pattern),
    scalar("regexp_replace", replace).uses(Pattern),
    scalar("regexp_split_to_array", split).uses(Pattern),
    scalar("regexp_count", |c| {
        let (from, regex) = (start(c, 2)?, regex(c, 3)?);
        let (mut matcher, mut count) = (Matcher::new(&regex, c.text(0)?, from), 0);
        while matcher.next_match()?.is_some() {
            count += 1;
        }
        Ok(Value::Int(count))
    })
    .uses(Pattern),
    scalar("regexp_substr", |c| Ok(piece(c.text(0)?, locate(c, 4)?))).uses(Pattern),
    scalar("regexp_instr", |c| {
        let side = parameter(c, 4, "endoption", 0..2)?;
        let Some(span) = locate(c, 5)? else { return Ok(0.into()) };
        Ok((string::length(&c.text(0)?[..[span.start, span.end][side]]) + 1).into())
    })
    .uses(Pattern),
];

fn is_match(call: &Call<'_>, regex: &Regex) -> Result<bool> {
    Matcher::new(regex, call.text(0)?, 0).is_match()
}

pub(crate) fn is_match_ignoring_case(call: &Call<'_>) -> Result<bool> {
    is_match(call, &*compile(call.text(1)?, "i", call.collation())?)
}

fn escape(call: &Call<'_>, place: usize) -> Result<Option<char>> {
    only_character(call.optional_text(place).unwrap_or("\\"))
}

fn only_character(escape: &str) -> Result<Option<char>> {
    let mut chars = escape.chars();
    match (chars.next(), chars.next()) {
        (escape, None) => Ok(escape),
        _ => Err(SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
            .with_hint("Give a single character, or '' to turn escapes off.")),
    }
}

fn like_escape(pattern: &str, escape: Option<char>) -> String {
    let (mut chars, mut out) = (work::stepping(pattern.chars()), String::new());
    while let Some(c) = chars.next() {
        match c {
            _ if Some(c) == escape => out.extend(std::iter::once('\\').chain(chars.next())),
            '\\' => out.push_str("\\\\"),
            _ => out.push(c),
        }
    }
    out
}

fn similar_to_regex(pattern: &str, escape: Option<char>) -> Result<String> {
    let (mut chars, mut out) = (work::stepping(pattern.chars()), String::from("^(?:"));
    // Two escaped quotes enclose the part that `substring` returns.
    let mut separators = ["){1,1}?(", "){1,1}(?:"].into_iter();
    let (mut brackets, mut members) = (0, 0);
    while let Some(c) = chars.next() {
        match c {
            _ if Some(c) == escape => match chars.next() {
                Some('"') if brackets == 0 => out.push_str(separators.next().ok_or_else(|| {
                    let message = "a SIMILAR pattern can have at most two escaped double quotes";
                    SqlError::new(SqlState::INVALID_USE_OF_ESCAPE_CHARACTER, message)
                })?),
                Some(escaped) => out.extend(['\\', escaped]),
                None => {}
            },
            '\\' => out.push_str("\\\\"),
            '[' => {
                out.push(c);
                members = if brackets == 0 { out.len() } else { members };
                brackets += 1;
            }
            _ if brackets > 0 => {
                brackets -= i32::from(c == ']' && !matches!(&out[members..], "" | "^"));
                out.push(c);
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '.' | '^' | '$' => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    Ok(out + ")$")
}

pub(crate) fn compile(pattern: &str, letters: &str, collation: Collation) -> Result<Rc<Regex>> {
    let mut flags = Flags::new(collation)?;
    for letter in letters.chars().filter(|letter| *letter != 'g') {
        if !flags.set(letter)? {
            return Err(SqlError::invalid_parameter(format!(
                "invalid regular expression option: \"{letter}\""
            )));
        }
    }
    Regex::cached(pattern, flags)
}

/// The pattern of a function that has optional flags at `place`, and no use for `g`.
fn regex(call: &Call<'_>, place: usize) -> Result<Rc<Regex>> {
    let (letters, name) = (call.optional_text(place).unwrap_or(""), call.function.name());
    if letters.contains('g') {
        return Err(SqlError::invalid_parameter(format!(
            "{name}() does not support the \"global\" option"
        )));
    }
    compile(call.text(1)?, letters, call.collation())
}

/// An optional number, whose default is the least valid one.
fn parameter(call: &Call<'_>, place: usize, name: &str, valid: Range<i64>) -> Result<usize> {
    match call.optional_int(place).unwrap_or(valid.start) {
        number if valid.contains(&number) => Ok(number as usize),
        number => Err(SqlError::invalid_parameter(format!(
            "invalid value for parameter \"{name}\": {number}"
        ))),
    }
}

fn start(call: &Call<'_>, place: usize) -> Result<usize> {
    let text = call.text(0)?;
    let mut offsets = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    Ok(offsets.nth(parameter(call, place, "start", 1..i64::MAX)? - 1).unwrap_or(usize::MAX))
}

fn piece(text: &str, span: Option<Range<usize>>) -> Value {
    span.map(|span| &text[span]).into()
}

fn locate(call: &Call<'_>, flags_place: usize) -> Result<Option<Range<usize>>> {
    let (from, number) = (start(call, 2)?, parameter(call, 3, "n", 1..i64::MAX)?);
    let (group, regex) =
        (parameter(call, flags_place + 1, "subexpr", 0..i64::MAX)?, regex(call, flags_place)?);
    let (mut matcher, mut span) = (Matcher::new(&regex, call.text(0)?, from), 0..0);
    for _ in 0..number {
        let Some(next) = matcher.next_match()? else { return Ok(None) };
        span = next;
    }
    let group = if regex.groups == 0 && group == 1 { 0 } else { group };
    Ok(matcher.groups(span)?.into_iter().nth(group).flatten())
}

/// For each match, an array of its groups, or of the whole match if the pattern has none.
fn matches(regex: &Regex, text: &str, limit: usize) -> Result<Vec<Value>> {
    let (mut matcher, mut rows, mut size) = (Matcher::new(regex, text, 0), Vec::new(), 0);
    while rows.len() < limit
        && let Some(span) = matcher.next_match()?
    {
        let groups = matcher.groups(span)?.into_iter().skip(regex.groups.min(1));
        check_size(groups.clone().flatten().map(|group| group.len()).sum())?;
        let row = Value::array(groups.map(|group| piece(text, group)).collect());
        size += row.memory_size();
        check_size(size)?;
        rows.push(row);
    }
    Ok(rows)
}

pub(crate) fn first_match(call: &mut Call<'_>) -> Result<Value> {
    Ok(matches(&*regex(call, 2)?, call.text(0)?, 1)?.pop().into())
}

pub(crate) fn all_matches(call: &mut Call<'_>) -> Result<Value> {
    let letters = call.optional_text(2).unwrap_or("");
    let limit = if letters.contains('g') { usize::MAX } else { 1 };
    matches(&*compile(call.text(1)?, letters, call.collation())?, call.text(0)?, limit)
        .map(Value::array)
}

fn substring(call: &mut Call<'_>) -> Result<Value> {
    let regex = match call.arguments.len() {
        2 => compile(call.text(1)?, "", call.collation())?,
        _ => compile(&similar_to_regex(call.text(1)?, escape(call, 2)?)?, "", call.collation())?,
    };
    Ok(matches(&regex, call.text(0)?, 1)?
        .first()
        .and_then(Value::as_array)
        .map(|groups| groups.get(&[1]))
        .into())
}

pub(crate) fn split(call: &mut Call<'_>) -> Result<Value> {
    let (text, regex) = (call.text(0)?, regex(call, 2)?);
    let (mut matcher, mut parts, mut done) = (Matcher::new(&regex, text, 0), Vec::new(), 0);
    while let Some(span) = matcher.next_match()? {
        // An empty match separates nothing at either end, or directly after another match.
        if span.start < text.len() && span.end > done {
            parts.push(text[done..span.start].into());
            check_size(parts.len() * size_of::<Value>())?;
            done = span.end;
        }
    }
    parts.push(text[done..].into());
    Ok(Value::array(parts))
}

pub(crate) fn replace(call: &mut Call<'_>) -> Result<Value> {
    let (text, replacement, from) = (call.text(0)?, call.text(2)?, start(call, 3)?);
    let letters = call.optional_text(3).or(call.optional_text(5)).unwrap_or("");
    // Zero means every match.
    let wanted = if call.arguments.len() > 4 {
        parameter(call, 4, "n", 0..i64::MAX)?
    } else {
        usize::from(!letters.contains('g'))
    };
    let regex = compile(call.text(1)?, letters, call.collation())?;
    let (mut matcher, mut out, mut done) = (Matcher::new(&regex, text, from), String::new(), 0);
    for number in 1..=if wanted == 0 { usize::MAX } else { wanted } {
        let Some(span) = matcher.next_match()? else { break };
        if number < wanted {
            continue;
        }
        out.push_str(&text[done..span.start]);
        done = span.end;
        matcher.work.spend(replacement.len())?;
        let groups = if replacement.contains('\\') { matcher.groups(span)? } else { Vec::new() };
        let group = |number: u8| {
            groups.get(usize::from(number)).cloned().flatten().map_or("", |span| &text[span])
        };
        let mut rest = replacement;
        while let Some((plain, escaped)) = rest.split_once('\\') {
            let (meaning, length) = match escaped.bytes().next() {
                Some(digit @ b'1'..=b'9') => (group(digit - b'0'), 1),
                Some(b'&') => (group(0), 1),
                other => ("\\", usize::from(other == Some(b'\\'))),
            };
            out.extend([plain, meaning]);
            check_size(out.len())?;
            rest = &escaped[length..];
        }
        out.push_str(rest);
    }
    Ok((out + &text[done..]).into())
}
