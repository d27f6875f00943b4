//! The numbers that the system range hands out with timestamps, to the callers that ask for them.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Unique, and above all numbers that were handed out before it was requested. Unlike timestamps, these
/// numbers advance only when they are used, so their low bits keep that order for long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WriterNumber(pub u64);

/// A timestamp and a number from the same request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberedTimestamp {
    pub at: Timestamp,
    pub number: WriterNumber,
}

/// Asks for consecutive numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedNumbers {
    /// The counter skips all lower numbers for good.
    pub at_least: WriterNumber,
    pub count: u32,
}

impl WantedNumbers {
    /// Skips no number.
    pub fn next(count: u32) -> Self {
        Self { at_least: WriterNumber::default(), count }
    }

    /// The first number after the wanted numbers, if they are taken from `free` on.
    pub fn end(self, free: WriterNumber) -> WriterNumber {
        WriterNumber(free.max(self.at_least).0.saturating_add(self.count.into()))
    }
}
