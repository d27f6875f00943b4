//! Reads the contents of an incremental backup: all changes, merged with the rows that were loaded.

use std::collections::{BTreeMap, VecDeque};

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Changes, LOADED};
use quorate_sql_schema::StorageId;
use quorate_sql_store::{PublishedRows, Store, published_storages, transfer};

use crate::error::Result;
use crate::format::Entry;

pub(super) struct Increment {
    store: Store,
    changes: Changes,
    changed: VecDeque<Entry>,
    /// The storages that are still to be read, with the commits that have published them.
    published: BTreeMap<Span, Timestamp>,
    /// The reader of the first one.
    rows: Option<PublishedRows>,
    loaded: VecDeque<Entry>,
}

/// The storages that may have got loaded rows, with the commits that have published them.
pub(super) async fn published(
    store: &Store,
    after: Timestamp,
    until: Timestamp,
) -> Result<BTreeMap<StorageId, Timestamp>> {
    let (spans, mut published) = (vec![transfer::objects_span()], BTreeMap::new());
    let mut changes = store.node().transactions().changes(spans, after, until).in_key_order();
    while let Some(page) = changes.next_page().await? {
        for change in page {
            let storages = published_storages(&change)?;
            published.extend(storages.into_iter().map(|storage| (storage, change.at)));
        }
    }
    Ok(published)
}

impl Increment {
    pub(super) fn new(
        store: &Store,
        changes: Changes,
        published: &BTreeMap<StorageId, Timestamp>,
        window: &Span,
    ) -> Self {
        let within = published.iter().filter_map(|(storage, commit)| {
            Some((transfer::storage_span(*storage).intersection(window)?, *commit))
        });
        let (changes, published) = (changes.in_key_order(), within.collect());
        let (changed, rows, loaded) = Default::default();
        Self { store: store.clone(), changes, changed, published, rows, loaded }
    }

    /// Entries ascend by key and timestamp. The read can continue after an error of a range.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<Entry>>> {
        if self.changed.is_empty() {
            for change in self.changes.next_page().await?.unwrap_or_default() {
                self.changed.push_back(Entry { key: change.key, at: change.at, value: change.new });
            }
        }
        self.read_loaded().await?;
        let mut page = Vec::new();
        while let (Some(loaded), Some(changed)) = (self.loaded.front(), self.changed.front()) {
            let next = if loaded.key <= changed.key { &mut self.loaded } else { &mut self.changed };
            page.extend(next.pop_front());
        }
        if page.is_empty() {
            // One side has nothing that could precede the other.
            page.extend(self.loaded.drain(..).chain(self.changed.drain(..)));
        }
        Ok((!page.is_empty()).then_some(page))
    }

    async fn read_loaded(&mut self) -> Result {
        while self.loaded.is_empty()
            && let Some((span, &commit)) = self.published.first_key_value()
        {
            let rows = match &mut self.rows {
                Some(rows) => rows,
                none => none.insert(PublishedRows::open(&self.store, span.clone(), commit).await?),
            };
            let Some(page) = rows.next_page().await? else {
                self.published.pop_first();
                self.rows = None;
                continue;
            };
            // Every other version is among the changes of this backup, or is in an earlier one.
            let loaded = page.into_iter().filter(|row| row.version == Some(LOADED));
            let entries =
                loaded.map(|row| Entry { key: row.key, at: LOADED, value: Some(row.value) });
            self.loaded.extend(entries);
        }
        Ok(())
    }
}
