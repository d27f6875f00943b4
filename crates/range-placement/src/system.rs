//! The state machine of the system range, which decides what must be unique in the whole cluster.
//!
//! For example, its leader reserves the timestamps from 100 up to 200, hands out a few from memory,
//! and dies. Its successor cannot know which. But the stored limit is 200, so the next reservation
//! begins there. A proposer that gets no answer repeats its command, which only wastes some numbers.
//!
//! The rows lie in the node's engine, in [`stored_span`]:
//!
//! | key | value |
//! |---|---|
//! | `1 b` | the bans, from format level 3 on |
//! | `1 c` | the counters |
//! | `1 d` start key | the descriptor of a range |
//! | `1 h` ID | a hold |
//! | `1 n` | the limit of the writers' numbers, from format level 4 on |
//! | `1 p` | the policy |
//! | `1 r` | the roster |
//! | `1 t` | the timeline, from format level 2 on |

mod nodes;

use std::ops::Range;
use std::sync::Arc;

use quorate_range_engine::{EngineError, Read, Writer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::nodes::{NodeChange, NodeRefusal, Recovery};
use crate::{
    Bans, ClockReading, Descriptor, FormatLevel, Policy, RangeId, Roster, RosterVersion, Span,
    Timeline, Timestamp, WantedNumbers, WriterNumber,
};

/// Timestamps that a reservation has at least, however far the clock is behind.
pub const RESERVED_MIN: u64 = 1 << 26;
/// Holds that may exist at a time.
pub const HOLDS_MAX: usize = 4096;

const PREFIX: u8 = 1;

#[derive(Clone, Copy)]
#[repr(u8)]
enum Table {
    Bans = b'b',
    Counters = b'c',
    Directory = b'd',
    Holds = b'h',
    Numbers = b'n',
    Policy = b'p',
    Roster = b'r',
    Timeline = b't',
}

/// A change of the system range. Each may be applied more than once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Reserves the timestamps from the present limit up to at least this one.
    Reserve(Timestamp),
    /// Draws the ID of a new range.
    NameRange,
    /// Enters descriptors into the directory, unless it has later ones.
    Publish(Vec<Arc<Descriptor>>),
    /// Raises the horizon as far as the holds allow.
    RaiseHorizon {
        /// The horizon without any hold.
        wanted: Timestamp,
        /// Holds that expire by then end.
        now: Timestamp,
    },
    /// Adds a hold, or replaces the hold with its ID.
    Hold(Hold),
    /// Changes the table of nodes.
    Nodes(NodeChange),
    /// Replaces the policy, if this one is later.
    SetPolicy(Arc<Policy>),
    /// Excludes lost nodes, and raises the counters above all that they may have handed out.
    BeginRecovery(Recovery),
    /// Lets all nodes forget their caches. The policy's author may have lost its count, too.
    EndRecovery,
    /// Raises the cluster's format level, unless the roster has changed.
    RaiseLevel {
        level: FormatLevel,
        /// The roster whose members all require it.
        checked: RosterVersion,
    },
    /// As `Reserve`, and notes in the [`Timeline`] how the timestamps relate to the clocks. Needs
    /// format level 2.
    ReserveAt {
        /// The least end of the reservation.
        until: Timestamp,
        /// The cluster's time.
        clock: ClockReading,
    },
    /// Adds to the stored bans. Needs format level 3.
    Ban(Bans),
    /// Reserves the numbers from the present limit up to the last wanted number. Needs format level 4.
    ReserveNumbers(WantedNumbers),
}

/// Keeps the versions that a read at a timestamp needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// Chosen by its owner.
    pub id: u64,
    /// The horizon stays at or below this.
    pub at: Timestamp,
    /// When the hold ends, unless it is renewed.
    pub expires: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command took effect.
    Done,
    /// Only the proposer may hand out these timestamps, and only in its present term.
    Reserved(Range<Timestamp>),
    /// An ID that no other range has.
    Named(RangeId),
    /// The horizon after the command.
    Horizon(Timestamp),
    /// The hold is refused, because it is below this horizon.
    TooOld(Timestamp),
    /// The hold is refused, because there are [`HOLDS_MAX`] others.
    TooManyHolds,
    /// The roster after the command.
    Roster(Arc<Roster>),
    /// The roster stays as it is.
    Refused(NodeRefusal),
    /// Only the proposer may hand out these numbers, and only in its present term.
    ReservedNumbers(Range<WriterNumber>),
}

/// A row of the system range cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The row is missing, or has an unknown form.
    #[error("a row of the system range is missing or malformed")]
    Malformed,
}

/// The row of counters. It is public for the test of its format.
#[derive(Serialize, Deserialize)]
pub struct Counters {
    /// No timestamp at or above it was handed out.
    limit: Timestamp,
    horizon: Timestamp,
    last_range: RangeId,
}

impl Counters {
    fn reserve(&mut self, until: Timestamp) -> Outcome {
        let from = self.limit;
        self.limit = Timestamp(from.0 + RESERVED_MIN).max(until);
        Outcome::Reserved(from..self.limit)
    }
}

/// The engine's keys that hold the system range.
pub fn stored_span() -> Span {
    Span::new(vec![PREFIX], vec![PREFIX + 1])
}

/// Writes the state of a new cluster.
pub fn found(writer: &mut Writer, roster: &Roster) {
    let first = roster.first_range();
    let counters = Counters { limit: Timestamp(1), horizon: Timestamp::ZERO, last_range: first.id };
    Table::Counters.put(writer, &[], &counters);
    Table::Directory.put(writer, &first.span.start, &first);
    Table::Policy.put(writer, &[], &Policy { settings: roster.settings, ..Policy::default() });
    Table::Roster.put(writer, &[], roster);
}

/// Applies a committed command.
///
/// # Errors
/// If a row cannot be read. The node must stop.
pub fn apply(writer: &mut Writer, command: &Command) -> Result<Outcome, SystemError> {
    let mut counters: Counters = Table::Counters.only_row(writer)?;
    let Counters { limit, horizon, .. } = counters;
    let outcome = match command {
        Command::Reserve(until) => counters.reserve(*until),
        Command::ReserveAt { until, clock } => {
            note_clock(writer, *clock, counters.limit)?;
            counters.reserve(*until)
        }
        Command::Ban(new) => add_bans(writer, new)?,
        Command::ReserveNumbers(wanted) => reserve_numbers(writer, *wanted)?,
        Command::NameRange => {
            counters.last_range.0 += 1;
            Outcome::Named(counters.last_range)
        }
        Command::Publish(descriptors) => {
            descriptors.iter().try_for_each(|descriptor| publish(writer, descriptor))?;
            Outcome::Done
        }
        Command::RaiseHorizon { wanted, now } => {
            counters.horizon = oldest_hold(writer, *now)?.min(*wanted).max(counters.horizon);
            Outcome::Horizon(counters.horizon)
        }
        Command::Hold(hold) if hold.at < counters.horizon => Outcome::TooOld(counters.horizon),
        Command::Hold(hold) => {
            let holds = Table::Holds.all::<Hold>(writer)?;
            if holds.iter().filter(|other| other.id != hold.id).count() >= HOLDS_MAX {
                return Ok(Outcome::TooManyHolds);
            }
            Table::Holds.put(writer, &hold.id.to_be_bytes(), hold);
            Outcome::Done
        }
        Command::Nodes(change) => {
            let mut roster = roster(writer)?;
            roster.change(change).map_or_else(Outcome::Refused, |()| replace_roster(writer, roster))
        }
        Command::SetPolicy(new) if new.version <= policy(writer)?.version => Outcome::Done,
        Command::SetPolicy(new) => {
            Table::Policy.put(writer, &[], new);
            let roster = Roster { settings: new.settings, ..roster(writer)? };
            replace_roster(writer, roster)
        }
        Command::BeginRecovery(recovery) => {
            counters.limit = counters.limit.max(recovery.limit);
            counters.last_range = counters.last_range.max(recovery.last_range);
            let mut roster = roster(writer)?;
            roster.begin_recovery(recovery);
            replace_roster(writer, roster)
        }
        Command::RaiseLevel { level, checked } => match roster(writer)? {
            roster if roster.version != *checked || roster.level >= *level => Outcome::Done,
            roster => replace_roster(writer, Roster { level: *level, ..roster }),
        },
        Command::EndRecovery => {
            let (policy, roster) = (policy(writer)?, roster(writer)?);
            Table::Policy.put(writer, &[], &Policy { version: 0, ..policy });
            replace_roster(writer, Roster { recovered: roster.version.recoveries, ..roster })
        }
    };
    assert!(counters.limit >= limit, "no timestamp is reserved twice");
    assert!(counters.horizon >= horizon, "collected versions never become readable again");
    Table::Counters.put(writer, &[], &counters);
    Ok(outcome)
}

fn add_bans(writer: &mut Writer, new: &Bans) -> Result<Outcome, SystemError> {
    let mut all = bans(writer)?;
    all.add_all(new);
    Table::Bans.put(writer, &[], &all);
    Ok(Outcome::Done)
}

fn reserve_numbers(writer: &mut Writer, wanted: WantedNumbers) -> Result<Outcome, SystemError> {
    let row = writer.get(&Table::Numbers.key(&[]))?;
    let from = row.map_or(Ok(WriterNumber::default()), |row| decode(&row))?;
    let limit = wanted.end(from);
    Table::Numbers.put(writer, &[], &limit);
    Ok(Outcome::ReservedNumbers(from..limit))
}

fn note_clock(
    writer: &mut Writer,
    clock: ClockReading,
    limit: Timestamp,
) -> Result<(), SystemError> {
    let before = timeline(writer)?;
    let mut after = before.clone();
    after.note(clock, limit.unix_ms(), roster(writer)?.level);
    if after != before {
        Table::Timeline.put(writer, &[], &after);
    }
    Ok(())
}

fn replace_roster(writer: &mut Writer, mut roster: Roster) -> Outcome {
    roster.version.changes += 1;
    Table::Roster.put(writer, &[], &roster);
    Outcome::Roster(roster.into())
}

/// Replaces the range's earlier descriptor, and those of the ranges that it has absorbed.
fn publish(writer: &mut Writer, new: &Descriptor) -> Result<(), SystemError> {
    let (table, Span { start, end }) = (Table::Directory, &new.span);
    let owner = look_up(writer, start, 1)?.pop().filter(|known| known.span.contains(start));
    if owner.is_some_and(|known| !new.supersedes(&known)) {
        return Ok(());
    }
    for row in Vec::from_iter(writer.scan(&table.key(start), &table.key(end))) {
        let known = decode(&row?.1)?;
        if new.has_absorbed(&known) {
            writer.delete(table.key(&known.span.start).into());
        }
    }
    table.put(writer, start, new);
    Ok(())
}

/// Also removes the holds that have expired.
fn oldest_hold(writer: &mut Writer, now: Timestamp) -> Result<Timestamp, SystemError> {
    let mut oldest = Timestamp::MAX;
    for hold in Table::Holds.all::<Hold>(writer)? {
        if hold.expires <= now {
            writer.delete(Table::Holds.key(&hold.id.to_be_bytes()).into());
        } else {
            oldest = oldest.min(hold.at);
        }
    }
    Ok(oldest)
}

/// Up to `count` descriptors in the order of their keys, from the last that starts at or before
/// `key`. Shortly after a split, they may overlap or leave a gap.
///
/// # Errors
/// If a row cannot be read.
pub fn look_up(
    rows: &impl Read,
    key: &[u8],
    count: usize,
) -> Result<Vec<Arc<Descriptor>>, SystemError> {
    let table = Table::Directory;
    let after = table.key(&Span::of_key(key).end);
    let first = rows.scan_back(&table.key(&[]), &after).take(1);
    first.chain(rows.scan(&after, &table.end())).take(count).map(|row| decode(&row?.1)).collect()
}

/// The roster. Its descriptor of the system range is outdated.
///
/// # Errors
/// If a row cannot be read.
pub fn roster(rows: &impl Read) -> Result<Roster, SystemError> {
    Table::Roster.only_row(rows)
}

/// The rules of the placement.
///
/// # Errors
/// If a row cannot be read.
pub fn policy(rows: &impl Read) -> Result<Policy, SystemError> {
    Table::Policy.only_row(rows)
}

/// The record of doubtful times. It is empty below format level 2.
///
/// # Errors
/// If a row cannot be read.
pub fn timeline(rows: &impl Read) -> Result<Timeline, SystemError> {
    rows.get(&Table::Timeline.key(&[]))?.map_or_else(|| Ok(Timeline::default()), |row| decode(&row))
}

/// The epochs that get no more timestamps.
///
/// # Errors
/// If a row cannot be read.
pub fn bans(rows: &impl Read) -> Result<Bans, SystemError> {
    rows.get(&Table::Bans.key(&[]))?.map_or_else(|| Ok(Bans::default()), |row| decode(&row))
}

impl Table {
    fn key(self, key: &[u8]) -> Vec<u8> {
        [&[PREFIX, self as u8], key].concat()
    }

    fn end(self) -> [u8; 2] {
        [PREFIX, self as u8 + 1]
    }

    fn put(self, writer: &mut Writer, key: &[u8], row: &impl Serialize) {
        let value = postcard::to_vec(row).expect("rows can be encoded");
        writer.put(self.key(key).into(), value.into());
    }

    fn only_row<T: DeserializeOwned>(self, rows: &impl Read) -> Result<T, SystemError> {
        decode(&rows.get(&self.key(&[]))?.ok_or(SystemError::Malformed)?)
    }

    fn all<T: DeserializeOwned>(self, rows: &impl Read) -> Result<Vec<T>, SystemError> {
        rows.scan(&self.key(&[]), &self.end()).map(|row| decode(&row?.1)).collect()
    }
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, SystemError> {
    postcard::from_bytes(value).map_err(|_| SystemError::Malformed)
}
