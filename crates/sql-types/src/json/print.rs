//! The text form of `jsonb`.

use std::fmt;

use super::{Jsonb, Kind, Node};
use crate::pieces::Sink;
use crate::work::PIECE_BYTES;
use crate::{Result, check_size, work};

/// Appends a string with JSON's quotes and escapes.
pub fn quote(mut text: &str, out: &mut String) {
    out.push('"');
    while let Some(at) = text.bytes().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
        work::read(at);
        out.push_str(&text[..at]);
        let byte = text.as_bytes()[at];
        match ESCAPES.iter().find(|(_, meaning)| *meaning == char::from(byte)) {
            Some((letter, _)) => out.extend(['\\', *letter]),
            None => out.push_str(&format!("\\u{byte:04x}")),
        }
        text = &text[at + 1..];
    }
    work::read(text.len());
    // Otherwise the closing quote can move a long string once more.
    out.reserve(text.len() + 1);
    out.push_str(text);
    out.push('"');
}

/// The characters that can follow a backslash, and what they mean.
pub(super) const ESCAPES: [(char, char); 8] = [
    ('"', '"'),
    ('\\', '\\'),
    ('/', '/'),
    ('b', '\x08'),
    ('f', '\x0C'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
];

impl Node<'_> {
    /// The text form.
    ///
    /// # Errors
    /// 54000 if it is too large.
    pub fn to_text(self) -> Result<String> {
        let mut out = String::with_capacity(2 * self.size());
        self.print(None, &mut out).map(|()| out)
    }

    /// As [`Node::to_text`], with a line for each item.
    pub fn to_pretty_text(self) -> Result<String> {
        let mut out = String::new();
        self.print(Some(0), &mut out).map(|()| out)
    }

    /// As [`Node::to_text`], in little memory and without a limit on the size.
    pub(crate) fn print_in_pieces(self, sink: Sink<'_>) -> Result<()> {
        match self.scalar_text() {
            _ if self.size() <= PIECE_BYTES => sink(self.to_text()?.as_bytes()),
            Some(text) if self.kind() == Kind::String => quote_in_pieces(text, sink),
            Some(text) => sink(text.as_bytes()),
            None => {
                let is_object = self.kind() == Kind::Object;
                sink(if is_object { b"{" } else { b"[" })?;
                for (place, item) in self.items().enumerate() {
                    match place {
                        0 => {}
                        _ if is_object && place % 2 == 1 => sink(b": ")?,
                        _ => sink(b", ")?,
                    }
                    item.print_in_pieces(sink)?;
                }
                sink(if is_object { b"}" } else { b"]" })
            }
        }
    }

    fn print(self, level: Option<usize>, out: &mut String) -> Result<()> {
        match self.scalar_text() {
            Some(text) if self.kind() == Kind::String => quote(text, out),
            Some(text) => {
                work::read(text.len());
                out.push_str(text);
            }
            None => {
                let (is_object, inner) = (self.kind() == Kind::Object, level.map(|it| it + 1));
                out.push(if is_object { '{' } else { '[' });
                for (place, item) in self.items().enumerate() {
                    match place {
                        0 => new_line(inner, out),
                        _ if is_object && place % 2 == 1 => out.push_str(": "),
                        _ => {
                            out.push_str(if level.is_some() { "," } else { ", " });
                            new_line(inner, out);
                        }
                    }
                    item.print(inner, out)?;
                }
                new_line(level, out);
                out.push(if is_object { '}' } else { ']' });
            }
        }
        check_size(out.len())
    }
}

fn quote_in_pieces(mut text: &str, sink: Sink<'_>) -> Result<()> {
    sink(b"\"")?;
    while !text.is_empty() {
        let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
        let mut quoted = String::new();
        quote(piece, &mut quoted);
        sink(&quoted.as_bytes()[1..quoted.len() - 1])?;
        text = rest;
    }
    sink(b"\"")
}

fn new_line(level: Option<usize>, out: &mut String) {
    if let Some(level) = level {
        out.push('\n');
        out.extend(std::iter::repeat_n("    ", level));
    }
}

impl fmt::Debug for Jsonb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.root().to_text().as_deref().unwrap_or("(too large)"))
    }
}
