//! Responses of the store, and the changes that commands make.

use std::sync::Arc;

use crate::error::KvError;
use crate::revision::{LeaseId, Revision};

/// A key-value pair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Vec<u8>,
    /// The revision at which the key was created.
    pub create_revision: Revision,
    /// The revision of the last put.
    pub mod_revision: Revision,
    /// The number of puts since the key was created, from 1.
    pub version: i64,
    /// The value.
    pub value: Vec<u8>,
    /// The lease; 0 for none.
    pub lease: LeaseId,
}

/// The response to a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResponse {
    /// The store's revision, whichever was read. In a transaction, its new revision.
    pub revision: Revision,
    /// The keys.
    pub kvs: Vec<KeyValue>,
    /// The limit cut off some keys.
    pub more: bool,
    /// The number of keys in the range, regardless of the limit and filters.
    pub count: i64,
}

/// The response to a put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutResponse {
    /// The revision of the put.
    pub revision: Revision,
    /// The previous key-value pair, if it was requested and exists.
    pub previous: Option<KeyValue>,
}

/// The response to a delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeResponse {
    /// The store's revision after the delete.
    pub revision: Revision,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The deleted key-value pairs, if requested.
    pub previous: Vec<KeyValue>,
}

/// The response to a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResponse {
    /// The store's revision after the transaction; 0 for a nested one, as in etcd.
    pub revision: Revision,
    /// Whether the comparisons held.
    pub succeeded: bool,
    /// The responses to the operations that ran.
    pub responses: Vec<ResponseOp>,
}

/// The response to an operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseOp {
    /// To a range.
    Range(RangeResponse),
    /// To a put.
    Put(PutResponse),
    /// To a delete.
    DeleteRange(DeleteRangeResponse),
    /// To a nested transaction.
    Txn(TxnResponse),
}

/// The response to a grant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseGrantResponse {
    /// The store's revision, which a grant does not change.
    pub revision: Revision,
    /// The lease.
    pub lease: LeaseId,
    /// Its duration in seconds.
    pub ttl_seconds: i64,
}

/// The response to an expiry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseExpireResponse {
    /// The store's revision after the expiry.
    pub revision: Revision,
    /// The number of leases that ended; 0 if the command was in an entry of another term.
    pub expired: usize,
}

/// The response to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// To a put.
    Put(PutResponse),
    /// To a delete.
    DeleteRange(DeleteRangeResponse),
    /// To a transaction.
    Txn(TxnResponse),
    /// To a compaction: the store's revision.
    Compact(Revision),
    /// To a grant.
    LeaseGrant(LeaseGrantResponse),
    /// To a revocation: the store's revision after it.
    LeaseRevoke(Revision),
    /// To an expiry.
    LeaseExpire(LeaseExpireResponse),
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The response. After an error nothing has changed.
    pub result: Result<Response, KvError>,
    /// The changes in order, all at one revision. An expiry uses a revision for the keys of each
    /// lease.
    pub events: Vec<KvEvent>,
}

/// A change of a key. Cheap to clone, because it shares its content with the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvEvent {
    /// The key was put.
    Put(Arc<KeyValue>),
    /// The key was deleted.
    Delete {
        /// The key.
        key: Arc<[u8]>,
        /// The revision of the delete.
        mod_revision: Revision,
    },
}

impl KvEvent {
    /// The changed key.
    pub fn key(&self) -> &[u8] {
        match self {
            KvEvent::Put(record) => &record.key,
            KvEvent::Delete { key, .. } => key,
        }
    }

    /// The revision of the change.
    pub fn mod_revision(&self) -> Revision {
        match self {
            KvEvent::Put(record) => record.mod_revision,
            KvEvent::Delete { mod_revision, .. } => *mod_revision,
        }
    }

    /// Whether the change created the key.
    pub(crate) fn is_create(&self) -> bool {
        match self {
            KvEvent::Put(record) => record.create_revision == record.mod_revision,
            KvEvent::Delete { .. } => false,
        }
    }
}
