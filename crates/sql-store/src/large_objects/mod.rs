//! Large objects: files of bytes with an OID, an owner and grants.
//!
//! An application can have millions, so they are rows in [three hidden tables](LargeObjectTable) of their
//! database. An object has one row of metadata, and a row for each page of 2 KiB that was ever written.
//! For example, writing `abc` at the offset 5,000 of an empty object stores the size 5,003, and page 2
//! with 904 zeros before those bytes. Pages 0 and 1 are a hole, which reads as zeros.
//!
//! # Invariants
//!
//! - Every change of an object locks and writes its metadata. That lock covers its pages and its comment,
//!   so writers take turns, and the commit refuses a writer that has lost the lock in a failover. It also
//!   lets SERIALIZABLE validate only that row.
//! - Metadata names a role by its place in a list of the hidden schema. That list only grows. A restore
//!   can so renumber roles without changing a row, and DROP ROLE knows where it must search.
//! - Every writer has a weak lock on the table of metadata. DROP ROLE takes a strong one before it searches.
//!
//! | module | job |
//! |---|---|
//! | `schema` | creates the tables, and lists roles |
//! | `metadata` | creates, finds, changes and removes objects |
//! | `pages` | reads, writes and truncates bytes |
//! | `descriptors` | the open objects of a transaction |
//! | `rights` | checks who may open an object |

mod descriptors;
mod metadata;
mod pages;
mod rights;
mod schema;

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{self as txn, ScanOptions, Snapshot};
use quorate_sql_schema::{LargeObjectSchema, LargeObjectTable, Row, Table};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value, codec, work};

pub(crate) use self::descriptors::Descriptors;
pub use self::descriptors::{OpenMode, Whence};
pub use self::metadata::LargeObject;
use crate::SqlTransaction;
use crate::format::keys;
use crate::format::row::{Header, encode_row};

/// The large objects of one database, as a transaction sees them.
pub struct LargeObjects<'a> {
    transaction: &'a mut SqlTransaction,
    database: Oid,
    /// The role whose rights count.
    user: Oid,
    /// `None` if the database has never had one.
    hidden: Option<LargeObjectSchema>,
}

/// A scan of one of the hidden tables.
pub struct LargeObjectScan {
    cursor: txn::Cursor,
}

impl<'a> LargeObjects<'a> {
    /// Sends no message.
    pub fn of(transaction: &'a mut SqlTransaction, database: Oid) -> Self {
        let hidden = LargeObjectSchema::of(transaction.catalog(), database);
        Self { user: transaction.user(), transaction, database, hidden }
    }

    /// Uses the rights of this role in place of the transaction's.
    #[must_use]
    pub fn with_user(self, user: Oid) -> Self {
        Self { user, ..self }
    }

    /// Opens a scan at the statement's snapshot, of all objects or of one. `None` if there is no table.
    pub fn scan(
        &mut self,
        table: LargeObjectTable,
        object: Option<Oid>,
    ) -> Result<Option<LargeObjectScan>> {
        let Some(hidden) = &self.hidden else { return Ok(None) };
        let table = hidden.table(table);
        let span = object.map_or_else(|| keys::all_rows(table), |oid| rows_from(table, oid, None));
        self.open_scan(span, Snapshot::Statement).map(Some)
    }

    /// The next rows of a scan, with the columns of its table.
    pub async fn next_rows(&mut self, scan: &mut LargeObjectScan) -> Result<Option<Vec<Row>>> {
        let page = self.next_page(scan).await?;
        page.map(|rows| rows.iter().map(|row| decode(&row.value)).collect()).transpose()
    }

    fn open_scan(&mut self, span: Span, snapshot: Snapshot) -> Result<LargeObjectScan> {
        let opened = self.keys().open(vec![span], ScanOptions::default(), snapshot);
        Ok(LargeObjectScan { cursor: self.explained(opened)? })
    }

    async fn next_page(&mut self, scan: &mut LargeObjectScan) -> Result<Option<Vec<txn::Row>>> {
        work::yield_now().await;
        let page = self.keys().next_page(&mut scan.cursor).await;
        self.explained(page)
    }

    fn keys(&mut self) -> &mut txn::Transaction {
        &mut self.transaction.access.inner
    }

    fn explained<T>(&self, result: Result<T, txn::Error>) -> Result<T> {
        result.map_err(|error| self.transaction.explain(error))
    }

    /// The key and the stored form of a row.
    fn encode(&mut self, table: &Table, row: &[Value]) -> (Bytes, Bytes) {
        let id = self.transaction.access.new_row_id();
        (keys::row(table, id, row), encode_row(table, Header::new(id), row))
    }

    /// The transaction must have locked the row's object.
    async fn put_row(&mut self, table: &Table, row: &[Value]) -> Result<()> {
        let (key, value) = self.encode(table, row);
        let written = self.keys().write_covered(key, Some(value)).await;
        self.explained(written)
    }

    /// The transaction must have locked the row's object.
    async fn remove_row(&mut self, key: Bytes) -> Result<()> {
        let written = self.keys().write_covered(key, None).await;
        self.explained(written)
    }
}

fn key_of(table: &Table, object: Oid, page: Option<u64>) -> Bytes {
    let page = page.map(|number| Value::Int(number.cast_signed()));
    keys::of_values(&table.indexes[0], [Value::Oid(object)].iter().chain(&page)).into()
}

/// The rows of an object, perhaps only from a page on.
fn rows_from(table: &Table, object: Oid, page: Option<u64>) -> Span {
    let end = [&key_of(table, object, None)[..], &[keys::AFTER_COLUMNS]].concat();
    Span::new(key_of(table, object, page), end)
}

fn decode(stored: &[u8]) -> Result<Row> {
    let (mut input, mut row) = (Header::skip(stored)?, Row::new());
    while !input.is_empty() {
        row.push(codec::decode(&mut input)?);
    }
    Ok(row)
}

fn damaged() -> SqlError {
    SqlError::corrupt("large object")
}

fn missing(object: Oid) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("large object {object} does not exist"))
}
