//! CREATE INDEX, DROP INDEX and REINDEX with CONCURRENTLY.
//!
//! Each state of the index commits in a step of its own. The next follows only when no transaction
//! still writes with the state before. The statement's own transaction commits the last state, because
//! no cancel interrupts that commit. If the statement ends early, the store removes the index.

use quorate_sql_parser::ddl::{Behavior, CreateIndex, DropObjects, ObjectKind};
use quorate_sql_schema::{
    Deferral, Index, IndexKind, IndexState, Object, Relation, TableLock, ValidFrom,
};
use quorate_sql_store::{SqlTransaction, Task};
use quorate_sql_types::{Oid, Result, SqlState};

use super::Editor;
use super::rows::as_build_error;
use crate::drop::relation_to_drop;
use crate::errors::vanished;
use crate::names::generate_relation_name;
use crate::parts::{Lookup, Statement};
use crate::removal::check_unneeded;

pub(crate) async fn create_index_concurrently(
    statement: &mut Statement<'_>,
    create: &CreateIndex,
) -> Result<()> {
    let table =
        statement.locks().open_table(&create.table, TableLock::ShareUpdateExclusive).await?.oid;
    if statement.catalog().relation(table).is_some_and(Relation::is_partitioned) {
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            "cannot create index on partitioned table \"{}\" concurrently", create.table.name
        ));
    }
    drop_unready_indexes(statement, table).await?;
    let mut step = begin_step(statement.transaction()).await?;
    let mut in_step = statement.in_transaction(&mut step);
    let mut editor = Editor::new(&mut in_step, table)?;
    let Some(index @ Index { oid, .. }) = editor.requested_index(create).await? else {
        return Ok(());
    };
    let storage = editor.statement.writer.new_storage().await?;
    editor.table.indexes.push(Index {
        storage,
        state: IndexState::DeleteOnly,
        is_readable: false,
        ..index
    });
    editor.save();
    commit_step(statement.transaction(), step).await?;

    let _task = statement.transaction().report_task(Task::CreateIndexConcurrently(oid), table);
    fill_or_remove(statement, table, oid).await?;
    if let Err(error) = Box::pin(statement.enforcer().check_routine_key(table, oid)).await {
        // If this fails too, the store tries later.
        let _ = drop_unready_indexes(statement, table).await;
        return Err(error);
    }
    let ready = table_with_index_state(statement.lookup(), table, oid, IndexState::Ready)?;
    statement.writer.put(ready);
    Ok(())
}

/// Builds a twin of the index, exchanges their storages, and drops the twin. Writers maintain
/// both storages before and after the exchange, so each is complete for the plans that read it.
pub(crate) async fn reindex_concurrently(
    statement: &mut Statement<'_>,
    table: Oid,
    index: &Index,
) -> Result<()> {
    drop_unready_indexes(statement, table).await?;
    let mut step = begin_step(statement.transaction()).await?;
    let mut in_step = statement.in_transaction(&mut step);
    let mut whole = in_step.lookup().table(table)?;
    let name = generate_relation_name(in_step.locks(), &whole, "", "ccnew").await?;
    let twin = step.new_oid().await?;
    let storage = step.new_storage().await?;
    whole.indexes.push(Index {
        oid: twin,
        name,
        storage,
        constraint: None,
        // The entries of a deferrable key are those of a plain index.
        kind: if index.is_unique() { index.kind } else { IndexKind::Plain },
        deferral: Deferral::NotDeferrable,
        state: IndexState::DeleteOnly,
        is_readable: false,
        is_clustered: false,
        ..index.clone()
    });
    step.put(Object::Table(whole.into()));
    commit_step(statement.transaction(), step).await?;
    let _task = statement.transaction().report_task(Task::ReindexConcurrently(twin), table);
    fill_or_remove(statement, table, twin).await?;

    let mut step = begin_step(statement.transaction()).await?;
    let mut whole = statement.lookup().table(table)?;
    for own in &mut whole.indexes {
        if own.oid == index.oid {
            own.storage = storage;
            own.valid_from = ValidFrom::Commit;
            own.is_readable = true;
        } else if own.oid == twin {
            own.storage = index.storage;
            own.state = IndexState::Dropping;
        }
    }
    step.put(Object::Table(whole.into()));
    commit_step(statement.transaction(), step).await?;
    drop_unready_indexes(statement, table).await
}

async fn fill_or_remove(statement: &mut Statement<'_>, table: Oid, index: Oid) -> Result<()> {
    let built = Box::pin(fill_index(statement, table, index)).await;
    if built.as_ref().is_err_and(|error| error.code != SqlState::STATEMENT_COMPLETION_UNKNOWN) {
        // The client needs the first error. If this fails too, the store tries later.
        let _ = drop_unready_indexes(statement, table).await;
    }
    built
}

async fn fill_index(statement: &mut Statement<'_>, table: Oid, index: Oid) -> Result<()> {
    // No writer may add an entry until all writers would remove it together with its row.
    statement.locks().outwait_holders(table, TableLock::Share).await?;
    commit_state(statement, table, index, IndexState::Filling).await?;
    // The search for rows without an entry must come after the last writer that adds none.
    statement.locks().outwait_holders(table, TableLock::Share).await?;
    let Some(Relation::Index(whole, place)) = statement.catalog().relation(index).cloned() else {
        return Err(vanished(index));
    };
    statement
        .transaction()
        .backfill_index(&whole, &whole.indexes[place])
        .await
        .map_err(as_build_error)
}

pub(crate) async fn drop_index_concurrently(
    statement: &mut Statement<'_>,
    drop: &DropObjects,
) -> Result<()> {
    let refusal =
        |what| error!(FEATURE_NOT_SUPPORTED, "DROP INDEX CONCURRENTLY does not support {what}");
    let [name] = &drop.names[..] else { return Err(refusal("dropping multiple objects")) };
    if drop.behavior == Behavior::Cascade {
        return Err(refusal("CASCADE"));
    }
    let (table, place) = match relation_to_drop(
        statement.locks(),
        ObjectKind::Index,
        name,
        TableLock::ShareUpdateExclusive,
    )
    .await
    {
        Ok(Relation::Index(table, place)) => (table, place),
        Ok(_) => unreachable!("the kind was checked"),
        Err(error) => {
            return if drop.if_exists { statement.notices.skip(error) } else { Err(error) };
        }
    };
    let index = &table.indexes[place];
    if table.is_partitioned() {
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            "cannot drop partitioned index \"{}\" concurrently", index.name
        ));
    }
    check_unneeded(statement.lookup(), Relation::Index(table.clone(), place).address())?;
    if index.is_ready() {
        commit_state(statement, table.oid, index.oid, IndexState::Dropping).await?;
    }
    drop_unready_indexes(statement, table.oid).await
}

async fn commit_state(
    statement: &mut Statement<'_>,
    table: Oid,
    index: Oid,
    state: IndexState,
) -> Result<()> {
    let mut step = begin_step(statement.transaction()).await?;
    step.put(table_with_index_state(statement.lookup(), table, index, state)?);
    commit_step(statement.transaction(), step).await
}

fn table_with_index_state(
    lookup: Lookup<'_>,
    table: Oid,
    index: Oid,
    state: IndexState,
) -> Result<Object> {
    let mut table = lookup.table(table)?;
    let index = table
        .indexes
        .iter_mut()
        .find(|candidate| candidate.oid == index)
        .ok_or_else(|| vanished(index))?;
    index.state = state;
    index.is_readable = index.is_ready();
    index.valid_from = ValidFrom::Commit;
    Ok(Object::Table(table.into()))
}

/// Removes the indexes that are not ready.
async fn drop_unready_indexes(statement: &mut Statement<'_>, table: Oid) -> Result<()> {
    // The holder of the lock must do the waiting, so that the search for deadlocks finds it.
    statement.locks().outwait_readers(table).await?;
    let mut step = begin_step(statement.transaction()).await?;
    step.forget_unfinished_indexes(table);
    commit_step(statement.transaction(), step).await
}

pub(super) async fn begin_step(transaction: &mut SqlTransaction) -> Result<SqlTransaction> {
    let mut step = transaction.step();
    step.begin_ddl().await.map(|()| step)
}

pub(super) async fn commit_step(
    transaction: &mut SqlTransaction,
    step: SqlTransaction,
) -> Result<()> {
    Box::pin(step.commit()).await?;
    transaction.confirm_catalog().await.map(drop)
}
