//! The grammar of PL/pgSQL.
//!
//! It finds the end of each piece of SQL by its own keywords, and passes that piece to the other
//! grammars as a separate text. So `LOOP` is never taken for an alias, and a statement that Quorate
//! lacks does not spoil the rest of its body.

mod ast;
mod block;
mod condition;
mod control;
mod cursor;
mod fragment;
mod report;
mod statement;

use std::ops::{Deref, DerefMut};

use quorate_sql_types::{Result, SqlError, SqlState, work};

pub use self::ast::*;
pub use self::condition::condition_code;
use crate::ast::Identifier;
use crate::lexer::{self, Kind};
use crate::{TOKENS_MAX, Tokens};

/// Holds the operand of CASE.
pub const CASE_VARIABLE: &str = "__Case__Variable__";

/// The deepest nesting of statements. A deeper one fails with 54001.
pub const NESTING_MAX: usize = 500;

/// These words name a variable or a label only in quotes.
const RESERVED: [&str; 22] = [
    "all", "begin", "by", "case", "declare", "else", "end", "for", "foreach", "from", "if", "in",
    "into", "loop", "not", "null", "or", "then", "to", "using", "when", "while",
];

/// When a syntax error in a [`Fragment`] is raised. A missing feature always waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SqlErrors {
    /// By [`parse`].
    AtOnce,
    /// When the fragment runs.
    Deferred,
}

/// Parses the body of a routine or of DO.
///
/// # Errors
/// 42601 for wrong syntax, 42704 for an unknown condition, and 54001 beyond the limits.
pub fn parse(source: &str, sql_errors: SqlErrors) -> Result<Body> {
    let folded = source.to_ascii_lowercase();
    let tokens = lexer::split(source, &folded, TOKENS_MAX)?;
    let words = work::stepping(&tokens)
        .filter(|token| matches!(token.kind, Kind::Word | Kind::QuotedIdentifier))
        .map(|token| token.text.to_string())
        .collect();
    let mut parser = Parser {
        tokens: Tokens::new(source, tokens),
        source,
        sql_errors,
        nesting: 0,
        line: 1,
        counted_bytes: 0,
    };
    let (mut variable_conflict, mut print_strict_params) = (None, None);
    while parser.eat("#") {
        match parser.expect_any(&["variable_conflict", "print_strict_params", "option"])? {
            "variable_conflict" => {
                variable_conflict =
                    Some(parser.expect_any(&["error", "use_variable", "use_column"])?);
            }
            "print_strict_params" => {
                print_strict_params = Some(parser.expect_any(&["on", "off"])? == "on");
            }
            // It only makes PostgreSQL print its own tree on the server.
            _ => parser.expect("dump")?,
        }
    }
    let label = parser.opening_label()?;
    let block = parser.block(label)?;
    parser.eat(";");
    if parser.kind(0) != Kind::End {
        return Err(parser.syntax_error());
    }
    Ok(Body { variable_conflict, print_strict_params, block, words })
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    source: &'a str,
    sql_errors: SqlErrors,
    nesting: usize,
    /// The line at the offset `counted_bytes`.
    line: u32,
    counted_bytes: usize,
}

impl<'a> Deref for Parser<'a> {
    type Target = Tokens<'a>;

    fn deref(&self) -> &Tokens<'a> {
        &self.tokens
    }
}

impl DerefMut for Parser<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.tokens
    }
}

fn error_at(position: u32, message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message).with_position(position)
}

impl Parser<'_> {
    /// The line of the next token.
    fn line(&mut self) -> u32 {
        let start = self.token(0).start as usize;
        self.line += self.source[self.counted_bytes..start].matches('\n').count() as u32;
        self.counted_bytes = start;
        self.line
    }

    fn error_near(&self, problem: &str) -> SqlError {
        let mut error = self.syntax_error();
        error.message = error.message.replacen("syntax error", problem, 1);
        error
    }

    fn peek_name(&self) -> bool {
        self.kind(0) == Kind::Parameter || self.peek_label() && !RESERVED.contains(&self.symbol(0))
    }

    fn name(&mut self) -> Result<Identifier> {
        if !self.peek_name() {
            return Err(self.syntax_error());
        }
        let position = self.position();
        if self.kind(0) != Kind::Parameter {
            return Ok(Identifier { name: self.label()?, position });
        }
        let name = format!("${}", self.token(0).text);
        self.advance();
        Ok(Identifier { name, position })
    }

    fn path(&mut self) -> Result<Path> {
        let Identifier { name, position } = self.name()?;
        let mut parts = vec![name];
        while self.eat(".") {
            parts.push(self.label()?);
        }
        Ok(Path { parts, position })
    }

    /// The number of tokens in the path that starts here.
    fn path_length(&self) -> usize {
        let mut length = 1;
        while self.symbol(length) == "." {
            length += 2;
        }
        length
    }

    fn separated<T>(&mut self, mut rule: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.eat(",") {
            items.push(rule(self)?);
        }
        Ok(items)
    }
}
