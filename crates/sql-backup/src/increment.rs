//! Reads the contents of an incremental backup: all changes, merged with the rows that were loaded.
//!
//! Descriptors have the lowest keys, so they reveal each loaded storage before its turn.

use std::collections::{BTreeMap, VecDeque};

use quorate_range_placement::Timestamp;
use quorate_range_txn::{Changes, LOADED};
use quorate_sql_schema::StorageId;
use quorate_sql_store::{PublishedRows, Store, published_storages, transfer};

use crate::error::Result;
use crate::format::Entry;

pub(crate) struct Increment {
    store: Store,
    changes: Changes,
    changed: VecDeque<Entry>,
    /// The storages that are still to be read, with the commits that have published them.
    published: BTreeMap<StorageId, Timestamp>,
    /// The reader of the first one.
    rows: Option<PublishedRows>,
    loaded: VecDeque<Entry>,
}

impl Increment {
    pub(crate) fn new(store: &Store, after: Timestamp, until: Timestamp) -> Self {
        let spans = vec![transfer::objects_span(), transfer::data_span()];
        let changes = store.node().transactions().changes(spans, after, until).in_key_order();
        let (changed, published, rows, loaded) = Default::default();
        Self { store: store.clone(), changes, changed, published, rows, loaded }
    }

    /// Entries ascend by key and timestamp. The read can continue after an error of a range.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<Entry>>> {
        if self.changed.is_empty() {
            for change in self.changes.next_page().await?.unwrap_or_default() {
                let storages = published_storages(&change)?;
                self.published.extend(storages.into_iter().map(|storage| (storage, change.at)));
                self.changed.push_back(Entry { key: change.key, at: change.at, value: change.new });
            }
        }
        let data = transfer::data_span();
        if self.changed.back().is_none_or(|last| data.contains(&last.key)) {
            self.read_loaded().await?;
        }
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
            && let Some((&storage, &commit)) = self.published.first_key_value()
        {
            let span = transfer::storage_span(storage);
            let rows = match &mut self.rows {
                Some(rows) => rows,
                none => none.insert(PublishedRows::open(&self.store, span, commit).await?),
            };
            let Some(page) = rows.next_page().await? else {
                self.published.remove(&storage);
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
