//! The key space.
//!
//! ```text
//! 0x01                         the head of the catalog
//! 0x02 object ID               an object of the catalog
//! 0x03 claim                   never has a row; DDL locks it
//! 0x04 storage                 dropped data that awaits erasure
//! 0x05                         the counter of OIDs
//! 0x05 0x01                    the mark below the writers' numbers, for `xmin`
//! 0x06 database key            the queue of an advisory lock
//! 0x07 epoch number            notifications of one transaction
//! 0x08 name                    a replication slot
//! 0x09                         the ledger of backups and restores
//! 0x09 kind …                  the state of the running backup
//! 0x0a object ID               the owner or the grants with which an object was dropped
//! 0x0b storage                 the sample of a table
//! 0x0c                         the cluster's rules of time zones
//! 0x0d                         the cluster's last start from copies
//! 0x10 storage                 the counter of a sequence
//! 0x10 storage columns         a row, or an entry of a unique index
//! 0x10 storage columns row     any other entry, which ends with the columns of its row's key
//! 0x10 storage hash row        an entry of a hash index; the hash is an integer column
//! 0x10 storage part term row   an entry of an inverted index; the part is one byte
//! 0x10 storage row code size   an entry of a vector index; the code's size has two bytes, big-endian
//! 0x10 storage 0x80 claim row  its entry for an [exclusion constraint](super::exclusion)
//! 0x10 storage 0xff row ID     the present key of a row whose primary key has changed
//! 0x10 storage 0xff 0xfa piece a piece of a large value: its epoch, its number, and the index
//! 0x10 storage 0xff 0xfb piece the same for a value that only a change log has
//! 0x10 storage 0xff 0xfc ID    marks a row that has lately moved to another partition
//! 0x10 storage 0xff 0xfd place an entry in the change log of a published table, with data
//! 0x10 storage 0xff 0xfe place the same without data, which a full disk still takes
//! ```
//!
//! A storage has four bytes, big-endian. No encoded column begins with 0xff.

use std::ops::Bound;

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{KEY_BYTES_MAX, NOTE_MARK};
use quorate_sql_schema::{
    AdvisoryLock, Index, IndexKind, IndexMethod, IndexState, KeySpan, ObjectId, StorageId, Table,
    key_in_ctid,
};
use quorate_sql_types::inverted::after_ordered_term;
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{LargeRef, Result, SqlError, UserTypes, Value};
use quorate_sql_types::{vector, work};
use serde::Serialize;

use super::large::PIECE_BYTES;
use super::row::RowId;
use crate::Claim;

const HEAD: u8 = 0x01;
const OBJECT: u8 = 0x02;
const CLAIM: u8 = 0x03;
const DROPPED: u8 = 0x04;
const OIDS: u8 = 0x05;
const ADVISORY: u8 = 0x06;
const NOTIFICATIONS: u8 = 0x07;
const SLOT: u8 = 0x08;
const LEDGER: u8 = 0x09;
const LAST_RIGHTS: u8 = 0x0a;
const SAMPLE: u8 = 0x0b;
const ZONES: u8 = 0x0c;
const ROLLBACKS: u8 = 0x0d;
const DATA: u8 = quorate_range_txn::FIRST_DATA_BYTE;
pub(crate) const AFTER_COLUMNS: u8 = 0xff;
/// These follow `AFTER_COLUMNS`. No row ID begins with them.
const PIECE: u8 = quorate_range_mvcc::PIECE_MARK[1];
const LOGGED_PIECE: u8 = 0xfb;
const DEPARTURE: u8 = 0xfc;
const LOGGED_DATA: u8 = 0xfd;
const LOGGED_ORDER: u8 = NOTE_MARK[1];
const _: () = assert!(NOTE_MARK[0] == AFTER_COLUMNS && LOGGED_ORDER == LOGGED_DATA + 1);
const PREFIX_BYTES: usize = 5;

/// The counter of OIDs and storages. It lies in the catalog, so that TRUNCATE works on a full disk.
pub(crate) const OID_COUNTER: StorageId = StorageId(0);

pub(crate) fn head() -> Bytes {
    Bytes::from_static(&[HEAD])
}

pub(crate) fn zones() -> Bytes {
    Bytes::from_static(&[ZONES])
}

pub(crate) fn rollbacks() -> Bytes {
    Bytes::from_static(&[ROLLBACKS])
}

/// It lies in the catalog, so no backup has it.
pub(crate) fn writer_mark() -> Bytes {
    Bytes::from_static(&[OIDS, 1])
}

pub(crate) fn ledger() -> Bytes {
    Bytes::from_static(&[LEDGER])
}

pub(crate) fn object(id: ObjectId) -> Bytes {
    tagged(OBJECT, &id)
}

pub(crate) fn object_id(key: &[u8]) -> Option<ObjectId> {
    postcard::from_bytes(key.strip_prefix(&[OBJECT])?).ok()
}

pub(crate) fn all_objects() -> Span {
    Span::new(vec![OBJECT], vec![OBJECT + 1])
}

pub(crate) fn last_rights(id: ObjectId) -> Bytes {
    tagged(LAST_RIGHTS, &id)
}

pub(crate) fn all_last_rights() -> Span {
    Span::new(vec![LAST_RIGHTS], vec![LAST_RIGHTS + 1])
}

pub(crate) fn sample(storage: StorageId) -> Bytes {
    [&[SAMPLE][..], &storage.0.to_be_bytes()].concat().into()
}

pub(crate) fn claim(claim: &Claim<'_>) -> Bytes {
    tagged(CLAIM, claim)
}

pub(crate) fn advisory(lock: AdvisoryLock) -> Bytes {
    tagged(ADVISORY, &(lock.database, lock.key))
}

pub(crate) fn all_advisory() -> Span {
    Span::new(vec![ADVISORY], vec![ADVISORY + 1])
}

pub(crate) fn dropped(storage: StorageId) -> Bytes {
    tagged(DROPPED, &storage)
}

pub(crate) fn all_dropped() -> Span {
    Span::new(vec![DROPPED], vec![DROPPED + 1])
}

pub(crate) fn notifications(epoch: u64, number: u64) -> Bytes {
    [&[NOTIFICATIONS][..], &epoch.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

pub(crate) fn all_notifications() -> Span {
    Span::new(vec![NOTIFICATIONS], vec![NOTIFICATIONS + 1])
}

pub(crate) fn slot(name: &str) -> Bytes {
    [&[SLOT], name.as_bytes()].concat().into()
}

pub(crate) fn all_slots() -> Span {
    Span::new(vec![SLOT], vec![SLOT + 1])
}

fn tagged(tag: u8, name: &impl Serialize) -> Bytes {
    postcard::serialize_with_flavor(name, vec![tag]).expect("postcard encodes our types").into()
}

fn prefix(storage: StorageId) -> Vec<u8> {
    let mut key = Vec::with_capacity(32);
    put_prefix(storage, &mut key);
    key
}

fn put_prefix(storage: StorageId, out: &mut Vec<u8>) {
    out.push(DATA);
    out.extend(storage.0.to_be_bytes());
}

fn put_values<'a>(index: &Index, values: impl IntoIterator<Item = &'a Value>, out: &mut Vec<u8>) {
    put_prefix(index.storage, out);
    for (column, value) in index.columns.iter().zip(values) {
        key::encode(&column.key(value), column.order, out);
    }
}

fn followed_by(key: &[u8], byte: u8) -> Vec<u8> {
    [key, &[byte]].concat()
}

pub(crate) fn counter(storage: StorageId) -> Bytes {
    match storage {
        OID_COUNTER => Bytes::from_static(&[OIDS]),
        _ => prefix(storage).into(),
    }
}

pub(crate) fn all_data() -> Span {
    Span::new(vec![DATA], vec![DATA + 1])
}

/// Every key of a storage.
pub(crate) fn all_of(storage: StorageId) -> Span {
    let start = prefix(storage);
    let end = [&start[..], &[AFTER_COLUMNS; 2]].concat();
    Span::new(start, end)
}

/// The storage of a key, and the bytes that follow it.
pub(crate) fn split(key: &[u8]) -> Option<(StorageId, &[u8])> {
    let (storage, rest) = key.strip_prefix(&[DATA])?.split_first_chunk()?;
    Some((StorageId(u32::from_be_bytes(*storage)), rest))
}

/// Whether it is the key of a row or of an index entry.
pub(crate) fn has_header(key: &[u8]) -> bool {
    split(key).is_some_and(|(_, rest)| rest.first().is_some_and(|byte| *byte != AFTER_COLUMNS))
}

/// The same key in another storage, unless it is a forward or in the change log. No term has so high
/// a part.
pub(crate) fn moved(key: &[u8], to: StorageId) -> Option<Bytes> {
    let (_, rest) = split(key)?;
    if rest.first() == Some(&AFTER_COLUMNS) && number_in_piece(key).is_none() {
        return None;
    }
    Some([&[DATA], &to.0.to_be_bytes()[..], rest].concat().into())
}

/// The key that begins with these values of the first columns of an index.
pub(crate) fn of_values<'a>(index: &Index, values: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(32);
    put_values(index, values, &mut bytes);
    if index.method == IndexMethod::Hash && bytes.len() > PREFIX_BYTES {
        let hash = crc32c::crc32c(&bytes.split_off(PREFIX_BYTES));
        key::encode(&Value::Int(hash.into()), Order::ASC, &mut bytes);
    }
    bytes
}

/// The keys that a writer locks for these values of a deferrable index: its bare key, without a row.
///
/// REINDEX CONCURRENTLY gives the index a new storage while older writers still lock in the former
/// one. Its twin has the other storage, so the key in the twin is a guard too.
pub(crate) fn guards<'a>(
    table: &'a Table,
    index: &'a Index,
    values: &'a [Value],
) -> impl Iterator<Item = Bytes> {
    // Descriptors do not name a twin. A lock in another plain index does no harm.
    let may_be_twin = |other: &&Index| {
        matches!(other.state, IndexState::Filling | IndexState::Dropping)
            && other.kind == IndexKind::Plain
            && other.method == index.method
            && other.columns.len() == index.columns.len()
            && other.positions().eq(index.positions())
    };
    let twins = table.indexes.iter().filter(may_be_twin);
    twins.chain([index]).map(move |own| of_values(own, values).into())
}

/// The values of a row that form its key in an index without expressions.
pub(crate) fn values<'a>(index: &'a Index, row: &'a [Value]) -> impl Iterator<Item = &'a Value> {
    index.positions().map(|position| &row[position])
}

/// Whether no other row may have these values in the index.
pub(crate) fn is_unique(index: &Index, values: &[Value]) -> bool {
    match index.kind {
        IndexKind::Plain => false,
        IndexKind::Unique => !values.iter().any(Value::is_null),
        IndexKind::UniqueWithNulls | IndexKind::Primary => true,
    }
}

pub(crate) fn row(table: &Table, id: RowId, row: &[Value]) -> Bytes {
    let mut bytes = Vec::with_capacity(32);
    put_row(table, id, row, &mut bytes);
    bytes.into()
}

pub(crate) fn put_row(table: &Table, id: RowId, row: &[Value], out: &mut Vec<u8>) {
    match table.primary_key() {
        Some(index) => put_values(index, values(index, row), out),
        None => {
            put_prefix(table.storage, out);
            put_id(id, out);
        }
    }
}

/// A deferrable key can have duplicates for a while, so its entries always name their rows.
pub(crate) fn entry(index: &Index, values: &[Value], row_key: &[u8]) -> Bytes {
    let bytes = of_values(index, values);
    if index.is_unique() && is_unique(index, values) {
        bytes.into()
    } else {
        with_row(bytes, row_key)
    }
}

pub(crate) fn with_row(mut bytes: Vec<u8>, row_key: &[u8]) -> Bytes {
    bytes.extend(&row_key[PREFIX_BYTES..]);
    bytes.into()
}

/// The beginning of the entries of one term, which begins with its part.
pub(crate) fn of_term(index: &Index, term: &[u8]) -> Vec<u8> {
    let mut bytes = prefix(index.storage);
    bytes.extend_from_slice(term);
    bytes
}

/// The columns of the row's key, in an entry with an ordered term.
pub(crate) fn row_after_term(entry: &[u8]) -> Option<&[u8]> {
    after_ordered_term(entry.get(PREFIX_BYTES + 1..)?)
}

/// The entry of a vector index. The code of NULL is empty.
pub(crate) fn of_vector(index: &Index, value: &Value, row_key: &[u8]) -> Bytes {
    let mut bytes = prefix(index.storage);
    bytes.extend(&row_key[PREFIX_BYTES..]);
    let code_start = bytes.len();
    if let Some((metric, components)) = index.metric().zip(vector::components(value)) {
        // The rotation takes about a step for each four dimensions.
        work::spend(components.len() / 4);
        vector::encode(metric, &components, &mut bytes);
    }
    // A longer code makes the key too large anyway.
    bytes.extend(((bytes.len() - code_start) as u16).to_be_bytes());
    bytes.into()
}

/// The columns of the row's key and the code, in such an entry.
#[inline]
pub(crate) fn row_and_code(entry: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, size) = entry.get(PREFIX_BYTES..)?.split_last_chunk()?;
    rest.split_at_checked(rest.len().checked_sub(u16::from_be_bytes(*size).into())?)
}

/// The span of the row whose key has these encoded columns.
pub(crate) fn row_span(table: &Table, columns: &[u8]) -> Span {
    let end = Bytes::from([&[DATA], &table.storage.0.to_be_bytes()[..], columns, &[0]].concat());
    Span { start: end.slice(..end.len() - 1), end }
}

pub(crate) fn all_rows(table: &Table) -> Span {
    rows_in(table.storage)
}

pub(crate) fn rows_in(storage: StorageId) -> Span {
    beginning_with(prefix(storage))
}

pub(crate) fn forward(table: &Table, id: RowId) -> Bytes {
    let mut bytes = followed_by(&prefix(table.storage), AFTER_COLUMNS);
    put_id(id, &mut bytes);
    bytes.into()
}

/// Where the pieces of a large value are.
#[derive(Clone, Copy)]
pub(crate) enum Shelf {
    /// A row of this storage has the value.
    Rows(StorageId),
    /// One transaction has written and removed the value, and slots must still send it.
    ChangeLog(StorageId),
}

impl Shelf {
    pub(crate) fn start(self) -> Vec<u8> {
        let (storage, tag) = match self {
            Self::Rows(storage) => (storage, PIECE),
            Self::ChangeLog(storage) => (storage, LOGGED_PIECE),
        };
        let mut key = prefix(storage);
        key.extend([AFTER_COLUMNS, tag]);
        key
    }

    /// The keys of all pieces of a value, ascending.
    pub(crate) fn keys(self, value: LargeRef) -> Vec<Bytes> {
        let start =
            [&self.start()[..], &value.epoch.to_be_bytes(), &value.number.to_be_bytes()].concat();
        let indexes = 0..value.bytes.div_ceil(PIECE_BYTES as u32);
        indexes.map(|index| [&start[..], &index.to_be_bytes()].concat().into()).collect()
    }
}

pub(crate) fn pieces_in(storage: StorageId) -> Span {
    Span::new(Shelf::Rows(storage).start(), Shelf::ChangeLog(storage).start())
}

/// The number of the value, if this is the key of a piece that belongs to a row.
pub(crate) fn number_in_piece(key: &[u8]) -> Option<u64> {
    let name = split(key)?.1.strip_prefix(&[AFTER_COLUMNS, PIECE])?;
    Some(u64::from_be_bytes(*name.get(size_of::<u64>()..)?.first_chunk()?))
}

pub(crate) fn departure(table: &Table, id: RowId) -> Bytes {
    let mut bytes = departures(table.storage).start.to_vec();
    put_id(id, &mut bytes);
    bytes.into()
}

pub(crate) fn departures(storage: StorageId) -> Span {
    Span::new([&prefix(storage)[..], &[AFTER_COLUMNS, DEPARTURE]].concat(), logged_data(storage))
}

pub(crate) fn is_departure(key: &[u8]) -> bool {
    split(key).is_some_and(|(_, rest)| rest.starts_with(&[AFTER_COLUMNS, DEPARTURE]))
}

pub(crate) fn change_log(storage: StorageId) -> Span {
    Span::new(
        logged_data(storage),
        [&prefix(storage)[..], &[AFTER_COLUMNS, LOGGED_ORDER + 1]].concat(),
    )
}

/// The beginning of the entries that hold rows or messages.
pub(crate) fn logged_data(storage: StorageId) -> Vec<u8> {
    [&prefix(storage)[..], &[AFTER_COLUMNS, LOGGED_DATA]].concat()
}

/// The beginning of the other entries.
pub(crate) fn logged_order(storage: StorageId) -> Vec<u8> {
    [&prefix(storage)[..], &[AFTER_COLUMNS, LOGGED_ORDER]].concat()
}

/// The bytes of a key after either beginning, if it is in a change log.
pub(crate) fn place_in_change_log(key: &[u8]) -> Option<&[u8]> {
    match split(key)?.1 {
        [AFTER_COLUMNS, LOGGED_DATA | LOGGED_ORDER, place @ ..] => Some(place),
        _ => None,
    }
}

fn put_id(id: RowId, out: &mut Vec<u8>) {
    for part in [id.epoch, id.number] {
        key::encode(&Value::Int(part.cast_signed()), Order::ASC, out);
    }
}

/// Reads the columns of an index back, for messages. Some types return only an equal value.
pub(crate) fn decode(
    table: &Table,
    index: &Index,
    mut columns: &[u8],
    user_types: Option<&dyn UserTypes>,
) -> Result<Vec<Value>> {
    let parts = index.columns.iter();
    parts
        .map(|part| {
            key::decode_with(
                &mut columns,
                part.ty(table),
                part.order,
                part.key_collation,
                user_types,
            )
        })
        .collect()
}

/// The rows of this table that may have these values of `ctid`. Disjoint and ascending.
pub(crate) fn of_ctids(table: &Table, wanted: &[KeySpan]) -> Vec<Span> {
    let rows = all_rows(table);
    let keys = wanted.iter().filter_map(|span| key_in_ctid(span.prefix.first()?));
    let mut keys =
        Vec::from_iter(keys.filter(|key| key.len() <= KEY_BYTES_MAX && rows.contains(key)));
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().map(Span::of_key).collect()
}

/// Disjoint and ascending. Without an index, all rows of the table.
pub(crate) fn spans(table: &Table, index: Option<&Index>, wanted: &[KeySpan]) -> Result<Vec<Span>> {
    let mut spans = Vec::with_capacity(wanted.len());
    for keys in wanted {
        let used = keys.prefix.len() + usize::from(keys.range.is_some());
        spans.push(match index {
            Some(index) if index.method == IndexMethod::Hash && keys.prefix.is_empty() => {
                return Err(SqlError::internal("a scan of a hash index has no value"));
            }
            Some(index) if used <= index.columns.len() + table.key_suffix(index).len() => {
                span(table, index, keys)
            }
            None if used == 0 => all_rows(table),
            _ => return Err(SqlError::internal("a span has more columns than its index")),
        });
    }
    spans.retain(|span| !span.is_empty());
    spans.sort_unstable();
    spans.dedup_by(|later, earlier| {
        let overlaps = later.start < earlier.end;
        if overlaps && later.end > earlier.end {
            earlier.end = later.end.clone();
        }
        overlaps
    });
    Ok(spans)
}

/// Whether the span has one row at most.
pub(crate) fn is_point(index: &Index, keys: &KeySpan) -> bool {
    keys.prefix.len() == index.columns.len() && index.is_unique() && is_unique(index, &keys.prefix)
}

fn span(table: &Table, index: &Index, keys: &KeySpan) -> Span {
    let mut columns = index.columns.iter().chain(table.key_suffix(index));
    let mut prefix = of_values(index, &keys.prefix);
    for (column, value) in columns.clone().zip(&keys.prefix).skip(index.columns.len()) {
        key::encode(&column.key(value), column.order, &mut prefix);
    }
    let Some((lower, upper)) = &keys.range else {
        return if is_point(index, keys) { Span::of_key(&prefix) } else { beginning_with(prefix) };
    };
    let column = columns.nth(keys.prefix.len()).expect("the caller has counted the columns");
    let equal = |value| {
        let mut bytes = prefix.clone();
        key::encode(&column.key(value), column.order, &mut bytes);
        beginning_with(bytes)
    };
    let (first, last) = if column.order.descending { (upper, lower) } else { (lower, upper) };
    let start = match first {
        Bound::Included(value) => equal(value).start,
        Bound::Excluded(value) => equal(value).end,
        Bound::Unbounded => followed_by(&prefix, key::NOT_NULL).into(),
    };
    let end = match last {
        Bound::Included(value) => equal(value).end,
        Bound::Excluded(value) => equal(value).start,
        Bound::Unbounded => followed_by(&prefix, key::NOT_NULL + 1).into(),
    };
    Span { start, end }
}

pub(crate) fn beginning_with(mut columns: Vec<u8>) -> Span {
    columns.push(AFTER_COLUMNS);
    let end = Bytes::from(columns);
    Span { start: end.slice(..end.len() - 1), end }
}
