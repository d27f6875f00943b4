//! CREATE INDEX.

use quorate_sql_types::Result;
use quorate_sql_types::key::Order;

use super::ast::*;
use super::partition::{NamedTable, named_table};
use super::{collation, default_only, storage_parameters};
use crate::Tokens;

pub(super) fn nulls(tokens: &mut Tokens<'_>) -> Uniqueness {
    if tokens.eat_all(&["nulls", "not", "distinct"]) {
        return Uniqueness::NullsNotDistinct;
    }
    tokens.eat_all(&["nulls", "distinct"]);
    Uniqueness::NullsDistinct
}

pub(super) fn included(tokens: &mut Tokens<'_>) -> Result<Vec<String>> {
    Ok(tokens.after("include", |it| it.parenthesized_list(Tokens::identifier))?.unwrap_or_default())
}

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let is_unique = tokens.eat("unique");
    tokens.expect("index")?;
    let is_concurrent = tokens.eat("concurrently");
    let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
    let name = (if_not_exists || !tokens.peek("on")).then(|| tokens.identifier()).transpose()?;
    tokens.expect("on")?;
    let NamedTable { name: table, reach } = named_table(tokens)?;
    let method = tokens.after("using", Tokens::identifier)?;
    let (columns, included) = (tokens.parenthesized_list(key_column)?, included(tokens)?);
    let (nulls, parameters) = (nulls(tokens), storage_parameters(tokens)?);
    default_only(tokens, "tablespace", "pg_default")?;
    let predicate = tokens.after("where", |it| it.sourced(Tokens::expression))?.map(Box::new);
    let uniqueness = match nulls {
        _ if is_unique => nulls,
        Uniqueness::NullsNotDistinct => Uniqueness::NoneNotDistinct,
        _ => Uniqueness::None,
    };
    let definition =
        IndexDefinition { uniqueness, columns, included, method, predicate, parameters };
    Ok(Ddl::CreateIndex(
        CreateIndex { name, if_not_exists, table, is_concurrent, definition, reach }.into(),
    ))
}

pub(super) fn key_part(tokens: &mut Tokens<'_>) -> Result<KeyPart> {
    Ok(if tokens.peek("(") {
        KeyPart::Expression(tokens.parenthesized(|it| it.sourced(Tokens::expression))?.into())
    } else if matches!(tokens.symbol(1), "(" | ".") {
        KeyPart::Expression(tokens.sourced(Tokens::operand)?.into())
    } else {
        KeyPart::Column(tokens.identifier()?)
    })
}

pub(super) fn key_column(tokens: &mut Tokens<'_>) -> Result<KeyColumn> {
    let part = key_part(tokens)?;
    let collation = collation(tokens)?;
    let has_class = tokens.peek_identifier() && !tokens.peek("nulls");
    let class = has_class.then(|| tokens.qualified_name()).transpose()?.map(|it| it.name);
    let class_parameters =
        if has_class && tokens.peek("(") { super::parameter_list(tokens)? } else { Vec::new() };
    let mut order = tokens
        .eat_any(&["asc", "desc"])
        .map(|it| if it == "desc" { Order::DESC } else { Order::ASC });
    if tokens.eat("nulls") {
        order.get_or_insert(Order::ASC).nulls_first =
            tokens.expect_any(&["first", "last"])? == "first";
    }
    Ok(KeyColumn { part, collation, class, class_parameters, order, exclusion: None })
}
