//! Names a command, so that it can be proposed again without being applied again.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The identity of one command for [`Member::propose_once`](crate::Member::propose_once). It is
/// valid on every member, and outlasts their restarts. As text, it looks like `17-0`.
///
/// [`Member::ticket`](crate::Member::ticket) begins a series of tickets, which costs one commit.
/// Use a series for one command after the other, and another series for each concurrent caller.
///
/// A group remembers the latest command of the 16,384 series that were used last, and its response
/// if that has at most 4 KiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// The index of the entry that began the series.
    pub(crate) series: u64,
    pub(crate) sequence: u64,
}

impl Ticket {
    /// The ticket for the following command. Once that is applied, this one is outdated.
    #[must_use]
    pub fn next(self) -> Self {
        Self { sequence: self.sequence.wrapping_add(1), ..self }
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.series, self.sequence)
    }
}

/// A text is not a [`Ticket`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("a ticket is two numbers with a dash between them, such as 17-0")]
#[non_exhaustive]
pub struct ParseTicketError;

impl FromStr for Ticket {
    type Err = ParseTicketError;

    fn from_str(text: &str) -> Result<Self, ParseTicketError> {
        let (series, sequence) = text.trim().split_once('-').ok_or(ParseTicketError)?;
        let number = |text: &str| text.parse().map_err(|_| ParseTicketError);
        Ok(Self { series: number(series)?, sequence: number(sequence)? })
    }
}
