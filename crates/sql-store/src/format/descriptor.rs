//! A descriptor: the cluster's format level when it was written, and then its fields. They are
//! postcard at level 1, and protobuf at all later levels.
//!
//! Protobuf skips unknown fields. So a program refuses a later level, such as in a backup, and does
//! not silently lose a part of a definition.

use bytes::Bytes;
use quorate_range_placement::FormatLevel;
use quorate_sql_schema::{Object, Securable, StoredObject};
use quorate_sql_types::{Result, SqlError};

use super::record;

/// `None` if the object uses something that this level cannot store.
pub(crate) fn encode(object: &Object, level: FormatLevel) -> Option<Bytes> {
    let stored = StoredObject::of(object);
    if level == FormatLevel::ONE {
        return record::encode_without_loss(&stored).filter(|_| !object.would_mislead_level_1());
    }
    if level < FormatLevel::LATEST && object.function_level() > Some(level.number().into()) {
        return None;
    }
    if level < FormatLevel::THREE && concerns_large_objects(object) {
        return None;
    }
    Some([vec![level.number()], stored.to_tagged()].concat().into())
}

fn concerns_large_objects(object: &Object) -> bool {
    match object {
        Object::Schema(schema) => schema.is_hidden(),
        Object::Properties(properties) => {
            properties.default_acls.iter().any(|default| default.kind == Securable::LargeObject)
        }
        _ => false,
    }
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
