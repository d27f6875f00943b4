//! What the clients did and saw. The checks run at the end, when every outcome is known.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_range_mvcc::TransactionId;
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{KeyChange, LockMode, Row, ScanOptions};

use super::model::Model;
use super::{Checked, Violation, ensure, order};
use crate::journal::Journal;

/// Values by key; `None` deletes.
pub(super) type Writes = BTreeMap<Bytes, Option<Bytes>>;

/// A call of a client. Its times are ticks, which order all beginnings and ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interval {
    /// The client's number in the trace.
    pub(crate) client: u64,
    pub(crate) began: u64,
    /// `u64::MAX` if the call has no answer.
    pub(crate) ended: u64,
}

/// The state that a read must show.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moment {
    Snapshot(Timestamp),
    /// Some state that was current during the call.
    Current,
}

#[derive(Clone, Debug)]
pub(crate) enum Found {
    Rows(Vec<Row>),
    /// An insert was refused.
    AnyRow,
}

#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) call: Interval,
    pub(crate) moment: Moment,
    pub(crate) spans: Vec<Span>,
    pub(crate) options: ScanOptions,
    /// The transaction's writes that the read must see.
    pub(crate) own: Writes,
    pub(crate) found: Found,
}

/// A read of all changes between two timestamps.
#[derive(Debug)]
pub(crate) struct ChangesRead {
    pub(crate) span: Span,
    pub(crate) after: Timestamp,
    pub(crate) until: Timestamp,
    /// Ordered by key, and then by timestamp.
    pub(crate) found: Vec<KeyChange>,
}

/// A lock, which every write needs too.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) key: Bytes,
    pub(crate) mode: LockMode,
    /// The tick of the grant; `None` for a blind write.
    pub(crate) granted: Option<u64>,
    /// What must still be true at the commit.
    pub(crate) relies_on: Option<Read>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed(Timestamp),
    Failed,
    Unknown,
}

/// A transaction that tried to commit.
pub(crate) struct Commit {
    pub(crate) id: TransactionId,
    pub(crate) call: Interval,
    /// One of these keys has its record.
    pub(crate) homes: BTreeSet<Bytes>,
    /// Above READ COMMITTED.
    pub(crate) snapshot: Option<Timestamp>,
    /// Under SERIALIZABLE, all its reads.
    pub(crate) reads: Vec<Read>,
    pub(crate) claims: Vec<Claim>,
    pub(crate) writes: Writes,
    /// What the client learned.
    pub(crate) answered: Outcome,
    /// What a replica showed while the client did not know.
    pub(crate) recorded: Outcome,
}

impl Commit {
    pub(super) fn timestamp(&self) -> Option<Timestamp> {
        match (self.answered, self.recorded) {
            (Outcome::Committed(at), _) | (_, Outcome::Committed(at)) => Some(at),
            _ => None,
        }
    }
}

#[derive(Default)]
pub(crate) struct History {
    tick: u64,
    pub(crate) reads: Vec<Read>,
    pub(crate) changes: Vec<ChangesRead>,
    pub(crate) commits: Vec<Commit>,
    /// Snapshots, and other timestamps that clients fetched.
    pub(crate) timestamps: Vec<(Interval, Timestamp)>,
    /// The first answer that was wrong by itself.
    pub(crate) violation: Option<Violation>,
}

impl History {
    pub(crate) fn tick(&mut self) -> u64 {
        self.tick += 1;
        self.tick
    }

    pub(super) fn in_doubt(&mut self) -> impl Iterator<Item = &mut Commit> {
        self.commits.iter_mut().filter(|commit| {
            // After an abort, a second attempt can still commit.
            commit.answered == Outcome::Unknown && !matches!(commit.recorded, Outcome::Committed(_))
        })
    }

    pub(crate) fn check(&self, journal: &Journal) -> Checked {
        self.violation.clone().map_or(Ok(()), Err)?;
        for Commit { call, answered, recorded, .. } in &self.commits {
            match (answered, recorded) {
                (Outcome::Unknown, Outcome::Committed(_)) => {
                    journal.count("commits: unknown, and took effect", 1);
                }
                (Outcome::Unknown, _) => journal.count("commits: unknown, and had no effect", 1),
                (_, Outcome::Unknown) => {}
                _ => ensure!(
                    answered == recorded,
                    Outcome,
                    "c{} got {answered:?}, but its record says {recorded:?}",
                    call.client
                ),
            }
        }
        journal.count("transactions: reads checked", self.reads.len() as u64);
        let model = Model::new(&self.commits);
        order::check(self, &model)?;
        self.changes.iter().try_for_each(|read| model.check_changes(read))?;
        model.check_commits()
    }
}
