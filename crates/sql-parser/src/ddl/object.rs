//! Databases, schemas, views and roles.

use std::collections::BTreeSet;

use quorate_sql_types::{Result, quote_identifier};

use super::ast::*;
use super::{
    UNSUPPORTED_OBJECTS, column_names, persistence, redundant, storage_parameters, unknown, value,
};
pub(super) use crate::access::role_name;
use crate::{Query, Sourced, Statement, Tokens, parse_query};

/// ALTER DATABASE can return to these. For other options, DEFAULT is like omitting them.
const DATABASE_DEFAULTS: [(&str, &str); 3] =
    [("allow_connections", "true"), ("connection_limit", "-1"), ("is_template", "false")];

pub(super) fn create_database(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    Ok(Ddl::CreateDatabase(tokens.identifier()?, database_options(tokens)?))
}

pub(super) fn database_options(tokens: &mut Tokens<'_>) -> Result<Vec<Parameter>> {
    let (mut options, mut seen) = (Vec::new(), BTreeSet::new());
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
        } else if let Some((_, value)) = DATABASE_DEFAULTS.iter().find(|(own, _)| *own == name) {
            options.push(Parameter { name, value: (*value).into() });
        }
    }
    Ok(options)
}

pub(super) fn create_schema(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
    let name = (!tokens.peek("authorization")).then(|| tokens.identifier()).transpose()?;
    let owner = tokens.after("authorization", role_name)?.unwrap_or(RoleName::Current);
    let mut elements = Vec::new();
    while matches!(tokens.symbol(0), "create" | "grant") {
        if if_not_exists {
            return Err(tokens.unsupported("CREATE SCHEMA IF NOT EXISTS with schema elements"));
        }
        let misplaced = tokens.syntax_error();
        let Statement::Ddl(element) = tokens.statement()? else { return Err(misplaced) };
        element_rank(&element).ok_or(misplaced)?;
        elements.push(element);
    }
    elements.sort_by_key(element_rank);
    Ok(Ddl::CreateSchema(CreateSchema { name, owner, if_not_exists, elements }))
}

/// The elements of a schema run in this order, so that a view can precede its table in the text.
fn element_rank(element: &Ddl) -> Option<usize> {
    const ORDER: [&str; 6] = [
        "CREATE SEQUENCE",
        "CREATE TABLE",
        "CREATE VIEW",
        "CREATE INDEX",
        "CREATE TRIGGER",
        "GRANT",
    ];
    ORDER.iter().position(|command| *command == element.command())
}

pub(super) fn create_view(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let or_replace = tokens.eat_all(&["or", "replace"]);
    let persistence = persistence(tokens);
    let is_recursive = tokens.eat("recursive");
    if !tokens.eat("view") {
        return Err(unknown(tokens, "CREATE ", UNSUPPORTED_OBJECTS));
    }
    let (name, columns) = (tokens.qualified_name()?, column_names(tokens)?);
    if is_recursive && columns.is_empty() {
        return Err(tokens.syntax_error());
    }
    let mut parameters = storage_parameters(tokens)?;
    tokens.expect("as")?;
    let mut query = tokens.sourced(Tokens::select)?;
    if is_recursive {
        if tokens.peek("with") {
            return Err(tokens.unsupported("WITH CHECK OPTION on a recursive view"));
        }
        query = recursive_query(&name.name, &columns, query)?;
    }
    if tokens.eat("with") {
        let value = tokens.eat_any(&["local", "cascaded"]).unwrap_or("cascaded").into();
        tokens.expect_all(&["check", "option"])?;
        parameters.push(Parameter { name: "check_option".into(), value });
    }
    Ok(Ddl::CreateView(
        CreateView { name, or_replace, persistence, parameters, columns, query }.into(),
    ))
}

/// A recursive view is short for a view on WITH RECURSIVE.
fn recursive_query(view: &str, columns: &[String], body: Sourced<Query>) -> Result<Sourced<Query>> {
    let view = quote_identifier(view);
    let columns = Vec::from_iter(columns.iter().map(|name| quote_identifier(name))).join(", ");
    let text =
        format!("WITH RECURSIVE {view}({columns}) AS ({}) SELECT {columns} FROM {view}", body.text);
    let mut tree = parse_query(&text)?;
    // Errors must point into the client's text.
    if let Some(with) = &mut tree.with {
        with.tables[0].query = body.tree;
    }
    Ok(Sourced { tree, text })
}
