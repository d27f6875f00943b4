//! Times the lifetimes of sessions, lock delays and unfinished restores.
//!
//! A timer is a row, so it survives restarts and changes of the leader. It never ends early:
//!
//! - A leader counts the whole duration from when it applied the start, or became the leader.
//! - Its [`Command::Expire`] names that start, so a renewal before it in the log makes it void.
//! - The command has an effect only in that leader's term. So after an outage, clients get the whole
//!   duration to reach the new leader.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::Command;
use crate::names::Table;
use crate::registry::Registry;
use crate::rows::{Changes, Row};
use crate::types::Timer;

/// Bytes of names after which an expiry takes no more timers.
const EXPIRY_BYTES_MAX: usize = 16 << 10;
/// Milliseconds until an expiry is proposed again, in case it was lost.
const RETRY_MS: u64 = 500;

impl Registry {
    pub(crate) fn timer(&self, name: &str) -> Option<Timer> {
        match self.rows.get(name)? {
            Row::Timer(timer) if Table::Timers.contains(name) => Some(*timer),
            _ => None,
        }
    }

    /// Whether any timer runs.
    pub fn has_timers(&self) -> bool {
        self.rows.below(Table::Timers.name(&[])).next().is_some()
    }

    /// Starts or restarts the timer of a row, unless the duration is 0.
    pub(crate) fn start_timer(&mut self, subject: &str, duration_ms: u64) {
        if duration_ms > 0 {
            let timer = Timer { started: self.now, duration_ms };
            self.rows.set(Table::Timers.followed_by(subject), Row::Timer(timer));
        }
    }

    pub(crate) fn expire(&mut self, timers: &[(String, u64)]) {
        for (name, started) in timers {
            if self.timer(name).is_none_or(|timer| timer.started != *started) {
                continue;
            }
            self.rows.remove(name);
            match Table::Timers.rest_of(name) {
                Some(subject) if Table::Sessions.contains(subject) => self.end_session(subject),
                Some(subject) if Table::Staged.contains(subject) => {
                    self.rows.remove_below(subject.to_owned());
                }
                _ => {}
            }
        }
    }
}

/// The deadlines of all timers on the leader of one term. Times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub struct Deadlines {
    term: u64,
    /// The deadline of each timer, and the index of its start.
    by_name: BTreeMap<String, (u64, u64)>,
    by_time: BTreeSet<(u64, String)>,
}

impl Deadlines {
    /// Starts all timers anew.
    pub fn new(registry: &Registry, term: u64, now_ms: u64) -> Self {
        let mut deadlines = Self { term, by_name: BTreeMap::new(), by_time: BTreeSet::new() };
        for (name, _) in registry.rows.below(Table::Timers.name(&[])) {
            deadlines.set(name, registry.timer(name), now_ms);
        }
        deadlines
    }

    /// The term of the leader.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Starts and stops the timers that a command has just changed.
    pub fn note(&mut self, registry: &Registry, changes: &Changes, now_ms: u64) {
        for (name, _) in changes.below(Table::Timers.name(&[])) {
            self.set(name, registry.timer(name), now_ms);
        }
    }

    /// The time of the next deadline.
    pub fn next_ms(&self) -> Option<u64> {
        self.by_time.first().map(|(at_ms, _)| *at_ms)
    }

    /// The command to propose now, if any. Its timers are due again later unless it is applied.
    pub fn due(&mut self, now_ms: u64) -> Option<Command> {
        let (mut timers, mut bytes) = (Vec::new(), 0);
        while bytes < EXPIRY_BYTES_MAX && self.next_ms().is_some_and(|at_ms| at_ms <= now_ms) {
            let (_, name) = self.by_time.pop_first()?;
            let (_, started) = self.by_name[&name];
            self.set(&name, Some(Timer { started, duration_ms: RETRY_MS }), now_ms);
            bytes += name.len();
            timers.push((name, started));
        }
        (!timers.is_empty()).then_some(Command::Expire { term: self.term, timers })
    }

    fn set(&mut self, name: &str, timer: Option<Timer>, now_ms: u64) {
        if let Some((name, (at_ms, _))) = self.by_name.remove_entry(name) {
            self.by_time.remove(&(at_ms, name));
        }
        if let Some(Timer { started, duration_ms }) = timer {
            // The clock rounds down, so the current millisecond does not count.
            let at_ms = (now_ms + 1).saturating_add(duration_ms);
            self.by_name.insert(name.to_owned(), (at_ms, started));
            self.by_time.insert((at_ms, name.to_owned()));
        }
    }
}
