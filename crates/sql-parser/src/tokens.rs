//! The cursor on which all grammars are written.

use std::fmt::Display;
use std::ops::Range;

use quorate_sql_types::{Keyword, Result, SqlError, SqlState, truncate_name, work};

use crate::DEPTH_MAX;
use crate::ast::{Identifier, QualifiedName, Sourced};
use crate::ddl::{ColumnName, dotted_name};
use crate::lexer::{Kind, Token};

/// A cursor over the tokens of a text.
///
/// A *symbol* is a keyword in lower case, an operator or punctuation. Quoted text never matches a
/// symbol. `peek` looks, `eat` consumes if it matches, and `expect` fails otherwise. A method that
/// is named after a rule consumes that rule, or fails with 42601 at the offending token.
#[derive(Debug)]
pub struct Tokens<'a> {
    source: &'a str,
    tokens: Vec<Token<'a>>,
    at: usize,
    /// The number of rules that are open.
    depth: u32,
    /// The height of the tree that the innermost open rule has built so far.
    height: u32,
    /// The tables in FROM that have no schema, from the first WITH RECURSIVE on.
    pub(crate) read_tables: Option<Vec<String>>,
}

/// A place of the cursor.
#[derive(Clone, Copy, Debug)]
pub struct Mark(usize);

impl<'a> Tokens<'a> {
    pub(crate) fn new(source: &'a str, tokens: Vec<Token<'a>>) -> Self {
        Self { source, tokens, at: 0, depth: 0, height: 0, read_tables: None }
    }

    #[inline]
    pub(crate) fn token(&self, ahead: usize) -> &Token<'a> {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)]
    }

    pub(crate) fn kind(&self, ahead: usize) -> Kind {
        self.token(ahead).kind
    }

    /// The symbol at this distance from the cursor, or "" for any other token.
    #[inline]
    pub fn symbol(&self, ahead: usize) -> &'a str {
        self.token(ahead).symbol()
    }

    /// Skips one token.
    pub fn advance(&mut self) {
        self.at = (self.at + 1).min(self.tokens.len() - 1);
    }

    /// Whether the statement ends here.
    pub fn at_end(&self) -> bool {
        self.kind(0) == Kind::End || self.peek(";")
    }

    /// Whether this symbol is next.
    #[inline]
    pub fn peek(&self, symbol: &str) -> bool {
        self.symbol(0) == symbol
    }

    /// Whether these symbols are next.
    pub fn peek_all(&self, symbols: &[&str]) -> bool {
        symbols.iter().enumerate().all(|(ahead, symbol)| self.symbol(ahead) == *symbol)
    }

    /// Consumes the symbol if it is next.
    pub fn eat(&mut self, symbol: &str) -> bool {
        let found = self.peek(symbol);
        self.at += usize::from(found);
        found
    }

    /// Consumes all of the symbols, or none.
    pub fn eat_all(&mut self, symbols: &[&str]) -> bool {
        let found = self.peek_all(symbols);
        self.at += if found { symbols.len() } else { 0 };
        found
    }

    /// Consumes one of the symbols, and returns it.
    pub fn eat_any(&mut self, symbols: &[&'static str]) -> Option<&'static str> {
        symbols.iter().copied().find(|symbol| self.eat(symbol))
    }

    /// Consumes the symbol.
    pub fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) { Ok(()) } else { Err(self.syntax_error()) }
    }

    /// Consumes all of the symbols.
    pub fn expect_all(&mut self, symbols: &[&str]) -> Result<()> {
        symbols.iter().try_for_each(|symbol| self.expect(symbol))
    }

    /// Consumes one of the symbols, and returns it.
    pub fn expect_any(&mut self, symbols: &[&'static str]) -> Result<&'static str> {
        self.eat_any(symbols).ok_or_else(|| self.syntax_error())
    }

    /// Whether [`Self::identifier`] would succeed.
    pub fn peek_identifier(&self) -> bool {
        match self.kind(0) {
            Kind::Word => matches!(Keyword::find(self.symbol(0)), None | Some(Keyword::ColumnName)),
            kind => kind == Kind::QuotedIdentifier,
        }
    }

    /// The name of a table, a column or a similar object. A reserved word needs quotes.
    pub fn identifier(&mut self) -> Result<String> {
        if self.peek_identifier() { self.label() } else { Err(self.syntax_error()) }
    }

    pub fn located_identifier(&mut self) -> Result<Identifier> {
        Ok(Identifier { position: self.position(), name: self.identifier()? })
    }

    /// Whether [`Self::label`] would succeed.
    pub fn peek_label(&self) -> bool {
        matches!(self.kind(0), Kind::Word | Kind::QuotedIdentifier)
    }

    /// An identifier or any keyword, as after AS or a dot.
    pub fn label(&mut self) -> Result<String> {
        if !self.peek_label() {
            return Err(self.syntax_error());
        }
        let name = truncate_name(&self.token(0).text).to_owned();
        self.advance();
        Ok(name)
    }

    /// `[[database.]schema.]name`.
    pub fn qualified_name(&mut self) -> Result<QualifiedName> {
        if self.peek_identifier() { self.qualified_label() } else { Err(self.syntax_error()) }
    }

    pub(crate) fn qualified_label(&mut self) -> Result<QualifiedName> {
        let position = self.position();
        let mut name =
            QualifiedName { database: None, schema: None, name: self.label()?, position };
        while self.peek(".") && self.symbol(1) != "*" {
            self.advance();
            if name.database.is_some() {
                return Err(self.error("the name has too many parts"));
            }
            name.database = name.schema.replace(std::mem::replace(&mut name.name, self.label()?));
        }
        Ok(name)
    }

    /// `[[database.]schema.]table.column`.
    pub(crate) fn column_with_table(&mut self) -> Result<ColumnName> {
        let (position, mut parts) = (self.position(), dotted_name(self)?);
        match [(); 5].map(|()| parts.pop()) {
            [Some(column), Some(name), schema, database, None] => {
                Ok(ColumnName { table: QualifiedName { database, schema, name, position }, column })
            }
            [_, None, ..] => Err(self.error("column name must be qualified")),
            _ => Err(self.error("the name has too many parts")),
        }
    }

    /// Consumes a string constant if one is next.
    pub fn eat_string(&mut self) -> Option<String> {
        let text =
            (self.kind(0) == Kind::String).then(|| self.token(0).text.as_ref().to_owned())?;
        self.advance();
        Some(text)
    }

    /// A string constant in any of its forms.
    pub fn string(&mut self) -> Result<String> {
        self.eat_string().ok_or_else(|| self.syntax_error())
    }

    /// Whether a number is next, with or without a sign.
    pub fn peek_number(&self) -> bool {
        self.kind(usize::from(matches!(self.symbol(0), "+" | "-"))) == Kind::Number
    }

    /// The text of a number with an optional sign.
    pub fn number(&mut self) -> Result<String> {
        let sign = self.eat_any(&["+", "-"]).filter(|sign| *sign == "-").unwrap_or("");
        if self.kind(0) != Kind::Number {
            return Err(self.syntax_error());
        }
        let text = format!("{sign}{}", self.token(0).text);
        self.advance();
        Ok(text)
    }

    /// An integer with an optional sign.
    pub fn integer(&mut self) -> Result<i64> {
        parse_integer(&self.number()?).ok_or_else(|| {
            self.at -= 1;
            self.syntax_error()
        })
    }

    /// One or more of `rule`, with commas between them.
    pub fn list<T>(&mut self, mut rule: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.eat(",") {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    /// `( rule )`.
    pub fn parenthesized<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect("(")?;
        let inner = rule(self)?;
        self.expect(")")?;
        Ok(inner)
    }

    /// `( rule, … )`.
    pub fn parenthesized_list<T>(
        &mut self,
        rule: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.parenthesized(|tokens| tokens.list(rule))
    }

    /// `[symbol rule]`.
    pub fn after<T>(
        &mut self,
        symbol: &str,
        rule: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.eat(symbol) { rule(self).map(Some) } else { Ok(None) }
    }

    /// The result of `rule`, with the text that it consumed.
    pub fn sourced<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<Sourced<T>> {
        let start = self.mark();
        let tree = rule(self)?;
        Ok(Sourced { tree, text: self.source[self.span_since(start)].to_owned() })
    }

    pub fn mark(&self) -> Mark {
        Mark(self.at)
    }

    /// Returns to an earlier place. Never go back over a rule that can nest: parsing would then
    /// take exponential time.
    pub fn reset(&mut self, mark: Mark) {
        self.at = mark.0;
    }

    pub(crate) fn span_since(&self, mark: Mark) -> Range<usize> {
        let start = self.tokens[mark.0].start;
        start as usize..self.tokens[mark.0..self.at].last().map_or(start, |last| last.end) as usize
    }

    /// The position of the next token, in characters from 1.
    pub fn position(&self) -> u32 {
        self.token(0).position
    }

    /// 42601: "syntax error at or near" the next token.
    pub fn syntax_error(&self) -> SqlError {
        let token = self.token(0);
        match &self.source[token.start as usize..token.end as usize] {
            "" => self.error("syntax error at end of input"),
            near => self.error(format!("syntax error at or near \"{near}\"")),
        }
    }

    /// 42601 with this message, at the next token.
    pub fn error(&self, message: impl Into<String>) -> SqlError {
        SqlError::new(SqlState::SYNTAX_ERROR, message).with_position(self.position())
    }

    /// 0A000 for this feature, at the next token.
    pub fn unsupported(&self, what: impl Display) -> SqlError {
        SqlError::unsupported(what).with_position(self.position())
    }

    /// Applies a rule that can contain itself.
    pub(crate) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        work::spend(4);
        let siblings = std::mem::take(&mut self.height);
        self.depth += 1;
        self.check_depth()?;
        let tree = rule(self);
        self.depth -= 1;
        self.height = siblings.max(self.height + 1);
        tree
    }

    /// Records that a loop puts a node on top of its tree, as in `a + b + c`.
    pub(crate) fn grow(&mut self) -> Result<()> {
        self.height += 1;
        self.check_depth()
    }

    fn check_depth(&self) -> Result<()> {
        if self.depth + self.height <= DEPTH_MAX {
            return Ok(());
        }
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "statement is nested too deeply")
            .with_detail(format!("A statement can have at most {DEPTH_MAX} levels."))
            .with_position(self.position()))
    }
}

/// Reads a number token of any radix, with an optional minus, if it is a `bigint`.
pub(crate) fn parse_integer(text: &str) -> Option<i64> {
    let digits = text.trim_start_matches('-');
    let radix = match digits.get(..2) {
        Some("0x") => 16,
        Some("0o") => 8,
        Some("0b") => 2,
        _ => return text.parse().ok(),
    };
    let magnitude = i128::from_str_radix(&digits[2..], radix).ok()?;
    i64::try_from(if text.starts_with('-') { -magnitude } else { magnitude }).ok()
}
