//! Counts the parts of an encoded message, so that a message with too many is refused before it is
//! decoded.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Counts the entries, proposals or requests in an encoded `Envelope`.
pub(super) fn count(envelope: &[u8]) -> Result<usize, prost::DecodeError> {
    // Fields of `Envelope` in `peer.proto`.
    const APPEND_REQUEST: u32 = 14;
    const FORWARD: u32 = 22;
    const FORWARD_REFUSED: u32 = 23;
    let mut items = 0;
    for_each_part(envelope, |message, bytes| {
        let list = match message {
            APPEND_REQUEST => 3,
            FORWARD | FORWARD_REFUSED => 1,
            _ => return Ok(()),
        };
        for_each_part(bytes, |field, _| -> Result<(), prost::DecodeError> {
            items += usize::from(field == list);
            Ok(())
        })
    })?;
    Ok(items)
}

/// Calls `visit` with the number and the bytes of each length-delimited field.
///
/// # Errors
/// The bytes are not protobuf, or `visit` returned an error.
pub fn for_each_part<E: From<prost::DecodeError>>(
    mut bytes: &[u8],
    mut visit: impl FnMut(u32, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    while !bytes.is_empty() {
        let (field, wire_type) = decode_key(&mut bytes)?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, field, &mut bytes, DecodeContext::default())?;
            continue;
        }
        let length = usize::try_from(decode_varint(&mut bytes)?).unwrap_or(usize::MAX);
        // The decoder proper rejects a truncated field.
        let (part, rest) = bytes.split_at(length.min(bytes.len()));
        visit(field, part)?;
        bytes = rest;
    }
    Ok(())
}
