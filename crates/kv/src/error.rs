//! Why requests fail. A [`KvError`] is deterministic: every member refuses the same command in the
//! same state. A [`HistoryError`] concerns one member, which must stop.

use thiserror::Error;

use crate::auth::AuthError;
use crate::history::HistoryError;

/// Why a request is refused. The server maps these errors to etcd's texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum KvError {
    /// The key is empty.
    #[error("a key is empty")]
    EmptyKey,
    /// A put with `ignore_value` or `ignore_lease` of a missing key, or an empty operation in a
    /// transaction.
    #[error("the key does not exist")]
    KeyNotFound,
    /// `ignore_value` with a value.
    #[error("a value was given together with ignore_value")]
    ValueProvided,
    /// `ignore_lease` with a lease.
    #[error("a lease was given together with ignore_lease")]
    LeaseProvided,
    /// A transaction has more operations than the limit.
    #[error("too many operations in a transaction")]
    TooManyOperations,
    /// A transaction puts a key twice, or puts and deletes it.
    #[error("a transaction changes a key twice")]
    DuplicateKey,
    /// The requested revision was compacted.
    #[error("the revision was compacted")]
    Compacted,
    /// The requested revision does not exist yet.
    #[error("the revision is in the future")]
    FutureRevision,
    /// There is no such lease.
    #[error("the lease does not exist")]
    LeaseNotFound,
    /// A lease with this ID exists.
    #[error("the lease already exists")]
    LeaseExists,
    /// The duration exceeds [`LEASE_TTL_SECONDS_MAX`](crate::LEASE_TTL_SECONDS_MAX).
    #[error("the duration of the lease exceeds the limit")]
    LeaseTtlTooLarge,
    /// The database is full, and the request would add to it. Only a host that has a quota returns
    /// this.
    #[error("the database space is exceeded")]
    NoSpace,
    /// The members have different data. Only a host that checks this returns it.
    #[error("the cluster is corrupt")]
    Corrupt,
    /// The request would change keys that only the host may write.
    #[error("the keys are read-only")]
    ReadOnly,
    /// A transaction that writes would read too many keys or values. Only a
    /// [`LongRead`](crate::LongRead) returns this and the next two.
    #[error("the transaction writes, and reads too much")]
    ReadsTooMuch,
    /// The ranges of a read-only transaction together return too many keys or values.
    #[error("the ranges of the transaction return too much")]
    ReturnsTooMuch,
    /// A range would hold too many values only to sort its keys by them.
    #[error("the range sorts too many values that it does not return")]
    SortsTooMuch,
    /// The store copies another one, and serves no clients yet. Only a host that copies returns this.
    #[error("the store follows another one")]
    Following,
    /// A [`Copied`](crate::Copied) piece is malformed, or does not continue the store.
    #[error("the copy does not continue the store")]
    InvalidCopy,
    /// The user may not do this, or a change of users and roles is refused.
    #[error(transparent)]
    Auth(#[from] AuthError),
}

/// Why a read failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The request is refused. Report it to the client.
    #[error(transparent)]
    Refused(#[from] KvError),
    /// A record could not be read. Stop the member.
    #[error(transparent)]
    History(#[from] HistoryError),
}
