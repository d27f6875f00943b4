//! Writes the few forms of DER that keys and files for browsers need.

/// Tags of DER.
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BITS: u8 = 0x03;
pub(crate) const OCTETS: u8 = 0x04;
pub(crate) const NULL: u8 = 0x05;
pub(crate) const IDENTIFIER: u8 = 0x06;
pub(crate) const BMP_STRING: u8 = 0x1e;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
pub(crate) const EXPLICIT: u8 = 0xa0;
pub(crate) const SECOND_EXPLICIT: u8 = 0xa1;

/// A sequence that begins with an object identifier.
pub(crate) fn named(identifier: &[u8], rest: &[u8]) -> Vec<u8> {
    sequence([der(IDENTIFIER, identifier), rest.to_vec()])
}

pub(crate) fn sequence<const COUNT: usize>(parts: [Vec<u8>; COUNT]) -> Vec<u8> {
    der(SEQUENCE, &Vec::from_iter(parts.into_iter().flatten()))
}

pub(crate) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[tag, short], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], length, content].concat(),
    }
}
