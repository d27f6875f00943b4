//! The place of a command in the history of its group.

use std::fmt;
use std::str::FromStr;

use quorate_raft::{EntryId, LogIndex, Term};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The place of a command in the history of its group, or the place that a state has reached.
///
/// Each command has its own position, which is the same on all members. Later commands have greater
/// positions, with gaps. A state has a command if its position is at least the command's. As text, a
/// position looks like `2-17` or `2-17-0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    index: u64,
    /// The number of commands before this one in its entry, or [`Self::END`].
    pub(crate) place: u32,
    /// It shows a position of a history that a recovery has given up.
    term: u64,
}

impl Position {
    /// The position before the first command.
    pub const START: Self = Self { index: 0, place: Self::END, term: 0 };

    /// The place of an entry's last command. A reader that has come this far needs that entry no more.
    pub(crate) const END: u32 = u32::MAX;

    pub(crate) fn within(entry: EntryId, place: u32) -> Self {
        Self { index: entry.index.0, place, term: entry.term.0 }
    }

    pub(crate) fn end_of(entry: EntryId) -> Self {
        Self::within(entry, Self::END)
    }

    /// The number of its entry in the log, as in a [`Status`](crate::Status). Commands can share an entry.
    pub fn index(self) -> u64 {
        self.index
    }

    pub(crate) fn entry(self) -> EntryId {
        EntryId { term: Term(self.term), index: LogIndex(self.index) }
    }

    /// The first entry that can have a later command.
    pub(crate) fn next_index(self) -> LogIndex {
        LogIndex(self.index.saturating_add((self.place == Self::END).into()))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.term, self.index)?;
        if self.place == Self::END { Ok(()) } else { write!(formatter, "-{}", self.place) }
    }
}

/// A text is not a [`Position`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("a position is two or three numbers with dashes between them")]
#[non_exhaustive]
pub struct ParsePositionError;

impl FromStr for Position {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, ParsePositionError> {
        let parse = || {
            let mut parts = text.trim().splitn(3, '-');
            let (term, index) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            let place = parts.next().map_or(Ok(Self::END), str::parse).ok()?;
            Some(Self { index, place, term })
        };
        parse().ok_or(ParsePositionError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_ordered_and_come_back_from_text() {
        let texts = ["0-0", "2-17-0", "2-17-9", "2-17", "3-18-0"];
        let positions = texts.map(|text| text.parse::<Position>().unwrap());
        assert!(positions.is_sorted_by(|one, other| one < other));
        assert_eq!(positions.map(|it| it.to_string()), texts);
        assert_eq!(positions[0], Position::START);
        for wrong in ["", "17", "2-", "2-17-", "2-17-0-1", "2--17"] {
            assert_eq!(wrong.parse::<Position>(), Err(ParsePositionError), "{wrong}");
        }
        quorate_fuzz::fuzz(1, &texts, |it| String::from_utf8_lossy(it).parse::<Position>().is_ok());
    }
}
