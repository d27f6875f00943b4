//! The cluster's order of commits and snapshots.
//!
//! Two commits in one millisecond differ in their counters. If the clock is set back, the counter
//! keeps rising, and carries into the milliseconds.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Leaves 45 bits for milliseconds below 2^63, which lasts until the year 3084.
const COUNTER_BITS: u32 = 18;

/// A position in the order of commits: milliseconds since 1970, and a counter. Only the order
/// decides anything. The milliseconds are a hint, for example for the age of old versions.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Before every timestamp that a cluster hands out.
    pub const ZERO: Self = Self(0);
    /// After every timestamp that a cluster hands out.
    pub const MAX: Self = Self(i64::MAX as u64);

    /// The first timestamp of a millisecond. An absurd clock still leaves half of all timestamps.
    pub fn of_unix_ms(ms: u64) -> Self {
        Self(ms.min(Self::MAX.unix_ms() / 2) << COUNTER_BITS)
    }

    /// About when it was handed out, in milliseconds since 1970.
    pub fn unix_ms(self) -> u64 {
        self.0 >> COUNTER_BITS
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
