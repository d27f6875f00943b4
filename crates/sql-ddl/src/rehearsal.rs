//! Runs a statement once without any effect, so that the real run gets all its locks at once.

use quorate_sql_parser::ddl::{Ddl, ObjectKind};
use quorate_sql_store::Needs;
use quorate_sql_types::Result;

use crate::alter::can_rehearse_action;
use crate::dispatch;
use crate::parts::Statement;

/// Begins the statement in its transaction, with the locks that it will need if all are free.
pub(crate) async fn begin_with_early_locks(statement: &mut Statement<'_>, ddl: &Ddl) -> Result<()> {
    let rehearsed = statement.catalog().version();
    let needs = rehearse(statement, ddl).await;
    let early = match &needs {
        Some(needs) => statement.transaction().lock_early(needs).await?,
        None => None,
    };
    statement.transaction().begin_ddl().await?;
    let Some(early) = early else { return Ok(()) };
    // With a newer catalog, a name may stand for another object, or the user may have lost a right.
    let is_outdated =
        statement.catalog().version() != rehearsed && rehearse(statement, ddl).await != needs;
    if is_outdated || !early.count_for(statement.transaction()) {
        statement.transaction().give_back(early);
    }
    Ok(())
}

/// Drops notices and errors. Only the real run, under its locks, can report them.
async fn rehearse(statement: &mut Statement<'_>, ddl: &Ddl) -> Option<Box<Needs>> {
    if !can_rehearse(ddl) {
        return None;
    }
    let mut scratch = statement.transaction().begin_rehearsal()?;
    let mut notices = Vec::new();
    let mut rehearsal = statement.in_rehearsal(&mut scratch, &mut notices);
    dispatch::start(ddl, &mut rehearsal, &mut String::new()).await.ok()?;
    scratch.into_needs()
}

/// Apart from their work on rows, these statements change only the catalog, and call no routine.
fn can_rehearse(ddl: &Ddl) -> bool {
    match ddl {
        // The bound of a partition is an expression.
        Ddl::CreateTable(create) => create.partition_of.is_none(),
        Ddl::CreateIndex(create) => !create.is_concurrent,
        Ddl::AlterRelation(alter) => alter.actions.iter().all(can_rehearse_action),
        Ddl::Drop(drop) => {
            use ObjectKind::{Index, Schema, Sequence, Table, View};
            !drop.is_concurrent && matches!(drop.kind, Table | Index | View | Sequence | Schema)
        }
        Ddl::CreateView(_)
        | Ddl::CreateSequence(..)
        | Ddl::CreateEnum(..)
        | Ddl::CreateRange(_)
        | Ddl::CreateComposite(..)
        | Ddl::CreateTrigger(_) => true,
        _ => false,
    }
}
