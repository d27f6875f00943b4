//! The keys and values in the engine.
//!
//! ```text
//! 0x10 key                              Heads     the newest version, and the stamps of locks
//! 0x11 escaped(key) replaced_at         History   an older version
//! 0x12 key                              Intents   the separate intents on the key
//! 0x13 last key                         Batches   one transaction's intents on many keys
//! 0x14 escaped(home) node boot number   Records   a transaction's record
//! 0x15 key                              Vacant    tells collection that the key may have no row;
//!                                                 from level 3 on, it can hold the key's head
//! ```
//!
//! Each kind of row has its own table, so that each user passes only the rows that it needs. Current reads
//! and the checks of a write need only point lookups, except while the range has batches. A current scan
//! passes no old version, and collection never walks through live rows. [`crate::versions`] has an example.
//!
//! Numbers are big-endian. Escaping turns 0x00 into 0x00 0xff and appends 0x00 0x00. Without it, the suffix
//! of the key `a` could sort after the key `ab`. With it, every table keeps the order of user keys, so a
//! range is one span in each table. No stored key names its range, so splits and merges move no rows.
//!
//! A value is the number of its format in one byte, followed by postcard. `tests/scripts/format_1` has
//! samples of rows and commands.

use std::ops::Range;

use bytes::Bytes;
use quorate_codec::take_varint;
use quorate_range_engine::EngineError;
use quorate_range_placement::{Span, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::batch::Batch;
use crate::deletions::moved_head;
use crate::key_state::Head;
use crate::store::StoredRecord;
use crate::{Intent, TransactionMeta, Version};

const FORMAT: u8 = 1;
const POSTCARD_NONE: u8 = 0;
const POSTCARD_SOME: u8 = 1;

/// One value of each kind, for the test of their formats.
#[derive(Serialize, Deserialize)]
pub struct StoredRows(Head, Version, Vec<Intent>, Batch, StoredRecord);

/// Stored data cannot be read. The node must stop.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A row passed its checksum, but cannot be decoded.
    #[error("the stored row {} is malformed", .key.escape_ascii())]
    Malformed {
        /// Its key in the engine.
        key: Bytes,
    },
    /// A later release wrote the row.
    #[error("a stored row has format {format}, but this release reads only format {FORMAT}")]
    NewerFormat {
        /// The row's format.
        format: u8,
    },
}

impl StorageError {
    /// Whether the stored data is wrong, so that only another replica can restore it.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Engine(error) => error.is_damage(),
            Self::Malformed { .. } => true,
            Self::NewerFormat { .. } => false,
        }
    }

    pub(crate) fn malformed(key: &[u8]) -> Self {
        Self::Malformed { key: Bytes::copy_from_slice(key) }
    }
}

/// The ascending spans of engine keys that hold all data of these user keys.
pub fn stored_spans(span: &Span) -> Vec<Span> {
    Table::ALL.map(|table| table.span(span)).into()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Table {
    Heads = 0x10,
    History = 0x11,
    Intents = 0x12,
    Batches = 0x13,
    Records = 0x14,
    Vacant = 0x15,
}

impl Table {
    pub(crate) const ALL: [Self; 6] =
        [Self::Heads, Self::History, Self::Intents, Self::Batches, Self::Records, Self::Vacant];

    pub(crate) fn of(stored: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|table| stored.first() == Some(&(*table as u8)))
    }

    /// The stored key of a user key, without the suffix.
    pub(crate) fn key(self, key: &[u8]) -> Vec<u8> {
        let Some(suffix_bytes) = self.suffix_bytes() else {
            return [&[self as u8], key].concat();
        };
        let zeros = key.iter().filter(|byte| **byte == 0).count();
        let mut stored = Vec::with_capacity(3 + key.len() + zeros + suffix_bytes);
        stored.push(self as u8);
        for &byte in key {
            stored.push(byte);
            if byte == 0 {
                stored.push(0xff);
            }
        }
        stored.extend([0, 0]);
        stored
    }

    /// Like [`key`](Self::key) for a table without a suffix, but it reuses memory.
    pub(crate) fn key_in<'a>(self, key: &[u8], room: &'a mut Vec<u8>) -> &'a [u8] {
        room.clear();
        room.reserve(1 + key.len());
        room.push(self as u8);
        room.extend_from_slice(key);
        room
    }

    pub(crate) fn span(self, span: &Span) -> Span {
        Span::new(self.key(&span.start), self.key(&span.end))
    }

    /// The user key within a stored key that begins with this table's byte.
    pub(crate) fn user_key(self, stored: &[u8]) -> Bytes {
        let Some(suffix_bytes) = self.suffix_bytes() else {
            // A slice would keep the engine's whole block in memory.
            return Bytes::copy_from_slice(&stored[1..]);
        };
        let pairs = stored[..stored.len().saturating_sub(2 + suffix_bytes)].windows(2);
        pairs.filter(|pair| pair[0] != 0).map(|pair| pair[1]).collect()
    }

    fn suffix_bytes(self) -> Option<usize> {
        match self {
            Self::History => Some(8),
            Self::Records => Some(20),
            Self::Heads | Self::Intents | Self::Batches | Self::Vacant => None,
        }
    }
}

pub(crate) fn history_key(key: &[u8], replaced_at: Timestamp) -> Vec<u8> {
    let mut stored = Table::History.key(key);
    stored.extend(replaced_at.0.to_be_bytes());
    stored
}

pub(crate) fn replaced_at(history_key: &[u8]) -> Result<Timestamp, StorageError> {
    let suffix = history_key.last_chunk().ok_or_else(|| StorageError::malformed(history_key))?;
    Ok(Timestamp(u64::from_be_bytes(*suffix)))
}

pub(crate) fn record_key(meta: &TransactionMeta) -> Vec<u8> {
    let mut stored = Table::Records.key(&meta.home);
    stored.extend(meta.id.coordinator.node.0.to_be_bytes());
    stored.extend(meta.id.coordinator.boot.to_be_bytes());
    stored.extend(meta.id.number.to_be_bytes());
    stored
}

pub(crate) fn encode_into(out: &mut Vec<u8>, value: &impl Serialize) {
    out.push(FORMAT);
    append_postcard(out, value);
}

/// Like `postcard::to_extend`, which would pass each byte of a value through an iterator.
///
/// # Panics
/// If postcard cannot encode the type.
pub fn append_postcard(out: &mut Vec<u8>, value: &impl Serialize) {
    postcard::serialize_with_flavor(value, out).expect("postcard encodes every row");
}

pub(crate) fn decode<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> Result<T, StorageError> {
    match decode_start(key, value)? {
        (row, []) => Ok(row),
        _ => Err(StorageError::malformed(key)),
    }
}

/// Also returns the rest of the value.
pub(crate) fn decode_start<'a, T: DeserializeOwned>(
    key: &[u8],
    value: &'a [u8],
) -> Result<(T, &'a [u8]), StorageError> {
    match value.split_first() {
        Some((&FORMAT, body)) => {
            postcard::take_from_bytes(body).map_err(|_| StorageError::malformed(key))
        }
        Some((&format, _)) if format > FORMAT => Err(StorageError::NewerFormat { format }),
        _ => Err(StorageError::malformed(key)),
    }
}

/// The timestamp of the newest version in a head, and the place of its value. `None` for a deletion,
/// and for a head whose start [`decode`] refuses.
#[inline]
pub(crate) fn locate_newest(head: &[u8]) -> Option<(Timestamp, Range<usize>)> {
    // Every scanned row passes here, and postcard takes several times as long.
    let mut input = head.strip_prefix(&[FORMAT])?;
    let at = take_timestamp(&mut input)?;
    input = input.strip_prefix(&[POSTCARD_SOME])?;
    let length = usize::try_from(take_varint(&mut input)?).ok()?;
    let start = head.len() - input.len();
    (length <= input.len()).then(|| (at, start..start + length))
}

/// The timestamp of the newest version in a head, if that is a deletion or the key has only stamps.
#[inline]
pub(crate) fn locate_deletion(head: &[u8]) -> Option<Timestamp> {
    let mut input = head.strip_prefix(&[FORMAT])?;
    let at = take_timestamp(&mut input)?;
    (input.first() == Some(&POSTCARD_NONE)).then_some(at)
}

/// For [`quorate_range_engine::Config::timestamp_of`]: the millisecond of a head's newest version. Tables
/// store the results, so they are a format.
pub fn timestamp_of_row(key: &[u8], value: &[u8]) -> u64 {
    let is_head = match key.first() {
        Some(&table) if table == Table::Vacant as u8 => moved_head(value).is_some(),
        table => table == Some(&(Table::Heads as u8)),
    };
    if !is_head {
        return 0;
    }
    let at = value.strip_prefix(&[FORMAT]).and_then(|mut head| take_timestamp(&mut head));
    // A reader must meet a malformed head.
    at.map_or(u64::MAX, Timestamp::unix_ms)
}

/// A present timestamp takes nine bytes. They are joined without a loop.
#[inline]
fn take_timestamp(input: &mut &[u8]) -> Option<Timestamp> {
    const CONTINUED: u64 = 0x8080_8080_8080_8080;
    let Some((low, [high @ ..0x80, rest @ ..])) = input.split_first_chunk() else {
        return take_varint(input).map(Timestamp);
    };
    let low = u64::from_le_bytes(*low);
    if low & CONTINUED != CONTINUED {
        return take_varint(input).map(Timestamp);
    }
    *input = rest;
    // Each step closes the gaps within pairs of groups: of 7 bits, of 14, and of 28.
    let low = low & 0x007f_007f_007f_007f | (low & 0x7f00_7f00_7f00_7f00) >> 1;
    let low = low & 0x0000_3fff_0000_3fff | (low & 0x3fff_0000_3fff_0000) >> 2;
    let low = low & 0x0000_0000_0fff_ffff | (low & 0x0fff_ffff_0000_0000) >> 4;
    Some(Timestamp(low | u64::from(*high) << 56))
}

#[inline]
pub(crate) fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(input)?).ok()?;
    input.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_of_any_length_is_read_as_postcard_wrote_it() {
        for pattern in [u64::MAX, 0xa5c3_96f0_1e78_d24b, 1 << 63] {
            for number in (0..u64::BITS).map(|shift| pattern >> shift) {
                let mut bytes = Vec::new();
                append_postcard(&mut bytes, &(number, [1_u8; 9]));
                let mut input = &bytes[..];
                assert_eq!(take_timestamp(&mut input), Some(Timestamp(number)));
                assert_eq!(input, [1; 9]);
            }
        }
    }
}
