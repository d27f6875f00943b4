//! Statements and savepoints.
//!
//! A savepoint, a statement and a cursor each remember a *boundary*: the sequence number of the next
//! step. A statement or cursor hides the own writes from there on. A rollback removes those steps from
//! the buffer, and frees their locks. It keeps what SERIALIZABLE has read, since the client saw those
//! rows.
//!
//! Steps that were already spilled cannot be taken back at once, so they become *void*. For example, a
//! transaction sets a savepoint at 10, spills the steps up to 19, and rolls back. The sequences from 10
//! to 19 are now void. Its own reads and its record carry that list, so those steps never count, even
//! if the cleanup has not removed their intents by the commit.

use std::sync::{Arc, Weak};

use quorate_range_mvcc::{Sequence, TransactionId};
use quorate_range_placement::Timestamp;

use super::cleanup::Leftovers;
use super::{Isolation, Transaction};
use crate::{Error, Limit};

/// A state that its transaction can return to, more than once. Dropping it releases it.
#[derive(Clone, Debug)]
pub struct Savepoint(Arc<Boundary>);

/// A statement that pauses while its transaction runs others.
#[derive(Clone, Debug)]
pub struct Statement {
    began: Option<Savepoint>,
    snapshot: Option<Timestamp>,
}

#[derive(Debug)]
struct Boundary {
    id: TransactionId,
    /// The first sequence after it.
    sequence: Sequence,
    purpose: Purpose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// The client may use a result, undo its step, and still commit.
    Client,
    /// A statement or a cursor hides later writes.
    Visibility,
}

impl Savepoint {
    pub(super) fn sequence(&self, owner: TransactionId) -> Sequence {
        assert_eq!(self.0.id, owner, "a savepoint or cursor belongs to one transaction");
        self.0.sequence
    }
}

/// The open savepoints, statements and cursors, oldest first.
#[derive(Default)]
pub(super) struct Boundaries(Vec<Weak<Boundary>>);

impl Boundaries {
    pub(super) fn sequences(&self) -> Vec<Sequence> {
        self.0.iter().filter_map(Weak::upgrade).map(|boundary| boundary.sequence).collect()
    }

    pub(super) fn has_savepoint(&self) -> bool {
        self.0.iter().filter_map(Weak::upgrade).any(|boundary| boundary.purpose == Purpose::Client)
    }
}

impl Transaction {
    /// Ends the open statement, and begins the next. Its reads see only own writes from before now.
    /// Under READ COMMITTED, its first read takes a new snapshot.
    pub fn begin_statement(&mut self) -> Result<(), Error> {
        self.end_statement();
        self.statement = Some(self.boundary(Purpose::Visibility)?);
        Ok(())
    }

    /// Ends the open statement, and keeps its locks and writes.
    pub fn end_statement(&mut self) {
        self.statement = None;
        if self.isolation == Isolation::ReadCommitted {
            self.snapshot = None;
        }
    }

    /// Ends the open statement, and undoes its locks and writes. The caller must discard the rows
    /// from `lock_for_write`, since no commit checks them now.
    pub fn rollback_statement(&mut self) {
        if let Some(statement) = self.statement.clone() {
            self.rollback_to(&statement);
        }
        self.end_statement();
    }

    /// Sets the open statement aside, with its snapshot and its view of own writes.
    pub fn suspend_statement(&mut self) -> Statement {
        let statement = Statement { began: self.statement.take(), snapshot: self.snapshot };
        self.end_statement();
        statement
    }

    /// The open statement, so that a later statement can see the same.
    pub fn copy_statement(&self) -> Option<Statement> {
        Some(Statement { began: Some(self.statement.clone()?), snapshot: self.snapshot })
    }

    /// Ends the open statement, and continues a suspended one.
    pub fn resume_statement(&mut self, statement: Statement) {
        self.end_statement();
        self.statement = statement.began;
        self.snapshot = self.snapshot.or(statement.snapshot);
    }

    /// Whether a cursor or a suspended statement must not see the open statement's writes.
    pub fn has_other_readers(&self) -> bool {
        let open = self.boundaries.0.iter().filter_map(Weak::upgrade);
        let readers = open.filter(|boundary| boundary.purpose == Purpose::Visibility);
        readers.count() > usize::from(self.statement.is_some())
    }

    /// Marks the present state. Sends no message.
    pub fn savepoint(&mut self) -> Result<Savepoint, Error> {
        // A later step must have a later sequence.
        self.free_spare_locks();
        self.boundary(Purpose::Client)
    }

    /// Undoes all locks, upgrades and writes since the savepoint.
    ///
    /// # Panics
    /// If the savepoint belongs to another transaction.
    pub fn rollback_to(&mut self, savepoint: &Savepoint) {
        self.free_spare_locks();
        self.retire_number();
        let undone = savepoint.sequence(self.id)..self.next_sequence;
        assert!(undone.start <= undone.end, "sequences are never reused after a rollback");
        if undone.is_empty() {
            return;
        }
        let mut leftovers =
            Leftovers { locks: self.buffer.truncate(undone.start), ..Leftovers::default() };
        if undone.start < self.spilled_before {
            self.void = self.void.with([undone.clone()]);
            leftovers.spans = self.spilled.spans();
        }
        self.undo(undone, leftovers);
    }

    /// Hides the writes from the start of the statement on, as long as the result lives.
    pub(super) fn freeze_visibility(&mut self) -> Result<Savepoint, Error> {
        self.statement.clone().map_or_else(|| self.freeze_now(), Ok)
    }

    /// Hides the writes from now on, as long as the result lives.
    pub(super) fn freeze_now(&mut self) -> Result<Savepoint, Error> {
        self.boundary(Purpose::Visibility)
    }

    fn boundary(&mut self, purpose: Purpose) -> Result<Savepoint, Error> {
        let open = &mut self.boundaries.0;
        open.retain(|boundary| boundary.strong_count() > 0);
        if open.len() >= self.node.config.boundaries_max {
            return Err(Limit::Boundaries.into());
        }
        let boundary = Arc::new(Boundary { id: self.id, sequence: self.next_sequence, purpose });
        open.push(Arc::downgrade(&boundary));
        Ok(Savepoint(boundary))
    }
}
