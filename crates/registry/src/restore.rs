//! Saves the registry, and restores it in a running cluster. The rows pass through the log in parts,
//! and one last command puts them in place. So a restore of any size is atomic.
//!
//! A restore must not repeat an index. Suppose that a snapshot has the index 100, and its cluster is
//! lost at 130. If the new cluster continued with 101, a query that waits at 130 would miss 30 changes,
//! and a check-and-set at 120 could replace a value that its client has never seen. So a restore skips
//! the indexes that the old cluster may have used, and gives every row a new one.

use std::sync::Arc;

use crate::command::{Command, Failure, encode_large};
use crate::names::{LAST, NAME_BYTES_MAX, RESTORED, Table};
use crate::registry::{Registry, Step};
use crate::rows::Row;
use crate::types::{Stored, Timer};

/// Bytes of rows in a part, unless it has a single row.
pub(crate) const PART_BYTES_MAX: usize = 256 << 10;
/// Milliseconds after the last part until the rows of an unfinished restore are removed.
const STAGED_MS: u64 = 60_000;
/// A restored index leaves room for later commands, and stays exact in JavaScript.
const INDEX_MAX: u64 = 1 << 52;
/// The indexes that a restore into a running cluster skips: a day of 10,000 changes a second.
const SKIPPED_INDEXES: u64 = 1_000_000_000;

/// The content of a registry at one index.
#[derive(Debug)]
pub struct Snapshot(pub(crate) Vec<(String, Row)>);

impl Snapshot {
    /// Encodes the snapshot, for [`read_commands`](Self::read_commands).
    pub fn encode(&self) -> Vec<u8> {
        encode_large(&self.0)
    }
}

impl Command {
    /// Makes the restore to which this command belongs skip the indexes that may have followed its
    /// snapshot. It changes the staged index, so members of any release apply it alike.
    #[must_use]
    pub fn skipping_lost_indexes(mut self) -> Self {
        if let Self::Stage { rows, .. } = &mut self
            && let last = Table::Marks.name(LAST)
            && let Some((_, Row::Mark(saved_at))) = rows.iter_mut().find(|(name, _)| *name == last)
        {
            *saved_at = saved_at.saturating_add(SKIPPED_INDEXES);
        }
        self
    }
}

/// Whether a snapshot may contain a row of this name, which has up to three parts.
pub(crate) fn is_restorable(name: &str) -> bool {
    (1..4 * NAME_BYTES_MAX).contains(&name.len()) && is_saved(name)
}

/// The mirror and unfinished restores belong to the cluster, not to its content.
fn is_saved(name: &str) -> bool {
    let subject = Table::Timers.rest_of(name).unwrap_or(name);
    !Table::Staged.contains(subject) && !Table::Mirror.contains(subject)
}

impl Registry {
    /// The current content. It shares the values with the registry.
    pub fn snapshot(&self) -> Snapshot {
        let saved = self.rows.below(String::new()).filter(|(name, _)| is_saved(name));
        Snapshot(saved.map(|(name, row)| (name.clone(), row.clone())).collect())
    }

    /// Skips this many indexes, and gives every row a new one, as a restore does. For the rows of a
    /// backup, or after a recovery by force. The result depends only on the rows and on `count`.
    pub fn skip_indexes(&mut self, count: u64) {
        self.now = self.index().saturating_add(count).min(INDEX_MAX).max(self.index() + 1);
        let rows = self.rows.below(String::new());
        for (name, row) in Vec::from_iter(rows.map(|(name, row)| (name.clone(), row.clone()))) {
            self.rows.set(name, row.changed_at(self.now));
        }
        self.touch(RESTORED);
        self.touch(LAST);
        self.rows.commit();
        self.recent_services.complete_after = self.now;
    }

    pub(crate) fn stage(&mut self, restore: &str, rows: Vec<(String, Row)>) {
        let prefix = Table::Staged.name(&[restore]);
        for (name, row) in rows {
            self.rows.set(format!("{prefix}{name}"), row);
        }
        self.start_timer(&prefix, STAGED_MS);
    }

    /// Every restored row gets a new index, so that waiting clients see the change.
    pub(crate) fn restore(&mut self, restore: &str, expected: u64) -> Step {
        let prefix = Table::Staged.name(&[restore]);
        let staged = self.rows.below(prefix.clone());
        let staged: Vec<_> =
            staged.map(|(name, row)| (name[prefix.len()..].to_owned(), row.clone())).collect();
        if staged.len() as u64 != expected {
            return Err(Failure::Missing);
        }
        let saved_at = self.rows.latest(prefix.clone() + &Table::Marks.name(LAST)).unwrap_or(0);
        self.now = self.now.max(saved_at.min(INDEX_MAX) + 1);
        self.rows.remove(&Table::Timers.followed_by(&prefix));
        self.rows.remove_below(prefix);
        for (name, _) in self.snapshot().0 {
            self.rows.remove(&name);
        }
        for (name, row) in staged {
            self.rows.set(name, row.changed_at(self.now));
        }
        self.touch(RESTORED);
        Ok(Vec::new())
    }
}

impl Row {
    fn changed_at(self, index: u64) -> Self {
        fn at<T: Clone>(mut stored: Stored<T>, index: u64) -> Stored<T> {
            Arc::make_mut(&mut stored).modify_index = index;
            stored
        }
        match self {
            Self::Mark(_) => Self::Mark(index),
            Self::Link(target) => Self::Link(target),
            Self::Timer(timer) => Self::Timer(Timer { started: index, ..timer }),
            Self::Entry(stored) => Self::Entry(at(stored, index)),
            Self::Session(stored) => Self::Session(at(stored, index)),
            Self::Node(stored) => Self::Node(at(stored, index)),
            Self::Service(stored) => Self::Service(at(stored, index)),
            Self::Check(stored) => Self::Check(at(stored, index)),
            Self::Document(stored) => Self::Document(at(stored, index)),
        }
    }
}
