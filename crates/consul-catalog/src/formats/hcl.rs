//! Parses version 1 of HCL, the language of Consul's configuration files and ACL rules. The libraries
//! for Rust parse only version 2, which refuses several blocks in a line, and commas in blocks.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use thiserror::Error;

use super::json;

const DEPTH_MAX: usize = 32;
/// Names, strings and items of lists in the text of a client. A rule has four.
pub(crate) const PARTS_MAX: usize = 65_536;
/// Editors begin a new line at these, but HCL only at LF.
const OTHER_LINE_ENDS: [char; 4] = ['\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// Why a text is neither HCL nor JSON.
#[derive(Debug, Error)]
pub enum SyntaxError {
    #[error("line {line}: expected {expected}")]
    Hcl {
        /// Counted from 1.
        line: usize,
        /// What should stand there.
        expected: &'static str,
    },
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// It has more names, strings and items than this.
    #[error("it has more than {0} parts: split it")]
    TooLarge(usize),
    /// A comment or here document would swallow what an editor shows as further lines.
    #[error("line {line} has a line end that HCL ignores: save the text with LF or CRLF")]
    LineEnd {
        /// Counted from 1.
        line: usize,
    },
}

/// A policy reaches the parser as text, in a request or from the registry, and no decoder has removed
/// its byte order marks. A stored one can begin with several.
pub(crate) fn without_marks(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

/// Parses HCL or JSON. A label of a block becomes a nested object, and a repeated name a list.
/// JSON must not repeat a name.
pub fn parse(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    check_json_names(text)?;
    parse_within(text, usize::MAX, Repetition::Listed)?.whole()
}

/// As [`parse`], but a comment may hide further lines, and JSON may repeat a name: a stored policy
/// must keep its meaning.
pub(crate) fn parse_stored(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    Ok(parse_within(text, usize::MAX, Repetition::Listed)?.items)
}

/// As [`parse`], but a later text, number or switch replaces an earlier one of the same name.
pub fn parse_settings(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    check_json_names(text)?;
    parse_within(text, usize::MAX, Repetition::Replaced)?.whole()
}

/// Parses HCL or JSON, and keeps the order and repetitions of names: each block becomes a list of
/// objects with one field. `None` if the text is malformed or too large.
pub(crate) fn parse_in_order(text: &str) -> Option<Value> {
    let rest = without_marks(text).trim_start();
    let is_json = rest.starts_with('{');
    let assignment = if is_json { ":" } else { "=" };
    let mut parser = Parser {
        rest,
        parts: 0,
        parts_max: PARTS_MAX,
        repetition: Repetition::Ordered,
        assignment,
        hiding: None,
    };
    let items = if is_json { parser.block(1) } else { parser.ordered_items(0) };
    items.ok().filter(|_| parser.rest.trim().is_empty())
}

/// What happens to a simple value whose name is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repetition {
    Listed,
    Replaced,
    Ordered,
}

/// As [`parse`], and refuses a text that takes too much memory. Files and stored texts have no such
/// limit.
pub(crate) fn check_from_client(text: &str) -> Result<(), SyntaxError> {
    parse_within(text, PARTS_MAX, Repetition::Listed)?.whole().map(drop)
}

fn check_json_names(text: &str) -> Result<(), SyntaxError> {
    let text = without_marks(text);
    if text.trim_start().starts_with('{') {
        serde_json::from_str::<DistinctNames>(text)?;
    }
    Ok(())
}

/// JSON in which no object repeats a name. A [`Value`] would silently keep only the last value.
struct DistinctNames;

impl<'de> Deserialize<'de> for DistinctNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for DistinctNames {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = fields.next_key::<String>()? {
            if let Some(name) = names.replace(name) {
                return Err(A::Error::custom(format!(
                    "join the two values of {name:?}, which is repeated"
                )));
            }
            fields.next_value::<Self>()?;
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }
}

struct Document {
    items: Map<String, Value>,
    /// The first line that hides text behind one of the [`OTHER_LINE_ENDS`].
    hiding_line: Option<usize>,
}

impl Document {
    fn whole(self) -> Result<Map<String, Value>, SyntaxError> {
        self.hiding_line.map_or(Ok(self.items), |line| Err(SyntaxError::LineEnd { line }))
    }
}

fn parse_within(
    text: &str,
    parts_max: usize,
    repetition: Repetition,
) -> Result<Document, SyntaxError> {
    let text = without_marks(text);
    if text.trim_start().starts_with('{') {
        if json::count_values(text.as_bytes()) > parts_max {
            return Err(SyntaxError::TooLarge(parts_max));
        }
        return Ok(Document { items: serde_json::from_str(text)?, hiding_line: None });
    }
    let mut parser =
        Parser { rest: text, parts: 0, parts_max, repetition, assignment: "=", hiding: None };
    let line_of = |rest: &str| text[..text.len() - rest.len()].matches('\n').count() + 1;
    let (items, hiding_line) = (parser.items(0), parser.hiding.map(line_of));
    match (items, hiding_line) {
        (Ok(items), _) => Ok(Document { items, hiding_line }),
        _ if parser.parts > parts_max => Err(SyntaxError::TooLarge(parts_max)),
        (_, Some(line)) => Err(SyntaxError::LineEnd { line }),
        (Err(expected), None) => Err(SyntaxError::Hcl { line: line_of(parser.rest), expected }),
    }
}

/// The error is what the parser expected.
type Parsed<T> = Result<T, &'static str>;

struct Parser<'a> {
    rest: &'a str,
    parts: usize,
    parts_max: usize,
    repetition: Repetition,
    /// Stands between a name and its value.
    assignment: &'static str,
    /// The rest of the text, from the first comment or here document that hides further lines.
    hiding: Option<&'a str>,
}

impl<'a> Parser<'a> {
    /// `None` beyond the limit.
    fn count_part(&mut self) -> Option<()> {
        self.parts += 1;
        (self.parts <= self.parts_max).then_some(())
    }

    fn skip_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start();
            if self.rest.starts_with('#') || self.rest.starts_with("//") {
                let (comment, rest) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
                if comment.trim_end().contains(OTHER_LINE_ENDS) {
                    self.hiding.get_or_insert(self.rest);
                }
                self.rest = rest;
            } else if let Some((_, rest)) =
                self.rest.strip_prefix("/*").and_then(|it| it.split_once("*/"))
            {
                self.rest = rest;
            } else {
                return;
            }
        }
    }

    fn take(&mut self, token: &str) -> bool {
        self.skip_comments();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    /// The items of the file, or of a block whose brace was taken.
    fn items(&mut self, depth: usize) -> Parsed<Map<String, Value>> {
        let (mut items, mut repeated) = (Map::new(), BTreeSet::new());
        while let Some((name, value)) = self.item(depth)? {
            let replaces =
                self.repetition == Repetition::Replaced && !value.is_object() && !value.is_array();
            match items.get_mut(&name).filter(|_| !replaces) {
                Some(Value::Array(list)) if value.is_object() || repeated.contains(&name) => {
                    list.push(value);
                }
                // Only once: lists that nest with each repetition would overflow the stack.
                Some(earlier) => {
                    *earlier = Value::Array(vec![earlier.take(), value]);
                    repeated.insert(name);
                }
                None => _ = items.insert(name, value),
            }
        }
        Ok(items)
    }

    fn ordered_items(&mut self, depth: usize) -> Parsed<Value> {
        let mut items = Vec::new();
        while let Some(item) = self.item(depth)? {
            items.push(Value::from_iter([item]));
        }
        Ok(Value::Array(items))
    }

    /// The next name with its value. `None` at the end of the file or block.
    fn item(&mut self, depth: usize) -> Parsed<Option<(String, Value)>> {
        self.skip_comments();
        let has_ended = if depth == 0 { self.rest.is_empty() } else { self.take("}") };
        if has_ended {
            return Ok(None);
        }
        let name = self.name().ok_or(if depth == 0 { "a name" } else { "a name or `}`" })?;
        let value = if self.take(self.assignment) {
            self.value(depth + 1)?
        } else {
            self.block(depth + 1)?
        };
        self.take(",");
        Ok(Some((name, value)))
    }

    fn block(&mut self, depth: usize) -> Parsed<Value> {
        if depth > DEPTH_MAX {
            return Err("fewer nested blocks");
        }
        let is_ordered = self.repetition == Repetition::Ordered;
        if self.take("{") {
            return if is_ordered {
                self.ordered_items(depth)
            } else {
                self.items(depth).map(Value::Object)
            };
        }
        let label = self.name().ok_or("`=` or `{`")?;
        let item = Value::from_iter([(label, self.block(depth + 1)?)]);
        Ok(if is_ordered { Value::Array(vec![item]) } else { item })
    }

    fn value(&mut self, depth: usize) -> Parsed<Value> {
        self.skip_comments();
        if self.rest.starts_with('{') || depth > DEPTH_MAX {
            return self.block(depth);
        }
        if self.take("[") {
            let mut list = Vec::new();
            while !self.take("]") {
                self.count_part().ok_or("fewer items")?;
                let is_here_document = self.rest.starts_with("<<");
                list.push(self.value(depth + 1)?);
                if !self.take(",") && !self.rest.starts_with(']') && !is_here_document {
                    return Err("`,` or `]`");
                }
            }
            return Ok(Value::Array(list));
        }
        if self.take("<<") {
            return self.here_document().map(Value::String).ok_or("the end of the here document");
        }
        if self.rest.starts_with('"') {
            return self.name().map(Value::String).ok_or("a closed string with valid escapes");
        }
        simple_value(self.word()).ok_or("a value: put text in double quotes")
    }

    fn here_document(&mut self) -> Option<String> {
        let (marker, body) = self.rest.split_once('\n')?;
        let (is_indented, marker) =
            (marker.starts_with('-'), marker.trim_start_matches('-').trim());
        let lines = body.split_inclusive('\n').take_while(|line| line.trim() != marker);
        let (text, rest) = body.split_at(lines.map(str::len).sum());
        let mut shown = text.lines().flat_map(|line| line.trim_end().split(OTHER_LINE_ENDS));
        if shown.any(|line| line.trim() == marker) {
            self.hiding.get_or_insert(self.rest);
        }
        let indentation = &rest[..rest.len() - rest.trim_start().len()];
        self.rest = rest.trim_start().strip_prefix(marker)?;
        // With `<<-`, the lines lose the indentation of the end, if all have it.
        let lines = text.split_inclusive('\n').map(|line| line.strip_prefix(indentation));
        let shifted = lines.collect::<Option<String>>().filter(|_| is_indented);
        Some(shifted.unwrap_or_else(|| text.to_owned()))
    }

    /// A word or a quoted string.
    fn name(&mut self) -> Option<String> {
        self.count_part()?;
        if !self.rest.starts_with('"') {
            return Some(self.word().to_owned()).filter(|word| !word.is_empty());
        }
        let (text, rest) = match self.repetition {
            Repetition::Replaced => quoted_as_in_go(self.rest).or_else(|| quoted(self.rest)),
            // Stored rules must keep their meaning, also with a `${` that is never closed.
            _ => quoted(self.rest).or_else(|| quoted_as_in_go(self.rest)),
        }?;
        self.rest = rest;
        Some(text)
    }

    fn word(&mut self) -> &'a str {
        let end = self.rest.find(|c: char| !c.is_alphanumeric() && !"_-.+".contains(c));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        word
    }
}

/// A switch, or a number in decimal, in hexadecimal after `0x`, or in octal after `0`.
fn simple_value(word: &str) -> Option<Value> {
    let in_radix = |digits, radix| i64::from_str_radix(digits, radix).ok().map(Value::from);
    serde_json::from_str(word).ok().or_else(|| match word.split_at_checked(2)? {
        ("0x" | "0X", digits) => in_radix(digits, 16),
        _ => in_radix(word.strip_prefix('0')?, 8),
    })
}

/// As [`quoted`], for what HCL allows beyond JSON: tabs, Go's escapes, and anything in `${…}`.
fn quoted_as_in_go(text: &str) -> Option<(String, &str)> {
    let (mut rest, mut bytes, mut braces) = (text.strip_prefix('"')?, Vec::new(), 0_usize);
    loop {
        let next = rest.chars().next()?;
        rest = &rest[next.len_utf8()..];
        let letter = match next {
            '"' if braces == 0 => return Some((String::from_utf8(bytes).ok()?, rest)),
            '\n' if braces == 0 => return None,
            '\\' if braces == 0 => {
                rest = unescape(rest, &mut bytes)?;
                continue;
            }
            letter => letter,
        };
        match letter {
            '{' if braces > 0 || bytes.ends_with(b"$") => braces += 1,
            '}' => braces = braces.saturating_sub(1),
            _ => {}
        }
        bytes.extend(letter.encode_utf8(&mut [0; 4]).bytes());
    }
}

/// Appends what follows a backslash, and returns the rest.
fn unescape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Option<&'a str> {
    let (kind, after) = text.split_at_checked(1)?;
    let (digits, radix) = match kind {
        "x" => (after.split_at_checked(2)?, 16),
        "u" => (after.split_at_checked(4)?, 16),
        "U" => (after.split_at_checked(8)?, 16),
        "0" | "1" | "2" | "3" => (text.split_at_checked(3)?, 8),
        _ => {
            bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\\""["abfnrtv\\\"".find(kind)?]);
            return Some(after);
        }
    };
    let number = u32::from_str_radix(digits.0, radix).ok()?;
    match kind {
        "u" | "U" => bytes.extend(char::from_u32(number)?.encode_utf8(&mut [0; 4]).bytes()),
        _ => bytes.push(u8::try_from(number).ok()?),
    }
    Some(digits.1)
}

/// Splits a string in double quotes off the start of a text.
pub(super) fn quoted(text: &str) -> Option<(String, &str)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter();
    Some((strings.next()?.ok()?, &text[strings.byte_offset()..]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn blocks_labels_and_comments_are_read() {
        let text = "\u{feff}# a\r\nkey \"a\\\"\" { policy = \"read\" } key b { \"x\" = -1, y = true } // b\n\
            /* c */ ports = { http = 1 }\ntags = [\"a\", \"\u{e7}\",]\nbody = <<EOF\nline\n  EOF\n";
        let key = json!([{"a\"": {"policy": "read"}}, {"b": {"x": -1, "y": true}}]);
        let expected =
            json!({"key": key, "ports": {"http": 1}, "tags": ["a", "\u{e7}"], "body": "line\n"});
        assert_eq!(Value::Object(parse(text).unwrap()), expected);
        assert_eq!(Value::Object(parse(&expected.to_string()).unwrap()), expected);
    }

    #[test]
    fn other_line_ends_are_read_or_refused() {
        let lines = |end: &str, first: &str| [first, "acl {", "on = true", "}", ""].join(end);
        let expected = json!({"acl": {"on": true}});
        for text in [lines("\r\n", "# a"), lines("\r\r\n", "// a"), lines("\r", "/* a */")] {
            assert_eq!(Value::Object(parse(&text).unwrap()), expected, "{text:?}");
        }
        let document = "a = <<END\nb\nEND\racl { on = true }\nc = <<END\nEND\n".to_owned();
        let commented = OTHER_LINE_ENDS.map(|end| lines(&end.to_string(), "# a"));
        for text in commented.into_iter().chain([lines("\r", "// a"), document]) {
            for parsed in [parse(&text), parse_settings(&text)] {
                assert!(matches!(parsed, Err(SyntaxError::LineEnd { line: 1 })), "{text:?}");
            }
        }
    }

    #[test]
    fn json_must_not_repeat_a_name_in_an_object() {
        for text in [
            r#"{"acl": {"enabled": true}, "acl": {"tokens": {}}}"#,
            r#"{"a": [{"acl": true, "\u0061cl": false}]}"#,
        ] {
            for parsed in [parse(text), parse_settings(text)] {
                let error = parsed.unwrap_err().to_string();
                assert!(error.contains("\"acl\", which is repeated at line 1"), "{error}");
            }
            parse_stored(text).unwrap();
        }
        parse(r#"{"a": [{"a": null}, {"a": [1, -1, 0.5, "a", true]}]}"#).unwrap();
    }

    #[test]
    fn a_repeated_name_does_not_nest() {
        let parsed = parse(&"a=1 ".repeat(100_000)).unwrap();
        assert_eq!(parsed["a"].as_array().unwrap().len(), 100_000);
    }

    #[test]
    fn errors_name_the_line() {
        let deep = format!("a = {}", "[".repeat(100_000));
        for (text, error) in [
            ("a = 1\nb = read", "line 2: expected a value: put text in double quotes"),
            ("a {\n b = 1\n", "line 3: expected a name or `}`"),
            ("a = \"b", "line 1: expected a closed string with valid escapes"),
            ("a: 1", "line 1: expected `=` or `{`"),
            (&deep, "line 1: expected fewer nested blocks"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), error);
        }
    }

    #[test]
    fn the_rarer_forms_of_values_are_read() {
        let text = "a = 0x1F b = 0755 c = 1e+3 d = \"\\x41\\101\\v\t\" e = \"${f(\"g\")}\"\n\
            h = [<<-EOF\n    i\n      j\n    EOF\n \"k\"] l = 1 l = 2";
        let expected = json!({
            "a": 31, "b": 493, "c": 1000.0, "d": "AA\u{b}\t", "e": "${f(\"g\")}", "h": ["i\n  j\n", "k"], "l": 2
        });
        assert_eq!(Value::Object(parse_settings(text).unwrap()), expected);
    }
}
