//! Encodes and decodes log entries and their parts: IDs, commands and configurations.

use std::sync::Arc;

use bytes::Bytes;
use quorate_raft::{Configuration, Entry, EntryId, NodeId, Payload, Proposal, RequestId};
use quorate_replica::protobuf::{decode_configuration, encode_configuration};

use super::{CodecError, required, wire};
use wire::entry::Payload as WirePayload;

pub(super) fn entry_id_to_wire(id: EntryId) -> Option<wire::EntryId> {
    Some(wire::EntryId { term: id.term.0, index: id.index.0 })
}

pub(super) fn entry_id_from_wire(id: Option<wire::EntryId>) -> Result<EntryId, CodecError> {
    let id = required(id, "entry ID")?;
    Ok(EntryId::new(id.term, id.index))
}

pub(super) fn request_id_to_wire(request: RequestId) -> wire::RequestId {
    wire::RequestId { member: request.member.0, boot: request.boot, sequence: request.sequence }
}

pub(super) fn request_id_from_wire(request: wire::RequestId) -> RequestId {
    RequestId { member: NodeId(request.member), boot: request.boot, sequence: request.sequence }
}

pub(super) fn command_to_wire(request: RequestId, data: &Arc<[u8]>) -> wire::Command {
    let data = Bytes::from_owner(Arc::clone(data));
    wire::Command { request: Some(request_id_to_wire(request)), data }
}

pub(super) fn proposal_from_wire(command: &wire::Command) -> Result<Proposal, CodecError> {
    let request = required(command.request, "request ID for its command")?;
    Ok(Proposal { request: request_id_from_wire(request), data: Arc::from(command.data.as_ref()) })
}

pub(in crate::transport) fn entry_to_wire(entry: &Entry) -> wire::Entry {
    let mut configuration_request = None;
    let payload = match &entry.payload {
        Payload::Empty => None,
        Payload::Command { request, data } => {
            Some(WirePayload::Command(command_to_wire(*request, data)))
        }
        Payload::Configuration { request, configuration } => {
            configuration_request = request.map(request_id_to_wire);
            Some(WirePayload::Configuration(configuration_to_wire(configuration)))
        }
    };
    let EntryId { term, index } = entry.id;
    wire::Entry { term: term.0, index: index.0, payload, configuration_request }
}

pub(in crate::transport) fn entry_from_wire(entry: wire::Entry) -> Result<Entry, CodecError> {
    let payload = match entry.payload {
        None => Payload::Empty,
        Some(WirePayload::Command(command)) => {
            let Proposal { request, data } = proposal_from_wire(&command)?;
            Payload::Command { request, data }
        }
        Some(WirePayload::Configuration(configuration)) => Payload::Configuration {
            request: entry.configuration_request.map(request_id_from_wire),
            configuration: configuration_from_wire(&configuration)?.into(),
        },
    };
    Ok(Entry { id: EntryId::new(entry.term, entry.index), payload })
}

/// Encodes a configuration as the store does.
pub(in crate::transport) fn configuration_to_wire(configuration: &Configuration) -> Bytes {
    encode_configuration(configuration).into()
}

pub(in crate::transport) fn configuration_from_wire(
    bytes: &[u8],
) -> Result<Configuration, CodecError> {
    decode_configuration(bytes).ok_or(CodecError::Configuration)
}
