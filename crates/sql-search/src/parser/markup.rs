//! Recognizes the tags, comments and entities of XML.

use quorate_sql_types::work;

use super::Tokens;
use super::characters::{before, digits, skip, skip_some};

const SCRIPTS: [&str; 2] = ["script", "style"];

impl<'a> Tokens<'a> {
    /// Begins after the `&`.
    pub(super) fn entity(&self, text: &'a str) -> Option<&'a str> {
        let rest = match text.as_bytes() {
            [b'#', b'x' | b'X', ..] => skip_some(&text[2..], |next| next.is_ascii_hexdigit()),
            [b'#', ..] => digits(&text[1..]),
            _ => self.name(text),
        };
        rest?.strip_prefix(';')
    }

    /// Begins after the `<`.
    pub(super) fn tag(&mut self, text: &'a str) -> Option<&'a str> {
        let name = match text.as_bytes() {
            [b'!', b'-', b'-', ..] => return comment(&text[3..]),
            [b'!', b'd' | b'D', ..] | [b'?', b'x', ..] => return self.attributes(&text[2..]),
            [b'/', first, ..] if first.is_ascii_alphabetic() => &text[1..],
            _ => text,
        };
        let rest = self.name(name)?;
        if !rest.starts_with(|next| next == '>' || self.classes.is_space(next)) {
            return rest.strip_prefix("/>");
        }
        // This holds even if the tag never ends.
        if SCRIPTS.iter().any(|script| script.eq_ignore_ascii_case(before(name, rest))) {
            self.is_in_script = !text.starts_with('/');
        }
        self.attributes(rest)
    }

    fn name(&self, text: &'a str) -> Option<&'a str> {
        let rest =
            text.strip_prefix(|first: char| first.is_ascii_alphabetic() || ":_".contains(first))?;
        Some(skip(rest, |next| self.classes.is_alphanumeric(next) || ":_.-".contains(next)))
    }

    fn attributes(&self, mut text: &'a str) -> Option<&'a str> {
        loop {
            text = skip(text, |next| {
                next.is_ascii_alphanumeric()
                    || "=-_#/:.&?%~".contains(next)
                    || self.classes.is_space(next)
            });
            match text.chars().next()? {
                quote @ ('\'' | '"') => text = quoted(&text[1..], quote)?,
                _ => return text.strip_prefix('>'),
            }
        }
    }
}

fn comment(text: &str) -> Option<&str> {
    let end = work::stepping(text.as_bytes().windows(3)).position(|bytes| bytes == b"-->")?;
    Some(&text[end + 3..])
}

/// As in PostgreSQL, a backslash escapes nothing if it directly follows an escaped character.
fn quoted(text: &str, quote: char) -> Option<&str> {
    let mut characters = text.chars();
    loop {
        work::spend(1);
        let next = match characters.next()? {
            '\\' => characters.nth(1)?,
            other => other,
        };
        if next == quote {
            return Some(characters.as_str());
        }
    }
}
