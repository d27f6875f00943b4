//! The rows beside the ledger that describe the running backup. They need format level 2.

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
pub(super) enum Record {
    Run = 1,
    Outcomes = 2,
    Frontier = 3,
    /// Followed by a slot.
    Part = 4,
    /// Followed by the backup's position and chain, the part, and the file's number.
    File = 5,
}

impl Record {
    pub(super) fn key(self) -> Bytes {
        self.key_with(&[])
    }

    pub(super) fn key_with(self, suffix: &[u8]) -> Bytes {
        [&transfer::ledger_key()[..], &[self as u8], suffix].concat().into()
    }

    /// The keys that continue this prefix. No suffix continues with 0xff.
    pub(super) fn span(self, prefix: &[u8]) -> Span {
        Span::new(self.key_with(prefix), self.key_with(&[prefix, &[u8::MAX]].concat()))
    }
}

pub(super) fn begin(store: &Store) -> Transaction {
    store.node().transactions().begin(Isolation::ReadCommitted)
}

pub(super) fn decode<T: DeserializeOwned>(row: &Row) -> Result<T> {
    let body = row.value.strip_prefix(&[FORMAT]);
    let decoded = body.and_then(|body| postcard::from_bytes(body).ok());
    decoded.ok_or_else(|| SqlError::corrupt("record of a backup").into())
}

pub(super) fn encode(record: &impl Serialize) -> Bytes {
    postcard::to_extend(record, vec![FORMAT]).expect("postcard encodes our types").into()
}

pub(super) async fn read<T: DeserializeOwned>(store: &Store, key: Bytes) -> Result<Option<T>> {
    store.node().transactions().get(key).await?.as_ref().map(decode).transpose()
}

pub(super) async fn lock<T: DeserializeOwned>(
    transaction: &mut Transaction,
    key: Bytes,
) -> Result<Option<T>> {
    let mut granted = transaction.lock_all(&[key], LockMode::Update, Purpose::Newest).await?;
    granted.pop().and_then(|granted| granted.row).as_ref().map(decode).transpose()
}
