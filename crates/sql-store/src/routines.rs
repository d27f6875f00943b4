//! What a transaction does for the routines that its statements call.

use quorate_range_txn::{self as txn, Answers};
use quorate_sql_schema::{RelationUse, ValidFrom};
use quorate_sql_types::{Oid, Result};

use crate::{Begun, Extent, SqlTransaction, Suspended};

/// What one statement sees: the own writes before it, and its snapshot once it has one.
#[derive(Debug)]
pub struct StatementView {
    inner: txn::Statement,
    ddl_count: u64,
}

/// A place in a transaction's changes of the catalog.
#[derive(Clone, Copy)]
pub struct DdlMark(usize);

impl SqlTransaction {
    /// Completes the writes of the open statement so far, and sets it aside.
    pub async fn suspend_for_routine(&mut self) -> Result<Suspended> {
        self.check_keys_for_commit().await?;
        self.answer_before_commit().await?;
        self.write_held_rows().await?;
        self.check_keys().await?;
        Ok(self.suspend_statement())
    }

    /// Revokes [`Extent::WholeTransaction`], because a routine passes on what the statement has read.
    pub async fn answer_before_commit(&mut self) -> Result<()> {
        if std::mem::take(&mut self.access.statement.extent) == Extent::WholeTransaction {
            self.access.inner.set_answers(Answers::BeforeCommit);
            if self.access.inner.has_unconfirmed_rows() {
                self.access.inner.verify_locks().await.map_err(|error| self.explain(error))?;
            }
        }
        Ok(())
    }

    /// `None` if no statement is open.
    pub fn statement_view(&self) -> Option<StatementView> {
        Some(StatementView {
            inner: self.access.inner.copy_statement()?,
            ddl_count: self.access.statement.ddl_count,
        })
    }

    /// Lets the following reads see what an earlier statement saw.
    pub fn enter_view(&mut self, view: &StatementView) {
        self.access.inner.resume_statement(view.inner.clone());
        self.access.statement.ddl_count = view.ddl_count;
    }

    /// Follows [`Self::enter_view`]. The view can be older than the locks on these relations, and an
    /// index that was built since would look empty in it.
    ///
    /// # Errors
    /// 40001 if another transaction has since rewritten a table.
    pub async fn restrict_to_view(&mut self, relations: &[RelationUse]) -> Result<Begun> {
        let planned = self.catalog().version();
        for used in relations {
            if let Some(snapshot) = self.access.inner.current_snapshot() {
                let admitted = self
                    .access
                    .admit_snapshot(&mut self.draft, snapshot, used.oid, used.mode)
                    .await;
                admitted.map_err(|fault| self.explain(fault))?;
            }
            if self.access.statement.ddl_count < self.ddl_count {
                self.hide_own_indexes(used.oid);
            }
        }
        self.is_planning_again = self.catalog().version() != planned;
        Ok(if self.is_planning_again { Begun::PlanAgain } else { Begun::Ready })
    }

    fn hide_own_indexes(&mut self, table: Oid) {
        let indexes =
            self.catalog().leaves(table).into_iter().flat_map(|leaf| leaf.secondary_indexes());
        let own =
            indexes.filter(|index| index.is_readable && index.valid_from == ValidFrom::Commit);
        let hidden = Vec::from_iter(own.map(|index| index.oid));
        self.draft.hide(hidden, &self.access.shared);
    }

    /// Marks the present catalog for [`Self::objects_changed_since`].
    pub fn mark_ddl(&mut self) -> DdlMark {
        DdlMark(self.draft.seal())
    }

    /// The objects that the transaction has since created, altered or dropped.
    pub fn objects_changed_since(&self, mark: DdlMark) -> Vec<Oid> {
        self.draft.objects_changed_after(mark.0).collect()
    }
}
