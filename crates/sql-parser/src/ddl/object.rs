//! Databases, schemas, views and roles.

use std::collections::BTreeSet;

use quorate_sql_types::{Result, SqlError, SqlState};

use super::ast::*;
use super::{column_names, redundant, refuse, set_once, value};
use crate::Tokens;

const CURRENT_ROLE: &[&str] = &["current_user", "current_role", "session_user"];
const UNSUPPORTED_ROLE_OPTIONS: &str = "admin,bypassrls,connection limit,createrole,in group,\
    in role,noinherit,replication,role,sysid,unencrypted password,user,valid until";

pub(super) fn create_database(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let (database, mut options) = (tokens.identifier()?, Vec::new());
    let mut seen = BTreeSet::new();
    tokens.eat("with");
    while !tokens.at_end() {
        let position = tokens.position();
        let is_limit = tokens.eat_all(&["connection", "limit"]);
        let name = if is_limit { "connection_limit".into() } else { tokens.label()? };
        if !seen.insert(name.clone()) {
            return Err(redundant(position));
        }
        tokens.eat("=");
        if !tokens.eat("default") {
            options.push(Parameter { name, value: value(tokens)? });
        }
    }
    Ok(Ddl::CreateDatabase(database, options))
}

pub(super) fn create_schema(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
    let name = (!tokens.peek("authorization")).then(|| tokens.identifier()).transpose()?;
    let owner = tokens.after("authorization", role_name)?.unwrap_or(RoleName::Current);
    refuse(tokens, "CREATE SCHEMA ... ", "create,grant")?;
    Ok(Ddl::CreateSchema(CreateSchema { name, owner, if_not_exists }))
}

pub(super) fn create_view(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let or_replace = tokens.eat_all(&["or", "replace"]);
    tokens.expect("view")?;
    let (name, columns) = (tokens.qualified_name()?, column_names(tokens)?);
    refuse(tokens, "CREATE VIEW ... ", "with")?;
    tokens.expect("as")?;
    let query = tokens.sourced(Tokens::select)?;
    refuse(tokens, "", "with check option,with cascaded check option,with local check option")?;
    Ok(Ddl::CreateView(CreateView { name, or_replace, columns, query }.into()))
}

pub(super) fn role_name(tokens: &mut Tokens<'_>) -> Result<RoleName> {
    match tokens.eat_any(CURRENT_ROLE) {
        Some(_) => Ok(RoleName::Current),
        None => tokens.identifier().map(RoleName::Named),
    }
}

pub(super) fn new_role_name(tokens: &mut Tokens<'_>) -> Result<String> {
    let Some(word) = tokens.eat_any(CURRENT_ROLE) else { return tokens.identifier() };
    let message = format!("{} cannot be used as a role name here", word.to_uppercase());
    Err(SqlError::new(SqlState::RESERVED_NAME, message))
}

pub(super) fn role_options(tokens: &mut Tokens<'_>) -> Result<RoleOptions> {
    let mut options = RoleOptions::default();
    tokens.eat("with");
    while !tokens.at_end() {
        let at = tokens.position();
        if tokens.eat("password") || tokens.eat_all(&["encrypted", "password"]) {
            let password = (!tokens.eat("null")).then(|| tokens.string()).transpose()?;
            set_once(&mut options.password, password, at)?;
            continue;
        }
        refuse(tokens, "a role with ", UNSUPPORTED_ROLE_OPTIONS)?;
        let word = tokens.symbol(0);
        let is_on = !word.starts_with("no");
        match word {
            "superuser" | "nosuperuser" => set_once(&mut options.is_superuser, is_on, at)?,
            "createdb" | "nocreatedb" => set_once(&mut options.can_create_databases, is_on, at)?,
            "login" | "nologin" => set_once(&mut options.can_login, is_on, at)?,
            // Every role has these.
            "inherit" | "nocreaterole" | "noreplication" | "nobypassrls" => {}
            _ => return Err(tokens.syntax_error()),
        }
        tokens.advance();
    }
    Ok(options)
}
