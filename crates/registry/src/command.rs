//! The commands of the registry, their results and their encoding.
//!
//! Commands, rows and snapshots are a version byte and the value in postcard's wire format, which
//! names no fields. So add variants only at the end, and change fields only with a new version.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::names::NAME_BYTES_MAX;
use crate::rows::Row;
use crate::types::{Check, Document, Entry, Node, Service, Session};

pub(crate) const VERSION: u8 = 1;

/// A command in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Runs the operations in order. If one fails, none has an effect.
    Transaction(Vec<Operation>),
    /// Ends timers that a leader saw expire.
    Expire {
        /// The term of that leader. In an entry of another term, the command has no effect.
        term: u64,
        /// The name of each timer and the index of its start. A restarted timer does not end.
        timers: Vec<(String, u64)>,
    },
    /// Stores a part of a snapshot beside the state.
    Stage {
        /// A unique ID of the restore.
        restore: String,
        /// The rows.
        rows: Vec<(String, Row)>,
    },
    /// Replaces the state by the staged rows.
    Restore {
        /// The ID of the restore.
        restore: String,
        /// The number of rows that must be staged.
        rows: u64,
    },
    /// Sets the prefix below which the host keeps copies of all keys; empty for no copies.
    Mirror(String),
}

/// What to do with an item. `Get` and the deletes use only the fields that name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verb {
    /// Returns it; fails if it is missing.
    Get,
    /// Writes it. An equal item keeps its index.
    Set,
    /// Writes it if it is missing.
    Ensure,
    /// Writes it; fails unless it has this modify index, or 0 and is missing.
    SetAt(u64),
    /// Deletes it, and everything that depends on it.
    Delete,
    /// Deletes it; fails if it has another modify index.
    DeleteAt(u64),
}

/// A step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Reads or writes a key. Locks are advisory: a write succeeds, and keeps the holder.
    Key(Verb, Entry),
    /// Writes a key and locks it for the entry's session.
    Lock(Entry),
    /// Writes a key and releases the lock of the entry's session.
    Unlock(Entry),
    /// Returns the keys with this prefix.
    GetTree(String),
    /// Deletes the keys with this prefix.
    DeleteTree(String),
    /// Returns a key; fails unless it has this modify index.
    ExpectIndex(String, u64),
    /// Returns a key; fails unless this session holds it.
    ExpectSession(String, String),
    /// Fails if the key exists.
    ExpectAbsent(String),
    /// Reads or writes a node.
    Node(Verb, Node),
    /// Reads or writes an instance of a service.
    Service(Verb, Service),
    /// Reads or writes a check.
    Check(Verb, Check),
    /// Reads or writes a document.
    Document(Verb, Document),
    /// Fails unless the collection has this index.
    ExpectCollection(String, u64),
    /// Creates a session.
    CreateSession(Session),
    /// Restarts the lifetime of a session, and returns the session.
    RenewSession(String),
    /// Ends a session.
    DestroySession(String),
}

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The item does not exist.
    Missing,
    /// The item exists.
    Exists,
    /// The item has this index; 0 if it is missing.
    OtherIndex(u64),
    /// This session holds the lock; empty for none.
    OtherSession(String),
    /// The key is in a lock delay of this many milliseconds in all.
    LockDelay(u64),
    /// The session does not exist.
    MissingSession,
    /// The node does not exist.
    MissingNode,
    /// The service does not exist.
    MissingService,
    /// This check of a new session does not exist.
    MissingCheck(String),
    /// This check of a new session is critical.
    CriticalCheck(String),
}

/// The items that each operation read or wrote, or all failures with the places of their operations.
pub type Outcome = Result<Vec<Vec<Row>>, Vec<(usize, Failure)>>;

/// Why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// A later build wrote them.
    #[error("the data has version {found}, but this program supports only up to {known}")]
    Newer {
        /// Their version.
        found: u8,
        /// The latest supported version.
        known: u8,
    },
    /// They are damaged.
    #[error("the data is malformed")]
    Malformed,
}

impl Operation {
    /// Whether it changes nothing, and needs no entry in the log.
    pub fn is_read(&self) -> bool {
        self.verb() == Verb::Get
    }

    /// Whether its keys, names and IDs have no NUL, and at most [`NAME_BYTES_MAX`] bytes each.
    pub fn has_valid_names(&self) -> bool {
        let names = match self {
            Self::Key(_, it) | Self::Lock(it) | Self::Unlock(it) => vec![&it.key, &it.session],
            Self::Node(_, it) => vec![&it.name, &it.id],
            Self::Service(_, it) => vec![&it.node, &it.id, &it.name],
            Self::Check(_, it) => vec![&it.node, &it.id, &it.service_id],
            Self::Document(_, it) => vec![&it.collection, &it.id],
            Self::CreateSession(it) => it.checks.iter().chain([&it.id, &it.node]).collect(),
            Self::ExpectSession(key, session) => vec![key, session],
            Self::GetTree(name)
            | Self::DeleteTree(name)
            | Self::ExpectIndex(name, _)
            | Self::ExpectAbsent(name)
            | Self::ExpectCollection(name, _)
            | Self::RenewSession(name)
            | Self::DestroySession(name) => vec![name],
        };
        names.iter().all(|name| name.len() <= NAME_BYTES_MAX && !name.contains('\0'))
    }

    /// The verb, or the one with the most similar effect.
    fn verb(&self) -> Verb {
        match self {
            Self::Key(verb, _)
            | Self::Node(verb, _)
            | Self::Service(verb, _)
            | Self::Check(verb, _)
            | Self::Document(verb, _) => *verb,
            Self::GetTree(_)
            | Self::ExpectIndex(..)
            | Self::ExpectSession(..)
            | Self::ExpectAbsent(_)
            | Self::ExpectCollection(..) => Verb::Get,
            Self::Lock(_) | Self::Unlock(_) | Self::CreateSession(_) | Self::RenewSession(_) => {
                Verb::Set
            }
            Self::DeleteTree(_) | Self::DestroySession(_) => Verb::Delete,
        }
    }
}

impl Command {
    /// Whether a full database should refuse it. Renewals, releases and health results must continue.
    pub fn adds_data(&self) -> bool {
        let adds = |operation: &Operation| match operation {
            Operation::RenewSession(_) | Operation::Unlock(_) | Operation::Check(..) => false,
            _ => matches!(operation.verb(), Verb::Set | Verb::SetAt(_) | Verb::Ensure),
        };
        match self {
            Self::Transaction(operations) => operations.iter().any(adds),
            Self::Stage { .. } => true,
            Self::Mirror(prefix) => !prefix.is_empty(),
            Self::Expire { .. } | Self::Restore { .. } => false,
        }
    }

    /// Encodes the command for the log.
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes a command. Accepts any bytes.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(bytes)
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    // Most rows are short, and then need one allocation.
    encode_into(value, Vec::with_capacity(64))
}

/// Measures the value first, because a buffer that grows needs up to twice the memory meanwhile.
pub(crate) fn encode_large(value: &impl Serialize) -> Vec<u8> {
    let size = postcard::serialized_size(value);
    encode_into(value, Vec::with_capacity(1 + size.expect("all lists have a length")))
}

fn encode_into(value: &impl Serialize, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.push(VERSION);
    postcard::serialize_with_flavor(value, bytes)
        .expect("all lists have a length, and a Vec has room")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => match postcard::take_from_bytes(rest) {
            Ok((value, [])) => Ok(value),
            _ => Err(DecodeError::Malformed),
        },
        Some((&found, _)) if found > VERSION => Err(DecodeError::Newer { found, known: VERSION }),
        _ => Err(DecodeError::Malformed),
    }
}
