//! What backups, restores and templates must know of keys, rows and counters.

use std::ops::Range;

use bytes::Bytes;
use quorate_range_cluster::Node;
use quorate_range_placement::Span;
use quorate_range_txn::{Isolation, LockMode, ScanOptions, Snapshot, Transaction};
use quorate_sql_resources::Reservation;
use quorate_sql_schema::{Catalog, Object, Relation, StorageId};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value, work};

use crate::errors::{Attempt, Fault};
use crate::format::row::{Header, convert_values};
use crate::format::{descriptor, keys, record};
use crate::rows::{Bulk, Item, RowAccess};
use crate::schema::Head;
use crate::sequences::counter::{self, Counter};
use crate::{Position, Store};

/// The format of this release's rows. Each descriptor names its own format.
pub const FORMAT: u8 = record::FORMAT;

/// Changes a value of a restored row.
pub type Conversion<'a> = &'a dyn Fn(&Value) -> Value;

/// The key of the row that records backups and restores. All keys that begin with it are theirs too.
pub fn ledger_key() -> Bytes {
    keys::ledger()
}

/// The keys of all descriptors.
pub fn objects_span() -> Span {
    keys::all_objects()
}

/// The keys of all storages.
pub fn data_span() -> Span {
    keys::all_data()
}

/// The keys of one storage.
pub fn storage_span(storage: StorageId) -> Span {
    keys::all_of(storage)
}

/// Reads a descriptor. Fails if it is damaged, or has a newer format.
pub fn decode_object(value: &[u8]) -> Result<Object> {
    descriptor::decode(value)
}

/// The same key in another storage. `None` for a forward, which only running statements need, and
/// for an entry of a change log, which only slots need.
pub fn moved_key(key: &[u8], to: StorageId) -> Option<Bytes> {
    keys::moved(key, to)
}

/// Whether the key is the counter of a sequence.
pub fn is_counter(key: &[u8]) -> bool {
    keys::split(key).is_some_and(|(_, rest)| rest.is_empty())
}

/// Prepares the value of a key for another storage, and raises `row_number` to that of its row ID.
/// Fails if the value is damaged.
pub fn moved_value(
    key: &[u8],
    value: Bytes,
    conversion: Option<Conversion<'_>>,
    row_number: &mut u64,
) -> Result<Bytes> {
    if is_counter(key) {
        return Ok(record::encode(&Counter { owner: None, ..record::decode(&value)? }));
    }
    if let Some(number) = keys::number_in_piece(key) {
        // Large values are named like rows. `put_copies` converts them.
        *row_number = number.max(*row_number);
        return Ok(value);
    }
    let header = Header::of(&value)?;
    *row_number = header.id.number.max(*row_number);
    match conversion {
        Some(convert) => convert_values(&value, convert),
        None if header.writer.is_some() => convert_values(&value, &Value::clone),
        None => Ok(value),
    }
}

/// Locks the counter of OIDs and storages, and returns the first number that no node has received.
pub async fn next_oid(transaction: &mut Transaction) -> Result<Oid> {
    let row = transaction.lock_for_write(keys::counter(keys::OID_COUNTER), LockMode::Update).await;
    let row = row.map_err(explain)?.ok_or_else(|| SqlError::corrupt("counter"))?;
    let Counter { limit, .. } = record::decode(&row.value)?;
    Ok(limit.value as Oid + Oid::from(limit.is_called))
}

/// Raises that locked counter. Fails with 54000 beyond its end.
pub async fn set_next_oid(transaction: &mut Transaction, next: Oid) -> Result<()> {
    let exhausted = |_| SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all OIDs are used");
    let position =
        Position { value: i32::try_from(next).map_err(exhausted)?.into(), is_called: false };
    counter::write(transaction, keys::OID_COUNTER, position).await.map_err(explain)
}

fn explain(fault: impl Into<Fault>) -> SqlError {
    fault.into().explain(&Catalog::default())
}

impl Store {
    /// Marks these storages for erasure, unless the catalog uses one of them. Only a forced recovery
    /// can cause that.
    pub async fn abandon(&self, transaction: &mut Transaction, storages: Range<u32>) -> Result<()> {
        let catalog = self.confirmed_catalog().await?;
        let mut later =
            catalog.relations_stored_in(StorageId(storages.start)..=StorageId(u32::MAX));
        if later.next().and_then(Relation::storage).is_some_and(|own| storages.contains(&own.0)) {
            return Ok(());
        }
        for storage in storages.map(StorageId) {
            let mark = Some(record::encode(&storage));
            transaction.write_covered(keys::dropped(storage), mark).await.map_err(explain)?;
        }
        Ok(())
    }

    /// A node that has loaded any later catalog gives its rows higher numbers than this. Restored rows
    /// have the epochs of another cluster, so only the number keeps their IDs apart from new ones.
    pub async fn raise_row_numbers(&self, highest: u64) -> Result<()> {
        let raised: Attempt = async {
            let mut transaction = self.shared.side_transaction();
            let mut head = Head::lock(&mut transaction, LockMode::Update).await?;
            head.restored_row_number = head.restored_row_number.max(highest);
            head.commit(transaction).await
        }
        .await;
        raised.map_err(explain)
    }
}

/// All storages at one moment.
pub struct CopySource(Transaction);

impl CopySource {
    pub(crate) async fn open(node: &Node) -> Result<Self> {
        let mut reader = node.transactions().begin(Isolation::RepeatableRead);
        reader.snapshot().await.map_err(explain)?;
        Ok(Self(reader))
    }

    /// Gathers the keys of one storage as those of another.
    pub(crate) async fn copy(
        &mut self,
        access: &mut RowAccess,
        bulk: &mut Bulk,
        from: StorageId,
        to: StorageId,
        conversion: Option<&(dyn Fn(&Value) -> Value + Sync)>,
    ) -> Attempt {
        let Self(reader) = self;
        let opened =
            reader.open(vec![keys::all_of(from)], ScanOptions::default(), Snapshot::Statement);
        let mut cursor = opened.map_err(explain)?;
        while let Some(page) = reader.next_page(&mut cursor).await.map_err(explain)? {
            let mut memory = Reservation::default();
            memory.grow(
                page.iter().map(|row| row.key.len() + row.value.len()).sum(),
                &access.share,
            )?;
            for row in page {
                let Some(key) = keys::moved(&row.key, to) else { continue };
                let value = match conversion.filter(|_| keys::number_in_piece(&key).is_none()) {
                    Some(convert) => convert_values(&row.value, convert)?,
                    None => row.value,
                };
                let item = Item { key: &key, value: &value, is_unique: false, row_key: &[] };
                bulk.sorter_for(to).push(item, &access.share);
            }
            bulk.make_room_to_gather(access).await?;
            work::yield_now().await;
        }
        Ok(())
    }
}
