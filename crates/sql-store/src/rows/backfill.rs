//! Fills a new index while writers maintain it.
//!
//! The entries of one snapshot are sorted and loaded. A load skips each key that a writer has used, since
//! the snapshot may be outdated there. The rows of those entries are locked, and indexed as they are then.
//!
//! The build takes its snapshot once all writers maintain the index. Each writer that removes or
//! changes an entry writes or locks its key, even if the entry is not there yet. For example, a writer
//! deletes a row that the snapshot still has. There are two cases:
//!
//! - The load comes first. The writer then finds the entry, as in a finished index. The leader grants
//!   no lock on the keys of a load under way.
//! - The writer comes first. The load skips the key. The build then locks that row in a small
//!   transaction, finds it gone, and adds no entry.

use std::mem::take;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_txn::{Error, LockMode, Purpose};
use quorate_sql_schema::{Index, Row, Table, TableLock};
use quorate_sql_types::Result;
use quorate_sql_types::work::yield_now;

use super::build::{FailingRows, Failures, RowKeys};
use super::bulk::Sorter;
use super::edits::Edits;
use super::indexer::Indexer;
use crate::SqlTransaction;
use crate::errors::{Attempt, Fault};
use crate::format::row::Projection;

/// The rows that one transaction of a concurrent build locks.
const BATCH_ROWS_MAX: usize = 512;
/// Milliseconds that such a transaction waits while it holds locks. Writers search for deadlocks only
/// later, so they do not become its victims.
const BATCH_WAIT_MS: u64 = 20;
/// Milliseconds that it waits for a single row, while it holds nothing.
const ROW_WAIT_MS: u64 = 1000;
/// How often in a row a batch may fail because of the cluster.
const FAILURES_MAX: usize = 8;

impl SqlTransaction {
    /// Adds the entries of the present rows. All writers must already
    /// maintain the index. Fails like [`build_index`](Self::build_index).
    pub async fn backfill_index(&mut self, table: &Arc<Table>, index: &Index) -> Result<()> {
        self.backfill(table, index).await.map_err(|fault| self.explain(fault))
    }

    async fn backfill(&mut self, table: &Arc<Table>, index: &Index) -> Attempt {
        let indexer = self.access.shared.programs.indexer(self.catalog(), table, index)?;
        let mut scan = self.scan_inputs(table, &indexer)?;
        let mut sorter = Sorter::default();
        let mut finished_rows = 0;
        let failures = &mut Failures::new(FailingRows::Refuse);
        while let Some(page) = self.access.next_rows(&mut scan).await? {
            self.access.session.report_rows(finished_rows);
            finished_rows += page.len() as u64;
            let mut rows = &page[..];
            while !rows.is_empty() {
                indexer.sort_entries(
                    &mut rows,
                    RowKeys::Kept,
                    &mut sorter,
                    failures,
                    &self.access.share,
                )?;
                if sorter.is_full() {
                    self.load_entries(&indexer, take(&mut sorter)).await?;
                }
                yield_now().await;
            }
        }
        self.load_entries(&indexer, sorter).await
    }

    async fn load_entries(&mut self, indexer: &Indexer<'_>, sorter: Sorter) -> Attempt {
        let mut sorted = sorter.finish()?;
        while let Some(chunk) = sorted.next_chunk(&self.access.share)? {
            let mut row_keys = Vec::new();
            for skipped in self.access.inner.load(&chunk.rows).await? {
                row_keys.push(chunk.details[chunk.place_of(&skipped)?].row_key.clone());
            }
            row_keys.sort();
            row_keys.dedup();
            self.fill_rows(indexer, &row_keys).await?;
        }
        Ok(())
    }

    /// Adds the entries of the rows with these ascending keys, in small [steps](Self::step).
    async fn fill_rows(&mut self, indexer: &Indexer<'_>, mut keys: &[Bytes]) -> Attempt {
        let mut batch_rows = BATCH_ROWS_MAX;
        let mut failures = 0;
        while !keys.is_empty() {
            let batch = &keys[..batch_rows.min(keys.len())];
            match Box::pin(self.step().fill_batch(indexer, batch)).await {
                Ok(count) => {
                    (keys, batch_rows, failures) =
                        (&keys[count..], BATCH_ROWS_MAX.min(2 * batch_rows), 0);
                }
                Err(Fault::Range(Error::LockNotAvailable(_) | Error::Deadlock(_))) => {
                    // The holder may be waiting for this transaction's table lock. Only a wait
                    // of this transaction itself reveals that.
                    if batch.len() == 1 {
                        self.outwait_holders(indexer.table.oid, TableLock::Exclusive).await?;
                    }
                    batch_rows = batch.len().div_ceil(2);
                }
                // Writing a batch twice does no harm.
                Err(Fault::Range(_)) if failures < FAILURES_MAX => failures += 1,
                Err(fault) => return Err(fault),
            }
        }
        Ok(())
    }

    /// The locks keep each row as it is until its entries have committed. Returns how many of the
    /// first keys it has served.
    async fn fill_batch(mut self, indexer: &Indexer<'_>, keys: &[Bytes]) -> Attempt<usize> {
        self.set_lock_timeout_ms(Some(if keys.len() == 1 { ROW_WAIT_MS } else { BATCH_WAIT_MS }));
        let grants = self.access.inner.lock_page(keys, LockMode::Share, Purpose::Modify).await?;
        let count = grants.len();
        self.set_lock_timeout_ms(Some(BATCH_WAIT_MS));
        let projection = Projection::of_rows(indexer.table, indexer.inputs());
        let mut edits = Edits::new(indexer.table, slice::from_ref(indexer), &self.access.share);
        let mut row = Row::new();
        for granted in grants {
            let Some(stored) = granted.row else { continue };
            let id = self.access.read_locked(&projection, &stored, &mut row).await?;
            edits.index(id, &row, &stored.key)?;
        }
        self.access.write_checked(edits).await?;
        self.access.inner.commit().await.map(|_| count).map_err(Fault::of_side_commit)
    }
}
