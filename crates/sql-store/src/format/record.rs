//! Catalog records, counters and messages: the number of the format, followed by postcard.

use bytes::Bytes;
use quorate_sql_types::{Result, SqlError};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// It also covers rows, and the encodings of their values and keys.
pub(crate) const FORMAT: u8 = 1;
const _: () = assert!(quorate_sql_types::codec::VERSION == 1, "raise FORMAT too");

pub(crate) fn encode(record: &impl Serialize) -> Bytes {
    postcard::serialize_with_flavor(record, vec![FORMAT])
        .expect("postcard encodes our types")
        .into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    match postcard::take_from_bytes(body(bytes)?) {
        Ok((record, [])) => Ok(record),
        _ => Err(SqlError::corrupt("record")),
    }
}

/// Checks the format, and returns the bytes after it.
#[inline]
pub(crate) fn body(bytes: &[u8]) -> Result<&[u8]> {
    match bytes {
        [FORMAT, body @ ..] => Ok(body),
        [format, ..] if *format > FORMAT => Err(newer_format(*format, FORMAT)),
        _ => Err(SqlError::corrupt("record")),
    }
}

#[cold]
pub(super) fn newer_format(found: u8, known: u8) -> SqlError {
    SqlError::unsupported(format_args!("data of format {found}"))
        .with_detail(format!("This release reads formats up to {known}."))
}
