//! Constraints and indexes.

use quorate_sql_types::Result;
use quorate_sql_types::key::Order;

use super::ast::*;
use super::{collation, default_only, refuse, storage_parameters};
use crate::Tokens;

/// Whether a constraint of the table is next, and not a column.
pub(super) fn is_next(tokens: &Tokens<'_>) -> bool {
    match tokens.symbol(0) {
        "constraint" | "check" | "not" | "unique" | "primary" | "foreign" => true,
        "exclude" => matches!(tokens.symbol(1), "(" | "using"),
        _ => false,
    }
}

pub(super) fn of_table(tokens: &mut Tokens<'_>) -> Result<Constraint> {
    let position = tokens.position();
    let name = tokens.after("constraint", Tokens::identifier)?;
    let rule = rule(tokens, None)?.ok_or_else(|| tokens.syntax_error())?;
    Ok(Constraint { name, rule, position })
}

/// A rule for this column, or a table constraint that names its columns.
pub(super) fn rule(tokens: &mut Tokens<'_>, column: Option<&str>) -> Result<Option<Rule>> {
    if tokens.peek("references") || tokens.peek("foreign") {
        return Err(tokens.unsupported("FOREIGN KEY"));
    }
    refuse(tokens, "", "exclude")?;
    let rule = if tokens.eat_all(&["not", "null"]) {
        Rule::NotNull(column.map_or_else(|| tokens.identifier(), |name| Ok(name.into()))?)
    } else if tokens.eat("check") {
        Rule::Check(tokens.parenthesized(|tokens| tokens.sourced(Tokens::expression))?.into())
    } else if tokens.eat("primary") {
        tokens.expect("key")?;
        key(tokens, Uniqueness::Primary, column)?
    } else if tokens.eat("unique") {
        let uniqueness = nulls(tokens);
        key(tokens, uniqueness, column)?
    } else {
        return Ok(None);
    };
    let defaults = [&["not", "deferrable"][..], &["initially", "immediate"], &["enforced"]];
    while defaults.iter().any(|default| tokens.eat_all(default)) {}
    refuse(
        tokens,
        "a constraint with ",
        "deferrable,initially deferred,no inherit,not enforced,not valid",
    )?;
    Ok(Some(rule))
}

fn key(tokens: &mut Tokens<'_>, uniqueness: Uniqueness, column: Option<&str>) -> Result<Rule> {
    let (names, included) = match column {
        Some(name) => (vec![name.to_owned()], Vec::new()),
        None => {
            refuse(tokens, "a constraint with ", "using index")?;
            let names = tokens.parenthesized_list(|tokens| {
                let name = tokens.identifier()?;
                refuse(tokens, "", "without overlaps").map(|()| name)
            })?;
            (names, included(tokens)?)
        }
    };
    let columns = names.into_iter().map(|name| KeyColumn { name, order: Order::ASC }).collect();
    let parameters = storage_parameters(tokens)?;
    if tokens.symbol(2) == "tablespace" && tokens.eat_all(&["using", "index"]) {
        default_only(tokens, "tablespace", "pg_default")?;
    }
    Ok(Rule::Key(IndexDefinition { uniqueness, columns, included, parameters }))
}

fn nulls(tokens: &mut Tokens<'_>) -> Uniqueness {
    if tokens.eat_all(&["nulls", "not", "distinct"]) {
        return Uniqueness::NullsNotDistinct;
    }
    tokens.eat_all(&["nulls", "distinct"]);
    Uniqueness::NullsDistinct
}

fn included(tokens: &mut Tokens<'_>) -> Result<Vec<String>> {
    Ok(tokens.after("include", |it| it.parenthesized_list(Tokens::identifier))?.unwrap_or_default())
}

pub(super) fn create_index(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let is_unique = tokens.eat("unique");
    tokens.expect("index")?;
    refuse(tokens, "CREATE INDEX ", "concurrently")?;
    let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
    let name = (if_not_exists || !tokens.peek("on")).then(|| tokens.identifier()).transpose()?;
    tokens.expect("on")?;
    let table = tokens.relation()?;
    default_only(tokens, "using", "btree")?;
    let (columns, included) = (tokens.parenthesized_list(key_column)?, included(tokens)?);
    let (nulls, parameters) = (nulls(tokens), storage_parameters(tokens)?);
    default_only(tokens, "tablespace", "pg_default")?;
    if tokens.peek("where") {
        return Err(tokens.unsupported("a partial index"));
    }
    let uniqueness = if is_unique { nulls } else { Uniqueness::None };
    let definition = IndexDefinition { uniqueness, columns, included, parameters };
    Ok(Ddl::CreateIndex(CreateIndex { name, if_not_exists, table, definition }.into()))
}

fn key_column(tokens: &mut Tokens<'_>) -> Result<KeyColumn> {
    if tokens.peek("(") || matches!(tokens.symbol(1), "(" | ".") {
        return Err(tokens.unsupported("an index on an expression"));
    }
    let name = tokens.identifier()?;
    collation(tokens)?;
    if tokens.peek_identifier() && !tokens.peek("nulls") {
        return Err(tokens.unsupported("an operator class"));
    }
    let mut order =
        if tokens.eat_any(&["asc", "desc"]) == Some("desc") { Order::DESC } else { Order::ASC };
    if tokens.eat("nulls") {
        order.nulls_first = tokens.expect_any(&["first", "last"])? == "first";
    }
    Ok(KeyColumn { name, order })
}
