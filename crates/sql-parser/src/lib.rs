#![doc = include_str!("../README.md")]
//!
//! # Why not a library
//!
//! `pg_query` needs libclang to build. `sqlparser` 0.64 has gaps that a dialect cannot close:
//!
//! - It lacks `FOR NO KEY UPDATE` and `FOR KEY SHARE`, and takes only one table after `OF`
//!   (`LockType` and `LockClause`).
//! - It lacks `SET a[1] = …`, and expressions in `ON CONFLICT (…)` (`AssignmentTarget` and
//!   `ConflictTarget`).
//! - `Dialect` has no hook for a clause of a query.
//! - Its errors are strings, and many rules backtrack (`ParserError` and `maybe_parse`).
//! - An operator takes the following sign, as in `a<>-1` (`start_binop_opt`).
//!
//! A test compares the grouping of each pair of 40 operator forms with a table recorded from
//! PostgreSQL.

#![forbid(unsafe_code)]

pub mod access;
pub mod ast;
pub mod ddl;
mod escape;
mod fingerprint;
mod grammar;
mod lexer;
mod mentions;
pub mod plpgsql;
mod strings;
mod template;
mod tokens;
pub mod utility;

use std::ops::Range;

use quorate_sql_types::Result;

pub use ast::{Expr, Identifier, QualifiedName, Query, Sourced, TypeName};
pub use fingerprint::{fingerprint, without_constants};
pub use mentions::Mentions;
pub use strings::with_standard_strings;
pub use template::{Literal, Template};
pub use tokens::{Mark, Tokens};

/// The greatest height of a syntax tree. A higher one fails with 54001.
pub const DEPTH_MAX: u32 = 2_000;

/// The most tokens in one text. More fail with 54001.
pub const TOKENS_MAX: usize = 2_000_000;

/// One statement of a text.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// Its tree. Positions count from the start of the whole text.
    pub statement: Statement,
    /// Its bytes in the text, without the semicolon.
    pub span: Range<usize>,
}

/// A statement, by the part of the server that runs it.
#[derive(Clone, Debug)]
pub enum Statement {
    /// SELECT, VALUES, TABLE, INSERT, UPDATE or DELETE.
    Query(Query),
    /// A change of the schema, or maintenance of a table.
    Ddl(ddl::Ddl),
    /// A command to the session.
    Utility(utility::Utility),
}

/// Parses statements that semicolons separate, and drops the empty ones.
///
/// # Errors
/// 42601 for wrong syntax, 0A000 for a missing feature, and 54001 beyond the limits.
pub fn parse(text: &str) -> Result<Vec<Parsed>> {
    parse_within(text, TOKENS_MAX)
}

/// Like [`parse`], with a lower limit for a node that has little memory.
pub fn parse_within(text: &str, tokens_max: usize) -> Result<Vec<Parsed>> {
    parse_with(text, tokens_max.min(TOKENS_MAX), |tokens| {
        let mut statements = Vec::with_capacity(1);
        loop {
            if !tokens.at_end() {
                let start = tokens.mark();
                let statement = tokens.statement()?;
                statements.push(Parsed { statement, span: tokens.span_since(start) });
            }
            if !tokens.eat(";") {
                return Ok(statements);
            }
        }
    })
}

/// Parses a lone expression, such as a stored default. Fails like [`parse`].
pub fn parse_expression(text: &str) -> Result<Expr> {
    parse_with(text, TOKENS_MAX, |tokens| tokens.expression())
}

/// Parses a lone query, such as a stored view. Fails like [`parse`].
pub fn parse_query(text: &str) -> Result<Query> {
    parse_with(text, TOKENS_MAX, |tokens| tokens.query())
}

/// Parses one statement of a body after BEGIN ATOMIC. Fails like [`parse`].
pub fn parse_body_statement(text: &str) -> Result<Statement> {
    parse_with(text, TOKENS_MAX, ddl::routine::body_statement)
}

/// Parses a lone type name. Fails like [`parse`].
pub fn parse_type_name(text: &str) -> Result<TypeName> {
    parse_with(text, TOKENS_MAX, |tokens| tokens.type_name())
}

/// Applies a rule that must consume the whole text.
fn parse_with<T>(
    text: &str,
    tokens_max: usize,
    rule: impl FnOnce(&mut Tokens<'_>) -> Result<T>,
) -> Result<T> {
    // Words borrow from this copy, so that folding them allocates only once.
    let folded = text.to_ascii_lowercase();
    let mut tokens = Tokens::new(text, lexer::split(text, &folded, tokens_max)?);
    let tree = rule(&mut tokens)?;
    if tokens.kind(0) == lexer::Kind::End { Ok(tree) } else { Err(tokens.syntax_error()) }
}

impl Tokens<'_> {
    pub fn statement(&mut self) -> Result<Statement> {
        self.nested(|tokens| {
            if tokens.peek_query() {
                return tokens.query_statement();
            }
            let start = tokens.mark();
            if let Some(utility) = utility::parse(tokens)? {
                return Ok(Statement::Utility(utility));
            }
            tokens.reset(start);
            if let Some(access) = access::parse(tokens)? {
                return Ok(Statement::Ddl(ddl::Ddl::Access(access.into())));
            }
            ddl::parse(tokens)?.map(Statement::Ddl).ok_or_else(|| tokens.syntax_error())
        })
    }
}
