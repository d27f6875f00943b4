//! Begins, suspends and ends the statements of a transaction.
//!
//! A session plans with its node's cached catalog, before it holds any lock. So the plan may be
//! outdated when the statement begins. For example, a SELECT waits behind ALTER TABLE, and a column is
//! gone when it gets its lock. A statement therefore locks first, then moves to the newest catalog that
//! it must know, and runs only if that still has the version of its plan. Otherwise the session plans
//! again.

use std::sync::Arc;

use quorate_range_txn::{Answers, Isolation};
use quorate_sql_schema::{CatalogVersion, Relation, RelationUse, Table, TableLock, Wait};
use quorate_sql_types::{Oid, Result};

use super::{Begun, Extent, PlanLocks, SqlTransaction, StatementState, Suspended};
use crate::errors::Attempt;
use crate::locks::CATALOG;

/// How recent a statement needs its catalog.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CatalogAge {
    /// As the node knows it under its table locks.
    Cached,
    /// As the catalog's range has it.
    Confirmed,
}

impl SqlTransaction {
    /// Locks the relations of a plan, and checks that the plan is current and that the user may run
    /// it. Under READ COMMITTED, that usually sends no message.
    ///
    /// # Errors
    /// 42501; 55P03 and 40P01 from locks; 40001 if a table was rewritten after the snapshot.
    pub async fn begin_statement(
        &mut self,
        relations: &[RelationUse],
        planned: CatalogVersion,
        extent: Extent,
        locks: PlanLocks,
    ) -> Result<Begun> {
        // Step 1: lock the relations, which also brings the catalog up to date.
        if self.reads_past() {
            self.check_present_rights(relations)?;
        } else {
            let age = self.catalog_age_for(relations);
            if locks == PlanLocks::Needed || age == CatalogAge::Confirmed {
                self.lock_relations(relations, age).await.map_err(|fault| self.explain(fault))?;
            }
        }

        // Step 2: the transaction's snapshot can be older than the catalog. Hiding the indexes that it
        // cannot use changes the version too.
        if self.catalog().version() == planned
            && self.access.inner.isolation() != Isolation::ReadCommitted
        {
            self.forget_old_barriers();
            let snapshot =
                self.access.inner.snapshot().await.map_err(|error| self.explain(error))?;
            relations
                .iter()
                .for_each(|used| self.draft.keep_partitions(&self.access.shared, used.oid));
            for used in relations {
                let admitted = self
                    .access
                    .admit_snapshot(&mut self.draft, snapshot, used.oid, used.mode)
                    .await;
                admitted.map_err(|fault| self.explain(fault))?;
            }
        }

        // Step 3: check the plan and the rights. A refusal is final only under a confirmed catalog,
        // since this node may not have loaded a GRANT yet.
        if self.catalog().version() != planned {
            self.is_planning_again = true;
            return Ok(Begun::PlanAgain);
        }
        if let Err(refusal) = self.check_own_catalog(relations) {
            return if self.confirm_catalog().await? { Ok(Begun::PlanAgain) } else { Err(refusal) };
        }
        if self.reads_history() {
            Box::pin(self.check_past_rights(relations)).await?;
        }
        // A retry would not help a user without the rights, so this follows their check.
        if self.access.inner.isolation() != Isolation::ReadCommitted {
            relations.iter().try_for_each(|used| self.check_seen_definition(used.oid))?;
        }
        if self.access.inner.should_flush() {
            Box::pin(self.access.inner.flush()).await.map_err(|error| self.explain(error))?;
        }
        self.open_statement(StatementState { extent, ..StatementState::default() })?;
        self.nesting.open.set_targets(relations);
        Ok(Begun::Ready)
    }

    /// Only locks the relations of a plan, and checks that the plan is current. DDL then cannot change
    /// the plan's result before it runs.
    ///
    /// # Errors
    /// 55P03 and 40P01.
    pub async fn lock_plan(
        &mut self,
        relations: &[RelationUse],
        planned: CatalogVersion,
    ) -> Result<Begun> {
        if !self.reads_past() {
            let locked = self.lock_relations(relations, CatalogAge::Cached).await;
            locked.map_err(|fault| self.explain(fault))?;
        }
        self.is_planning_again = self.catalog().version() != planned;
        Ok(if self.is_planning_again { Begun::PlanAgain } else { Begun::Ready })
    }

    /// Begins a statement that takes its own locks. Its scans show the newest rows at every isolation
    /// level, with all own writes from before the scan.
    pub async fn begin_ddl(&mut self) -> Result<()> {
        self.check_keys_for_commit().await?;
        self.confirm_catalog().await?;
        if !self.reads_past() {
            self.enter().await?;
        }
        self.draft.release_partitions(&self.locks, &self.access.shared);
        self.ddl_count += 1;
        self.open_statement(StatementState { is_ddl: true, ..StatementState::default() })
    }

    fn open_statement(&mut self, state: StatementState) -> Result<()> {
        self.access.statement = StatementState { ddl_count: self.ddl_count, ..state };
        self.access.inner.set_answers(match state.extent {
            Extent::Part => Answers::BeforeCommit,
            Extent::WholeTransaction => Answers::AfterCommit,
        });
        self.access.free_reserved_rows();
        self.access.inner.begin_statement().map_err(|error| self.explain(error))
    }

    /// Ranges refuse a node that has missed a change, but some statements may reach none.
    fn catalog_age_for(&self, relations: &[RelationUse]) -> CatalogAge {
        let mut has_table = false;
        let mut has_virtual = false;
        for relation in relations.iter().map(|used| self.catalog().relation(used.oid)) {
            has_table |= matches!(relation, Some(Relation::Table(_)));
            has_virtual |= matches!(relation, Some(Relation::Virtual(_)));
        }
        let is_unguarded = has_virtual || (!has_table && !relations.is_empty());
        if is_unguarded { CatalogAge::Confirmed } else { CatalogAge::Cached }
    }

    async fn lock_relations(&mut self, relations: &[RelationUse], age: CatalogAge) -> Attempt {
        self.enter().await?;
        // A second attempt keeps its catalog, so that a stream of DDL cannot starve it.
        let is_first = !std::mem::take(&mut self.is_planning_again);
        let mut has_new_lock = false;
        for used in relations {
            if !matches!(self.catalog().relation(used.oid), Some(Relation::Virtual(_))) {
                has_new_lock |= self.acquire(used.oid, used.mode, Wait::Block).await?;
            }
        }
        if is_first
            && (age == CatalogAge::Confirmed || self.access.shared.state().locks.has_queue(CATALOG))
        {
            return self.confirm().await;
        }
        if is_first || has_new_lock { self.catch_up() } else { Ok(()) }
    }

    /// Makes the statement ask for each row, also if a SELECT has locked it. That reveals a lost lock.
    pub fn forget_locked_rows(&mut self) {
        self.access.forget_locked_rows();
    }

    /// Takes the statement's snapshot now, and not at its first read.
    pub async fn take_snapshot(&mut self) -> Result<()> {
        self.access.inner.snapshot().await.map(drop).map_err(|error| self.explain(error))
    }

    /// Ends a statement that has succeeded so far.
    ///
    /// # Errors
    /// 23505 if it has inserted many rows, and one of them is a duplicate.
    pub async fn end_statement(&mut self) -> Result<()> {
        self.access.free_reserved_rows();
        self.access.inner.free_spare_locks();
        self.write_gathered().await?;
        // A key that derives from an unconfirmed row may be no duplicate, so its error needs a
        // transaction that can still verify it.
        if self.access.statement.extent == Extent::Part || self.access.inner.has_unconfirmed_rows()
        {
            self.check_keys().await?;
        }
        self.verified.has_keys_for_commit |= self.access.statement.has_unchecked_keys;
        self.access.inner.end_statement();
        self.access.statement = StatementState::default();
        self.nesting.open.end();
        Ok(())
    }

    /// Reports the duplicates among the rows that the statement has inserted so far.
    pub async fn check_keys(&mut self) -> Result<()> {
        self.write_gathered().await?;
        if std::mem::take(&mut self.access.statement.has_unchecked_keys) {
            self.access.inner.flush().await.map_err(|error| self.explain(error))?;
        }
        Ok(())
    }

    /// Sets the open statement aside.
    pub fn suspend_statement(&mut self) -> Suspended {
        self.access.free_reserved_rows();
        self.access.inner.free_spare_locks();
        Suspended {
            inner: self.access.inner.suspend_statement(),
            state: std::mem::take(&mut self.access.statement),
            level: self.nesting.suspend(self.events.spool_end()),
        }
    }

    /// Continues a statement of this transaction.
    pub fn resume_statement(&mut self, statement: Suspended) {
        self.access.inner.resume_statement(statement.inner);
        self.access.statement = statement.state;
        self.nesting.resume(statement.level);
        self.access.free_reserved_rows();
        self.access.statement.is_resumed = true;
    }

    /// Locks a table for the work on an event, and returns it unless it was dropped.
    ///
    /// That work counts as a new statement, so it can change rows again. Each of its scans takes a new
    /// timestamp at every isolation level, and so sees the commits of all earlier holders of its locks.
    pub async fn open_for_event(
        &mut self,
        table: Oid,
        mode: TableLock,
    ) -> Result<Option<Arc<Table>>> {
        self.access.free_reserved_rows();
        self.lock_object(table, mode, Wait::Block).await?;
        if self.access.inner.isolation() != Isolation::ReadCommitted {
            let snapshot =
                self.access.inner.snapshot().await.map_err(|error| self.explain(error))?;
            self.access.restrict_to(&mut self.draft, snapshot, table)?;
        }
        self.access.statement.is_enforcing = true;
        self.nesting.open.replace_rows_only_in((mode == TableLock::RowExclusive).then_some(table));
        self.access.inner.begin_statement().map_err(|error| self.explain(error))?;
        Ok(self.catalog().table(table).cloned())
    }
}
