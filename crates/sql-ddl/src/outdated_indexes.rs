//! Rebuilds an index after a statement has changed something that its functions use.
//!
//! A write finds the old entries of a row by computing them again, so an index must follow such a change
//! within the same transaction.

use quorate_sql_schema::{Address, Relation, Table};
use quorate_sql_store::{SkippedRows, Task};
use quorate_sql_types::{Notice, Oid, Result, Severity, SqlError, SqlState};

use crate::parts::{Lookup, Statement};
use crate::table::as_build_error;

pub(crate) async fn rebuild_outdated_indexes(statement: &mut Statement<'_>) -> Result<()> {
    for index in statement.transaction().take_outdated_indexes() {
        let Some(table) = statement.catalog().relation(index).map(|own| own.address().object)
        else {
            continue;
        };
        if statement.locks().lock_access_exclusive(table).await?.is_some() {
            statement.writer.remove_unfinished_indexes(table).await?;
            rebuild_outdated_index(statement, index).await?;
        }
    }
    Ok(())
}

/// The index may have gone during the wait for its table.
async fn rebuild_outdated_index(statement: &mut Statement<'_>, index: Oid) -> Result<()> {
    let Some(Relation::Index(table, place)) = statement.catalog().relation(index).cloned() else {
        return Ok(());
    };
    let name = &table.indexes[place].name;
    // Clients expect no notice, since PostgreSQL sends none.
    let message = format!("rebuilding index \"{name}\", which uses a changed definition");
    let notice = Notice::new(SqlState::SUCCESSFUL_COMPLETION, message);
    statement.notices.push(Notice { severity: Severity::Log, ..notice });
    let _task = statement.transaction().report_task(Task::Reindex(index), table.oid);
    let built = statement.transaction().rebuild_outdated_index(index).await.map_err(as_build_error);
    let skipped = built.map_err(|error| explain_rebuild(statement.lookup(), error, &table))?;
    if let Some(skipped) = skipped {
        statement.notices.push(incompleteness_warning(statement.lookup(), &table, name, &skipped));
    }
    Ok(())
}

/// The owner of a function may have no right to the values that an error quotes.
fn may_see_rows(lookup: Lookup<'_>, table: &Table) -> bool {
    lookup.acts_as(table.owner) && !lookup.catalog().is_under_policies(lookup.user(), table)
}

fn explain_rebuild(lookup: Lookup<'_>, mut error: SqlError, table: &Table) -> SqlError {
    let is_missing_feature =
        error.code == SqlState::FEATURE_NOT_SUPPORTED && error.is_only_in_quorate();
    if !may_see_rows(lookup, table) && !is_missing_feature {
        let parity = error.parity;
        error = SqlError::new(error.code, error.message.clone());
        error.parity = parity;
    }
    if error.code != SqlState::UNIQUE_VIOLATION {
        return error;
    }
    error.with_hint(format!(
        "The changed definition gives several rows of {} the same key. Change or delete those \
         rows first.",
        lookup.describe(Address::of(table.oid))
    ))
}

fn incompleteness_warning(
    lookup: Lookup<'_>,
    table: &Table,
    index: &str,
    skipped: &SkippedRows,
) -> Notice {
    let message = format!("queries cannot use index \"{index}\": it fails for some rows");
    let mut warning = Notice::warning(SqlState::WARNING, message);
    warning.report = warning.report.with_hint(format!(
        "Repair the function, which rebuilds the index. Or correct those rows, and run REINDEX. \
         quorate.check_table names them. The table is \"{}\".",
        table.name
    ));
    if may_see_rows(lookup, table) {
        let SkippedRows { count, error } = skipped;
        let detail = format!("Failing rows: {count}. The first error: {}", error.message);
        warning.report = warning.report.with_detail(detail);
    }
    warning
}
