//! Writes an encoded response as JSON, field by field. A response can have millions of fields, so no
//! tree of them is built.
//!
//! The services encode with prost, which writes fields in the order of their numbers, keeps the
//! elements of a list together, and omits empty fields. The JSON has the same order and omissions.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Kind, MessageDescriptor};

use crate::etcd::delimited;

/// As prost's limit.
const DEPTH_MAX: usize = 100;

/// Appends a message. `None` if the bytes are not a message of this kind.
pub(super) fn write(kind: &MessageDescriptor, message: &[u8], text: &mut Vec<u8>) -> Option<()> {
    // A response to a transaction is one level deeper than its request, for headers and keys.
    write_message(kind, message, DEPTH_MAX + 2, text)
}

fn write_message(
    kind: &MessageDescriptor,
    mut rest: &[u8],
    depth: usize,
    text: &mut Vec<u8>,
) -> Option<()> {
    text.push(b'{');
    let (mut previous, mut is_in_list) = (None, false);
    while !rest.is_empty() {
        let (number, form) = decode_key(&mut rest).ok()?;
        let field = kind.get_field(number)?;
        if is_in_list && previous == Some(number) {
            text.push(b',');
        } else {
            text.extend(is_in_list.then_some(b']'));
            text.extend(previous.map(|_| b','));
            is_in_list = field.is_list();
            for part in ["\"", field.name(), "\":", if is_in_list { "[" } else { "" }] {
                text.extend_from_slice(part.as_bytes());
            }
        }
        previous = Some(number);
        match form {
            WireType::Varint => write_number(&field.kind(), decode_varint(&mut rest).ok()?, text)?,
            WireType::LengthDelimited => {
                write_content(&field.kind(), delimited(&mut rest)?, depth, text)?;
            }
            _ => return None,
        }
    }
    text.extend(is_in_list.then_some(b']'));
    text.push(b'}');
    Some(())
}

fn write_number(kind: &Kind, number: u64, text: &mut Vec<u8>) -> Option<()> {
    match kind {
        Kind::Int64 => write!(text, "\"{}\"", number.cast_signed()),
        Kind::Uint64 => write!(text, "\"{number}\""),
        Kind::Uint32 => write!(text, "{number}"),
        Kind::Bool => write!(text, "{}", number != 0),
        Kind::Enum(values) => {
            let number = i32::try_from(number.cast_signed()).ok()?;
            match values.get_value(number) {
                Some(value) => write!(text, "\"{}\"", value.name()),
                None => write!(text, "{number}"),
            }
        }
        _ => return None,
    }
    .ok()
}

fn write_content(kind: &Kind, content: &[u8], depth: usize, text: &mut Vec<u8>) -> Option<()> {
    match kind {
        Kind::Message(inner) => write_message(inner, content, depth.checked_sub(1)?, text),
        Kind::String => serde_json::to_writer(text, std::str::from_utf8(content).ok()?).ok(),
        Kind::Bytes => {
            text.push(b'"');
            let start = text.len();
            text.resize(start + base64::encoded_len(content.len(), true)?, 0);
            BASE64.encode_slice(content, &mut text[start..]).ok()?;
            text.push(b'"');
            Some(())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_reflect::SerializeOptions;
    use quorate_fuzz::Random;

    use super::*;
    use crate::etcd::drawn;
    use crate::proto::descriptors;

    #[test]
    fn every_response_has_the_json_that_prost_reflect_writes() {
        let mut random = Random::new(1);
        let options = SerializeOptions::new().use_proto_field_name(true);
        for service in descriptors().services() {
            for kind in service.methods().map(|method| method.output()) {
                for _ in 0..40 {
                    let message = drawn(&kind, &mut random, 5);
                    let (mut expected, mut text) = (Vec::new(), Vec::new());
                    let mut serializer = serde_json::Serializer::new(&mut expected);
                    message.serialize_with_options(&mut serializer, &options).unwrap();
                    write(&kind, &message.encode_to_vec(), &mut text).unwrap();
                    assert_eq!(String::from_utf8(text), String::from_utf8(expected));
                }
            }
        }
    }

    #[test]
    fn fuzz_answers() {
        let kind = descriptors().get_message_by_name("etcdserverpb.TxnResponse").unwrap();
        let mut random = Random::new(2);
        let samples = Vec::from_iter((0..20).map(|_| drawn(&kind, &mut random, 5).encode_to_vec()));
        quorate_fuzz::fuzz(5, &samples, |input| {
            let mut text = Vec::new();
            let is_written = write(&kind, input, &mut text).is_some();
            assert!(!is_written || serde_json::from_slice::<serde::de::IgnoredAny>(&text).is_ok());
            is_written
        });
    }
}
