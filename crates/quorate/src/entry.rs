//! The entries that this crate puts into the log. Numbers are varints.
//!
//! ```text
//!   1 | 0 | command                       a command, as MessagePack
//!   1 | 1                                 begins a series of tickets
//!   1 | 2 | series | sequence | command   a command with a ticket
//!   1 | 3 | member                        asks the leader of this term to hand over
//! ```

use quorate_codec::{Decoder, put_varint};
use quorate_raft::NodeId;

use crate::ticket::Ticket;

const VERSION: u8 = 1;
/// The most that an entry adds to its command.
pub(crate) const OVERHEAD_BYTES: usize = 22;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry<'a> {
    Command(&'a [u8]),
    BeginSeries,
    Ticketed(Ticket, &'a [u8]),
    Transfer(NodeId),
}

impl<'a> Entry<'a> {
    pub(crate) fn encode(self) -> Vec<u8> {
        let (kind, numbers, command): (u8, &[u64], &[u8]) = match self {
            Self::Command(command) => (0, &[], command),
            Self::BeginSeries => (1, &[], &[]),
            Self::Ticketed(ticket, command) => (2, &[ticket.series, ticket.sequence], command),
            Self::Transfer(to) => (3, &[to.0], &[]),
        };
        let mut bytes = Vec::with_capacity(OVERHEAD_BYTES + command.len());
        bytes.extend([VERSION, kind]);
        numbers.iter().for_each(|&number| put_varint(&mut bytes, number));
        bytes.extend_from_slice(command);
        bytes
    }

    /// `None` for an entry of another program, or of a later version.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut decoder = Decoder::new(bytes);
        let entry = match decoder.array().ok()? {
            [VERSION, 0] => return Some(Self::Command(decoder.rest())),
            [VERSION, 1] => Self::BeginSeries,
            [VERSION, 2] => {
                let (series, sequence) = (decoder.varint().ok()?, decoder.varint().ok()?);
                return Some(Self::Ticketed(Ticket { series, sequence }, decoder.rest()));
            }
            [VERSION, 3] => Self::Transfer(NodeId(decoder.varint().ok()?)),
            _ => return None,
        };
        decoder.is_empty().then_some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLES: [(Entry<'_>, &[u8]); 4] = [
        (Entry::Command(b"\x07"), b"\x01\x00\x07"),
        (Entry::BeginSeries, b"\x01\x01"),
        (
            Entry::Ticketed(Ticket { series: 300, sequence: 1 }, b"\x07"),
            b"\x01\x02\xac\x02\x01\x07",
        ),
        (Entry::Transfer(NodeId(5)), b"\x01\x03\x05"),
    ];

    #[test]
    fn entries_keep_their_bytes() {
        for (entry, bytes) in SAMPLES {
            assert_eq!(entry.encode(), bytes);
            assert_eq!(Entry::decode(bytes), Some(entry));
        }
        for unknown in [&b""[..], b"\x02\x00\x07", b"\x01\x04", b"\x01\x01\x00", b"\x01\x02\x80"] {
            assert_eq!(Entry::decode(unknown), None);
        }
    }

    #[test]
    fn fuzzed_entries_are_decoded_or_refused() {
        quorate_fuzz::fuzz(1, &SAMPLES.map(|(_, bytes)| bytes), |it| Entry::decode(it).is_some());
    }
}
