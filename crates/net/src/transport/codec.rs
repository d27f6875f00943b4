//! Encodes the messages between members as protobuf (`peer.proto`), and decodes them. Any bytes
//! decode to a message or to a typed error. Whether the content makes sense is for the receiver to
//! judge.

mod change;
mod entry;
mod items;
mod message;
mod refusal;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use prost::Message as _;
use quorate_raft::{Envelope, GroupId, NodeId, Term};
use quorate_raft_founding::mark::Claim;
use thiserror::Error;

use super::notice::{Notice, NoticeKind};
use crate::mark::{decode_claim, encode_claim};
use crate::proto as wire;
pub(super) use entry::{
    configuration_from_wire, configuration_to_wire, entry_from_wire, entry_to_wire,
};
pub use items::for_each_part;
use wire::envelope::Message as WireMessage;

/// Why bytes are not a message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CodecError {
    #[error("malformed message from peer: {0}")]
    Malformed(#[from] prost::DecodeError),
    #[error("malformed message from peer: invalid configuration")]
    Configuration,
    #[error("message from peer has no {part}")]
    Missing { part: &'static str },
    /// More than any member sends. Decoded, it would take many times its length.
    #[error("message from peer has more than {limit} entries or proposals")]
    TooMany { limit: usize },
    /// An enumeration has a value that only later versions know.
    #[error("message from peer has an unknown {what}: {value}")]
    UnknownValue { what: &'static str, value: i32 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Received {
    Raft(Envelope),
    Notice { from: NodeId, to: NodeId, notice: Notice },
    HostedNotice(Bytes),
    Claim(Claim),
}

#[cfg(test)]
pub(super) fn encode(envelope: &Envelope) -> Vec<u8> {
    envelope_to_wire(envelope).encode_to_vec()
}

/// Decodes a message with at most `items_max` entries or proposals. Commands are copied out
/// of `bytes` once, so that no log entry keeps a whole receive buffer alive.
pub(super) fn decode(bytes: Bytes, items_max: usize) -> Result<Received, CodecError> {
    // Counted first: an entry of two bytes takes a hundred once it is decoded.
    if items::count(&bytes)? > items_max {
        return Err(CodecError::TooMany { limit: items_max });
    }
    let mut envelope = wire::Envelope::decode(bytes)?;
    let notice = match envelope.message.take() {
        Some(WireMessage::RequestNotice(body)) => Notice { kind: NoticeKind::Request, body },
        Some(WireMessage::AnswerNotice(body)) => Notice { kind: NoticeKind::Answer, body },
        Some(WireMessage::HostedNotice(body)) => return Ok(Received::HostedNotice(body)),
        Some(WireMessage::Claim(body)) => {
            return required(decode_claim(&body), "valid claim").map(Received::Claim);
        }
        message => {
            let envelope = wire::Envelope { message, ..envelope };
            return Ok(Received::Raft(envelope_from_wire(envelope)?));
        }
    };
    Ok(Received::Notice { from: NodeId(envelope.from), to: NodeId(envelope.to), notice })
}

/// Converts a notice, which has no group and no term.
pub(super) fn notice_to_wire(from: NodeId, to: NodeId, notice: Notice) -> wire::Envelope {
    let message = Some(match notice.kind {
        NoticeKind::Request => WireMessage::RequestNotice(notice.body),
        NoticeKind::Answer => WireMessage::AnswerNotice(notice.body),
    });
    wire::Envelope { from: from.0, to: to.0, message, ..Default::default() }
}

pub(super) fn hosted_notice_to_wire(body: Bytes) -> wire::Envelope {
    wire::Envelope { message: Some(WireMessage::HostedNotice(body)), ..Default::default() }
}

pub(super) fn claim_to_wire(claim: &Claim) -> wire::Envelope {
    let message = Some(WireMessage::Claim(encode_claim(claim).into()));
    wire::Envelope { message, ..Default::default() }
}

/// Converts a Raft message. Commands are shared, not copied, until they are written out.
pub(super) fn envelope_to_wire(envelope: &Envelope) -> wire::Envelope {
    wire::Envelope {
        group: envelope.group.0,
        from: envelope.from.0,
        to: envelope.to.0,
        term: envelope.term.0,
        message: Some(message::to_wire(&envelope.message)),
    }
}

pub(super) fn envelope_from_wire(envelope: wire::Envelope) -> Result<Envelope, CodecError> {
    Ok(Envelope {
        group: GroupId(envelope.group),
        from: NodeId(envelope.from),
        to: NodeId(envelope.to),
        term: Term(envelope.term),
        message: message::from_wire(envelope.message)?,
    })
}

fn required<T>(part: Option<T>, name: &'static str) -> Result<T, CodecError> {
    part.ok_or(CodecError::Missing { part: name })
}
