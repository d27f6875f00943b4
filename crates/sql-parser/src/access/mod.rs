//! Roles, grants and comments.

mod ast;
mod comment;
mod grant;
mod role;

pub use ast::*;
use quorate_sql_types::{FormatSettings, Oid, Result, Type, Typmod, text};

use crate::ddl::behavior;
use crate::{QualifiedName, Tokens};
pub(crate) use role::{role_name, setting_change};

/// Returns `None`, and consumes nothing, if the statement belongs to another grammar.
pub(crate) fn parse(tokens: &mut Tokens<'_>) -> Result<Option<Access>> {
    let rule = match [0, 1, 2, 3].map(|ahead| tokens.symbol(ahead)) {
        [_, "user", "mapping", "for" | "if"] => return Ok(None),
        ["create", "role" | "user" | "group", ..] => role::create,
        ["alter", "role" | "user" | "group", ..] => role::alter,
        ["drop", "role" | "user" | "group", ..] => role::drop,
        ["alter", "database", _, "set" | "reset"] if tokens.symbol(4) != "tablespace" => {
            role::database_default
        }
        ["alter", "default", ..] => grant::default_privileges,
        ["alter", "large", "object", _] => give_large_object,
        ["grant" | "revoke", ..] => return grant::statement(tokens).map(Some),
        ["reassign", ..] => reassign_owned,
        ["drop", "owned", ..] => drop_owned,
        ["comment", ..] => comment::statement,
        _ => return Ok(None),
    };
    tokens.advance();
    rule(tokens).map(Some)
}

fn reassign_owned(tokens: &mut Tokens<'_>) -> Result<Access> {
    tokens.expect_all(&["owned", "by"])?;
    let roles = tokens.list(role_name)?;
    tokens.expect("to")?;
    Ok(Access::ReassignOwned(roles, role_name(tokens)?))
}

fn drop_owned(tokens: &mut Tokens<'_>) -> Result<Access> {
    tokens.expect_all(&["owned", "by"])?;
    Ok(Access::DropOwned(tokens.list(role_name)?, behavior(tokens)))
}

fn give_large_object(tokens: &mut Tokens<'_>) -> Result<Access> {
    tokens.expect_all(&["large", "object"])?;
    let object = large_object(tokens)?;
    tokens.expect_all(&["owner", "to"])?;
    Ok(Access::GiveLargeObject(object, role_name(tokens)?))
}

fn large_object(tokens: &mut Tokens<'_>) -> Result<Oid> {
    let number = tokens.number()?;
    let value = text::input(&number, Type::OID, Typmod::NONE, &FormatSettings::default())?;
    Ok(value.as_oid().expect("it has that type"))
}

fn object_name(tokens: &mut Tokens<'_>, class: Class) -> Result<QualifiedName> {
    if !matches!(class, Class::Database | Class::Schema) {
        return tokens.qualified_name();
    }
    let position = tokens.position();
    Ok(QualifiedName { database: None, schema: None, name: tokens.identifier()?, position })
}
