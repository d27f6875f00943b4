//! The frames between nodes: a version byte, a [`Header`], and any number of [`Item`]s, in postcard.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_host::PeerMessage;
pub(crate) use quorate_range_mvcc::append_postcard as append;
use quorate_range_placement::{NodeNumber, RangeId, Roster, RosterVersion, TermReport, Timestamp};
use serde::{Deserialize, Serialize};

use crate::calls::{Answer, Call};
use crate::system::{SystemAnswer, SystemCall};

/// The version of frames.
pub const PROTOCOL_VERSION: u8 = 1;
/// No frame is larger. The largest carry two of the largest commands, for a repair.
pub const FRAME_BYTES_MAX: usize = 32 << 20;

/// What a node says about itself. A frame without items is its heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Condition {
    pub(crate) is_disk_full: bool,
    pub(crate) is_draining: bool,
    pub(crate) roster: RosterVersion,
    /// The configuration of the system range in its roster.
    pub(crate) system: u64,
    /// The start of its oldest transaction.
    pub(crate) oldest_start: Option<Timestamp>,
    /// The latest timestamp that it has seen.
    pub(crate) timestamp: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The sender's boot.
    pub(crate) boot: u64,
    /// The receiver's boot, as the sender knows it. Another run ignores the items.
    pub(crate) to_boot: Option<u64>,
    /// Whether the receiver's frames arrive, and the sender serves its calls.
    pub(crate) hears: bool,
    /// Whether they have stopped arriving directly.
    pub(crate) wants_detour: bool,
    /// Where the frame begins in all that the sender's run has sent to this node. A frame counts
    /// the bytes of its items, plus one.
    pub(crate) position: u64,
    /// Where the receiver's latest frame ended.
    pub(crate) acknowledged: u64,
    /// How often the sender has missed frames of the receiver.
    pub(crate) losses: u64,
    pub(crate) condition: Condition,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Item {
    Host(PeerMessage),
    Call(u64, Call),
    Answer(u64, Answer),
    /// A frame to pass on to this node.
    RelayTo(NodeNumber, Bytes),
    /// A frame of this node, which the sender passes on.
    RelayedFrom(NodeNumber, Bytes),
    /// The sender has seen that the receiver has a later roster.
    AskRoster,
    Roster(Arc<Roster>),
    /// The sender is sick, but still acknowledges entries. It says so with each heartbeat, from format
    /// level 3 on.
    OnlySlow,
    /// Asks for the term of the receiver's replica, in a [round](crate::rounds). Since format level 3.
    AskTerm {
        range: RangeId,
        round: u64,
    },
    /// The answer. It has no report if the replica is missing, or cannot vouch for its term.
    Term {
        range: RangeId,
        round: u64,
        term_report: Option<TermReport>,
    },
}

/// An [`Item::Call`] or [`Item::Answer`] without its ID. Its task encodes it, and frees its keys
/// and rows, outside the mutex of the peers.
pub(crate) struct Encoded {
    /// Its place among the variants of [`Item`].
    variant: u32,
    body: Vec<u8>,
    pub(crate) is_for_timestamps: bool,
}

impl Encoded {
    /// Enough for a typical key and row.
    const USUAL_BYTES: usize = 256;

    pub(crate) fn call(call: &Call) -> Self {
        let is_for_timestamps = matches!(
            call,
            Call::System(
                SystemCall::Timestamps(_)
                    | SystemCall::PolledTimestamps { .. }
                    | SystemCall::NumberedTimestamps(_),
                _
            )
        );
        Self { variant: 1, body: Self::body(call), is_for_timestamps }
    }

    pub(crate) fn answer(answer: &Answer) -> Self {
        let is_for_timestamps = matches!(
            answer,
            Answer::System(
                SystemAnswer::Timestamps(_)
                    | SystemAnswer::UnconfirmedTimestamps { .. }
                    | SystemAnswer::TimestampsAfterBans { .. }
                    | SystemAnswer::NumberedTimestamps { .. }
            )
        );
        Self { variant: 2, body: Self::body(answer), is_for_timestamps }
    }

    fn body(value: &impl Serialize) -> Vec<u8> {
        let mut body = Vec::with_capacity(Self::USUAL_BYTES);
        append(&mut body, value);
        body
    }

    pub(crate) fn append_to(&self, items: &mut Vec<u8>, id: u64) {
        append(items, &(self.variant, id));
        items.extend_from_slice(&self.body);
    }
}

/// A frame that has arrived. The driver decodes it outside all mutexes.
pub struct Arrival(pub(crate) Result<Frame, FrameError>);

impl Arrival {
    /// If the bytes are not a frame, the core reports that.
    pub fn decode(bytes: &[u8]) -> Self {
        Self(Frame::decode(bytes))
    }
}

/// A frame cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// It has another version.
    #[error("it speaks protocol {0}, and this node speaks {PROTOCOL_VERSION}")]
    Version(u8),
    /// Its bytes are not a frame.
    #[error("its frame is malformed")]
    Malformed,
}

#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) header: Header,
    pub(crate) items: Vec<Item>,
    /// The position of the next frame.
    pub(crate) end: u64,
}

impl Frame {
    /// `items` are encoded with [`append`].
    pub(crate) fn encode(header: &Header, items: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(2 * size_of::<Header>() + items.len());
        bytes.push(PROTOCOL_VERSION);
        append(&mut bytes, header);
        bytes.extend_from_slice(items);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FrameError> {
        let (header, mut rest): (Header, _) = match *bytes {
            [PROTOCOL_VERSION, ref rest @ ..] => take(rest)?,
            [other, ..] => return Err(FrameError::Version(other)),
            [] => return Err(FrameError::Malformed),
        };
        let end = header.position.checked_add(length(rest)).ok_or(FrameError::Malformed)?;
        // Most frames have one item, and items are large.
        let mut items = Vec::with_capacity(usize::from(!rest.is_empty()));
        while !rest.is_empty() {
            let item;
            (item, rest) = take(rest)?;
            items.push(item);
        }
        Ok(Self { header, items, end })
    }
}

/// One line for each message, call and answer in a frame, for traces.
///
/// # Errors
/// If the bytes are not a frame.
pub fn describe_frame(bytes: &[u8]) -> Result<Vec<String>, FrameError> {
    Ok(Frame::decode(bytes)?.items.iter().map(|item| format!("{item:?}")).collect())
}

/// How far a frame with these items advances the position.
pub(crate) fn length(items: &[u8]) -> u64 {
    items.len() as u64 + 1
}

fn take<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), FrameError> {
    postcard::take_from_bytes(bytes).map_err(|_| FrameError::Malformed)
}
