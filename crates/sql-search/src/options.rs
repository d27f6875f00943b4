//! Lists such as `MaxWords=9, StartSel="<a b>"`, which configure dictionaries and headlines.

use std::fmt;

use quorate_sql_types::text::is_space;
use quorate_sql_types::{Result, SqlError, SqlState, quote_identifier, quote_literal, work};

use crate::parser::characters::{before, skip, skip_one};

/// An item of a list.
#[derive(Clone, Debug)]
pub struct NamedValue {
    /// As written. Only headlines ignore its case.
    pub name: String,
    /// Without its quotes.
    pub value: String,
}

impl fmt::Display for NamedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = ", quote_identifier(&self.name))?;
        match self.value.parse::<i32>() {
            Ok(number) => write!(f, "{number}"),
            Err(_) => f.write_str(&quote_literal(&self.value)),
        }
    }
}

fn is_separator(character: char) -> bool {
    character == ',' || is_space(character)
}

/// # Errors
/// 42601 if the text is no list.
pub fn parse(text: &str) -> Result<Vec<NamedValue>> {
    let (mut list, mut rest) = (Vec::new(), skip(text, is_separator));
    while !rest.is_empty() {
        list.push(item(&mut rest).ok_or_else(|| {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("invalid parameter list format: \"{text}\""),
            )
        })?);
        rest = skip(rest, is_separator);
    }
    Ok(list)
}

fn item(rest: &mut &str) -> Option<NamedValue> {
    let name = if rest.starts_with('"') { quoted(rest)? } else { bare(rest, '=') };
    *rest = skip(skip(rest, is_space).strip_prefix('=')?, is_space);
    if rest.starts_with("E'") {
        *rest = &rest[1..];
    }
    let value = match rest.chars().next()? {
        '"' | '\'' => quoted(rest)?,
        _ => bare(rest, ','),
    };
    Some(NamedValue { name, value })
}

fn bare(rest: &mut &str, end: char) -> String {
    let start = *rest;
    *rest = skip(skip_one(start), |next| next != end && !is_space(next));
    before(start, rest).into()
}

fn quoted(rest: &mut &str) -> Option<String> {
    let (mut characters, mut text) = (rest.chars(), String::new());
    let quote = characters.next()?;
    loop {
        work::spend(1);
        let next = characters.next()?;
        let is_special = next == quote || next == '\\' && quote == '\'';
        if is_special && characters.as_str().starts_with(next) {
            characters.next();
        } else if next == quote {
            *rest = characters.as_str();
            return Some(text);
        }
        text.push(next);
    }
}
