//! TRUNCATE, LOCK, REINDEX, VACUUM, ANALYZE and ALTER SYSTEM.

use quorate_sql_types::{Result, text};

use super::ast::*;
use super::{behavior, column_names, dotted_name, refuse, value};
use crate::Tokens;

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
/// They tune how PostgreSQL treats its pages, and change no result.
const VACUUM_HINTS: &str = "disable_page_skipping freeze full index_cleanup only_database_stats \
    parallel process_main process_toast skip_database_stats truncate";

pub(super) fn truncate(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    tokens.eat("table");
    let tables = tokens.list(Tokens::relation)?;
    let restarts_identity =
        !tokens.eat_all(&["continue", "identity"]) && tokens.eat_all(&["restart", "identity"]);
    Ok(Ddl::Truncate(Truncate { tables, restarts_identity, behavior: behavior(tokens) }))
}

pub(super) fn reindex(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    if tokens.peek("(") {
        return Err(tokens.unsupported("REINDEX with options"));
    }
    refuse(tokens, "REINDEX ", "system")?;
    let kind = match tokens.expect_any(&["index", "table", "schema", "database"])? {
        "index" => ObjectKind::Index,
        "table" => ObjectKind::Table,
        "schema" => ObjectKind::Schema,
        _ => ObjectKind::Database,
    };
    refuse(tokens, "REINDEX ", "concurrently")?;
    let has_name = kind != ObjectKind::Database || !tokens.at_end();
    Ok(Ddl::Reindex(Reindex { kind, name: has_name.then(|| tokens.qualified_name()).transpose()? }))
}

pub(super) fn lock(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    tokens.eat("table");
    let relations = tokens.list(Tokens::relation)?;
    let mode = tokens.after("in", |tokens| {
        let found = LOCK_MODES.into_iter().find(|(words, _)| tokens.eat_all(words));
        let (_, mode) = found.ok_or_else(|| tokens.syntax_error())?;
        tokens.expect("mode").map(|()| mode)
    })?;
    let mode = mode.unwrap_or(LockMode::AccessExclusive);
    Ok(Ddl::Lock(Lock { relations, mode, is_impatient: tokens.eat("nowait") }))
}

pub(super) fn vacuum(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let analyzes = if tokens.peek("(") {
        tokens.parenthesized_list(|tokens| option(tokens, "VACUUM"))?.contains(&true)
    } else {
        for hint in ["full", "freeze", "verbose"] {
            tokens.eat(hint);
        }
        tokens.eat_any(&["analyze", "analyse"]).is_some()
    };
    tables(tokens, if analyzes { Maintenance::VacuumAnalyze } else { Maintenance::Vacuum })
}

pub(super) fn analyze(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    if !tokens.eat("verbose") && tokens.peek("(") {
        tokens.parenthesized_list(|tokens| option(tokens, "ANALYZE"))?;
    }
    tables(tokens, Maintenance::Analyze)
}

/// Returns whether the option turns ANALYZE on.
fn option(tokens: &mut Tokens<'_>, command: &str) -> Result<bool> {
    let name = tokens.label()?;
    let value = if matches!(tokens.symbol(0), "," | ")") { "on".into() } else { value(tokens)? };
    let is_on = || {
        text::parse_bool(&value)
            .ok_or_else(|| tokens.error(format!("{name} requires a Boolean value")))
    };
    match (&*name, command) {
        ("analyze" | "analyse", "VACUUM") => is_on(),
        ("skip_locked", _) if is_on()? => Err(tokens.unsupported("SKIP_LOCKED")),
        ("verbose" | "skip_locked" | "buffer_usage_limit", _) => Ok(false),
        (_, "VACUUM") if VACUUM_HINTS.split(' ').any(|hint| hint == name) => Ok(false),
        _ => Err(tokens.error(format!("unrecognized {command} option \"{name}\""))),
    }
}

fn tables(tokens: &mut Tokens<'_>, work: Maintenance) -> Result<Ddl> {
    let table = |tokens: &mut Tokens<'_>| {
        Ok(MaintainedTable { name: tokens.relation()?, columns: column_names(tokens)? })
    };
    Ok(Ddl::Maintain(work, if tokens.at_end() { Vec::new() } else { tokens.list(table)? }))
}

pub(super) fn alter_system(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    if tokens.eat_all(&["reset", "all"]) {
        return Ok(Ddl::AlterSystem { setting: None, value: None });
    }
    let sets = tokens.expect_any(&["set", "reset"])? == "set";
    let setting = Some(dotted_name(tokens)?.join(".").to_lowercase());
    if sets {
        tokens.expect_any(&["to", "="])?;
    }
    let values = (sets && !tokens.eat("default")).then(|| tokens.list(value)).transpose()?;
    Ok(Ddl::AlterSystem { setting, value: values.map(|values| values.join(", ")) })
}
