//! The entries that this crate puts into the log. Numbers are varints.
//!
//! ```text
//!   1 | 0 | command                       a command, as MessagePack
//!   1 | 1                                 begins a series of tickets
//!   1 | 2 | series | sequence | command   a command with a ticket
//!   1 | 3 | member                        asks the leader of this term to hand over
//!   1 | 4 | level                         raises the format level
//!
//!   from level 2 on:
//!   1 | 1 | sequence                      begins a series at this number
//!   1 | 5 | item item ...                 a batch of commands
//!       item: 2 * length | command,  or  2 * length + 1 | series | sequence | command
//!   0 | term  in place of a ticket        the command counts only in an entry of this term
//! ```

use std::sync::Arc;

use quorate_codec::{Decoder, Malformed, put_varint};
use quorate_raft::{EntryId, NodeId, Term};

use crate::level::Level;
use crate::position::Position;
use crate::ticket::Ticket;

const VERSION: u8 = 1;
const COMMAND_HEAD: [u8; 2] = [VERSION, 0];
const BATCH_HEAD: [u8; 2] = [VERSION, 5];
/// The most that an entry, or an item of a batch, adds to its command.
pub(crate) const OVERHEAD_BYTES: usize = 23;
/// The size of a batch with more than one command.
pub(crate) const BATCH_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry<'a> {
    Command(Command<'a>),
    BeginSeries { first: Option<u64> },
    Transfer(NodeId),
    Level(Level),
    Batch(Items<'a>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Command<'a> {
    pub(crate) guard: Option<Guard>,
    pub(crate) bytes: &'a [u8],
}

/// The condition under which a command is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guard {
    /// No earlier command has had this ticket.
    Ticket(Ticket),
    /// Its entry has this term.
    Term(Term),
}

impl Guard {
    fn numbers(self) -> [u64; 2] {
        match self {
            Self::Ticket(Ticket { series, sequence }) => {
                assert_ne!(series, Ticket::NO_SERIES, "the member refuses such a ticket");
                [series, sequence]
            }
            Self::Term(term) => [Ticket::NO_SERIES, term.0],
        }
    }

    fn take(decoder: &mut Decoder<'_>) -> Result<Self, Malformed> {
        Ok(match (decoder.varint()?, decoder.varint()?) {
            (Ticket::NO_SERIES, term) => Self::Term(Term(term)),
            (series, sequence) => Self::Ticket(Ticket { series, sequence }),
        })
    }
}

impl<'a> Command<'a> {
    pub(crate) const fn plain(bytes: &'a [u8]) -> Self {
        Self { guard: None, bytes }
    }
}

impl<'a> Entry<'a> {
    pub(crate) fn encode(self) -> Vec<u8> {
        let (kind, numbers, rest): (u8, &[u64], &[u8]) = match self {
            Self::Command(Command { guard: None, bytes }) => (COMMAND_HEAD[1], &[], bytes),
            Self::BeginSeries { ref first } => (1, first.as_slice(), &[]),
            Self::Command(Command { guard: Some(guard), bytes }) => (2, &guard.numbers(), bytes),
            Self::Transfer(to) => (3, &[to.0], &[]),
            Self::Level(level) => (4, &[level.0.into()], &[]),
            Self::Batch(Items(items)) => (BATCH_HEAD[1], &[], items),
        };
        let mut bytes = Vec::with_capacity(OVERHEAD_BYTES + rest.len());
        bytes.extend([VERSION, kind]);
        numbers.iter().for_each(|&number| put_varint(&mut bytes, number));
        bytes.extend_from_slice(rest);
        bytes
    }

    /// `None` for an entry of another program, or of a later version.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut decoder = Decoder::new(bytes);
        let entry = match decoder.array().ok()? {
            COMMAND_HEAD => return Some(Self::Command(Command::plain(decoder.rest()))),
            [VERSION, 1] if decoder.is_empty() => Self::BeginSeries { first: None },
            [VERSION, 1] => Self::BeginSeries { first: Some(decoder.varint().ok()?) },
            [VERSION, 2] => {
                let guard = Some(Guard::take(&mut decoder).ok()?);
                return Some(Self::Command(Command { guard, bytes: decoder.rest() }));
            }
            [VERSION, 3] => Self::Transfer(NodeId(decoder.varint().ok()?)),
            [VERSION, 4] => Self::Level(Level::known(decoder.varint().ok()?.try_into().ok()?)?),
            BATCH_HEAD => return Some(Self::Batch(Items(decoder.rest()))),
            _ => return None,
        };
        decoder.is_empty().then_some(entry)
    }

    /// `None` for an entry of another kind. `id` is its place in the log.
    pub(crate) fn commands(self, id: EntryId) -> Option<Commands<'a>> {
        let remaining = match self {
            Self::Command(only) => Remaining::Lone(Some(only)),
            Self::Batch(items) => Remaining::Batch(items),
            Self::BeginSeries { .. } | Self::Transfer(_) | Self::Level(_) => return None,
        };
        Some(Commands { entry: id, taken: 0, remaining })
    }
}

/// The commands of an entry, with their positions.
#[derive(Clone, Copy)]
pub(crate) struct Commands<'a> {
    entry: EntryId,
    taken: u32,
    remaining: Remaining<'a>,
}

#[derive(Clone, Copy)]
enum Remaining<'a> {
    Lone(Option<Command<'a>>),
    Batch(Items<'a>),
}

impl<'a> Commands<'a> {
    pub(crate) fn none() -> Self {
        Self { entry: EntryId::default(), taken: 0, remaining: Remaining::Lone(None) }
    }

    pub(crate) fn is_batch(&self) -> bool {
        matches!(self.remaining, Remaining::Batch(_))
    }

    /// An error is the last item.
    pub(crate) fn take(&mut self) -> Option<Result<(Position, Command<'a>), Malformed>> {
        let (command, is_last) = match &mut self.remaining {
            Remaining::Lone(only) => (Ok(only.take()?), true),
            Remaining::Batch(items) => (items.take()?, items.0.is_empty()),
        };
        let position =
            Position::within(self.entry, if is_last { Position::END } else { self.taken });
        self.taken += 1;
        Some(command.map(|command| (position, command)))
    }
}

/// The commands of a batch. An error is the last item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Items<'a>(&'a [u8]);

impl<'a> Items<'a> {
    fn take(&mut self) -> Option<Result<Command<'a>, Malformed>> {
        let mut decoder = Decoder::new(std::mem::take(&mut self.0));
        (!decoder.is_empty()).then(|| {
            let head = decoder.varint()?;
            let guard = (head % 2 == 1).then(|| Guard::take(&mut decoder)).transpose()?;
            let bytes = decoder.take(usize::try_from(head / 2).unwrap_or(usize::MAX))?;
            self.0 = decoder.rest();
            Ok(Command { guard, bytes })
        })
    }
}

/// Builds an entry command by command.
pub(crate) struct BatchWriter(Vec<u8>);

impl BatchWriter {
    pub(crate) fn new() -> Self {
        /// A lone command then usually needs one allocation.
        const FIRST_BYTES: usize = 256;
        let mut bytes = Vec::with_capacity(FIRST_BYTES);
        bytes.extend(BATCH_HEAD);
        Self(bytes)
    }

    pub(crate) fn has_room_for(&self, command_bytes: usize) -> bool {
        self.0.len() + OVERHEAD_BYTES + command_bytes <= BATCH_BYTES_MAX
    }

    pub(crate) fn push(&mut self, Command { guard, bytes }: Command<'_>) {
        put_varint(&mut self.0, 2 * bytes.len() as u64 + u64::from(guard.is_some()));
        if let Some(guard) = guard {
            guard.numbers().into_iter().for_each(|number| put_varint(&mut self.0, number));
        }
        self.0.extend_from_slice(bytes);
    }

    /// A single command gets an entry of its own kind, which every level knows.
    pub(crate) fn finish(self) -> Arc<[u8]> {
        let mut items = Items(&self.0[BATCH_HEAD.len()..]);
        match items.take() {
            Some(Ok(Command { guard: None, bytes })) if items.0.is_empty() => {
                COMMAND_HEAD.iter().chain(bytes).copied().collect()
            }
            Some(Ok(only)) if items.0.is_empty() => Entry::Command(only).encode().into(),
            _ => self.0.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    const PLAIN: Command<'_> = Command::plain(b"\x07");
    const TICKETED: Command<'_> =
        Command { guard: Some(Guard::Ticket(Ticket { series: 300, sequence: 1 })), bytes: b"\x07" };
    const FENCED: Command<'_> = Command { guard: Some(Guard::Term(Term(4))), bytes: b"\x07" };
    const BATCH: &[u8] = b"\x01\x05\x02\x07\x03\xac\x02\x01\x07";
    const SAMPLES: [(Entry<'_>, &[u8]); 8] = [
        (Entry::Command(PLAIN), b"\x01\x00\x07"),
        (Entry::BeginSeries { first: None }, b"\x01\x01"),
        (Entry::BeginSeries { first: Some(9) }, b"\x01\x01\x09"),
        (Entry::Command(TICKETED), b"\x01\x02\xac\x02\x01\x07"),
        (Entry::Command(FENCED), b"\x01\x02\x00\x04\x07"),
        (Entry::Transfer(NodeId(5)), b"\x01\x03\x05"),
        (Entry::Level(Level::BATCHES), b"\x01\x04\x02"),
        (Entry::Batch(Items(BATCH.split_at(2).1)), BATCH),
    ];

    fn commands(entry: &[u8]) -> Option<Vec<Command<'_>>> {
        match Entry::decode(entry)? {
            Entry::Batch(mut items) => iter::from_fn(|| items.take()).map(Result::ok).collect(),
            Entry::Command(only) => Some(vec![only]),
            _ => Some(Vec::new()),
        }
    }

    #[test]
    fn entries_keep_their_bytes() {
        for (entry, bytes) in SAMPLES {
            assert_eq!(entry.encode(), bytes);
            assert_eq!(Entry::decode(bytes), Some(entry));
        }
        let unknown: [&[u8]; 7] = [
            b"",
            b"\x02\x00\x07",
            b"\x01\x06",
            b"\x01\x01\x00\x00",
            b"\x01\x02\x80",
            b"\x01\x04\x03",
            b"\x01\x05\x02\x07\x04\x07",
        ];
        assert_eq!(unknown.map(commands), [const { None }; 7]);
    }

    #[test]
    fn only_several_commands_become_a_batch() {
        let written = |commands: &[Command<'_>]| {
            let mut writer = BatchWriter::new();
            commands.iter().for_each(|command| writer.push(*command));
            writer.finish()
        };
        assert_eq!(*written(&[PLAIN, TICKETED]), *BATCH);
        assert_eq!(commands(BATCH), Some(vec![PLAIN, TICKETED]));
        for only in [PLAIN, TICKETED] {
            assert_eq!(*written(&[only]), *Entry::Command(only).encode());
        }
    }

    #[test]
    fn fuzzed_entries_are_decoded_or_refused() {
        quorate_fuzz::fuzz(1, &SAMPLES.map(|(_, bytes)| bytes), |it| commands(it).is_some());
    }
}
