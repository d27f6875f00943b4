//! Gathers all changes that a feed needs from one period, and orders them by commit.
//!
//! The rank of a row's change is its commit, its row ID and its storage. So the two halves of a
//! changed primary key become neighbours, and a node's inserts keep their order.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use quorate_range_placement::Timestamp;
use quorate_range_txn::KeyChange;
use quorate_sql_store::history::{is_definition, row_id, storage_of};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError, SqlState};

use crate::Selector;
use crate::recent::{Period, Topic};
use crate::schema::Schema;
use crate::service::Shared;
use crate::sorter::{Rank, Ranked, Sorted, Sorter, memory_size};

/// Only a single transaction may exceed this. Each window of the distant past scans its tables, so
/// small ones would be slow.
const BYTES_MAX: u64 = 1 << 30;
/// A shorter period may need less disk space, fewer files or less memory.
const LACKS_OF_ROOM: [SqlState; 3] =
    [SqlState::DISK_FULL, SqlState::INSUFFICIENT_RESOURCES, SqlState::OUT_OF_MEMORY];

pub(crate) struct Window {
    changes: Sorted,
    pub(crate) until: Timestamp,
}

/// The net change of a row in one transaction.
pub(crate) struct RowVersions {
    pub(crate) change: KeyChange,
    pub(crate) has_new_key: bool,
}

fn catalog_rank(at: Timestamp) -> Rank {
    [at.0, 0, 0, 0]
}

impl Window {
    /// `schema` is that of the period's start. The window ends early if space runs out.
    pub(crate) async fn read(
        shared: &Shared,
        schema: &Schema,
        selector: &Selector,
        mut period: Period,
    ) -> Result<Self> {
        loop {
            let (earliest, latest) = (period.until, period.after);
            let mut gatherer = Gatherer { shared, period, bytes: 0, earliest, latest };
            let result = gatherer.gather(schema, selector).await;
            let middle = Timestamp(gatherer.earliest.0.midpoint(gatherer.latest.0));
            match result {
                Err(error) if LACKS_OF_ROOM.contains(&error.code) && middle < period.until => {
                    period.until = middle;
                }
                result => return Ok(Self { changes: result?, until: period.until }),
            }
        }
    }

    pub(crate) fn next_commit(&self) -> Option<Timestamp> {
        self.changes.peek().map(|[at, ..]| Timestamp(at))
    }

    /// Takes what the next commit has changed in the catalog. That comes before its rows.
    pub(crate) fn take_catalog(&mut self, at: Timestamp) -> Result<Vec<KeyChange>> {
        let ranked = std::iter::from_fn(|| self.changes.next_with(&catalog_rank(at)).transpose());
        ranked.map(|it| Ok(it?.change)).collect()
    }

    pub(crate) fn next_row(&mut self, at: Timestamp) -> Result<Option<RowVersions>> {
        let Some(Ranked { rank, mut change }) = self.changes.next_with(&[at.0])? else {
            return Ok(None);
        };
        let other_half = self.changes.next_with(&rank)?;
        let has_new_key = other_half.is_some();
        if let Some(Ranked { change: other, .. }) = other_half {
            (change.old, change.new) = (change.old.or(other.old), change.new.or(other.new));
        }
        Ok(Some(RowVersions { change, has_new_key }))
    }
}

struct Gatherer<'a> {
    shared: &'a Shared,
    period: Period,
    bytes: u64,
    /// The first and the last commit that it has found.
    earliest: Timestamp,
    latest: Timestamp,
}

impl Gatherer<'_> {
    async fn gather(&mut self, schema: &Schema, selector: &Selector) -> Result<Sorted> {
        let [mut ddl, mut all] = [(); 2].map(|()| Sorter::new(&self.shared.share));
        if self.period.after == self.period.until {
            return all.finish();
        }
        // Replay the catalog, to learn every storage that the tables have within the period.
        self.read([Topic::Catalog].into(), &mut ddl).await?;
        let mut ddl = Window { changes: ddl.finish()?, until: self.period.until };
        let mut topics = BTreeSet::from_iter(schema.tables.keys().copied().map(Topic::Rows));
        let mut catalog = Arc::clone(&schema.catalog);
        while let Some(at) = ddl.next_commit() {
            let commit = ddl.take_catalog(at)?;
            if !commit.iter().any(|change| is_definition(&change.key)) {
                continue;
            }
            catalog = self.shared.store.catalog_after(&catalog, &commit)?;
            let tables = selector(&catalog).into_iter().filter_map(|oid| catalog.table(oid));
            topics.extend(tables.map(|table| Topic::Rows(table.storage)));
            for change in commit {
                all.push(catalog_rank(at), change).await?;
            }
            yield_now().await;
        }
        self.read(topics, &mut all).await?;
        all.finish()
    }

    /// Asks the ranges only for what the node's recent changes lack.
    async fn read(&mut self, topics: BTreeSet<Topic>, sorter: &mut Sorter) -> Result<()> {
        let (shared, Period { after, until }) = (self.shared, self.period);
        let mut missing = Vec::new();
        for topic in topics {
            let recent = shared.recent().changes(topic, self.period);
            match recent {
                Some(changes) => self.add(changes, sorter).await?,
                None => missing.push(topic),
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        shared.own_reads.fetch_add(1, Relaxed);
        let spans = missing.iter().map(|topic| topic.span()).collect();
        // The order does not matter, but it keeps only one page in memory.
        let mut changes =
            shared.store.node().transactions().changes(spans, after, until).in_key_order();
        loop {
            match Box::pin(changes.next_page()).await {
                Ok(Some(page)) => self.add(page, sorter).await?,
                Ok(None) => break,
                Err(error) => shared.outlast(error).await?,
            }
        }
        missing.into_iter().for_each(|topic| shared.recent().resume(topic));
        Ok(())
    }

    async fn add(&mut self, changes: Vec<KeyChange>, sorter: &mut Sorter) -> Result<()> {
        for mut change in changes {
            let at = change.at;
            (self.earliest, self.latest) = (self.earliest.min(at), self.latest.max(at));
            self.bytes += memory_size(&change) as u64;
            if self.bytes > BYTES_MAX && self.earliest < self.latest {
                return Err(SqlError::new(SqlState::DISK_FULL, "the feed's backlog is too large"));
            }
            let Some(storage) = storage_of(&change.key) else {
                sorter.push(catalog_rank(at), change).await?;
                continue;
            };
            let rank = |row| row_id(row).map(|[high, low]| [at.0, high, low, storage.0.into()]);
            let old_rank = change.old.as_deref().map(rank).transpose()?;
            let new_rank = change.new.as_deref().map(rank).transpose()?;
            let Some(rank) = new_rank.or(old_rank) else { continue };
            // One row has left the key, and another has taken it.
            if let Some(old_rank) = old_rank.filter(|old_rank| *old_rank != rank) {
                let (key, old) = (change.key.clone(), change.old.take());
                sorter.push(old_rank, KeyChange { key, at, old, new: None }).await?;
            }
            sorter.push(rank, change).await?;
        }
        Ok(())
    }
}
