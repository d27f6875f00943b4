//! Values of `hstore`: sets of keys, each with a text or NULL.
//!
//! The pairs are sorted by the length of the key and then by its bytes, which is the order in which
//! PostgreSQL prints them. All strings share one buffer, so reading a value copies no single string:
//!
//! ```text
//! "b"=>NULL, "aa"=>"xyz"     text: baaxyz     ends: 1, 1 and NULL, 3, 6
//! ```

use std::cmp::Ordering;
use std::iter::Peekable;
use std::str::Chars;

use crate::text::is_space;
use crate::{ARRAY_ELEMENTS_MAX, Result, SqlError, SqlState, Value};
use crate::{announce_size, json, work};

/// With more, the keys and values would not fit into one array.
const PAIRS_MAX: usize = ARRAY_ELEMENTS_MAX / 2;

/// A key and its value.
pub type Pair<'a> = (&'a str, Option<&'a str>);

/// Where a key or a value ends in the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct End {
    pub offset: u32,
    pub is_null: bool,
}

/// A value of `hstore`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Hstore {
    text: String,
    /// Two for each pair. They ascend, lie between characters, and the last is the end of the text.
    ends: Vec<End>,
}

impl Hstore {
    /// Of several pairs with the same key, the first counts.
    ///
    /// # Errors
    /// 54000 if the value would be too large.
    pub fn from_pairs<'a>(pairs: impl IntoIterator<Item = Pair<'a>>) -> Result<Value> {
        let numbered = pairs.into_iter().enumerate();
        let mut sorted: Vec<_> =
            work::collect(numbered.map(|(place, (key, value))| (key.len(), key, place, value)));
        work::sort(&mut sorted);
        sorted.dedup_by_key(|(_, key, ..)| *key);
        check_count(sorted.len())?;

        let strings = || sorted.iter().flat_map(|&(_, key, _, value)| [Some(key), value]);
        let bytes = strings().flatten().map(str::len).sum();
        announce_size(bytes)?;
        let mut text = String::with_capacity(bytes);
        let ends = Vec::from_iter(work::stepping(strings()).map(|string| {
            text.push_str(string.unwrap_or_default());
            End { offset: text.len() as u32, is_null: string.is_none() }
        }));
        Ok(Value::Hstore(Self { text, ends }.into()))
    }

    /// `None` if stored parts do not fit together.
    pub(crate) fn from_parts(text: String, ends: Vec<End>) -> Option<Value> {
        let is_valid = ends.is_sorted_by_key(|end| end.offset)
            && ends.last().map_or(0, |end| end.offset as usize) == text.len()
            && ends.iter().all(|end| text.is_char_boundary(end.offset as usize))
            && ends.chunks(2).all(|pair| matches!(pair, [End { is_null: false, .. }, _]));
        is_valid.then(|| Value::Hstore(Self { text, ends }.into()))
    }

    /// All keys and values, without separators.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The end of each key and each value in [`text`](Self::text).
    pub fn ends(&self) -> &[End] {
        &self.ends
    }

    pub fn pair_count(&self) -> usize {
        self.ends.len() / 2
    }

    /// The pair at a place below [`pair_count`](Self::pair_count).
    pub fn pair(&self, place: usize) -> Pair<'_> {
        let start = place.checked_sub(1).map_or(0, |before| self.ends[2 * before + 1].offset);
        let (key, value) = (self.ends[2 * place], self.ends[2 * place + 1]);
        let between = |start: u32, end: u32| &self.text[start as usize..end as usize];
        (between(start, key.offset), (!value.is_null).then(|| between(key.offset, value.offset)))
    }

    pub fn pairs(&self) -> impl Iterator<Item = Pair<'_>> {
        work::stepping(0..self.pair_count()).map(|place| self.pair(place))
    }

    /// The pair with this key.
    pub fn find(&self, key: &str) -> Option<Pair<'_>> {
        let (mut low, mut high) = (0, self.pair_count());
        while low < high {
            work::spend(1 + key.len() / work::BYTES_PER_STEP);
            let middle = low.midpoint(high);
            let pair = self.pair(middle);
            match (pair.0.len(), pair.0).cmp(&(key.len(), key)) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Some(pair),
                Ordering::Greater => high = middle,
            }
        }
        None
    }

    /// Appends an object. `write_value` gets each value but NULL.
    pub fn write_json(&self, write_value: fn(&str, &mut String), out: &mut String) {
        out.push('{');
        for (place, (key, value)) in self.pairs().enumerate() {
            out.extend((place > 0).then_some(", "));
            json::quote(key, out);
            out.push_str(": ");
            match value {
                Some(value) => write_value(value, out),
                None => out.push_str("null"),
            }
        }
        out.push('}');
    }
}

pub(crate) fn check_count(pairs: usize) -> Result<()> {
    if pairs <= PAIRS_MAX {
        return Ok(());
    }
    let message = format!("an hstore can have at most {PAIRS_MAX} pairs");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

/// The error for a key that is NULL.
pub fn null_key() -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")
}

/// Reads `key => value, …`. A comma may follow the last pair.
pub(crate) fn parse(text: &str) -> Result<Value> {
    let (mut parser, mut pairs) = (Parser(text.chars().peekable()), Vec::new());
    while parser.peek_after_space().is_some() {
        let key = parser.string('=')?;
        parser.peek_after_space();
        parser.expect('=')?;
        parser.expect('>')?;
        let is_quoted = parser.peek_after_space() == Some('"');
        let value = parser.string(',')?;
        let is_null = !is_quoted && value.eq_ignore_ascii_case("null");
        pairs.push((key, (!is_null).then_some(value)));
        check_count(pairs.len())?;
        if parser.peek_after_space().is_some() {
            parser.expect(',')?;
        }
    }
    Hstore::from_pairs(pairs.iter().map(|(key, value)| (key.as_str(), value.as_deref())))
}

struct Parser<'a>(Peekable<Chars<'a>>);

impl Parser<'_> {
    fn peek_after_space(&mut self) -> Option<char> {
        while self.0.next_if(|next| is_space(*next)).is_some() {
            work::spend(1);
        }
        self.0.peek().copied()
    }

    fn next(&mut self) -> Result<char> {
        work::spend(1);
        self.0.next().ok_or_else(|| syntax_error("The text ends too early.".into()))
    }

    fn expect(&mut self, wanted: char) -> Result<()> {
        match self.next()? {
            found if found == wanted => Ok(()),
            found => Err(syntax_error(format!("Expected \"{wanted}\", but found \"{found}\"."))),
        }
    }

    /// Without quotes, a string ends before white space or `separator`, and is never empty. So a
    /// value can begin with a comma.
    fn string(&mut self, separator: char) -> Result<String> {
        let (is_quoted, mut string) = (self.0.next_if_eq(&'"').is_some(), String::new());
        loop {
            match self.next()? {
                '"' if is_quoted => return Ok(string),
                '=' if !is_quoted && separator == '=' => {
                    return Err(syntax_error("A key is missing.".into()));
                }
                '\\' => string.push(self.next()?),
                other => string.push(other),
            }
            let ends_word = |next: &char| *next == separator || is_space(*next);
            if !is_quoted && self.0.peek().is_none_or(ends_word) {
                return Ok(string);
            }
        }
    }
}

fn syntax_error(detail: String) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in hstore").with_detail(detail)
}
