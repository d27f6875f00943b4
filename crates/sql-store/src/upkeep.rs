//! Work in the background: a regular look at the catalog, and the erasure of dropped data.

use std::sync::Arc;

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Error, ScanOptions, Snapshot};
use quorate_sql_schema::Relation;

use crate::MESSAGES;
use crate::errors::{Attempt, Fault};
use crate::format::{keys, record};

use crate::store::Shared;

/// Milliseconds between two rounds of each task.
const INTERVAL_MS: u64 = 1000;
/// After each slice, erasure pauses for this many times as long as the slice took.
const ERASURE_PAUSE_FACTOR: u64 = 9;
/// The dropped storages that one read lists.
const DROPPED_PAGE: usize = 256;

impl Shared {
    /// The next round repeats what fails. The look at the head brings other nodes' counts, shows an idle
    /// node that it was expelled, and shows a join, which can have recorded a rollback.
    pub(crate) async fn keep_current(self: Arc<Self>) {
        let (mut tidied, mut last_epoch) = (None, None);
        loop {
            self.sleep(INTERVAL_MS).await;
            let head = self.refresh().await;
            self.state().is_catalog_lost =
                matches!(&head, Err(Fault::Range(Error::Unavailable(why))) if !why.has_quorum());
            let Ok(head) = head else { continue };
            if last_epoch != Some(head.last_epoch) && self.load_rollbacks().await.is_ok() {
                last_epoch = Some(head.last_epoch);
            }
            let definitions = self.catalog().definitions_version();
            if tidied.replace(definitions) != Some(definitions) {
                self.forget_dropped();
            }
            self.publish_growth().await;
        }
    }

    pub(crate) fn forget_dropped(&self) {
        let state = &mut *self.state();
        let is_used =
            |storage| state.catalog.relations_stored_in(storage..=storage).next().is_some();
        state.growth.retain(is_used);
        self.counters.retain(is_used);
        self.monitor.forget_dropped(&state.catalog);
    }

    /// Runs on the node that raises the horizon. If one of its two steps fails, the other still runs.
    pub(crate) async fn erase_dropped_data(self: Arc<Self>) {
        let mut tidied = Timestamp::ZERO;
        let mut erased = Timestamp::ZERO;
        loop {
            self.sleep(INTERVAL_MS).await;
            let Some(horizon) = self.node.raised_horizon() else { continue };
            if horizon > tidied && self.delete_transient_rows(tidied, horizon).await.is_ok() {
                tidied = horizon;
            }
            // Erasure waits for collection. One entry can empty a range, but only if it has no history.
            let previous = self.node.previous_horizon();
            if previous > erased && self.erase_before(previous).await.is_ok() {
                erased = previous;
            }
        }
    }

    /// Deletes notifications, change logs and last rights. Their readers read versions, so they still
    /// find a deleted row until collection removes it.
    /// The mark of a moved row stays for as long as a statement can have seen that row.
    ///
    /// No such row from before `tidied` is left.
    async fn delete_transient_rows(&self, tidied: Timestamp, horizon: Timestamp) -> Attempt {
        let catalog = self.catalog();
        let tables = catalog.all_relations().filter_map(|relation| match relation {
            Relation::Table(table) => Some(table.storage),
            _ => None,
        });
        let notes = |storage| Span {
            start: keys::Shelf::ChangeLog(storage).start().into(),
            ..keys::change_log(storage)
        };
        let mut spans = Vec::from_iter(tables.chain([MESSAGES]).map(notes));
        spans.extend([keys::all_notifications(), keys::all_last_rights()]);
        spans.sort();
        let before_tidied = Timestamp(tidied.0.saturating_sub(1));
        let spans = self.node.transactions().changed_spans(spans, before_tidied).await;
        if spans.is_empty() {
            return Ok(());
        }
        let mut reader = self.side_transaction();
        let mut cursor = reader.open(spans, ScanOptions::default(), Snapshot::Statement)?;
        while let Some(page) = reader.next_page(&mut cursor).await? {
            let mut transaction = self.side_transaction();
            for row in page {
                if !keys::is_departure(&row.key) || row.version < Some(horizon) {
                    transaction.delete_blind(row.key).await?;
                }
            }
            transaction.commit().await?;
        }
        Ok(())
    }

    async fn erase_before(&self, horizon: Timestamp) -> Attempt {
        let mut rest = keys::all_dropped();
        let mut is_fenced = false;
        let mut outcome = Ok(());
        loop {
            let options = ScanOptions { limit: Some(DROPPED_PAGE), ..ScanOptions::default() };
            let page = self.node.transactions().scan(rest.clone(), options).await?;
            // A loading transaction can still remove its mark, until a fence has ended it.
            if !is_fenced && page.iter().any(|row| row.version < Some(horizon)) {
                self.node.transactions().fence(keys::all_dropped(), horizon).await?;
                is_fenced = true;
                continue;
            }
            let Some(last) = page.last() else { return outcome };
            rest.start = Span::of_key(&last.key).end;
            let mut transaction = self.side_transaction();
            for row in page.into_iter().filter(|row| row.version < Some(horizon)) {
                match self.fence_and_erase(keys::all_of(record::decode(&row.value)?), horizon).await
                {
                    Ok(()) => transaction.delete_blind(row.key).await?,
                    // The other storages need not wait for this one.
                    Err(fault) => outcome = Err(fault),
                }
            }
            transaction.commit().await?;
        }
    }

    /// After the fence, no row can return to the span, and no old snapshot can find it empty.
    async fn fence_and_erase(&self, span: Span, horizon: Timestamp) -> Attempt {
        self.node.transactions().fence(span.clone(), horizon).await?;
        self.erase(span).await
    }

    pub(crate) async fn erase(&self, mut span: Span) -> Attempt {
        while !span.is_empty() {
            let began_ms = self.now_ms();
            span = self.node.transactions().erase(span).await?;
            let pause_ms = ERASURE_PAUSE_FACTOR * (self.now_ms() - began_ms);
            self.sleep(pause_ms.clamp(1, INTERVAL_MS)).await;
        }
        Ok(())
    }
}
