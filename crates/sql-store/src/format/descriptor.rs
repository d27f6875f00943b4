//! A descriptor: the cluster's format level when it was written, and then its fields. They are
//! protobuf, except in the descriptors that level 1 has left, which have postcard.
//!
//! Protobuf skips unknown fields. So a program refuses a later level, such as in a backup, and does
//! not silently lose a part of a definition.

use bytes::Bytes;
use quorate_range_placement::FormatLevel;
use quorate_sql_schema::{Object, StoredObject};
use quorate_sql_types::{Result, SqlError};

use super::record;

pub(crate) fn encode(object: &Object, level: FormatLevel) -> Bytes {
    [vec![level.number()], StoredObject::of(object).to_tagged()].concat().into()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Object> {
    let latest = FormatLevel::LATEST.number();
    let stored = match bytes {
        [level, ..] if *level > latest => return Err(record::newer_format(*level, latest)),
        [2..=u8::MAX, fields @ ..] => StoredObject::from_tagged(fields),
        _ => Some(record::decode(bytes)?),
    };
    stored.and_then(StoredObject::into_object).ok_or_else(|| SqlError::corrupt("record"))
}
