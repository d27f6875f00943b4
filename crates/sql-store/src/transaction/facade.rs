//! The calls that a transaction passes on to its parts.
//!
//! Each method lends one part what it needs of the others, and turns its fault into an SQL error.

use std::sync::Arc;

use quorate_range_placement::{Roster, Timestamp};
use quorate_range_txn::Transaction;
use quorate_sql_schema::{
    AdvisoryCall, ColumnId, Cursor, Index, KeySpan, Message, Row, Scan, StorageId, Table,
};
use quorate_sql_types::{Oid, Result, SqlError, Value};

use crate::advisory::Requester;
use crate::change_log::{CatalogBefore, ChangedColumns, Identities, LogWriter, check_message_size};
use crate::errors::Attempt;
use crate::events::EventScheduler;
use crate::statistics::{OwnRows, StatisticsView};
use crate::transfer::CopySource;
use crate::{
    Cause, CheckRequest, CheckStep, Event, Lsn, Notification, ParentKeys, ReportedTask,
    SqlTransaction, StorageCheck, Task, Timing, level, notifications, schema, transaction_ids,
};

impl SqlTransaction {
    /// Takes KEY SHARE on the rows that have these keys in a unique index. Returns whether each exists.
    /// The commit fails if such a row has lost its key, even if a failover has dropped the lock.
    ///
    /// # Errors
    /// Above READ COMMITTED, 40001 for a key that was removed after the snapshot.
    pub async fn hold_parents(
        &mut self,
        table: &Table,
        index: &Index,
        wanted: &[Row],
    ) -> Result<Vec<bool>> {
        self.access
            .hold_parents(&self.draft, table, index, wanted)
            .await
            .map_err(|fault| self.explain(fault))
    }

    /// Some columns of the present row at an address from
    /// [`EventKind::Referenced`](crate::EventKind::Referenced).
    pub async fn row_at(
        &mut self,
        table: &Table,
        address: &[u8],
        columns: &[usize],
    ) -> Result<Option<Row>> {
        self.access.row_at(table, address, columns).await.map_err(|fault| self.explain(fault))
    }

    /// Whether the version of a scanned row is later than the snapshot of the whole transaction.
    pub fn is_after_snapshot(&self, handle: &Value) -> Result<bool> {
        self.access.is_after_snapshot(handle)
    }

    /// Checks that each key has at most one row in the deferrable index at this place.
    ///
    /// The entries of duplicates differ, so their writers meet at its guards (`keys::guards`). The later
    /// one then reads the entry of the earlier one.
    ///
    /// # Errors
    /// 23505, or 23P01 if the index is that of an exclusion constraint.
    pub async fn check_distinct(
        &mut self,
        table: &Arc<Table>,
        place: usize,
        wanted: Vec<Row>,
    ) -> Result<()> {
        if table.indexes[place].is_exclusion() {
            let checked = Box::pin(self.check_exclusion(table, &table.indexes[place], wanted));
            return checked.await.map_err(|fault| self.explain(fault));
        }
        self.access
            .check_distinct(&self.draft, table, place, wanted)
            .await
            .map_err(|fault| self.explain(fault))
    }

    /// The same for spans of keys, whose writers the caller has excluded.
    pub async fn refuse_duplicates(
        &mut self,
        table: &Arc<Table>,
        place: usize,
        spans: &[KeySpan],
    ) -> Result<()> {
        self.access
            .refuse_duplicates(&self.draft, table, place, spans)
            .await
            .map_err(|fault| self.explain(fault))
    }

    /// Opens a scan of a B-tree or table that shows the same moment as another, which has returned
    /// rows.
    pub fn scan_beside(&mut self, scan: &Scan<'_>, other: &Cursor) -> Result<Cursor> {
        self.access.scan_beside(&self.draft, scan, other).map_err(|fault| self.explain(fault))
    }

    /// Lets several calls of [`Self::hold_parents`] share one exchange.
    pub async fn lock_parents_ahead(&mut self, parents: &[ParentKeys]) -> Result<()> {
        self.access.lock_parents_ahead(parents).await.map_err(|fault| self.explain(fault))
    }

    /// Begins a check within DDL.
    pub async fn begin_check(&mut self, request: CheckRequest<'_>) -> Result<StorageCheck> {
        StorageCheck::begin(request, &self.draft, &mut self.access)
            .await
            .map_err(|fault| self.explain(fault))
    }

    /// Takes its next step.
    pub async fn continue_check(&mut self, check: &mut StorageCheck) -> Result<CheckStep> {
        check.step(&mut self.access).await.map_err(|fault| self.explain(fault))
    }

    /// The cluster's count of forced recoveries.
    pub fn recoveries(&self) -> u32 {
        self.access.shared.recovered
    }

    /// Reads all rows, and returns the highest column ID among them.
    pub async fn last_stored_column(&mut self, table: &Table) -> Result<ColumnId> {
        schema::scan_column_ids(&mut self.access.inner, table)
            .await
            .map_err(|fault| self.explain(fault))
    }

    /// Fails with 55000 below this format level, and names the nodes to upgrade. `feature` begins the
    /// message, as in `CREATE TRIGGER`.
    pub async fn require_level(&mut self, level: u32, feature: &str) -> Result<()> {
        level::require_level(&self.access.shared.node, level, feature).await
    }

    /// The nodes of the cluster, as far as this one knows.
    pub fn roster(&self) -> Arc<Roster> {
        self.access.shared.node.roster()
    }

    /// The result of `pg_current_xact_id`: a timestamp that only this transaction has drawn.
    pub async fn draw_id(&mut self) -> Result<Timestamp> {
        if !self.reads_past() {
            self.enter().await?;
        }
        self.own_id.make().draw(&self.access).await.map_err(|fault| self.explain(fault))
    }

    /// The same, if it has one already.
    pub fn drawn_id(&self) -> Option<Timestamp> {
        self.own_id.if_drawn()
    }

    /// Every transaction with a lower ID has ended, and the statement's snapshot sees its commit.
    ///
    /// # Errors
    /// 40001 if a node has failed around the snapshot, or has forgotten the commits since.
    pub async fn id_bound(&mut self) -> Result<Timestamp> {
        // A statement that deletes the rows below the bound must not hold it back itself.
        let will_write = !self.has_written() && self.locks.writer.withdraw();
        let bound = self.own_id.make().bound(&mut self.access).await;
        if will_write {
            self.locks.writer.enlist(&self.access.shared);
        }
        bound.map_err(|fault| self.explain(fault))
    }

    /// Comes before a statement that will call [`Self::id_bound`], so that earlier failures cause no error.
    pub async fn prepare_id_bound(&mut self) -> Result<()> {
        if self.access.inner.current_snapshot().is_some() {
            return Ok(());
        }
        let fenced = transaction_ids::fence_lost_members(&self.access.shared).await;
        fenced.map_err(|fault| self.explain(fault))
    }

    /// Makes notifications part of the commit.
    pub async fn write_notifications(&mut self, all: &[&Notification]) -> Result<()> {
        self.enter().await?;
        notifications::write(&mut self.access, all).await.map_err(|fault| self.explain(fault))
    }

    /// For a statement of this transaction.
    pub fn statistics<'a>(&'a self, own_rows: &'a OwnRows) -> StatisticsView<'a> {
        StatisticsView::new(&self.access.shared, self.catalog(), own_rows)
    }

    /// Allocates nothing if it has only updated rows.
    pub fn own_rows(&self) -> OwnRows {
        OwnRows::of(&self.written)
    }

    /// A task within another counts as a part of the outer one.
    pub fn report_task(&self, task: Task, table: Oid) -> ReportedTask {
        self.access.session.report_task(task, table)
    }

    /// Sets the finished rows of the session's task.
    pub fn report_rows(&self, rows: u64) {
        self.access.session.report_rows(rows);
    }

    /// If so, the statement must skip its work on rows, and run no expression.
    pub fn is_rehearsal(&self) -> bool {
        self.draft.is_rehearsal()
    }

    /// Whether a leaf belongs to this ancestor only for the transaction's snapshot.
    pub fn only_keeps(&self, leaf: &Table, ancestor: Oid) -> bool {
        self.draft.only_keeps(leaf, ancestor)
    }

    /// Follows a new descriptor of a table, and precedes the entries of its new storages.
    pub fn note_index_builds(&mut self, table: &Table) {
        self.draft.note_index_builds(&self.access.shared, table);
    }

    /// The outdated indexes, if the transaction has changed a possible input since the last call.
    pub fn take_outdated_indexes(&mut self) -> Vec<Oid> {
        self.draft.take_outdated_indexes(&self.access.shared)
    }

    pub(crate) async fn run_advisory(&mut self, call: AdvisoryCall) -> Attempt<bool> {
        let outside = || SqlError::unsupported("an advisory lock outside a session");
        let session = self.access.session.get().cloned().ok_or_else(outside)?;
        if matches!(call, AdvisoryCall::Lock(..)) {
            self.enter().await?;
        }
        let requester =
            Requester { shared: &self.access.shared, transaction: &mut self.access.inner };
        self.advisory.run(requester, &session, call).await
    }

    /// Keeps the DDL of nested statements away from a relation, until the open statement ends.
    pub fn mark_in_use(&mut self, relation: Oid) {
        self.nesting.mark_in_use(relation);
    }

    /// Like [`Self::mark_in_use`], and also refuses their writes to the table.
    pub fn freeze(&mut self, table: Oid) {
        self.nesting.freeze(table);
    }

    /// Whether a suspended statement changes the relation, or handles its events.
    pub fn is_in_use(&self, relation: Oid) -> bool {
        self.nesting.is_in_use(&self.draft.catalog, relation)
    }

    /// Whether events must be handled before the open statement ends.
    pub fn has_due_events(&self) -> bool {
        !self.nesting.open.due.is_empty()
    }

    /// Whether events must be handled before the commit.
    pub fn has_deferred_events(&self) -> bool {
        self.events.has_deferred_events()
    }

    /// Grows with each statement that leaves a trigger to the commit.
    pub fn deferred_trigger_count(&self) -> u64 {
        self.events.deferred_trigger_count()
    }

    /// The checks that changes of this table's rows still await.
    pub fn deferred_for(&self, table: Oid) -> Vec<Cause> {
        self.events.deferred_for(table)
    }

    /// SET CONSTRAINTS, for some constraints or for all. If that makes a deferred event due, all of
    /// them come up again.
    pub fn set_timing(&mut self, constraints: Option<&[Oid]>, timing: Timing) {
        self.scheduler().set_timing(constraints, timing);
    }

    /// Begins the open statement's next round, once the last is done. Returns false if none is left.
    pub fn begin_round(&mut self) -> Result<bool> {
        self.scheduler().begin_round()
    }

    /// Before the commit, makes all deferred events a round. Their triggers can defer further ones.
    pub fn begin_deferred_round(&mut self) -> bool {
        self.scheduler().begin_deferred_round()
    }

    /// Takes the oldest event of the round.
    pub fn next_event(&mut self) -> Result<Option<Event>> {
        self.scheduler().next_event()
    }

    pub(crate) fn scheduler(&mut self) -> EventScheduler<'_> {
        EventScheduler::new(&mut self.events, &mut self.nesting, &self.access.share)
    }

    pub(crate) fn logs_changes_of(&self, table: &Table) -> bool {
        self.change_log.covers(table, &self.draft.catalog)
    }

    /// Returns the position of a message with its own commit. That of a transactional one is not known
    /// yet, so the result is a position before it.
    pub(crate) async fn log_message(&mut self, message: Message) -> Attempt<Lsn> {
        check_message_size(&message)?;
        self.enter().await?;
        self.log_writer().write_message(message).await
    }

    /// Follows one TRUNCATE. The tables have the descriptors from before it.
    pub fn log_truncation(&mut self, tables: &[Arc<Table>], identities: Identities) {
        self.log_writer().log_truncation(tables, identities);
    }

    /// Precedes the rewrite of a table.
    ///
    /// # Errors
    /// 55000 if it is published below format level 4, where a slot would delete and insert its rows.
    /// Also if it was published at earlier changes of the transaction, which a slot would lose.
    pub async fn admit_rewrite(&mut self, table: &Table) -> Result<()> {
        let committed = &self.draft.committed;
        if !self.change_log.covers(table, &self.draft.catalog)
            && !committed.table(table.oid).is_some_and(|own| committed.is_published(own))
        {
            return Ok(());
        }
        self.require_level(4, "rewriting a published table").await
    }

    /// Follows the rewrite of a table. [`log_regroupings`](Self::log_regroupings) then logs it.
    pub fn note_rewrite(&mut self, old: &Table, new: &Table, changed: ChangedColumns) {
        self.change_log.make().note_rewrite(old, new, changed);
    }

    /// Rises with each noted rewrite.
    pub fn rewrite_count(&self) -> usize {
        self.change_log.rewrite_count()
    }

    /// Whether any publication exists, or the transaction has dropped the last.
    pub fn has_publications(&self) -> bool {
        let mut all =
            self.catalog().all_publications().chain(self.draft.committed.all_publications());
        all.next().is_some()
    }

    /// What to keep for [`log_regroupings`](Self::log_regroupings).
    pub fn catalog_before_regrouping(&self) -> CatalogBefore {
        let catalog = Arc::clone(&self.draft.catalog);
        CatalogBefore { catalog, change_count: self.draft.change_count() }
    }

    /// Follows a statement that may have rewritten tables, or altered how they are published.
    ///
    /// # Errors
    /// 55000 or 0A000 for a rewrite that a subscriber could not follow.
    pub async fn log_regroupings(&mut self, before: &CatalogBefore) -> Result<()> {
        let mut writer =
            LogWriter::new(&mut self.change_log, &mut self.access, &self.draft, &self.bulk);
        writer.log_regroupings(&self.written, before).await.map_err(|fault| self.explain(fault))
    }

    pub(crate) fn log_writer(&mut self) -> LogWriter<'_> {
        LogWriter::new(&mut self.change_log, &mut self.access, &self.draft, &self.bulk)
    }

    /// Takes a new snapshot, whatever the isolation level.
    pub async fn open_copy_source(&mut self) -> Result<CopySource> {
        CopySource::open(&self.access.shared.node).await
    }

    /// Fills a new storage with the rows or entries of another, one page at a time.
    pub async fn copy_storage(
        &mut self,
        source: &mut CopySource,
        from: StorageId,
        to: StorageId,
        conversion: Option<&(dyn Fn(&Value) -> Value + Sync)>,
    ) -> Result<()> {
        let copied = source.copy(&mut self.access, self.bulk.make(), from, to, conversion).await;
        copied.map_err(|fault| self.explain(fault))?;
        self.write_gathered().await
    }

    /// The transaction below it, so that the ledger can change in the same commit.
    pub fn for_ledger(&mut self) -> &mut Transaction {
        &mut self.access.inner
    }
}
