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

use super::rows::of_build;
use crate::Context;
use crate::context::vanished;

impl Context<'_> {
    pub(crate) async fn create_index_concurrently(&mut self, create: &CreateIndex) -> Result<()> {
        let table = self.open_table(&create.table, TableLock::ShareUpdateExclusive).await?.oid;
        if self.catalog().relation(table).is_some_and(Relation::is_partitioned) {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "cannot create index on partitioned table \"{}\" concurrently", create.table.name
            ));
        }
        self.clean_up(table).await?;
        let mut step = self.begin_step().await?;
        let mut context = Context {
            transaction: &mut step,
            host: &mut *self.host,
            notices: &mut *self.notices,
            ..*self
        };
        let mut editor = context.edit(table)?;
        let Some(index @ Index { oid, .. }) = editor.requested_index(create).await? else {
            return Ok(());
        };
        let storage = editor.context.transaction.new_storage().await?;
        editor.table.indexes.push(Index {
            storage,
            state: IndexState::DeleteOnly,
            is_readable: false,
            ..index
        });
        editor.save();
        self.commit_step(step).await?;

        let _task = self.transaction.report_task(Task::CreateIndexConcurrently(oid), table);
        self.fill_or_remove(table, oid).await?;
        let ready = self.with_state(table, oid, IndexState::Ready)?;
        self.transaction.put(ready);
        Ok(())
    }

    /// Builds a twin of the index, exchanges their storages, and drops the twin. Writers maintain
    /// both storages before and after the exchange, so each is complete for the plans that read it.
    pub(crate) async fn reindex_concurrently(&mut self, table: Oid, index: &Index) -> Result<()> {
        self.clean_up(table).await?;
        let mut step = self.begin_step().await?;
        let mut context = Context {
            transaction: &mut step,
            host: &mut *self.host,
            notices: &mut *self.notices,
            ..*self
        };
        let mut whole = context.table(table)?;
        let name = context.generate_relation_name(&whole, "", "ccnew").await?;
        let (twin, storage) = (step.new_oid().await?, step.new_storage().await?);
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
        self.commit_step(step).await?;
        let _task = self.transaction.report_task(Task::ReindexConcurrently(twin), table);
        self.fill_or_remove(table, twin).await?;

        let (mut step, mut whole) = (self.begin_step().await?, self.table(table)?);
        for own in &mut whole.indexes {
            if own.oid == index.oid {
                (own.storage, own.valid_from) = (storage, ValidFrom::Commit);
                own.is_readable = true;
            } else if own.oid == twin {
                (own.storage, own.state) = (index.storage, IndexState::Dropping);
            }
        }
        step.put(Object::Table(whole.into()));
        self.commit_step(step).await?;
        self.clean_up(table).await
    }

    async fn fill_or_remove(&mut self, table: Oid, index: Oid) -> Result<()> {
        let built = Box::pin(self.fill_index(table, index)).await;
        if built.as_ref().is_err_and(|error| error.code != SqlState::STATEMENT_COMPLETION_UNKNOWN) {
            // The client needs the first error. If this fails too, the store tries later.
            let _ = self.clean_up(table).await;
        }
        built
    }

    async fn fill_index(&mut self, table: Oid, index: Oid) -> Result<()> {
        // No writer may add an entry until all writers would remove it together with its row.
        self.transaction.outwait_holders(table, TableLock::Share).await?;
        self.commit_state(table, index, IndexState::Filling).await?;
        // The search for rows without an entry must come after the last writer that adds none.
        self.transaction.outwait_holders(table, TableLock::Share).await?;
        let Some(Relation::Index(whole, place)) = self.catalog().relation(index).cloned() else {
            return Err(vanished(index));
        };
        self.transaction.backfill_index(&whole, &whole.indexes[place]).await.map_err(of_build)
    }

    pub(crate) async fn drop_index_concurrently(&mut self, drop: &DropObjects) -> Result<()> {
        let refusal =
            |what| error!(FEATURE_NOT_SUPPORTED, "DROP INDEX CONCURRENTLY does not support {what}");
        let [name] = &drop.names[..] else { return Err(refusal("dropping multiple objects")) };
        if drop.behavior == Behavior::Cascade {
            return Err(refusal("CASCADE"));
        }
        let (table, place) = match self
            .relation_to_drop(ObjectKind::Index, name, TableLock::ShareUpdateExclusive)
            .await
        {
            Ok(Relation::Index(table, place)) => (table, place),
            Ok(_) => unreachable!("the kind was checked"),
            Err(error) => return if drop.if_exists { self.skip(error) } else { Err(error) },
        };
        let index = &table.indexes[place];
        if table.is_partitioned() {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "cannot drop partitioned index \"{}\" concurrently", index.name
            ));
        }
        self.check_unneeded(Relation::Index(table.clone(), place).address())?;
        if index.is_ready() {
            self.commit_state(table.oid, index.oid, IndexState::Dropping).await?;
        }
        self.clean_up(table.oid).await
    }

    async fn commit_state(&mut self, table: Oid, index: Oid, state: IndexState) -> Result<()> {
        let mut step = self.begin_step().await?;
        step.put(self.with_state(table, index, state)?);
        self.commit_step(step).await
    }

    fn with_state(&self, table: Oid, index: Oid, state: IndexState) -> Result<Object> {
        let mut table = self.table(table)?;
        let index =
            table.indexes.iter_mut().find(|it| it.oid == index).ok_or_else(|| vanished(index))?;
        index.state = state;
        (index.is_readable, index.valid_from) = (index.is_ready(), ValidFrom::Commit);
        Ok(Object::Table(table.into()))
    }

    /// Removes the indexes that are not ready.
    async fn clean_up(&mut self, table: Oid) -> Result<()> {
        // The holder of the lock must do the waiting, so that the search for deadlocks finds it.
        self.transaction.outwait_readers(table).await?;
        let mut step = self.begin_step().await?;
        step.forget_unfinished_indexes(table);
        self.commit_step(step).await
    }

    pub(super) async fn begin_step(&mut self) -> Result<SqlTransaction> {
        let mut step = self.transaction.step();
        step.begin_ddl().await.map(|()| step)
    }

    pub(super) async fn commit_step(&mut self, step: SqlTransaction) -> Result<()> {
        Box::pin(step.commit()).await?;
        self.transaction.confirm_catalog().await.map(drop)
    }
}
