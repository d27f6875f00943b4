//! The text forms of arrays and vectors.

use crate::array::{overflows, too_many_dimensions};
use crate::text::{is_digits, is_space, output, put, split_sign};
use crate::{ARRAY_DIMENSIONS_MAX, Array, Dimension, FormatContext, Result, SqlError};
use crate::{SqlState, Type, Value, check_size};

pub(super) fn is_vector(ty: Type) -> bool {
    matches!(ty, Type::INT2VECTOR | Type::OIDVECTOR)
}

pub(super) fn parse(text: &str, ty: Type, read: &dyn Fn(&str) -> Result<Value>) -> Result<Array> {
    let mut parser = Parser { text, rest: text, read, elements: Vec::new(), size: 0 };
    if is_vector(ty) {
        for word in text.split(is_space).filter(|word| !word.is_empty()) {
            parser.push(read(word)?)?;
        }
        return Ok(Array::vector(parser.elements));
    }
    let mut dimensions = parser.bounds()?;
    if !parser.eat('{') {
        return Err(parser.malformed("An array begins with \"{\", or with its bounds in brackets."));
    }
    let lengths = parser.level(1)?;
    if !parser.rest.chars().all(is_space) {
        return Err(parser.malformed("There is text after the last \"}\"."));
    }
    if dimensions.is_empty() {
        dimensions.extend(lengths.into_iter().map(|length| Dimension { lower: 1, length }));
    } else if !dimensions.iter().map(|dimension| dimension.length).eq(lengths) {
        return Err(parser.malformed("The bounds in brackets do not fit the number of elements."));
    }
    Array::new(dimensions, parser.elements)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    read: &'a dyn Fn(&str) -> Result<Value>,
    elements: Vec<Value>,
    size: usize,
}

impl Parser<'_> {
    fn malformed(&self, detail: &str) -> SqlError {
        let message = format!("malformed array literal: \"{}\"", self.text);
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
    }

    fn unexpected(&self) -> SqlError {
        match self.rest.chars().next() {
            Some(c) => self.malformed(&format!("The character \"{c}\" is not allowed here.")),
            None => self.malformed("The text ends too early."),
        }
    }

    fn eat(&mut self, c: char) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Result<char> {
        let c = self.rest.chars().next().ok_or_else(|| self.unexpected())?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    fn push(&mut self, value: Value) -> Result<()> {
        self.size += value.memory_size();
        self.elements.push(value);
        check_size(self.size)
    }

    /// Reads an optional `[1:2][3]=`.
    fn bounds(&mut self) -> Result<Vec<Dimension>> {
        let mut dimensions = Vec::new();
        while self.eat('[') {
            let (range, rest) = self.rest.split_once(']').ok_or_else(|| self.unexpected())?;
            let (lower, upper) = range.split_once(':').unwrap_or(("1", range));
            if !is_digits(split_sign(lower).1) || !is_digits(split_sign(upper).1) {
                return Err(self.malformed("A bound in brackets is not a number."));
            }
            let (Ok(lower), Ok(upper)) = (lower.parse::<i32>(), upper.parse::<i32>()) else {
                return Err(overflows());
            };
            if upper < lower {
                let message = "upper bound cannot be less than lower bound";
                return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
            }
            dimensions
                .push(Dimension { lower, length: upper.saturating_sub(lower).saturating_add(1) });
            Array::count(&dimensions)?;
            self.rest = rest;
        }
        if !dimensions.is_empty() && !self.eat('=') {
            return Err(self.malformed("An \"=\" must follow the bounds."));
        }
        Ok(dimensions)
    }

    /// Reads what follows an opening brace, and returns the lengths of its dimensions.
    fn level(&mut self, depth: usize) -> Result<Vec<i32>> {
        if depth > ARRAY_DIMENSIONS_MAX {
            return Err(too_many_dimensions());
        }
        let mut lengths = vec![0];
        while !self.eat('}') {
            if lengths[0] > 0 && !self.eat(',') {
                return Err(self.unexpected());
            }
            let inner = if self.eat('{') {
                self.level(depth + 1)?
            } else {
                self.element().map(|()| vec![])?
            };
            if lengths[0] == 0 {
                lengths.extend(inner);
            } else if lengths[1..] != inner {
                let detail = "All sub-arrays of one level must have the same length.";
                return Err(self.malformed(detail));
            }
            lengths[0] += 1;
        }
        Ok(lengths)
    }

    fn element(&mut self) -> Result<()> {
        let quoted = self.eat('"');
        let ends: &[char] = if quoted { &['"'] } else { &['"', ',', '{', '}'] };
        // Quotes and backslashes protect white space at the end, and the word NULL.
        let (mut text, mut protected) = (String::new(), 0);
        while !self.rest.starts_with(ends) {
            let c = self.next()?;
            text.push(if c == '\\' { self.next()? } else { c });
            if quoted || c == '\\' {
                protected = text.len();
            }
        }
        if quoted {
            self.rest = self.rest[1..].trim_start_matches(is_space);
        }
        if !self.rest.starts_with([',', '}']) || (text.is_empty() && !quoted) {
            return Err(self.unexpected());
        }
        text.truncate(text.trim_end_matches(is_space).len().max(protected));
        let is_null = protected == 0 && text.eq_ignore_ascii_case("null");
        self.push(if is_null { Value::Null } else { (self.read)(&text)? })
    }
}

pub(super) fn write_array(
    array: &Array,
    ty: Type,
    context: &dyn FormatContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    let start = out.len();
    write_around_elements(array, ty, out, |element, out| {
        let from = out.len();
        output(element, ty.element().unwrap_or(ty), context, out)?;
        if element.is_null() {
            out.extend(b"NULL");
        } else if needs_quotes(&out[from..], *b"{}") || out[from..].eq_ignore_ascii_case(b"null") {
            quote(out, from, b'\\');
        }
        check_size(out.len() - start)
    })
}

/// Appends the bounds, braces and commas.
pub(super) fn write_around_elements(
    array: &Array,
    ty: Type,
    out: &mut Vec<u8>,
    mut write_element: impl FnMut(&Value, &mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    let dimensions = array.dimensions();
    let depth = if is_vector(ty) { 0 } else { dimensions.len().max(1) };
    if !is_vector(ty) && dimensions.iter().any(|dimension| dimension.lower != 1) {
        dimensions.iter().for_each(|d| put(out, format_args!("[{}:{}]", d.lower, d.upper())));
        out.push(b'=');
    }
    out.extend(std::iter::repeat_n(b'{', depth));
    for (place, element) in array.elements().iter().enumerate() {
        if place > 0 {
            let mut stride = 1;
            let ended = dimensions.iter().rev().take_while(|dimension| {
                stride *= dimension.length as usize;
                place.is_multiple_of(stride)
            });
            let ended = ended.count();
            out.extend(std::iter::repeat_n(b'}', ended));
            out.push(if is_vector(ty) { b' ' } else { b',' });
            out.extend(std::iter::repeat_n(b'{', ended));
        }
        write_element(element, out)?;
    }
    out.extend(std::iter::repeat_n(b'}', depth));
    Ok(())
}

pub(super) fn needs_quotes(text: &[u8], brackets: [u8; 2]) -> bool {
    text.is_empty() || text.iter().any(|byte| is_special(*byte, brackets))
}

pub(super) fn is_special(byte: u8, brackets: [u8; 2]) -> bool {
    b"\"\\,".contains(&byte) || brackets.contains(&byte) || is_space(byte.into())
}

pub(super) fn quote(out: &mut Vec<u8>, from: usize, escape_of_quote: u8) {
    let text = out.split_off(from);
    out.push(b'"');
    for byte in text {
        match byte {
            b'"' => out.extend([escape_of_quote, byte]),
            b'\\' => out.extend([byte, byte]),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}
