//! The commands that are in the log, but were not applied.
//!
//! Say that a caller repeats a command with its ticket. The log then has the command twice, and only the
//! state at the second one tells that it is a repetition. A [stream](crate::stream) reads the log long
//! after that state is gone, so the member lists such commands. They are rare, and usually come in runs.

use std::collections::VecDeque;

use quorate_codec::{Decoder, Malformed, put_varint};
use quorate_raft::LogIndex;

use crate::position::Position;

/// With more, the list forgets its oldest runs.
const RUNS_MAX: usize = 4096;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skips {
    /// The list has all skipped commands of the entries after this one.
    complete_after: LogIndex,
    /// In the order of the log.
    runs: VecDeque<Run>,
}

/// Neighbours within one entry. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    index: u64,
    first: u32,
    last: u32,
}

impl Skips {
    /// For a state that does not tell what was skipped up to this entry.
    pub(crate) fn unknown_through(index: LogIndex) -> Self {
        Self { complete_after: index, runs: VecDeque::new() }
    }

    /// `previous` is the command before it in its entry.
    pub(crate) fn add(&mut self, skipped: Position, previous: Option<Position>) {
        if let Some(run) = self.runs.back_mut()
            && previous.is_some_and(|it| (it.index(), it.place) == (run.index, run.last))
        {
            run.last = skipped.place;
            return;
        }
        if self.runs.len() >= RUNS_MAX {
            self.complete_after = LogIndex(self.runs.pop_front().expect("it is full").index);
        }
        self.runs.push_back(Run {
            index: skipped.index(),
            first: skipped.place,
            last: skipped.place,
        });
    }

    pub(crate) fn ends_in(&self, entry: LogIndex) -> bool {
        self.runs.back().is_some_and(|run| run.index == entry.0)
    }

    /// `None` if the list does not reach back that far.
    pub(crate) fn contains(&self, command: Position) -> Option<bool> {
        let (index, place) = (command.index(), command.place);
        let found =
            self.runs.get(self.runs.partition_point(|it| (it.index, it.last) < (index, place)));
        (index > self.complete_after.0)
            .then(|| found.is_some_and(|run| run.index == index && run.first <= place))
    }

    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        put_varint(bytes, self.complete_after.0);
        for &Run { index, first, last } in &self.runs {
            [index, first.into(), last.into()].into_iter().for_each(|it| put_varint(bytes, it));
        }
    }

    /// Takes all remaining bytes.
    pub(crate) fn take(decoder: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let mut skips = Self::unknown_through(LogIndex(decoder.varint()?));
        while !decoder.is_empty() {
            let index = decoder.varint()?;
            let mut place = || decoder.varint().map(|it| it.try_into().unwrap_or(Position::END));
            skips.runs.push_back(Run { index, first: place()?, last: place()? });
        }
        Ok(skips)
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::EntryId;

    use super::*;

    fn at(index: u64, place: u32) -> Position {
        Position::within(EntryId::new(1, index), place)
    }

    #[test]
    fn neighbours_share_a_run_and_old_runs_become_unknown() {
        let mut skips = Skips::unknown_through(LogIndex(4));
        skips.add(at(5, 1), Some(at(5, 0)));
        skips.add(at(5, 3), Some(at(5, 2)));
        skips.add(at(5, Position::END), Some(at(5, 3)));
        assert_eq!(skips.runs.len(), 2);
        let found = [0, 1, 2, 3, Position::END].map(|place| skips.contains(at(5, place)).unwrap());
        assert_eq!(found, [false, true, false, true, true]);
        assert_eq!([4, 6].map(|index| skips.contains(at(index, 1))), [None, Some(false)]);

        (1..RUNS_MAX as u64).for_each(|later| skips.add(at(5 + later, 0), None));
        assert_eq!([5, 6].map(|index| skips.contains(at(index, 0))), [None, Some(true)]);
        let mut bytes = Vec::new();
        skips.put(&mut bytes);
        assert_eq!(Skips::take(&mut Decoder::new(&bytes)).unwrap(), skips);
    }
}
