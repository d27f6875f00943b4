//! Descriptors as they are stored. The working types have no encoding, and can change freely.
//!
//! One set of stored types serves both formats. Through serde it gives the positional fields of
//! format 1, which are frozen. Only tests write those, to compare them with the released samples.
//! Through prost it gives tagged fields, which can grow.

mod conversion;
mod forms;
mod macros;
mod partition_forms;
mod policy_forms;
mod range_forms;
mod routine_forms;
mod search_forms;
mod tuning_forms;

use prost::Message;
use serde::{Deserialize, Serialize};

use self::conversion::Stored;
use crate::Object;

/// The stored form of an [`Object`]. Its serde form is format 1.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct StoredObject(forms::Object);

impl StoredObject {
    /// Converts a descriptor.
    pub fn of(object: &Object) -> Self {
        Self(object.store())
    }

    /// `None` if a part has no valid value.
    pub fn into_object(self) -> Option<Object> {
        Object::load(self.0)
    }

    /// Encodes it as protobuf.
    pub fn to_tagged(&self) -> Vec<u8> {
        self.0.encode_to_vec()
    }

    /// The length of that encoding.
    pub fn tagged_length(&self) -> usize {
        self.0.encoded_len()
    }

    /// Decodes protobuf. A missing field gets its default. `None` if the bytes are malformed.
    pub fn from_tagged(bytes: &[u8]) -> Option<Self> {
        Message::decode(bytes).ok().map(Self)
    }

    /// Describes the tag of each field and variant, for the test of the format.
    pub fn tags() -> Vec<&'static str> {
        [
            forms::FIELD_TAGS,
            forms::VARIANT_TAGS,
            routine_forms::FIELD_TAGS,
            routine_forms::VARIANT_TAGS,
            partition_forms::FIELD_TAGS,
            partition_forms::VARIANT_TAGS,
            search_forms::FIELD_TAGS,
            policy_forms::FIELD_TAGS,
            policy_forms::VARIANT_TAGS,
            range_forms::FIELD_TAGS,
            range_forms::VARIANT_TAGS,
            tuning_forms::FIELD_TAGS,
            tuning_forms::VARIANT_TAGS,
        ]
        .concat()
    }
}
