//! The rows beside the ledger that describe the running backup, earlier ones, and the unfinished
//! restore.

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{Isolation, LockMode, Purpose, Row, Transaction};
use quorate_sql_store::{Store, transfer};
use quorate_sql_types::SqlError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Result;

const FORMAT: u8 = 1;

/// The byte that follows the ledger's key. Transactions lock the rows in this order.
#[derive(Clone, Copy)]
pub(crate) enum Record {
    Run = 1,
    Outcomes = 2,
    Frontier = 3,
    /// Followed by a slot.
    Part = 4,
    /// Followed by the backup's position and chain, the part, and the file's number.
    File = 5,
    Restore = 6,
    /// Followed by the restore's ID, and the number of a piece.
    Mapping = 7,
    LoadFrontier = 8,
    /// Followed by a slot.
    LoadPart = 9,
    /// From format level 4 on.
    Authorship = 10,
}

impl Record {
    pub(crate) fn key(self) -> Bytes {
        self.key_with(&[])
    }

    pub(crate) fn key_with(self, suffix: &[u8]) -> Bytes {
        [&transfer::ledger_key()[..], &[self as u8], suffix].concat().into()
    }

    /// The keys that continue this prefix. No suffix continues with 0xff.
    pub(crate) fn span(self, prefix: &[u8]) -> Span {
        Span::new(self.key_with(prefix), self.key_with(&[prefix, &[u8::MAX]].concat()))
    }
}

pub(crate) fn begin(store: &Store) -> Transaction {
    store.node().transactions().begin(Isolation::ReadCommitted)
}

pub(crate) fn decode<T: DeserializeOwned>(row: &Row) -> Result<T> {
    decode_bytes(&row.value)
}

pub(crate) fn decode_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let body = bytes.strip_prefix(&[FORMAT]);
    let decoded = body.and_then(|body| postcard::from_bytes(body).ok());
    decoded.ok_or_else(|| SqlError::corrupt("record of a backup").into())
}

pub(crate) fn encode(record: &impl Serialize) -> Bytes {
    postcard::serialize_with_flavor(record, vec![FORMAT])
        .expect("postcard encodes our types")
        .into()
}

pub(crate) async fn read<T: DeserializeOwned>(store: &Store, key: Bytes) -> Result<Option<T>> {
    store.node().transactions().get(key).await?.as_ref().map(decode).transpose()
}

pub(crate) async fn lock<T: DeserializeOwned>(
    transaction: &mut Transaction,
    key: Bytes,
) -> Result<Option<T>> {
    let mut granted = transaction.lock_all(&[key], LockMode::Update, Purpose::Newest).await?;
    granted.pop().and_then(|granted| granted.row).as_ref().map(decode).transpose()
}
