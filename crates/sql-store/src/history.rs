//! Reads the catalog of the past, and the stored versions that feeds and backups find.

use std::sync::Arc;

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Error, KeyChange};
use quorate_sql_schema::{Catalog, CatalogVersion, Object, ObjectId, Row, StorageId, Table};
use quorate_sql_types::{Result, SqlError, SqlState};

use crate::Store;
use crate::errors::{Attempt, Fault};
use crate::format::row::{Header, Projection};
use crate::format::{keys, large, record};
pub use crate::large::{Origin, PastError};
use crate::past::past_head;
use crate::schema::{Head, decode_object};

/// The keys of the catalog's head and objects.
pub fn catalog_span() -> Span {
    Span::new(keys::head(), keys::all_objects().end)
}

/// The keys of a table's rows.
pub fn rows_span(storage: StorageId) -> Span {
    keys::rows_in(storage)
}

/// The keys of the pieces of a table's large values.
pub fn pieces_span(storage: StorageId) -> Span {
    keys::pieces_in(storage)
}

/// Whether a stored row refers to pieces.
pub fn has_large_values(stored: &[u8]) -> bool {
    large::has_references(stored)
}

/// The storage to which a key belongs.
pub fn storage_of(key: &[u8]) -> Option<StorageId> {
    keys::split(key).map(|(storage, _)| storage)
}

/// Whether the key holds an object of the catalog other than a row count.
pub fn is_definition(key: &[u8]) -> bool {
    !matches!(keys::object_id(key), None | Some(ObjectId::Statistics(_)))
}

/// Whether this is the change of the head by which a node has joined. Only such a commit can record a
/// rollback.
pub fn is_join(change: &KeyChange) -> bool {
    let last_epoch = |stored: Option<&[u8]>| Some(record::decode::<Head>(stored?).ok()?.last_epoch);
    change.key == keys::head()
        && last_epoch(change.old.as_deref()) != last_epoch(change.new.as_deref())
}

/// Names a stored row through all its updates. Above zero, and ascending in each node's inserts.
pub fn row_id(stored: &[u8]) -> Result<[u64; 2]> {
    Header::of(stored).map(|header| [header.id.epoch, header.id.number])
}

/// Reads the object of a [`LogEntry::Definition`](crate::LogEntry::Definition).
pub fn logged_definition(descriptor: &[u8]) -> Result<Object> {
    decode_object(descriptor, None)
}

/// Reads whole stored rows, also if they were written under an earlier descriptor.
pub struct RowDecoder(Projection);

impl RowDecoder {
    /// For the columns of this descriptor.
    pub fn new(table: &Table) -> Self {
        Self(Projection::whole(table))
    }

    /// One value for each column. Large values are left to [`Store::read_past_value`].
    pub fn decode(&self, stored: &[u8]) -> Result<Row> {
        let mut row = Row::new();
        self.0.read_lazily(stored, &mut row).map(|_| row)
    }
}

impl Store {
    /// The catalog with exactly the commits up to a timestamp.
    ///
    /// # Errors
    /// Those of [`explain_past`](Self::explain_past). A forced recovery ends the kept history.
    pub async fn catalog_at(&self, at: Timestamp) -> Result<Arc<Catalog>> {
        self.load_at(at).await.map_err(|fault| match fault {
            Fault::Range(error) => self.explain_past(error),
            fault => fault.explain(&self.catalog()),
        })
    }

    async fn load_at(&self, at: Timestamp) -> Attempt<Arc<Catalog>> {
        let mut transaction = self.node().transactions().begin_at(at).await?;
        // A reader at position 0 has no rows, so it has none of another cluster.
        let head = match at {
            Timestamp::ZERO => Head::of(transaction.get(keys::head()).await?)?,
            _ => past_head(&mut transaction).await?,
        };
        let cached = self.catalog();
        // A forced recovery may have taken commits that the reader has already seen.
        if head.recovered < self.shared.recovered {
            return Err(Error::TooOld.into());
        }
        if head.version == cached.version().committed {
            return Ok(cached);
        }
        // The present head lists all that has changed since a recent version.
        let changed = match head.version < cached.version().committed {
            true => Head::of(self.node().transactions().get(keys::head()).await?)?
                .changed_since(head.version),
            false => head.changed_since(cached.version().committed),
        };
        self.shared.load_changed(&mut transaction, &head, &cached, changed).await.map(Arc::new)
    }

    /// Applies what one commit has changed in [`catalog_span`].
    pub fn catalog_after(&self, before: &Catalog, commit: &[KeyChange]) -> Result<Arc<Catalog>> {
        let head = commit
            .iter()
            .find(|change| change.key == keys::head())
            .and_then(|change| change.new.as_ref());
        let version = match head {
            Some(head) => {
                CatalogVersion { committed: record::decode::<Head>(head)?.version, private: 0 }
            }
            None => before.version(),
        };
        let cached = self.catalog();
        if head.is_some() && cached.version() == version {
            return Ok(cached);
        }
        let mut catalog = before.clone();
        for change in commit {
            match (keys::object_id(&change.key), &change.new) {
                (Some(_), Some(value)) => catalog.put(decode_object(value, Some(change.at))?),
                (Some(id), None) => catalog.remove(id),
                (None, _) => {}
            }
        }
        catalog.set_version(version);
        Ok(Arc::new(catalog))
    }

    /// Explains a failed read of the past: 72000 before the kept history, 22023 in the future, and
    /// 58000 if a range does not answer.
    pub fn explain_past(&self, error: Error) -> SqlError {
        match error {
            Error::TooOld => SqlError::new(SqlState::SNAPSHOT_TOO_OLD, error.to_string()),
            Error::FutureTimestamp(_) => SqlError::invalid_parameter(error.to_string()),
            error => Fault::Range(error).explain(&self.catalog()),
        }
    }
}
