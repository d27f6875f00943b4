//! Splits text into tokens, by PostgreSQL's lexical rules.

use std::borrow::Cow;
use std::ops::Range;

use quorate_sql_types::{Result, SqlError, SqlState, truncate_name, work};

use crate::escape;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword, or an identifier without quotes.
    Word,
    QuotedIdentifier,
    String,
    /// `B'01'` or `X'1F'`. The token's text begins with that letter.
    BitString,
    Number,
    /// `$1`. The token's text is the number.
    Parameter,
    Operator,
    Punctuation,
    End,
}

#[derive(Debug)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    /// What the token means: folded, or without its quotes and escapes.
    pub(crate) text: Cow<'a, str>,
    /// The byte offsets in the source.
    pub(crate) start: u32,
    pub(crate) end: u32,
    /// The start in characters from 1, as errors report it.
    pub(crate) position: u32,
    /// Whether this is a `(` whose whole content is a query.
    pub(crate) opens_query: bool,
}

impl<'a> Token<'a> {
    /// The text of a word, an operator or punctuation. It is empty for other tokens.
    #[inline]
    pub(crate) fn symbol(&self) -> &'a str {
        match (self.kind, &self.text) {
            (Kind::Word | Kind::Operator | Kind::Punctuation, Cow::Borrowed(text)) => text,
            _ => "",
        }
    }
}

/// Returns all tokens, with [`Kind::End`] as the last. `folded` is `text` in ASCII lower case.
pub(crate) fn split<'a>(
    text: &'a str,
    folded: &'a str,
    tokens_max: usize,
) -> Result<Vec<Token<'a>>> {
    let too_long = || {
        SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "statement is too long")
            .with_detail(format!("A query string can have at most {tokens_max} tokens."))
    };
    i32::try_from(text.len()).map_err(|_| too_long())?;
    work::read(text.len());
    let mut lexer = Lexer { text, folded, start: 0, at: 0, signs_end: 0 };
    let mut tokens = Vec::with_capacity((text.len() / 3).clamp(4, 1024));
    let (mut counted, mut position) = (0, 1);
    while tokens.len() <= tokens_max {
        work::spend(1);
        let token = lexer.token();
        position += text[counted..lexer.start].chars().count() as u32;
        counted = lexer.start;
        let (kind, text) = token.map_err(|error| error.with_position(position))?;
        let (start, end) = (lexer.start as u32, lexer.at as u32);
        tokens.push(Token { kind, text, start, end, position, opens_query: false });
        if kind == Kind::End {
            mark_queries(&mut tokens);
            return Ok(tokens);
        }
    }
    Err(too_long())
}

/// Visits the bytes and the content of each string without a prefix, in a text whose backslashes start
/// escapes.
pub(crate) fn each_plain_string(
    text: &str,
    visit: &mut dyn FnMut(Range<usize>, &str),
) -> Result<()> {
    work::read(text.len());
    let folded = &text.to_ascii_lowercase();
    let mut lexer = Lexer { text, folded, start: 0, at: 0, signs_end: 0 };
    let mut visit_all = || loop {
        work::spend(1);
        lexer.skip_space_and_comments()?;
        lexer.start = lexer.at;
        match [0, 1, 2].map(|ahead| lexer.byte(ahead)) {
            [b'\'', ..] => {
                let content = escape::backslashes(&lexer.string(Backslash::Escapes)?)?;
                visit(lexer.start..lexer.at, &content);
            }
            [b'u', b'&', b'\''] => {
                return Err(SqlError::unsupported("U&'…' with standard_conforming_strings = off"));
            }
            _ if lexer.token()?.0 == Kind::End => return Ok(()),
            _ => {}
        }
    };
    let outcome = visit_all();
    outcome.map_err(|error| error.with_position(text[..lexer.start].chars().count() as u32 + 1))
}

/// Tells `((SELECT 1) UNION …)` from `((SELECT 1) + 1)` and from `((SELECT 1) a JOIN …)`.
fn mark_queries(tokens: &mut [Token<'_>]) {
    let mut unclosed = Vec::new();
    for at in 0..tokens.len() - 1 {
        let next = tokens[at + 1].symbol();
        match tokens[at].symbol() {
            "(" => {
                tokens[at].opens_query = matches!(next, "select" | "with" | "table")
                    || next == "values" && tokens[at + 2].symbol() == "(";
                unclosed.push(at);
            }
            ")" => {
                const CONTINUES_QUERY: &[&str] = &[
                    ")",
                    "union",
                    "intersect",
                    "except",
                    "order",
                    "limit",
                    "offset",
                    "fetch",
                    "for",
                ];
                if let Some(open) = unclosed.pop()
                    && tokens[open].opens_query
                    && unclosed.last().is_some_and(|outer| outer + 1 == open)
                {
                    tokens[open - 1].opens_query = CONTINUES_QUERY.contains(&next);
                }
            }
            _ => {}
        }
    }
}

type Lexeme<'a> = (Kind, Cow<'a, str>);

#[derive(Clone, Copy, PartialEq)]
enum Backslash {
    Literal,
    Escapes,
}

struct Lexer<'a> {
    text: &'a str,
    folded: &'a str,
    /// Where the current token starts.
    start: usize,
    at: usize,
    /// Up to here, each byte is a sign that an operator has shed. This keeps `+-+-…` linear.
    signs_end: usize,
}

fn starts_word(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || !byte.is_ascii()
}

fn continues_word(byte: u8) -> bool {
    starts_word(byte) || byte.is_ascii_digit() || byte == b'$'
}

fn is_operator(byte: u8) -> bool {
    b"=+-*/<>~!@#%^&|`?".contains(&byte)
}

impl<'a> Lexer<'a> {
    /// The folded byte at this distance, or 0 behind the end.
    #[inline]
    fn byte(&self, ahead: usize) -> u8 {
        self.folded.as_bytes().get(self.at + ahead).copied().unwrap_or(0)
    }

    fn skip_while(&mut self, accepts: impl Fn(u8) -> bool) {
        while self.at < self.text.len() && accepts(self.byte(0)) {
            self.at += 1;
        }
    }

    fn error(&self, problem: &str) -> SqlError {
        let near = &self.text[self.start..self.text.ceil_char_boundary(self.at)];
        SqlError::new(SqlState::SYNTAX_ERROR, format!("{problem} at or near \"{near}\""))
    }

    fn take(&mut self, kind: Kind, bytes: usize) -> Lexeme<'a> {
        self.at += bytes;
        (kind, self.folded[self.start..self.at].into())
    }

    fn token(&mut self) -> Result<Lexeme<'a>> {
        self.skip_space_and_comments()?;
        self.start = self.at;
        Ok(match (self.byte(0), self.byte(1)) {
            _ if self.at == self.text.len() => self.take(Kind::End, 0),
            (b'(' | b')' | b',', _) => self.take(Kind::Punctuation, 1),
            (b'0'..=b'9', _) | (b'.', b'0'..=b'9') => self.number()?,
            (b'\'', _) => (Kind::String, self.string(Backslash::Literal)?),
            (b'"', _) => (Kind::QuotedIdentifier, self.quoted_identifier()?),
            (b'e', b'\'') => {
                self.at += 1;
                (Kind::String, escape::backslashes(&self.string(Backslash::Escapes)?)?.into())
            }
            (b'n', b'\'') => {
                self.at += 1;
                (Kind::Word, "nchar".into())
            }
            (b'b' | b'x', b'\'') => {
                let letter = char::from(self.byte(0));
                self.at += 1;
                (Kind::BitString, format!("{letter}{}", self.string(Backslash::Literal)?).into())
            }
            (b'u', b'&') if matches!(self.byte(2), b'\'' | b'"') => self.unicode()?,
            (b'$', b'0'..=b'9') => {
                self.at += 1;
                self.skip_while(|byte| byte.is_ascii_digit());
                self.refuse_junk("unexpected characters directly after a parameter")?;
                (Kind::Parameter, self.text[self.start + 1..self.at].into())
            }
            (b'$', _) => self.dollar_string()?,
            (b':', b':' | b'=') | (b'.', b'.') => self.take(Kind::Punctuation, 2),
            (first, _) if starts_word(first) => {
                self.skip_while(continues_word);
                (Kind::Word, truncate_name(&self.folded[self.start..self.at]).into())
            }
            (first, _) if is_operator(first) => self.operator(),
            _ => self.take(Kind::Punctuation, 1),
        })
    }

    fn skip_space(&mut self) {
        loop {
            self.skip_while(|byte| matches!(byte, b' ' | b'\t'..=b'\r'));
            if (self.byte(0), self.byte(1)) != (b'-', b'-') {
                return;
            }
            self.skip_while(|byte| !matches!(byte, b'\n' | b'\r'));
        }
    }

    fn skip_space_and_comments(&mut self) -> Result<()> {
        let mut depth = 0;
        let mut comment_start = 0;
        loop {
            if depth == 0 {
                self.skip_space();
                comment_start = self.at;
            }
            match (self.byte(0), self.byte(1)) {
                (b'/', b'*') => (depth, self.at) = (depth + 1, self.at + 2),
                _ if depth == 0 => return Ok(()),
                (b'*', b'/') => (depth, self.at) = (depth - 1, self.at + 2),
                _ if self.at == self.text.len() => {
                    self.start = comment_start;
                    return Err(self.error("unterminated /* comment"));
                }
                _ => self.at += 1,
            }
        }
    }

    fn operator(&mut self) -> Lexeme<'a> {
        if self.at < self.signs_end {
            return self.take(Kind::Operator, 1);
        }
        while is_operator(self.byte(0))
            && !matches!((self.byte(0), self.byte(1)), (b'-', b'-') | (b'/', b'*'))
        {
            self.at += 1;
        }
        // `a<>-1` compares with -1. Only an operator outside standard SQL may end with a sign.
        let run = &self.text[self.start..self.at];
        if run.bytes().all(|byte| b"=+-*/<>".contains(&byte)) {
            self.signs_end = self.at;
            self.at = self.start + run.trim_end_matches(['+', '-']).len().max(1);
        }
        match &self.text[self.start..self.at] {
            "!=" => (Kind::Operator, "<>".into()),
            "=>" => self.take(Kind::Punctuation, 0),
            _ => self.take(Kind::Operator, 0),
        }
    }

    fn number(&mut self) -> Result<Lexeme<'a>> {
        let radix = match (self.byte(0), self.byte(1)) {
            (b'0', b'x') => 16,
            (b'0', b'o') => 8,
            (b'0', b'b') => 2,
            _ => 10,
        };
        if radix == 10 {
            self.digits(10);
            if self.byte(0) == b'.' && self.byte(1) != b'.' {
                self.at += 1;
                self.digits(10);
            }
            let sign = usize::from(matches!(self.byte(1), b'+' | b'-'));
            if self.byte(0) == b'e' && self.byte(1 + sign).is_ascii_digit() {
                self.at += 1 + sign;
                self.digits(10);
            }
        } else {
            self.at += 2 + usize::from(self.byte(2) == b'_');
            if !char::from(self.byte(0)).is_digit(radix) {
                return Err(self.error("invalid integer"));
            }
            self.digits(radix);
        }
        self.refuse_junk("unexpected characters directly after a number")?;
        let text = &self.folded[self.start..self.at];
        Ok((
            Kind::Number,
            if text.contains('_') { text.replace('_', "").into() } else { text.into() },
        ))
    }

    /// Skips digits, with single underscores between them.
    fn digits(&mut self, radix: u32) {
        let is_digit = |byte| char::from(byte).is_digit(radix);
        while is_digit(self.byte(0)) {
            self.at += 1 + usize::from(self.byte(1) == b'_' && is_digit(self.byte(2)));
        }
    }

    fn refuse_junk(&mut self, problem: &str) -> Result<()> {
        if !starts_word(self.byte(0)) {
            return Ok(());
        }
        self.skip_while(continues_word);
        Err(self.error(problem))
    }

    /// Reads from one quote to its partner. Two quotes in a row stand for one.
    fn quoted(&mut self, backslash: Backslash, unterminated: &str) -> Result<Cow<'a, str>> {
        let quote = self.byte(0);
        let mut content = Cow::Borrowed("");
        self.at += 1;
        let mut piece = self.at;
        loop {
            self.skip_while(|byte| byte != quote && byte != b'\\');
            if self.at >= self.text.len() {
                return Err(self.error(unterminated));
            }
            if self.byte(0) == b'\\' {
                self.at += 1 + usize::from(backslash == Backslash::Escapes);
                continue;
            }
            content += &self.text[piece..self.at];
            self.at += 1;
            if self.byte(0) != quote {
                return Ok(content);
            }
            piece = self.at;
            self.at += 1;
        }
    }

    /// Reads a string, and joins the strings that continue it on later lines.
    fn string(&mut self, backslash: Backslash) -> Result<Cow<'a, str>> {
        let mut content = Cow::Borrowed("");
        loop {
            content += self.quoted(backslash, "unterminated quoted string")?;
            let end = self.at;
            self.skip_space();
            if self.byte(0) != b'\'' || !self.text[end..self.at].contains(['\n', '\r']) {
                self.at = end;
                return Ok(content);
            }
        }
    }

    fn quoted_identifier(&mut self) -> Result<Cow<'a, str>> {
        let name = self.quoted(Backslash::Literal, "unterminated quoted identifier")?;
        if name.is_empty() { Err(self.error("zero-length delimited identifier")) } else { Ok(name) }
    }

    /// `U&'…'` or `U&"…"`, with an optional `UESCAPE 'c'`.
    fn unicode(&mut self) -> Result<Lexeme<'a>> {
        self.at += 2;
        let (kind, content) = match self.byte(0) {
            b'"' => (Kind::QuotedIdentifier, self.quoted_identifier()?),
            _ => (Kind::String, self.string(Backslash::Literal)?),
        };
        let end = self.at;
        self.skip_space_and_comments()?;
        let word = self.at;
        self.skip_while(continues_word);
        let mut marker = b'\\';
        if &self.folded[word..self.at] == "uescape" {
            self.skip_space_and_comments()?;
            if self.byte(0) != b'\'' {
                return Err(self.error("UESCAPE takes a plain string"));
            }
            marker = match *self.string(Backslash::Literal)?.as_bytes() {
                [c] if c.is_ascii_graphic() && !c.is_ascii_hexdigit() && !b"+'\"".contains(&c) => c,
                _ => return Err(self.error("invalid Unicode escape character")),
            };
        } else {
            self.at = end;
        }
        Ok((kind, escape::unicode(&content, marker)?.into()))
    }

    fn dollar_string(&mut self) -> Result<Lexeme<'a>> {
        self.at += 1;
        self.skip_while(|byte| byte != b'$' && continues_word(byte));
        if self.byte(0) != b'$' {
            self.at = self.start + 1;
            return Err(self.error("syntax error"));
        }
        let (tag, rest) = self.text[self.start..].split_at(self.at + 1 - self.start);
        let Some(length) = rest.find(tag) else {
            self.at = self.text.len();
            return Err(self.error("unterminated dollar-quoted string"));
        };
        self.at += 1 + length + tag.len();
        Ok((Kind::String, rest[..length].into()))
    }
}
