//! Commands to the session.

mod copy;
mod cursor;
mod routine;
mod setting;
mod transaction;

pub use copy::{Copy, CopyFlow};
pub use cursor::{Declare, Distance, Fetch, Scroll};
use quorate_sql_types::Result;
pub use setting::{Assignment, Set, SetConstraints};
pub use transaction::{Chain, Control};

use crate::ast::Call;
use crate::ddl::{Ddl, value};
use crate::{Expr, Query, Sourced, Statement, Tokens, TypeName};

/// A statement of this grammar. Where a name is optional, `None` means ALL.
#[derive(Clone, Debug)]
pub enum Utility {
    /// Begins or ends a transaction or a savepoint.
    Control(Control),
    /// SET with a value.
    Set(Set),
    /// `SET name FROM CURRENT`.
    SetFromCurrent {
        /// See [`Set::local_command`].
        local_command: Option<&'static str>,
        name: String,
    },
    SetConstraints(SetConstraints),
    Reset(Option<String>),
    Show(Option<String>),
    Discard(Discard),
    Prepare {
        name: String,
        /// The types of the first parameters.
        types: Vec<TypeName>,
        query: Box<Sourced<Query>>,
    },
    Execute {
        /// The prepared statement.
        name: String,
        arguments: Vec<Expr>,
    },
    Deallocate(Option<String>),
    Declare(Box<Declare>),
    /// FETCH and MOVE.
    Fetch(Fetch),
    Close(Option<String>),
    Explain {
        options: Vec<CommandOption>,
        /// A query, EXECUTE, DECLARE, or a statement that fills a new relation from a query.
        statement: Box<Statement>,
    },
    Copy(Box<Copy>),
    /// DO, with its block in PL/pgSQL.
    Do(String),
    Call(Box<Call>),
    Listen(String),
    Unlisten(Option<String>),
    Notify {
        channel: String,
        /// Empty if the statement has none.
        payload: String,
    },
}

impl Utility {
    /// Its name in messages.
    pub fn command(&self) -> &'static str {
        match self {
            Self::Control(_) => "transaction control",
            Self::SetConstraints(_) => "SET CONSTRAINTS",
            Self::Declare(_) => "DECLARE CURSOR",
            Self::Set(_) | Self::SetFromCurrent { .. } => "SET",
            Self::Reset(_) => "RESET",
            Self::Show(_) => "SHOW",
            Self::Discard(_) => "DISCARD",
            Self::Deallocate(_) => "DEALLOCATE",
            Self::Fetch(_) => "FETCH",
            Self::Close(_) => "CLOSE",
            Self::Copy(_) => "COPY",
            Self::Do(_) => "DO",
            Self::Call(_) => "CALL",
            Self::Listen(_) => "LISTEN",
            Self::Unlisten(_) => "UNLISTEN",
            Self::Prepare { .. } => "PREPARE",
            Self::Execute { .. } => "EXECUTE",
            Self::Explain { .. } => "EXPLAIN",
            Self::Notify { .. } => "NOTIFY",
        }
    }
}

/// What DISCARD forgets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discard {
    /// The whole state of the session.
    All,
    Plans,
    /// The values of `currval`.
    Sequences,
    Temporary,
}

/// An option of COPY or EXPLAIN.
#[derive(Clone, Debug)]
pub struct CommandOption {
    /// In lower case.
    pub name: String,
    /// What follows the name.
    pub argument: Argument,
    pub position: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Argument {
    Absent,
    /// A word, a string or a number.
    Text(String),
    /// `*`.
    AllColumns,
    /// Names in parentheses.
    Columns(Vec<String>),
}

/// Returns `None` if the statement belongs to another grammar.
pub(crate) fn parse(tokens: &mut Tokens<'_>) -> Result<Option<Utility>> {
    let command = tokens.symbol(0);
    if command == "load" {
        return Err(tokens.unsupported(command.to_ascii_uppercase()));
    }
    tokens.advance();
    Ok(Some(match command {
        "begin" | "start" | "commit" | "end" | "rollback" | "abort" | "savepoint" | "release" => {
            Utility::Control(transaction::control(command, tokens)?)
        }
        "set" => setting::set(tokens)?,
        "reset" => Utility::Reset(all_or(tokens, setting::name)?),
        "show" => Utility::Show(all_or(tokens, setting::name)?),
        "discard" => {
            let words = ["all", "plans", "sequences", "temp", "temporary"];
            Utility::Discard(match tokens.expect_any(&words)? {
                "all" => Discard::All,
                "plans" => Discard::Plans,
                "sequences" => Discard::Sequences,
                _ => Discard::Temporary,
            })
        }
        "prepare" => prepare(tokens)?,
        "execute" => Utility::Execute {
            name: tokens.identifier()?,
            arguments: optional_list(tokens, Tokens::expression)?,
        },
        "deallocate" => {
            tokens.eat("prepare");
            Utility::Deallocate(all_or(tokens, Tokens::identifier)?)
        }
        "declare" => Utility::Declare(Box::new(cursor::declare(tokens)?)),
        "fetch" | "move" => Utility::Fetch(cursor::fetch(command, tokens)?),
        "close" => Utility::Close(all_or(tokens, Tokens::identifier)?),
        "explain" => explain(tokens)?,
        "copy" => Utility::Copy(Box::new(copy::parse(tokens)?)),
        "do" => Utility::Do(routine::block(tokens)?),
        "call" => Utility::Call(routine::call(tokens)?),
        "listen" => Utility::Listen(tokens.identifier()?),
        "unlisten" if tokens.eat("*") => Utility::Unlisten(None),
        "unlisten" => Utility::Unlisten(Some(tokens.identifier()?)),
        "notify" => Utility::Notify {
            channel: tokens.identifier()?,
            payload: if tokens.eat(",") { tokens.string()? } else { String::new() },
        },
        _ => return Ok(None),
    }))
}

fn prepare(tokens: &mut Tokens<'_>) -> Result<Utility> {
    if tokens.peek_all(&["transaction", ""]) {
        return Err(tokens.unsupported("PREPARE TRANSACTION"));
    }
    let (name, types) = (tokens.identifier()?, optional_list(tokens, Tokens::type_name)?);
    tokens.expect("as")?;
    Ok(Utility::Prepare { name, types, query: Box::new(tokens.sourced(Tokens::query)?) })
}

fn explain(tokens: &mut Tokens<'_>) -> Result<Utility> {
    let mut options = Vec::new();
    if tokens.peek("(") && !tokens.peek_subquery() {
        options = tokens.parenthesized_list(option)?;
    } else {
        for words in [&["analyze", "analyse"][..], &["verbose"]] {
            let position = tokens.position();
            let flag = |name: &str| CommandOption {
                name: name.into(),
                argument: Argument::Absent,
                position,
            };
            options.extend(tokens.eat_any(words).map(flag));
        }
    }
    let misplaced = tokens.syntax_error();
    match tokens.statement()? {
        statement @ (Statement::Query(_)
        | Statement::Utility(Utility::Execute { .. } | Utility::Declare(_))
        | Statement::Ddl(Ddl::CreateTableAs(_) | Ddl::CreateMaterialized(_))) => {
            Ok(Utility::Explain { options, statement: statement.into() })
        }
        Statement::Ddl(Ddl::InvalidateConstraints(_) | Ddl::Refresh(..)) => {
            Err(tokens.unsupported("EXPLAIN of this statement"))
        }
        _ => Err(misplaced),
    }
}

fn option(tokens: &mut Tokens<'_>) -> Result<CommandOption> {
    let (position, name) = (tokens.position(), tokens.label()?);
    let argument = match tokens.symbol(0) {
        "," | ")" => Argument::Absent,
        "(" => Argument::Columns(tokens.parenthesized_list(value)?),
        _ if tokens.eat("*") => Argument::AllColumns,
        _ => Argument::Text(value(tokens)?),
    };
    Ok(CommandOption { name, argument, position })
}

type Rule<'a, T> = fn(&mut Tokens<'a>) -> Result<T>;

fn all_or<'a>(tokens: &mut Tokens<'a>, name: Rule<'a, String>) -> Result<Option<String>> {
    if tokens.eat("all") { Ok(None) } else { name(tokens).map(Some) }
}

pub(crate) fn optional_list<'a, T>(tokens: &mut Tokens<'a>, item: Rule<'a, T>) -> Result<Vec<T>> {
    if tokens.peek("(") { tokens.parenthesized_list(item) } else { Ok(Vec::new()) }
}
