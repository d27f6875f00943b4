//! What the clients of a seed know together.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_types::{Result, SqlState};

use crate::mirror::Mirror;

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) is_closing: bool,
    /// The transactions that have tried to add events, by their tokens.
    pub(crate) events: Vec<Fate>,
    /// Every result of `nextval`.
    pub(crate) drawn: BTreeSet<i64>,
    /// The highest generation that a client has committed or read.
    pub(crate) generation: i64,
    /// The highest number that a client has committed to the meter.
    pub(crate) meter: i64,
    /// The values that clients have committed to the counter.
    pub(crate) counted: BTreeSet<i64>,
    /// The changes of teams and players so far.
    pub(crate) moves: u64,
    /// The calls of the procedure `deliver`, by their tokens.
    pub(crate) deliveries: Vec<Fate>,
    /// The highest result of the function `edition` that a client has committed or read.
    pub(crate) edition: i64,
    pub(crate) mirror: Mirror,
    pub(crate) counts: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Unknown,
    Committed,
    Failed,
}

impl Fate {
    pub(crate) fn of<T>(result: &Result<T>) -> Self {
        match result {
            Ok(_) => Self::Committed,
            Err(error) if error.code == SqlState::STATEMENT_COMPLETION_UNKNOWN => Self::Unknown,
            Err(_) => Self::Failed,
        }
    }
}

impl Ledger {
    pub(crate) fn count(&mut self, name: String) {
        *self.counts.entry(name).or_default() += 1;
    }
}
