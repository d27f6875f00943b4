//! What hosts say to each other besides Raft's messages. Numbers are varints.
//!
//! ```text
//!   notice   sender's host number | its boot | item ...      without items, it is only a heartbeat
//!   item     1 | replica | term | index                      rest
//!            2 | replica | leader | index                    offer
//! ```

use bytes::Bytes;
use quorate_codec::{Decoder, Malformed, put_varint};
use quorate_raft::{EntryId, LogIndex, NodeId};

use super::HostNumber;

/// One run of a host's groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sender {
    pub(super) number: HostNumber,
    pub(super) boot: u64,
}

/// From a leader to the replica `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    /// The leader has committed its log up to its end, and sends no more heartbeats.
    Rest { to: NodeId, last: EntryId },
    /// The leader has discarded entries that the replica lacks, up to `at_least`.
    Offer { to: NodeId, leader: NodeId, at_least: LogIndex },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Notice {
    pub(super) sender: Sender,
    pub(super) items: Vec<Item>,
}

impl Notice {
    pub(super) fn encode(&self) -> Bytes {
        let items = self.items.iter().flat_map(|item| match *item {
            Item::Rest { to, last } => [1, to.0, last.term.0, last.index.0],
            Item::Offer { to, leader, at_least } => [2, to.0, leader.0, at_least.0],
        });
        let mut bytes = Vec::new();
        let head = [self.sender.number.0.into(), self.sender.boot];
        head.into_iter().chain(items).for_each(|number| put_varint(&mut bytes, number));
        bytes.into()
    }

    /// Skips the items of later releases, which must also have three numbers.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut input = Decoder::new(bytes);
        let number = HostNumber::of(NodeId(input.varint()?));
        let (sender, mut items) = (Sender { number, boot: input.varint()? }, Vec::new());
        while !input.is_empty() {
            let (kind, to) = (input.varint()?, NodeId(input.varint()?));
            let (first, index) = (input.varint()?, input.varint()?);
            match kind {
                1 => items.push(Item::Rest { to, last: EntryId::new(first, index) }),
                2 => {
                    items.push(Item::Offer {
                        to,
                        leader: NodeId(first),
                        at_least: LogIndex(index),
                    });
                }
                _ => {}
            }
        }
        Ok(Self { sender, items })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: [u8; 11] = [3, 0x80, 1, 1, 7, 2, 9, 2, 7, 8, 5];

    #[test]
    fn a_notice_has_these_bytes() {
        let rest = Item::Rest { to: NodeId(7), last: EntryId::new(2, 9) };
        let offer = Item::Offer { to: NodeId(7), leader: NodeId(8), at_least: LogIndex(5) };
        let sender = Sender { number: HostNumber(3), boot: 128 };
        let notice = Notice { sender, items: vec![rest, offer] };
        assert_eq!(*notice.encode(), SAMPLE);
        let with_later_item = [&SAMPLE[..], &[99, 1, 2, 3]].concat();
        assert_eq!(Notice::decode(&with_later_item).ok(), Some(notice));
        assert!(Notice::decode(&SAMPLE[..10]).is_err());
    }

    #[test]
    fn fuzz_notices() {
        quorate_fuzz::fuzz(1, &[SAMPLE], |bytes| Notice::decode(bytes).is_ok());
    }
}
