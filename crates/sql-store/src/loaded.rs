//! Finds the rows that a commit has published without writing them: those of loads and restores.
//!
//! They are older than that commit, so a read of its changes misses them.

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Cursor, Error, KeyChange, Row, ScanOptions, Snapshot, Transaction};
use quorate_sql_schema::{Index, Object, StorageId, Table, ValidFrom};
use quorate_sql_types::Result;

use crate::Store;
use crate::format::{descriptor, keys};

/// The storages that may have such rows, if this is the change of a table's descriptor.
pub fn published_storages(change: &KeyChange) -> Result<Vec<StorageId>> {
    if keys::object_id(&change.key).is_none() {
        return Ok(Vec::new());
    }
    let Some(Object::Table(table)) = change.new.as_deref().map(descriptor::decode).transpose()?
    else {
        return Ok(Vec::new());
    };
    // A load or restore dates the descriptor, to keep older snapshots away.
    let is_dated = table.valid_from != ValidFrom::Always;
    let indexes =
        ready_indexes(&table).filter(|index| is_dated || index.valid_from != ValidFrom::Always);
    let mut storages = Vec::from_iter(indexes.map(|index| index.storage));
    storages.extend(is_dated.then_some(table.storage));
    if let Some(Object::Table(old)) = change.old.as_deref().map(descriptor::decode).transpose()? {
        storages.retain(|storage| {
            *storage != old.storage && ready_indexes(&old).all(|index| index.storage != *storage)
        });
    }
    Ok(storages)
}

fn ready_indexes(table: &Table) -> impl Iterator<Item = &Index> {
    table.secondary_indexes().iter().filter(|index| index.is_ready())
}

/// Reads the rows that a commit has left as they were, in key order.
pub struct PublishedRows {
    reader: Transaction,
    cursor: Cursor,
    commit: Timestamp,
}

impl PublishedRows {
    /// Sends no request to the span's ranges yet.
    pub async fn open(store: &Store, span: Span, commit: Timestamp) -> Result<Self, Error> {
        let mut reader = store.node().transactions().begin_at(commit).await?;
        let cursor = reader.open(vec![span], ScanOptions::default(), Snapshot::Statement)?;
        Ok(Self { reader, cursor, commit })
    }

    /// A page may be empty. The read can continue after an error.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Row>>, Error> {
        let Some(mut rows) = self.reader.next_page(&mut self.cursor).await? else {
            return Ok(None);
        };
        rows.retain(|row| row.version < Some(self.commit));
        Ok(Some(rows))
    }
}
