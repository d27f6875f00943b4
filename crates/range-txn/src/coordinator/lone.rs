//! The coordinator's side of a lone change, which the leader runs and commits with one request.
//!
//! `leader/lone.rs` has an example, and explains why the commit is right after a failover. This module
//! makes sure that the client learns the right outcome. For example, the leader of an increment dies,
//! and no answer arrives:
//!
//! 1. The entry may be lost, be applied, or still be on its way. The transaction is *in doubt*.
//! 2. The coordinator sends `Abort` to the row's range, which is the transaction's home.
//! 3. If the entry came first, it has written the record, and `Abort` returns "committed". The
//!    coordinator reports success. For RETURNING, it reads the old row just below the commit's
//!    timestamp.
//! 4. Otherwise `Abort` writes the record "aborted", so the entry can never have an effect. The caller
//!    gets the request's error. If that is 40001, the session runs the statement again in a new
//!    transaction, up to five times in all, and the client notices nothing.
//! 5. If the range has no quorum, or the read of step 3 fails, the outcome is unknown (40003).
//!
//! Invariants:
//!
//! - A request without an answer is never repeated, and a node runs each call at most once. A second
//!   run of the program could see the result of the first. It would then report that no row matches, or
//!   return the wrong old row. A request is repeated only after an answer that says that it had no
//!   effect.
//! - A request that can commit waits only briefly for the lock (`Config::lone_wait_ms`), because a
//!   client that cancels it leaves a doubt. For a longer wait, `await_turn` sends requests that cannot
//!   commit. They use the same ticket, so the change keeps its place when it is sent again.
//! - DDL cannot overlook the change. The session keeps its table locks until the outcome is certain
//!   (`Transaction::keep_until_decided`), and the entry carries its pass.

use bytes::Bytes;
use quorate_range_mvcc::{Change, Expect, LockMode, Step, TransactionMeta};
use quorate_range_placement::{FormatLevel, Timestamp};
use serde::{Deserialize, Serialize};

use super::buffer::Buffer;
use super::cleanup::Leftovers;
use super::transaction::{Footprint, Progress};
use super::{Isolation, Transaction};
use crate::call::Call;
use crate::message::{LoneRequest, Operation, Reply, Want};
use crate::{Conflict, Error, Ticket};

/// A whole transaction.
#[derive(Clone, Debug)]
pub struct LoneChange {
    /// The key of its row.
    pub key: Bytes,
    /// `NoKeyUpdate`, or `Update` for a deletion.
    pub mode: LockMode,
    /// For [`Extension::rewrite`](crate::Extension::rewrite).
    pub program: Bytes,
    /// Whether the caller needs the replaced value.
    pub returns_old: bool,
}

/// The result of [`Transaction::change_alone`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoneOutcome {
    /// The transaction has committed, and must take no further step.
    Committed {
        /// The timestamp of the new version.
        at: Timestamp,
        /// The program's input, if the caller has asked for it.
        old: Option<Bytes>,
    },
    /// At some moment of the call, the key had no row that the program would change.
    Unmatched,
    /// Nothing has happened. The transaction can lock and write the row itself.
    Declined,
    /// Another transaction holds the row. Call [`Transaction::await_turn`] and try again, or roll back.
    Queued,
}

impl Transaction {
    /// Locks, changes and commits with one request. The transaction must have no other step. Errors
    /// and a dropped future mean the same as in [`commit`](Self::commit), and end the transaction.
    pub async fn change_alone(&mut self, change: &LoneChange) -> Result<LoneOutcome, Error> {
        if self.isolation != Isolation::ReadCommitted
            || self.node.environment.format_level() < FormatLevel::TWO
        {
            return Ok(LoneOutcome::Declined);
        }
        let Ticket { sequence, mode, .. } = self.lone_ticket(change);
        if self.buffer.is_empty() {
            self.make_room(&change.key).await?;
            // This step only tells the cleanup where the ticket is.
            let step = Step { sequence, mode, change: Change::Lock, expect: Expect::Nothing };
            self.buffer.push(change.key.clone(), step, Vec::new);
        }
        let meta = self.fix_meta().await?;
        self.round_trips += 1;
        let result = match self.request_change(change, meta).await {
            Err(cause) if self.progress.is_in_doubt => {
                Box::pin(self.recover_change(change, cause)).await
            }
            result => result,
        };
        match &result {
            Ok(LoneOutcome::Committed { .. }) => self.node.stats().commits_one_round += 1,
            Err(Error::UnknownOutcome(_)) => self.node.stats().commits_unknown += 1,
            _ => {}
        }
        // The attempt is over. Retire its ticket, so that a late request cannot keep the lock, and
        // leave the transaction without a step. After `Declined`, it runs the statement itself.
        if result.as_ref().is_ok_and(|outcome| *outcome != LoneOutcome::Queued) {
            let mut leftovers = Leftovers::default();
            if matches!(self.progress.footprint, Footprint::Locks) {
                leftovers.locks.push(change.key.clone());
            }
            self.take_sequence();
            self.undo(sequence..sequence.next(), leftovers);
            self.buffer = Buffer::default();
            self.home = None;
            self.progress = Progress::default();
        }
        result
    }

    /// Waits for the lock of a queued change. Unlike the change itself, this leaves no doubt.
    pub async fn await_turn(&mut self, change: &LoneChange) -> Result<(), Error> {
        let want = Want { key: change.key.clone(), ticket: self.lone_ticket(change) };
        let mut call = Call::locking(&self.node, self.id, self.lock_timeout_ms);
        call.send(&change.key, &Operation::Reserve(vec![want])).await?.into_done()
    }

    fn lone_ticket(&self, change: &LoneChange) -> Ticket {
        Ticket { id: self.id, sequence: self.next_sequence, mode: change.mode }
    }

    async fn request_change(
        &mut self,
        change: &LoneChange,
        meta: TransactionMeta,
    ) -> Result<LoneOutcome, Error> {
        let request = LoneRequest {
            meta,
            ticket: self.lone_ticket(change),
            program: change.program.clone(),
            returns_old: change.returns_old,
        };
        let wait_ms = self.node.config.lone_wait_ms.min(self.lock_timeout_ms.unwrap_or(u64::MAX));
        let mut call = Call::locking(&self.node, self.id, Some(wait_ms));
        loop {
            assert!(!call.is_in_doubt, "a lone change is not repeated after a lost answer");
            let route = call.route(&change.key).await?;
            // A request to a silent leader would probably end in doubt. An ordinary lock request
            // cannot, and waits for the next leader, so the session should take that path.
            let range = self.node.environment.unavailable(&route.descriptor);
            if !range.has_quorum() || range.missing.contains(&route.leader) {
                return Ok(LoneOutcome::Declined);
            }
            // Set first, since the client may drop this future.
            self.progress.footprint = Footprint::Locks;
            self.progress.is_in_doubt = true;
            let operation =
                if self.awaits_number() { Operation::NumberedChange } else { Operation::Change };
            let reply = call.attempt(&route, operation(request.clone())).await;
            self.progress.is_in_doubt = call.is_in_doubt;
            match reply? {
                Some(Reply::Lone(LoneOutcome::Queued)) => return Ok(LoneOutcome::Queued),
                Some(Reply::Lone(outcome)) => {
                    self.progress.footprint = Footprint::Nothing;
                    return Ok(outcome);
                }
                Some(other) => return Err(other.into_error()),
                // A second run of the program could see the result of the first.
                None if call.is_in_doubt => {
                    return Err(Conflict::LockLost(change.key.clone()).into());
                }
                None => {}
            }
        }
    }

    /// Without an answer, the record has the outcome, and the key's history has the replaced value.
    async fn recover_change(
        &mut self,
        change: &LoneChange,
        cause: Error,
    ) -> Result<LoneOutcome, Error> {
        let at = self.end_doubt(cause).await?;
        if !change.returns_old {
            return Ok(LoneOutcome::Committed { at, old: None });
        }
        let mut before = Self::at(self.node.clone(), Timestamp(at.0 - 1));
        match before.get(change.key.clone()).await.and_then(|row| row.ok_or(Error::TooOld)) {
            Ok(row) => Ok(LoneOutcome::Committed { at, old: Some(row.value) }),
            // Any other error would say that the change has had no effect.
            Err(error) => Err(Error::UnknownOutcome(Box::new(error))),
        }
    }
}
