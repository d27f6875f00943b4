//! TRUNCATE, LOCK, REINDEX and ALTER SYSTEM.

use quorate_sql_types::Result;

use super::ast::*;
use super::partition::named_table;
use super::{behavior, default_only, dotted_name, refuse, vacuum, value};
use crate::Tokens;
use crate::utility::Assignment;

const LOCK_MODES: [(&[&str], LockMode); 8] = [
    (&["access", "share"], LockMode::AccessShare),
    (&["access", "exclusive"], LockMode::AccessExclusive),
    (&["row", "share"], LockMode::RowShare),
    (&["row", "exclusive"], LockMode::RowExclusive),
    (&["share", "update", "exclusive"], LockMode::ShareUpdateExclusive),
    (&["share", "row", "exclusive"], LockMode::ShareRowExclusive),
    (&["share"], LockMode::Share),
    (&["exclusive"], LockMode::Exclusive),
];

pub(super) fn truncate(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    tokens.eat("table");
    let tables = tokens.list(named_table)?;
    let restarts_identity =
        !tokens.eat_all(&["continue", "identity"]) && tokens.eat_all(&["restart", "identity"]);
    Ok(Ddl::Truncate(Truncate {
        fires_triggers: true,
        tables,
        restarts_identity,
        behavior: behavior(tokens),
    }))
}

pub(super) fn reindex(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let mut is_concurrent = false;
    if tokens.peek("(") {
        tokens.parenthesized_list(|tokens| {
            if tokens.peek("tablespace") {
                return default_only(tokens, "tablespace", "pg_default");
            }
            let (name, is_on) =
                (tokens.expect_any(&["concurrently", "verbose"])?, vacuum::boolean(tokens)?);
            if name == "concurrently" {
                is_concurrent = is_on;
            }
            Ok(())
        })?;
    }
    refuse(tokens, "REINDEX ", "system")?;
    let kind = match tokens.expect_any(&["index", "table", "schema", "database"])? {
        "index" => ObjectKind::Index,
        "table" => ObjectKind::Table,
        "schema" => ObjectKind::Schema,
        _ => ObjectKind::Database,
    };
    is_concurrent |= tokens.eat("concurrently");
    let has_name = kind != ObjectKind::Database || !tokens.at_end();
    Ok(Ddl::Reindex(Reindex {
        kind,
        is_concurrent,
        name: has_name.then(|| tokens.qualified_name()).transpose()?,
    }))
}

pub(super) fn lock(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    tokens.eat("table");
    let relations = tokens.list(named_table)?;
    let mode = tokens.after("in", |tokens| {
        let found = LOCK_MODES.into_iter().find(|(words, _)| tokens.eat_all(words));
        let (_, mode) = found.ok_or_else(|| tokens.syntax_error())?;
        tokens.expect("mode").map(|()| mode)
    })?;
    let mode = mode.unwrap_or(LockMode::AccessExclusive);
    Ok(Ddl::Lock(Lock { relations, mode, is_impatient: tokens.eat("nowait") }))
}

pub(super) fn alter_system(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    if tokens.eat_all(&["reset", "all"]) {
        return Ok(Ddl::AlterSystem { setting: None, value: None });
    }
    let sets = tokens.expect_any(&["set", "reset"])? == "set";
    let name = dotted_name(tokens)?.join(".").to_lowercase();
    if sets {
        tokens.expect_any(&["to", "="])?;
    }
    let values = (sets && !tokens.eat("default")).then(|| tokens.list(value)).transpose()?;
    let value = match values {
        Some(list) if name.starts_with("quorate.") || name == "log_connections" => {
            Some(list.join(", "))
        }
        values => Assignment { name: name.clone(), values: values.unwrap_or_default() }.text()?,
    };
    Ok(Ddl::AlterSystem { setting: Some(name), value })
}
