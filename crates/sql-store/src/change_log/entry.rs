//! The stored entries of a change log.
//!
//! ```text
//! 0x10 storage 0xff   0xfd or 0xfe   epoch   ordinal   kind
//! ```
//!
//! Epoch and ordinal have eight bytes each, big-endian, and make the key unique. The kind is one byte.
//! It is not in the value, because a version alone can have the largest size.

use bytes::{BufMut as _, Bytes};
use quorate_range_placement::Span;
use quorate_range_txn::Epoch;
use quorate_sql_schema::{Message, StorageId};
use quorate_sql_types::{Oid, Result, SqlError};
use serde::{Deserialize, Serialize};

use crate::format::{keys, record};
use crate::history::row_id;

/// The storage whose change log has all messages, regroupings and rewrites. No table has so low a number.
pub const MESSAGES: StorageId = StorageId(1);

const CHANGES: u8 = 0;
const OVERWRITE: u8 = 1;
const TRUNCATION: u8 = 2;
const MESSAGE: u8 = 3;
const DEFINITION: u8 = 4;
const REGROUPING: u8 = 5;
const REWRITE: u8 = 6;
const RESTART: u8 = 7;

/// What one key of a change log says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEntry {
    /// Updates or deletions of committed versions. At least one.
    Changes(Vec<LoggedChange>),
    /// An update or deletion of the transaction's own version.
    Overwrite {
        /// Its place in the transaction.
        ordinal: u64,
        /// The stored row that it has replaced.
        version: Bytes,
    },
    /// A TRUNCATE. It is in the log of the storage that the table has at the commit.
    Truncation {
        /// Its place in the transaction. The tables of one statement share it.
        ordinal: u64,
        /// The storage with the earlier changes.
        former: StorageId,
    },
    /// A call of `pg_logical_emit_message`.
    Message {
        /// Its place in the transaction.
        ordinal: u64,
        /// Its arguments.
        message: Message,
    },
    /// An object of the transaction's catalog, as it was before the next regrouping.
    Definition {
        /// Its place in the transaction.
        ordinal: u64,
        /// For [`logged_definition`](crate::history::logged_definition).
        descriptor: Bytes,
    },
    /// A statement has altered how a changed table is published, or has rewritten it.
    Regrouping {
        /// Its place in the transaction.
        ordinal: u64,
        /// The table.
        regrouping: Regrouping,
    },
    /// A statement has copied a table's rows. It needs format level 4.
    Rewrite {
        /// Its place in the transaction. The copies have lower numbers, and later inserts higher ones.
        ordinal: u64,
        /// The table.
        rewrite: Rewrite,
    },
    /// Marks a TRUNCATE that has RESTART IDENTITY. It needs format level 4.
    Restart {
        /// That of the truncation.
        ordinal: u64,
    },
}

/// Where the copies of a table's rows are, and how a slot sends them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrite {
    pub table: Oid,
    /// Its storage after the statement.
    pub storage: StorageId,
    /// The ordinal of their updates. `None` if no published value has changed.
    pub updates_at: Option<u64>,
}

/// Where the changes are that a table got before that statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regrouping {
    pub table: Oid,
    /// Its storage before the statement.
    pub storage: StorageId,
    /// Its new storage, if the statement has rewritten it.
    pub copy: Option<StorageId>,
    /// The truncations that have led to `storage`.
    pub truncations: Vec<LoggedTruncation>,
}

impl Regrouping {
    /// The storages with the earlier changes.
    pub fn storages(&self) -> impl Iterator<Item = StorageId> {
        self.truncations.iter().map(|truncation| truncation.former).chain([self.storage])
    }
}

/// A TRUNCATE before a regrouping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedTruncation {
    /// Its place in the transaction.
    pub ordinal: u64,
    /// The storage that it has replaced.
    pub former: StorageId,
}

/// An update or deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedChange {
    /// Its place in the transaction.
    pub ordinal: u64,
    /// As from [`row_id`].
    pub row: [u64; 2],
}

impl LogEntry {
    /// The keys of a storage's change log. They follow those of its rows.
    pub fn span(storage: StorageId) -> Span {
        keys::change_log(storage)
    }

    /// Whether this key is in a change log.
    pub fn has_key(key: &[u8]) -> bool {
        keys::place_in_change_log(key).is_some()
    }

    /// Reads an entry. Fails if it is damaged.
    pub fn decode(key: &[u8], value: Bytes) -> Result<Self> {
        let damaged = || SqlError::corrupt("entry of a change log");
        let (kind, place) =
            keys::place_in_change_log(key).and_then(<[u8]>::split_last).ok_or_else(damaged)?;
        let ordinal = u64::from_be_bytes(*place.last_chunk().ok_or_else(damaged)?);
        Ok(match *kind {
            CHANGES => Self::Changes(record::decode(&value)?),
            OVERWRITE => row_id(&value).map(|_| Self::Overwrite { ordinal, version: value })?,
            TRUNCATION => Self::Truncation { ordinal, former: record::decode(&value)? },
            MESSAGE => Self::Message { ordinal, message: record::decode(&value)? },
            DEFINITION => Self::Definition { ordinal, descriptor: value },
            REGROUPING => Self::Regrouping { ordinal, regrouping: record::decode(&value)? },
            REWRITE => Self::Rewrite { ordinal, rewrite: record::decode(&value)? },
            RESTART => record::decode::<()>(&value).map(|()| Self::Restart { ordinal })?,
            _ => return Err(damaged()),
        })
    }

    pub(super) fn key(&self, storage: StorageId, epoch: Epoch) -> Bytes {
        let (mut key, ordinal, kind) = match self {
            Self::Changes(changes) => (keys::logged_order(storage), changes[0].ordinal, CHANGES),
            Self::Overwrite { ordinal, .. } => (keys::logged_data(storage), *ordinal, OVERWRITE),
            Self::Truncation { ordinal, .. } => (keys::logged_order(storage), *ordinal, TRUNCATION),
            Self::Message { ordinal, .. } => (keys::logged_data(storage), *ordinal, MESSAGE),
            Self::Definition { ordinal, .. } => (keys::logged_data(storage), *ordinal, DEFINITION),
            Self::Regrouping { ordinal, .. } => (keys::logged_data(storage), *ordinal, REGROUPING),
            Self::Rewrite { ordinal, .. } => (keys::logged_data(storage), *ordinal, REWRITE),
            Self::Restart { ordinal } => (keys::logged_data(storage), *ordinal, RESTART),
        };
        key.put_u64(epoch.0);
        key.put_u64(ordinal);
        key.put_u8(kind);
        key.into()
    }

    pub(super) fn into_value(self) -> Bytes {
        match self {
            Self::Changes(changes) => record::encode(&changes),
            Self::Overwrite { version, .. } => version,
            Self::Truncation { former, .. } => record::encode(&former),
            Self::Message { message, .. } => record::encode(&message),
            Self::Definition { descriptor, .. } => descriptor,
            Self::Regrouping { regrouping, .. } => record::encode(&regrouping),
            Self::Rewrite { rewrite, .. } => record::encode(&rewrite),
            Self::Restart { .. } => record::encode(&()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_is_stored_as_its_descriptor() {
        let entry = LogEntry::Definition { ordinal: 7, descriptor: Bytes::from_static(&[2, 9]) };
        let key = entry.key(MESSAGES, Epoch(2));
        let stored = entry.clone().into_value();
        assert_eq!(hex::encode(&key), format!("1000000001fffd{:016x}{:016x}04", 2, 7));
        assert_eq!(hex::encode(&stored), "0209");
        assert_eq!(LogEntry::decode(&key, stored).unwrap(), entry);
    }

    #[test]
    fn a_rewrite_matches_its_sample_of_level_4() {
        let rewrite = Rewrite { table: 4, storage: StorageId(9), updates_at: Some(6) };
        let entry = LogEntry::Rewrite { ordinal: 7, rewrite };
        let key = entry.key(MESSAGES, Epoch(2));
        let stored = entry.clone().into_value();
        assert_eq!(hex::encode(&key), format!("1000000001fffd{:016x}{:016x}06", 2, 7));
        assert_eq!(hex::encode(&stored), "0104090106");
        assert_eq!(LogEntry::decode(&key, stored).unwrap(), entry);
    }

    #[test]
    fn a_restart_matches_its_sample_of_level_4() {
        let entry = LogEntry::Restart { ordinal: 7 };
        let key = entry.key(MESSAGES, Epoch(2));
        let stored = entry.clone().into_value();
        assert_eq!(hex::encode(&key), format!("1000000001fffd{:016x}{:016x}07", 2, 7));
        assert_eq!(hex::encode(&stored), "01");
        assert_eq!(LogEntry::decode(&key, stored).unwrap(), entry);
    }

    #[test]
    fn entries_match_their_samples_of_level_2() {
        let content = b"c".into();
        let message = Message { database: 5, is_transactional: true, prefix: "p".into(), content };
        let changes = vec![LoggedChange { ordinal: 7, row: [2, 3] }];
        let version = Bytes::from_static(&[1, 4, 3]);
        let truncations = vec![LoggedTruncation { ordinal: 6, former: StorageId(8) }];
        let regrouping =
            Regrouping { table: 4, storage: StorageId(9), copy: Some(StorageId(10)), truncations };
        for (entry, part, kind, value) in [
            (LogEntry::Changes(changes), "fe", "00", "0101070203"),
            (LogEntry::Overwrite { ordinal: 7, version }, "fd", "01", "010403"),
            (LogEntry::Truncation { ordinal: 7, former: StorageId(9) }, "fe", "02", "0109"),
            (LogEntry::Message { ordinal: 7, message }, "fd", "03", "01050101700163"),
            (LogEntry::Regrouping { ordinal: 7, regrouping }, "fd", "05", "010409010a010608"),
        ] {
            let key = entry.key(StorageId(16), Epoch(2));
            let stored = entry.clone().into_value();
            assert_eq!(hex::encode(&key), format!("1000000010ff{part}{:016x}{:016x}{kind}", 2, 7));
            assert_eq!(hex::encode(&stored), value);
            assert!(keys::all_of(StorageId(16)).contains(&key));
            assert_eq!(keys::moved(&key, StorageId(17)), None, "a restore leaves it out");
            assert_eq!(LogEntry::decode(&key, stored.clone()).unwrap(), entry);
            assert!(LogEntry::decode(&key, stored.slice(..1)).is_err());
            assert!(LogEntry::decode(&key[..9], stored).is_err());
        }
    }
}
