//! Encodes and decodes records. A record is an entry, or a *base*, which says where the log begins
//! and ends.
//!
//! ```text
//! entry, kind 1:  0 | nothing                                                   Empty
//!                 1 | member u64 | boot u64 | sequence u64 | command ...        Command
//!                 2 | 0, or 1 and a request as above | configuration            Configuration
//! base, kind 2:   last term u64 | last index u64 | configuration
//!
//! configuration:  count u32 | voter u64 ...
//!                 count u32 | outgoing voter u64 ...
//!                 count u32 | learner u64 ...
//!                 count u32 | (id u64 | incarnation u64 | bytes u32 | context ...) ...
//!                 version u64, or nothing for version 0
//! ```
//!
//! All numbers are little-endian. The record's header has its term, index, group and checksum.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_codec::Decoder;
use quorate_raft::{
    Configuration, Entry, EntryId, GroupId, LogIndex, Member, NodeId, Payload, RequestId,
    SnapshotMeta, Term,
};

use crate::decode::DecodeError;

/// The kind of a record, with its number on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordKind {
    /// An entry, which replaces all entries from its index on.
    Entry = 1,
    /// A [`Base`].
    Base = 2,
}

/// Limits the log to the entries after the snapshot, up to `last`. Recovery could not find out by
/// itself which entries a snapshot keeps, because the entry that decides it may be gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    pub(crate) snapshot: SnapshotMeta,
    /// The last entry that stays, or the snapshot's last entry if none does.
    pub(crate) last: EntryId,
}

const PAYLOAD_EMPTY: u8 = 0;
const PAYLOAD_COMMAND: u8 = 1;
const PAYLOAD_CONFIGURATION: u8 = 2;

impl RecordKind {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Entry),
            2 => Some(Self::Base),
            _ => None,
        }
    }
}

/// The checksum of a record, which does not depend on its place. So a peer's copy could replace a
/// damaged record.
pub(crate) fn record_checksum(kind: RecordKind, group: GroupId, id: EntryId, bytes: &[u8]) -> u32 {
    let mut identity = [0; 25];
    identity[0] = kind as u8;
    identity[1..9].copy_from_slice(&group.0.to_le_bytes());
    identity[9..17].copy_from_slice(&id.term.0.to_le_bytes());
    identity[17..25].copy_from_slice(&id.index.0.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&identity), bytes)
}

pub(crate) fn encode_entry(entry: &Entry, out: &mut Vec<u8>) {
    match &entry.payload {
        Payload::Empty => out.push(PAYLOAD_EMPTY),
        Payload::Command { request, data } => {
            out.push(PAYLOAD_COMMAND);
            encode_request(*request, out);
            out.extend_from_slice(data);
        }
        Payload::Configuration { request, configuration } => {
            out.push(PAYLOAD_CONFIGURATION);
            out.push(u8::from(request.is_some()));
            if let Some(request) = request {
                encode_request(*request, out);
            }
            encode_configuration(configuration, out);
        }
    }
}

fn encode_request(request: RequestId, out: &mut Vec<u8>) {
    for number in [request.member.0, request.boot, request.sequence] {
        out.extend(number.to_le_bytes());
    }
}

fn decode_request(decoder: &mut Decoder<'_>) -> Result<RequestId, DecodeError> {
    let member = NodeId(decoder.u64()?);
    Ok(RequestId { member, boot: decoder.u64()?, sequence: decoder.u64()? })
}

pub(crate) fn decode_entry(id: EntryId, bytes: &[u8]) -> Result<Entry, DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let payload = match decoder.u8()? {
        PAYLOAD_EMPTY => {
            decoder.end()?;
            Payload::Empty
        }
        PAYLOAD_COMMAND => {
            let request = decode_request(&mut decoder)?;
            Payload::Command { request, data: decoder.rest().into() }
        }
        PAYLOAD_CONFIGURATION => {
            let request = match decoder.u8()? {
                0 => None,
                1 => Some(decode_request(&mut decoder)?),
                kind => return Err(DecodeError::UnknownKind(kind)),
            };
            let configuration = decode_configuration(decoder)?.into();
            Payload::Configuration { request, configuration }
        }
        kind => return Err(DecodeError::UnknownKind(kind)),
    };
    Ok(Entry { id, payload })
}

/// The configuration in an entry, if it has one. Does not copy commands, unlike `decode_entry`.
pub(crate) fn decode_entry_configuration(
    bytes: &[u8],
) -> Result<Option<Configuration>, DecodeError> {
    if let Some(&(PAYLOAD_EMPTY | PAYLOAD_COMMAND)) = bytes.first() {
        return Ok(None);
    }
    Ok(match decode_entry(EntryId::default(), bytes)?.payload {
        Payload::Configuration { configuration, .. } => Some(Arc::unwrap_or_clone(configuration)),
        _ => None,
    })
}

pub(crate) fn encode_base(base: &Base, out: &mut Vec<u8>) {
    out.extend(base.last.term.0.to_le_bytes());
    out.extend(base.last.index.0.to_le_bytes());
    encode_configuration(&base.snapshot.configuration, out);
}

/// Decodes a base. `id`, from the record's header, is the snapshot's last entry.
pub(crate) fn decode_base(id: EntryId, bytes: &[u8]) -> Result<Base, DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let last = EntryId { term: Term(decoder.u64()?), index: LogIndex(decoder.u64()?) };
    let configuration = decode_configuration(decoder)?;
    Ok(Base { snapshot: SnapshotMeta { last: id, configuration }, last })
}

pub(crate) fn encode_configuration(configuration: &Configuration, out: &mut Vec<u8>) {
    for nodes in [&configuration.voters, &configuration.outgoing, &configuration.learners] {
        encode_count(nodes.len(), out);
        out.extend(nodes.iter().flat_map(|node| node.0.to_le_bytes()));
    }
    encode_count(configuration.members.len(), out);
    for (node, member) in &configuration.members {
        out.extend(node.0.to_le_bytes());
        out.extend(member.incarnation.to_le_bytes());
        encode_count(member.context.len(), out);
        out.extend_from_slice(&member.context);
    }
    if configuration.version > 0 {
        out.extend(configuration.version.to_le_bytes());
    }
}

/// The core's limits exclude counts beyond 32 bits. A record with such a count would also be too
/// long to be written.
fn encode_count(count: usize, out: &mut Vec<u8>) {
    out.extend(u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
}

/// Decodes a configuration, which must end with the bytes.
pub(crate) fn decode_configuration(mut decoder: Decoder<'_>) -> Result<Configuration, DecodeError> {
    let mut configuration = Configuration {
        voters: decode_nodes(&mut decoder)?,
        outgoing: decode_nodes(&mut decoder)?,
        learners: decode_nodes(&mut decoder)?,
        ..Configuration::default()
    };
    for _ in 0..decoder.count()? {
        let node = NodeId(decoder.u64()?);
        let incarnation = decoder.u64()?;
        let length = decoder.count()?;
        let context = decoder.take(length)?.into();
        configuration.members.insert(node, Member { incarnation, context });
    }
    if !decoder.is_empty() {
        configuration.version = decoder.u64()?;
    }
    decoder.end()?;
    Ok(configuration)
}

fn decode_nodes(decoder: &mut Decoder<'_>) -> Result<BTreeSet<NodeId>, DecodeError> {
    let mut nodes = BTreeSet::new();
    for _ in 0..decoder.count()? {
        nodes.insert(NodeId(decoder.u64()?));
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_comes_back_as_it_was() {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        let member = |incarnation, context: &[u8]| Member { incarnation, context: context.into() };
        let configuration = Configuration {
            version: 0,
            voters: nodes(&[1, 2, 3]),
            outgoing: nodes(&[1, u64::MAX]),
            learners: nodes(&[9]),
            members: [(NodeId(1), member(5, b"name=a")), (NodeId(9), member(u64::MAX, b""))].into(),
        };
        let snapshot =
            SnapshotMeta { last: EntryId::new(3, 4), configuration: configuration.clone() };
        let base = Base { snapshot, last: EntryId::new(5, 6) };
        let mut bytes = Vec::new();
        encode_base(&base, &mut bytes);
        assert_eq!(decode_base(EntryId::new(3, 4), &bytes), Ok(base));
        for length in 0..bytes.len() {
            let cut = decode_base(EntryId::new(3, 4), &bytes[..length]);
            assert_eq!(cut, Err(DecodeError::Truncated));
        }
        for request in [None, Some(RequestId { member: NodeId(1), boot: 2, sequence: 3 })] {
            let configuration = Configuration { version: 4, ..configuration.clone() };
            let id = EntryId::new(3, 4);
            let entry = Entry {
                id,
                payload: Payload::Configuration { request, configuration: configuration.into() },
            };
            let mut bytes = Vec::new();
            encode_entry(&entry, &mut bytes);
            assert_eq!(decode_entry(id, &bytes), Ok(entry));
        }
    }

    #[test]
    fn a_record_checksum_is_of_the_entry_and_nothing_else() {
        let id = EntryId::new(2, 3);
        let sum = |kind, group, id, bytes| record_checksum(kind, GroupId(group), id, bytes);
        let entry = sum(RecordKind::Entry, 0, id, b"a");
        assert_ne!(entry, sum(RecordKind::Base, 0, id, b"a"));
        assert_ne!(entry, sum(RecordKind::Entry, 1, id, b"a"));
        assert_ne!(entry, sum(RecordKind::Entry, 0, EntryId::new(3, 2), b"a"));
        assert_ne!(entry, sum(RecordKind::Entry, 0, id, b"b"));
    }
}
