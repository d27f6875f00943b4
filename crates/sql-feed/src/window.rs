//! Gathers all changes that a feed needs from one period, and orders them by commit.
//!
//! The rank of a row's change is its commit, its row ID and its storage. So the two halves of a
//! changed primary key become neighbours, and a node's inserts keep their order. The row's logged
//! changes follow, by their ordinals. Changes of the catalog, truncations and messages precede all rows.
//!
//! 1. Read the catalog's changes in the period, and replay them to learn every storage of the
//!    feed's tables.
//! 2. Read these storages, and sort all changes by rank. Loaded and restored rows count as inserts
//!    of the commit that gives their storage to a table.
//! 3. For each commit, apply the catalog's changes, and drop the rows of storages that no table has
//!    afterwards. So a rewrite appears as deletes or a truncation, and inserts. Only a slot learns from
//!    the change log that those rows are copies.
//!
//! Each sort keeps 1 MiB in memory, outside the pool of statements, and the rest in temporary
//! files. Above 1 GiB, or without disk space, the feed halves the period. It never divides a
//! transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use quorate_range_placement::Timestamp;
use quorate_range_txn::{KeyChange, Row};
use quorate_sql_schema::StorageId;
use quorate_sql_store::history::{
    PastError, has_large_values, is_definition, is_join, row_id, rows_span, storage_of,
};
use quorate_sql_store::{LogEntry, LoggedChange, PublishedRows, published_storages};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError, SqlState};

use crate::recent::{Period, Topic};
use crate::schema::Schema;
use crate::service::Shared;
use crate::sorter::{Rank, Ranked, Sorted, Sorter, memory_size};
use crate::table_rows::TableRows;
use crate::{Detail, Selector};

/// Only a single transaction may exceed this. Each window of the distant past scans its tables, so
/// small ones would be slow.
const BYTES_MAX: u64 = 1 << 30;
/// A shorter period may need less disk space, fewer files or less memory.
const LACKS_OF_ROOM: [SqlState; 3] =
    [SqlState::DISK_FULL, SqlState::INSUFFICIENT_RESOURCES, SqlState::OUT_OF_MEMORY];

pub(crate) struct Window {
    changes: Sorted,
    pub(crate) until: Timestamp,
    /// Those are read only when their events go out.
    pub(crate) has_large_values: bool,
    /// Its snapshot keeps them until then.
    pub(crate) keeper: Option<Box<TableRows>>,
}

/// The net change of a row in one transaction.
pub(crate) struct RowVersions {
    pub(crate) change: KeyChange,
    pub(crate) has_new_key: bool,
    /// Without an ordinal.
    rank: Rank,
}

impl RowVersions {
    pub(crate) fn storage(&self) -> StorageId {
        StorageId(self.rank[3] as u32)
    }

    /// If the transaction has inserted the row, the ordinal of that change.
    pub(crate) fn insert_ordinal(&self) -> u64 {
        self.rank[2]
    }
}

/// An entry of a change log. For an update or deletion, `old` is the transaction's own version that it
/// has replaced.
pub(crate) struct Logged {
    pub(crate) ordinal: u64,
    pub(crate) change: KeyChange,
}

/// What a commit has apart from rows, in the order of the ranks.
#[derive(Clone, Copy)]
pub(crate) enum Section {
    Catalog,
    Regroupings,
    Truncations,
    Messages,
}

impl Section {
    fn rank(self, at: Timestamp, ordinal: u64) -> Rank {
        [at.0, 0, 0, self as u64, ordinal]
    }
}

/// What a feed follows.
pub(crate) struct Interest {
    pub(crate) tables: Selector,
    pub(crate) detail: Detail,
}

impl Window {
    /// `schema` is that of the period's start. The window ends early if space runs out.
    pub(crate) async fn read(
        shared: &Shared,
        schema: &Schema,
        interest: &Interest,
        mut period: Period,
    ) -> Result<Self> {
        loop {
            let (commits, former, published) = Default::default();
            let mut gatherer = Gatherer {
                shared,
                period,
                bytes: 0,
                commits,
                former,
                published,
                has_large_values: false,
            };
            let result = gatherer.gather(schema, interest).await;
            match (result, gatherer.commits.middle()) {
                (Err(error), Some(middle))
                    if LACKS_OF_ROOM.contains(&error.code) && middle < period.until =>
                {
                    period.until = middle;
                }
                (result, _) => return Ok(gatherer.window(result?)),
            }
        }
    }

    pub(crate) fn next_commit(&self) -> Option<Timestamp> {
        self.changes.peek().map(|[at, ..]| Timestamp(at))
    }

    /// Takes what the next commit has changed in the catalog. That comes before its rows.
    pub(crate) fn take_catalog(&mut self, at: Timestamp) -> Result<Vec<KeyChange>> {
        Ok(self.take(at, Section::Catalog)?.into_iter().map(|logged| logged.change).collect())
    }

    pub(crate) fn take(&mut self, at: Timestamp, section: Section) -> Result<Vec<Logged>> {
        std::iter::from_fn(|| self.next_in(at, section).transpose()).collect()
    }

    pub(crate) fn next_in(&mut self, at: Timestamp, section: Section) -> Result<Option<Logged>> {
        self.next_logged(section.rank(at, 0))
    }

    /// Both versions are missing if the transaction has inserted and deleted the row.
    pub(crate) fn next_row(&mut self, at: Timestamp) -> Result<Option<RowVersions>> {
        let Some([commit, high, low, storage, _]) = self.changes.peek().filter(|it| it[0] == at.0)
        else {
            return Ok(None);
        };
        let rank = [commit, high, low, storage, 0];
        let key = rows_span(StorageId(storage as u32)).start;
        let (mut change, mut halves) = (KeyChange { key, at, old: None, new: None }, 0);
        while let Some(Ranked { change: half, .. }) = self.changes.next_with(&rank)? {
            (change.old, change.new) = (change.old.or(half.old), change.new.or(half.new));
            halves += 1;
        }
        Ok(Some(RowVersions { change, has_new_key: halves > 1, rank }))
    }

    /// The next logged update or deletion of the last row.
    pub(crate) fn next_change_of(&mut self, row: &RowVersions) -> Result<Option<Logged>> {
        self.next_logged(row.rank)
    }

    fn next_logged(&mut self, [group @ .., _]: Rank) -> Result<Option<Logged>> {
        let next = self.changes.next_with(&group)?;
        Ok(next.map(|Ranked { rank: [.., ordinal], change }| Logged { ordinal, change }))
    }
}

/// Some of the commits that were found, with the first and the last among them.
#[derive(Default)]
struct CommitSample(BTreeSet<Timestamp>);

impl CommitSample {
    const COUNT_MAX: usize = 256;

    fn add(&mut self, at: Timestamp) {
        self.0.insert(at);
        // The count is odd, so both ends stay.
        if self.0.len() > Self::COUNT_MAX {
            self.0 = self.0.iter().copied().step_by(2).collect();
        }
    }

    /// Where a shorter window ends. That becomes a consumer's position, and any other time could lie in
    /// an outage, where it would look like a position from a lost history.
    fn middle(&self) -> Option<Timestamp> {
        let middle = Timestamp(self.0.first()?.0.midpoint(self.0.last()?.0));
        self.0.range(..=middle).next_back().copied()
    }
}

struct Gatherer<'a> {
    shared: &'a Shared,
    period: Period,
    bytes: u64,
    commits: CommitSample,
    /// The storages that logged truncations and regroupings name.
    former: BTreeSet<StorageId>,
    /// The storages that may have had rows before these commits gave them to a followed table.
    published: BTreeMap<StorageId, Timestamp>,
    has_large_values: bool,
}

impl Gatherer<'_> {
    fn window(&self, changes: Sorted) -> Window {
        let (until, has_large_values) = (self.period.until, self.has_large_values);
        Window { changes, until, has_large_values, keeper: None }
    }

    async fn gather(&mut self, schema: &Schema, interest: &Interest) -> Result<Sorted> {
        let [mut ddl, mut all] = [(); 2].map(|()| Sorter::new(&self.shared.share));
        if self.period.after == self.period.until {
            return all.finish();
        }
        // Replay the catalog, to learn every storage that the tables have within the period.
        self.read([Topic::Catalog].into(), &mut ddl).await?;
        let mut ddl = self.window(ddl.finish()?);
        let mut topics = schema.topics(interest.detail);
        topics.remove(&Topic::Catalog);
        let mut catalog = Arc::clone(&schema.catalog);
        while let Some(at) = ddl.next_commit() {
            let commit = ddl.take_catalog(at)?;
            if commit.iter().any(is_join) {
                Box::pin(self.learn_of_rollbacks()).await?;
            }
            if !commit.iter().any(|change| is_definition(&change.key)) {
                continue;
            }
            catalog = self.shared.store.catalog_after(&catalog, &commit)?;
            let selected = (interest.tables)(&catalog).into_iter();
            let tables = selected
                .flat_map(|oid| catalog.partition_tree(oid))
                .filter_map(|oid| catalog.table(oid));
            let followed = BTreeSet::from_iter(tables.map(|table| table.storage));
            topics.extend(
                followed.iter().flat_map(|storage| Topic::of_table(*storage, interest.detail)),
            );
            for change in commit {
                let mut storages = published_storages(&change)?;
                storages.retain(|storage| followed.contains(storage));
                self.published.extend(storages.into_iter().map(|storage| (storage, at)));
                all.push(Section::Catalog.rank(at, 0), change).await?;
            }
            yield_now().await;
        }
        self.read(topics.clone(), &mut all).await?;
        for (storage, at) in self.published.clone() {
            Box::pin(self.read_published(storage, at, &mut all)).await?;
        }
        // No committed catalog has a storage that one transaction has created, and truncated or dropped.
        let former = std::mem::take(&mut self.former).into_iter();
        let further = former.flat_map(|storage| Topic::of_table(storage, interest.detail));
        self.read(further.filter(|topic| !topics.contains(topic)).collect(), &mut all).await?;
        all.finish()
    }

    /// The feed looks for a rollback before it sends anything of the window.
    async fn learn_of_rollbacks(&self) -> Result<()> {
        loop {
            match self.shared.store.learn_of_rollbacks().await {
                Ok(()) => return Ok(()),
                Err(PastError::Range(error)) => self.shared.outlast(error).await?,
                Err(PastError::Sql(error)) => return Err(error),
            }
        }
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

    /// Loaded and restored rows count as inserts of the commit that has published them.
    async fn read_published(
        &mut self,
        storage: StorageId,
        at: Timestamp,
        sorter: &mut Sorter,
    ) -> Result<()> {
        let mut rows = loop {
            match PublishedRows::open(&self.shared.store, rows_span(storage), at).await {
                Ok(rows) => break rows,
                Err(error) => self.shared.outlast(error).await?,
            }
        };
        let insert = |row: Row| KeyChange { key: row.key, at, old: None, new: Some(row.value) };
        loop {
            match rows.next_page().await {
                Ok(Some(page)) => self.add(page.into_iter().map(insert).collect(), sorter).await?,
                Ok(None) => return Ok(()),
                Err(error) => self.shared.outlast(error).await?,
            }
        }
    }

    async fn add(&mut self, changes: Vec<KeyChange>, sorter: &mut Sorter) -> Result<()> {
        for mut change in changes {
            let at = change.at;
            self.commits.add(at);
            self.bytes += memory_size(&change) as u64;
            if self.bytes > BYTES_MAX && self.commits.0.len() > 1 {
                return Err(SqlError::new(SqlState::DISK_FULL, "the feed's backlog is too large"));
            }
            let Some(storage) = storage_of(&change.key) else {
                sorter.push(Section::Catalog.rank(at, 0), change).await?;
                continue;
            };
            self.has_large_values |=
                change.old.iter().chain(&change.new).any(|row| has_large_values(row));
            if LogEntry::has_key(&change.key) {
                self.add_entry(storage, change, sorter).await?;
                continue;
            }
            // The commit has replaced a row that it had loaded itself.
            if self.published.get(&storage) == Some(&at) {
                change.old = None;
            }
            let rank = |row| row_id(row).map(|id| row_rank(at, id, storage, 0));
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

    async fn add_entry(
        &mut self,
        storage: StorageId,
        change: KeyChange,
        sorter: &mut Sorter,
    ) -> Result<()> {
        // Entries are deleted after a while, which changes no row.
        let Some(value) = change.new.clone() else { return Ok(()) };
        let at = change.at;
        let replacing = |old| KeyChange { key: change.key.clone(), at, old, new: None };
        match LogEntry::decode(&change.key, value)? {
            LogEntry::Changes(changes) => {
                for LoggedChange { ordinal, row } in changes {
                    sorter.push(row_rank(at, row, storage, ordinal), replacing(None)).await?;
                }
                Ok(())
            }
            LogEntry::Overwrite { ordinal, version } => {
                let rank = row_rank(at, row_id(&version)?, storage, ordinal);
                sorter.push(rank, replacing(Some(version))).await
            }
            LogEntry::Truncation { ordinal, former } => {
                self.former.insert(former);
                sorter.push(Section::Truncations.rank(at, ordinal), change).await
            }
            LogEntry::Definition { ordinal, .. }
            | LogEntry::Rewrite { ordinal, .. }
            | LogEntry::Restart { ordinal } => {
                sorter.push(Section::Regroupings.rank(at, ordinal), change).await
            }
            LogEntry::Regrouping { ordinal, regrouping } => {
                self.former.extend(regrouping.storages());
                sorter.push(Section::Regroupings.rank(at, ordinal), change).await
            }
            LogEntry::Message { ordinal, .. } => {
                sorter.push(Section::Messages.rank(at, ordinal), change).await
            }
        }
    }
}

fn row_rank(at: Timestamp, [high, low]: [u64; 2], storage: StorageId, ordinal: u64) -> Rank {
    [at.0, high, low, storage.0.into(), ordinal]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_window_ends_at_a_commit_and_not_in_the_outage_after_it() {
        let mut commits = CommitSample::default();
        (1..=1000).chain(90_000..91_000).for_each(|at| commits.add(Timestamp(at)));
        assert!(commits.middle().is_some_and(|at| (1..=1000).contains(&at.0)));
        assert_eq!(commits.0.last(), Some(&Timestamp(90_999)));
    }
}
