//! Encodes the configuration that is stored with a state. The format is protobuf, as in the first
//! release:
//!
//! ```text
//!   message Configuration {
//!     repeated uint64 voters = 1;
//!     repeated uint64 outgoing = 2;
//!     repeated uint64 learners = 3;
//!     repeated Member members = 4;
//!     uint64 version = 5;
//!   }
//!   message Member {
//!     uint64 id = 1;
//!     fixed64 incarnation = 2;
//!     bytes context = 3;
//!   }
//! ```
//!
//! Equal configurations have equal bytes, because snapshots are compared by them: fields are in the
//! order of their numbers, lists of numbers are packed, and zero or empty fields are omitted.

use std::collections::BTreeSet;

use quorate_raft::{Configuration, Member, NodeId};

const VOTERS: u32 = 1;
const OUTGOING: u32 = 2;
const LEARNERS: u32 = 3;
const MEMBERS: u32 = 4;
const VERSION: u32 = 5;

const MEMBER_ID: u32 = 1;
const MEMBER_INCARNATION: u32 = 2;
const MEMBER_CONTEXT: u32 = 3;

/// Wire types.
const VARINT: u32 = 0;
const FIXED64: u32 = 1;
const BYTES: u32 = 2;
const GROUP_START: u32 = 3;
const GROUP_END: u32 = 4;
const FIXED32: u32 = 5;

/// Encodes a configuration.
pub fn encode_configuration(configuration: &Configuration) -> Vec<u8> {
    let Configuration { version, voters, outgoing, learners, members } = configuration;
    let mut out = Vec::new();
    for (field, nodes) in [(VOTERS, voters), (OUTGOING, outgoing), (LEARNERS, learners)] {
        let mut packed = Vec::new();
        for id in nodes {
            push_varint(&mut packed, id.0);
        }
        push_bytes(&mut out, field, &packed);
    }
    for (id, member) in members {
        let encoded = encode_member(*id, member);
        // Unlike `push_bytes`, this writes members without content, too.
        push_key(&mut out, MEMBERS, BYTES);
        push_varint(&mut out, encoded.len() as u64);
        out.extend(encoded);
    }
    push_number(&mut out, VERSION, *version);
    out
}

fn encode_member(id: NodeId, member: &Member) -> Vec<u8> {
    let mut out = Vec::new();
    push_number(&mut out, MEMBER_ID, id.0);
    if member.incarnation != 0 {
        push_key(&mut out, MEMBER_INCARNATION, FIXED64);
        out.extend(member.incarnation.to_le_bytes());
    }
    push_bytes(&mut out, MEMBER_CONTEXT, &member.context);
    out
}

fn push_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn push_key(out: &mut Vec<u8>, field: u32, wire_type: u32) {
    push_varint(out, u64::from(field << 3 | wire_type));
}

fn push_number(out: &mut Vec<u8>, field: u32, number: u64) {
    if number != 0 {
        push_key(out, field, VARINT);
        push_varint(out, number);
    }
}

fn push_bytes(out: &mut Vec<u8>, field: u32, bytes: &[u8]) {
    if !bytes.is_empty() {
        push_key(out, field, BYTES);
        push_varint(out, bytes.len() as u64);
        out.extend(bytes);
    }
}

/// Decodes a configuration, or returns `None` if the bytes are malformed. Accepts all valid
/// protobuf: fields in any order, unknown fields, and lists that are not packed. Adds missing
/// voters and learners to `members`, as the type requires.
pub fn decode_configuration(mut bytes: &[u8]) -> Option<Configuration> {
    let mut decoded = Configuration::default();
    while !bytes.is_empty() {
        match next_field(&mut bytes)? {
            (VOTERS, nodes) => add_nodes(&mut decoded.voters, nodes)?,
            (OUTGOING, nodes) => add_nodes(&mut decoded.outgoing, nodes)?,
            (LEARNERS, nodes) => add_nodes(&mut decoded.learners, nodes)?,
            (MEMBERS, Value::Bytes(member)) => {
                let (id, member) = decode_member(member)?;
                decoded.members.insert(id, member);
            }
            (VERSION, Value::Varint(version)) => decoded.version = version,
            (MEMBERS | VERSION, _) => return None,
            _unknown => {}
        }
    }
    for replica in decoded.replicas() {
        decoded.members.entry(replica).or_default();
    }
    Some(decoded)
}

fn add_nodes(nodes: &mut BTreeSet<NodeId>, value: Value<'_>) -> Option<()> {
    match value {
        Value::Varint(id) => {
            nodes.insert(NodeId(id));
        }
        Value::Bytes(mut packed) => {
            while !packed.is_empty() {
                nodes.insert(NodeId(take_varint(&mut packed)?));
            }
        }
        _ => return None,
    }
    Some(())
}

fn decode_member(mut bytes: &[u8]) -> Option<(NodeId, Member)> {
    let (mut id, mut member) = (NodeId(0), Member::default());
    while !bytes.is_empty() {
        match next_field(&mut bytes)? {
            (MEMBER_ID, Value::Varint(number)) => id = NodeId(number),
            (MEMBER_INCARNATION, Value::Fixed64(incarnation)) => member.incarnation = incarnation,
            (MEMBER_CONTEXT, Value::Bytes(context)) => member.context = context.into(),
            (MEMBER_ID | MEMBER_INCARNATION | MEMBER_CONTEXT, _) => return None,
            _unknown => {}
        }
    }
    Some((id, member))
}

/// The content of a field. Groups and fields of 32 bits are unknown fields, so their content is
/// skipped.
#[derive(Clone, Copy)]
enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
    GroupStart,
    GroupEnd,
}

/// Takes the next field with its number. Skips the whole content of a group.
fn next_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let first = take_field(bytes)?;
    let mut open = Vec::new();
    let mut field = first;
    loop {
        match field {
            (number, Value::GroupStart) => open.push(number),
            (number, Value::GroupEnd) if open.pop() != Some(number) => return None,
            _ => {}
        }
        if open.is_empty() {
            return Some(first);
        }
        field = take_field(bytes)?;
    }
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let key = u32::try_from(take_varint(bytes)?).ok()?;
    let number = key >> 3;
    if number == 0 {
        return None;
    }
    let value = match key & 0b111 {
        VARINT => Value::Varint(take_varint(bytes)?),
        FIXED64 => {
            let (fixed, rest) = bytes.split_first_chunk()?;
            *bytes = rest;
            Value::Fixed64(u64::from_le_bytes(*fixed))
        }
        BYTES => {
            let length = usize::try_from(take_varint(bytes)?).ok()?;
            Value::Bytes(bytes.split_off(..length)?)
        }
        FIXED32 => {
            bytes.split_off(..4)?;
            Value::Fixed32
        }
        GROUP_START => Value::GroupStart,
        GROUP_END => Value::GroupEnd,
        _ => return None,
    };
    Some((number, value))
}

/// Takes a number of at most 64 bits, 7 to a byte, the lowest first.
fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        let bits = u64::from(byte & 0x7F);
        if bits << shift >> shift != bits {
            return None;
        }
        number |= bits << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration() -> Configuration {
        let mut configuration = Configuration::of_voters([NodeId(1), NodeId(300)]);
        configuration.learners.insert(NodeId(2));
        configuration.members.insert(NodeId(2), Member { incarnation: 9, context: [7].into() });
        configuration.version = 5;
        configuration
    }

    #[test]
    fn a_configuration_has_these_bytes() {
        let golden = [
            10, 3, 1, 0xAC, 2, // voters
            26, 1, 2, // learners
            34, 2, 8, 1, // members
            34, 14, 8, 2, 17, 9, 0, 0, 0, 0, 0, 0, 0, 26, 1, 7, //
            34, 3, 8, 0xAC, 2, //
            40, 5, // version
        ];
        assert_eq!(encode_configuration(&configuration()), golden);
        assert_eq!(decode_configuration(&golden), Some(configuration()));
        assert_eq!(decode_configuration(&[]), Some(Configuration::default()));
    }

    /// Zeros are omitted, except in a list; a member without content is not.
    #[test]
    fn a_joint_configuration_with_extreme_values_has_these_bytes() {
        let mut configuration = Configuration::of_voters([NodeId(0)]);
        configuration.outgoing.insert(NodeId(u64::MAX));
        let member = Member { incarnation: u64::MAX, context: [].into() };
        configuration.members.insert(NodeId(u64::MAX), member);
        let largest = [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1];
        let voters = [&[10, 1, 0][..], &[18, 10], &largest].concat();
        let members = [&[34, 0][..], &[34, 20, 8], &largest, &[17], &[0xFF; 8]].concat();
        let golden = [voters, members].concat();
        assert_eq!(encode_configuration(&configuration), golden);
        assert_eq!(decode_configuration(&golden), Some(configuration));
        assert_eq!(encode_configuration(&Configuration::default()), [0; 0]);
    }

    #[test]
    fn fields_may_come_in_any_order_and_be_unknown() {
        let encoded = [
            40, 1, // a version that a later one replaces
            34, 16, 26, 1, 7, 48, 0, 17, 9, 0, 0, 0, 0, 0, 0, 0, 8, 2, // a member, backwards
            24, 2, // learners, not packed
            8, 1, 8, 0xAC, 2, // voters, not packed
            51, 51, 8, 1, 52, 52, // unknown groups, one in another
            61, 1, 2, 3, 4, 65, 1, 2, 3, 4, 5, 6, 7, 8, 74, 1,
            0, // unknown fields of other types
            40, 5,
        ];
        assert_eq!(decode_configuration(&encoded), Some(configuration()));
    }

    #[test]
    fn malformed_bytes_are_refused() {
        for malformed in [
            &[10][..],                                             // cut off
            &[10, 2, 1],                                           // too long
            &[10, 1, 0x80],                                        // a number that does not end
            &[0, 1],                                               // field 0
            &[9, 0, 0, 0, 0, 0, 0, 0, 0],                          // voters as a number of 64 bits
            &[32, 1],                                              // a member as a number
            &[34, 2, 10, 0],                                       // the id of a member as bytes
            &[42, 0],                                              // the version as bytes
            &[51],                                                 // a group that does not end
            &[51, 60],                                             // a group that ends as another
            &[52],                                                 // the end of no group
            &[54],                                                 // no wire type
            &[40, 255, 255, 255, 255, 255, 255, 255, 255, 255, 2], // 65 bits
        ] {
            assert_eq!(decode_configuration(malformed), None, "{malformed:?}");
        }
    }
}
