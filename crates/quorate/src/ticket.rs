//! Names a command, so that it can be proposed again without being applied again.
//!
//! A series is named by an index of the log, which another group has too, and which a recovery can give
//! out again. With equal sequence numbers, a stray ticket would get the response of a stranger's command.
//! So a series does not count from 0:
//!
//! ```text
//!   sequence:   issuer (16 bits) | 0 | random start (36 bits)
//! ```
//!
//! A member refuses a ticket of another issuer before it proposes anything. A group that is founded
//! again at the same addresses is the same issuer, and there the random start keeps the tickets apart:
//! from format level 2 on, a series knows its start, and refuses a number far from its latest one.
//! The number stays below 2^53, so that it survives JSON.

use std::fmt;
use std::str::FromStr;

use quorate_net::random_u64;
use serde::{Deserialize, Serialize};
use thiserror::Error;

const START_BITS: u32 = 36;
/// One more bit leaves each series room for 2^36 commands.
const ISSUER_SHIFT: u32 = START_BITS + 1;
/// The tickets of release 0.5.0 count from 0.
const UNKNOWN_ISSUER: u64 = 0;
/// The tickets that a caller may skip in a row. Part of the format.
const SKIPPED_MAX: u64 = 1 << 20;

/// The identity of one command for [`Member::propose_once`](crate::Member::propose_once). It is
/// valid on every member of its group, and outlasts their restarts. As text, it looks like
/// `17-4183920571604216`.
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
    /// No entry has this index.
    pub(crate) const NO_SERIES: u64 = 0;

    pub(crate) fn draw_first_sequence(cluster: u64) -> u64 {
        issuer(cluster) << ISSUER_SHIFT | random_u64() >> (u64::BITS - START_BITS)
    }

    /// Whether it is too far from this number of its series. A series that began below level 2 shows 0
    /// until its first command.
    pub(crate) fn is_far_from(self, latest: u64) -> bool {
        latest != 0 && self.sequence.abs_diff(latest) > SKIPPED_MAX
    }

    pub(crate) fn is_foreign_to(self, cluster: u64) -> bool {
        self.series == Self::NO_SERIES
            || ![issuer(cluster), UNKNOWN_ISSUER].contains(&(self.sequence >> ISSUER_SHIFT))
    }

    /// The ticket for the following command. Once that is applied, this one is outdated. A series
    /// takes a ticket more than a million steps from its last applied one for expired.
    #[must_use]
    pub fn next(self) -> Self {
        Self { sequence: self.sequence.wrapping_add(1), ..self }
    }
}

fn issuer(cluster: u64) -> u64 {
    1 + cluster % u64::from(u16::MAX)
}

impl fmt::Display for Ticket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.series, self.sequence)
    }
}

/// A text is not a [`Ticket`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("a ticket is two numbers with a dash between them")]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_series_at_one_index_start_apart_and_keep_their_issuer() {
        for cluster in [0, 65_534, 65_535, u64::MAX] {
            let [one, other] = [(); 2]
                .map(|()| Ticket { series: 17, sequence: Ticket::draw_first_sequence(cluster) });
            assert_ne!(one, other);
            let last = Ticket { sequence: one.sequence + (1 << START_BITS), ..one };
            assert!(last.sequence < 1 << f64::MANTISSA_DIGITS);
            assert!(!last.is_foreign_to(cluster) && last.is_foreign_to(cluster ^ 2));
        }
    }
}
