//! Makes `xmin` rise with its writer, in the tables whose `xmin` is read.
//!
//! A sync job keeps the highest `xmin` that it has seen, and later takes the rows with a higher one. It
//! needs the guarantee that PostgreSQL gives:
//!
//! **If a transaction begins to write after a read has ended, its rows have a higher `xmin` than all
//! rows of that read.**
//!
//! Timestamps have that order, but too many bits. So a writer stores a [number](crate::writer_numbers)
//! in its rows, which usually comes with the timestamp of its commit. Until then, its rows have a
//! placeholder. A writer that reads its own `xmin`, or that writes intents, draws the number earlier,
//! which is a round trip. Most tables need pay neither that nor the bytes:
//!
//! 1. The first statement that reads a table's `xmin` adds `XminTracking` to the catalog, in a
//!    transaction of its own, and then plans again. All nodes see that commit at once.
//! 2. From then on, the table's writers store their number. Partitions are tracked by their root.
//! 3. Step 1 has also drawn a *block* of numbers. A row without a number shows one of those, as if it
//!    had been written then. So a job finds the rows of a new table that replaces another. The value
//!    follows the row's revision, because an update without a number can commit after step 1.
//!
//! Below format level 4, no table is tracked, and `xmin` is the scattered value of release 0.5.0.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_range_placement::{FormatLevel, Timestamp, WantedNumbers};
use quorate_range_txn::{Error, Isolation};
use quorate_sql_schema::{Object, ObjectId, RelationUse, Table, XminTracking, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::errors::{Attempt, not_serializable};
use crate::format::keys;
use crate::format::row::Header;
use crate::writer_numbers::in_rows;
use crate::{Begun, Claim, SqlTransaction};

impl SqlTransaction {
    /// Comes before a statement with these relations that reads the `xmin` of these tables.
    ///
    /// # Errors
    /// 40001 if the transaction's snapshot misses a write that has no number. 55000 in a read of a time
    /// before the tracking.
    pub async fn track_xmin(&mut self, tables: &[Oid], relations: &[RelationUse]) -> Result<Begun> {
        // The catalog can have a tracking before this node has learned of the level.
        self.number_own_rows().await?;
        // The statement's start reports a missing right.
        if self.access.format_level() < FormatLevel::FOUR
            || self.check_own_catalog(relations).is_err()
            || (self.reads_past() && self.check_present_rights(relations).is_err())
        {
            return Ok(Begun::Ready);
        }
        let mut untracked = Vec::new();
        for &table in tables {
            match self.catalog().xmin_tracking(table) {
                Some(tracking) => {
                    let check = self.refuse_unnumbered_writes(tracking).await;
                    check.map_err(|fault| self.explain(fault))?;
                }
                None => untracked.push(table),
            }
        }
        if untracked.is_empty() {
            return Ok(Begun::Ready);
        }
        self.draft.refuse_rehearsal()?;
        // No other transaction sees a new table, or that this one has ended a tracking.
        let is_own = |table: &Oid| {
            self.draft.has_created_object(*table)
                || self.draft.committed.xmin_tracking(*table).is_some()
        };
        let (own, committed): (Vec<Oid>, Vec<Oid>) = untracked.into_iter().partition(is_own);
        for table in own {
            self.put_tracking(table).await?;
        }
        if !committed.is_empty() {
            Box::pin(self.commit_tracking(&committed)).await?;
            if self.reads_past() {
                let message = "xmin is not available for a time before its first use in this table";
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .only_in_quorate()
                    .with_hint("Read a later time. This statement counts as the first use."));
            }
            self.confirm_catalog().await?;
        }
        Ok(Begun::PlanAgain)
    }

    async fn put_tracking(&mut self, table: Oid) -> Result<()> {
        self.access.count_side_trip();
        let shared = &self.access.shared;
        let drawn = shared.node.draw_numbers(WantedNumbers::next(XminTracking::BLOCK)).await;
        let first = drawn.map_err(|error| self.explain(Error::from(error)))?;
        shared.writer_mark.note(&shared.node, first);
        let block_start = in_rows(first).get().min(u32::MAX - XminTracking::BLOCK);
        self.put(Object::XminTracking(XminTracking { table, since: 0, block_start }));
        Ok(())
    }

    /// Comes before a table gets this descriptor. If it becomes a partition, it can bring new rows
    /// without a number. Its parents then need a later block, which their next reader draws.
    pub(crate) fn untrack_new_parents(&mut self, table: &Table) {
        let catalog = Arc::clone(self.catalog());
        let may_have_rows = |leaf: &&Arc<Table>| {
            !self.draft.has_created_object(leaf.oid) || self.written.contains_key(&leaf.storage)
        };
        if catalog.tracks_any_xmin()
            && catalog.table(table.oid).is_some_and(|old| old.parent() != table.parent())
            && catalog.leaves(table.oid).iter().any(may_have_rows)
        {
            let tracked = catalog.ancestors(table).filter_map(|it| catalog.xmin_tracking(it.oid));
            for parent in tracked {
                self.draft.change(ObjectId::XminTracking(parent.table), None, &self.access.shared);
            }
        }
    }

    /// It takes no table lock, so it cannot wait for the caller's own transaction.
    async fn commit_tracking(&mut self, tables: &[Oid]) -> Result<()> {
        let (shared, share) = (self.access.shared.clone(), &self.access.share);
        let mut side = Self::new(shared, share, Isolation::ReadCommitted, oids::FIRST_ROLE);
        side.begin_ddl().await?;
        // A second block would change the values that the first reader has seen.
        side.claim(&[Claim::NameIn(oids::PG_CATALOG, "xmin")]).await?;
        for &table in tables {
            let catalog = side.catalog();
            if catalog.table(table).is_some() && catalog.xmin_tracking(table).is_none() {
                side.put_tracking(table).await?;
            }
        }
        side.end_statement().await?;
        side.commit().await.map_err(|error| match error.code {
            // The client's own statement has not run.
            SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                not_serializable("a failure in the cluster", error.message.clone())
            }
            _ => error,
        })
    }

    /// A row that was written between the snapshot and the tracking has no number. A sync job would
    /// neither see it now, nor take it for new later. The same holds in the other tracked tables, whose
    /// rows of that time have numbers below the block.
    async fn refuse_unnumbered_writes(&self, tracking: XminTracking) -> Attempt {
        let since = Timestamp(tracking.since);
        let Some(snapshot) = self.access.inner.current_snapshot().filter(|at| *at < since) else {
            return Ok(());
        };
        let leaves = self.catalog().tracked_tables().flat_map(|table| self.catalog().leaves(table));
        let mut spans = Vec::from_iter(leaves.map(|leaf| keys::all_rows(leaf)));
        spans.sort();
        spans.dedup();
        let mut changes = self.access.shared.node.transactions().changes(spans, snapshot, since);
        if Box::pin(changes.next_page()).await?.is_some() {
            let detail =
                "Rows have changed between the snapshot and the first use of a table's xmin.";
            return Err(not_serializable("concurrent update", detail.into()).into());
        }
        Ok(())
    }

    /// The writer for the header of a new version in this table. It can be the placeholder.
    #[inline]
    pub(crate) fn writer_in(&mut self, table: &Table) -> Option<NonZeroU32> {
        // A statement can have begun before the tracking, and write its first row only now.
        let shared = &self.access.shared;
        let is_tracked_by_now = || {
            shared.has_tracking.load(Ordering::Acquire)
                && shared.catalog().needs_writer_number(table)
        };
        let is_numbered = self.access.inner.wants_number()
            || self.catalog().needs_writer_number(table)
            || is_tracked_by_now();
        is_numbered
            .then(|| self.access.inner.request_number().map_or(Header::PENDING_WRITER, in_rows))
    }

    /// Whether rows with this writer must wait for the [number](Self::draw_writer_number).
    #[inline]
    pub(crate) fn must_draw_for(&self, writer: Option<NonZeroU32>, table: &Table) -> bool {
        // A load passes no buffer, so nothing would fill in its rows.
        let may_load = || self.access.statement.is_ddl || self.draft.has_created(table.storage);
        // A statement that has called a routine can lock that routine's rows, and then read their `xmin`.
        let may_be_read = || self.has_read_xmin && self.access.inner.has_other_readers();
        writer == Some(Header::PENDING_WRITER) && (may_load() || may_be_read())
    }

    /// All rows of the transaction get this number, until it rolls back to a savepoint.
    pub(crate) async fn draw_writer_number(&mut self) -> Result<NonZeroU32> {
        self.access.inner.draw_number().await.map(in_rows).map_err(|error| self.explain(error))
    }

    /// Comes before a statement that can show the `xmin` of the transaction's own rows.
    async fn number_own_rows(&mut self) -> Result<()> {
        self.has_read_xmin = true;
        if self.access.inner.wants_number() {
            self.draw_writer_number().await?;
            // These copies can be older than the number.
            self.access.forget_locked_rows();
        }
        Ok(())
    }
}
