//! Locks many keys with one request for each range.

use bytes::Bytes;
use quorate_range_mvcc::{Expect, LockMode, Row, Seen, Sequence, Void};

use super::cleanup::Leftovers;
use super::transaction::check_key;
use super::{Isolation, Purpose, Transaction};
use crate::call::Call;
use crate::message::{Grant, LockAllRequest, Operation, Reply, Want};
use crate::{Error, Ticket};

/// A locked key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Granted {
    /// Its newest row, counting all own writes.
    pub row: Option<Row>,
    /// Whether the open statement has written or deleted the key.
    pub is_from_statement: bool,
    /// Whether this call added a lock, which [`Transaction::unlock`] can give back.
    pub is_new: bool,
}

impl Transaction {
    /// Locks keys in order, and waits for each. A row in the way of [`Purpose::Insert`] is a result,
    /// not an error. Returns one result for each key.
    ///
    /// # Panics
    /// If the keys do not ascend strictly, or the mode is `KeyShare`.
    pub async fn lock_all(
        &mut self,
        keys: &[Bytes],
        mode: LockMode,
        purpose: Purpose,
    ) -> Result<Vec<Granted>, Error> {
        assert!(keys.is_sorted_by(|left, right| left < right), "the order prevents deadlocks");
        assert!(mode > LockMode::KeyShare, "the granted rows must stay unchanged");
        let Some(first_key) = keys.first() else { return Ok(Vec::new()) };
        keys.iter().try_for_each(|key| check_key(key))?;
        self.make_room(first_key).await?;
        if self.isolation != Isolation::ReadCommitted {
            self.snapshot().await?;
        }

        let first = self.next_sequence;
        let mut results = Vec::from_iter(keys.iter().map(|key| self.known_grant(key, mode)));
        let unknown = keys.iter().zip(&results).filter(|(_, result)| result.is_none());
        let wants = Vec::from_iter(unknown.map(|(key, _)| self.want(key, mode)));
        let mut pending = PendingLocks { transaction: self, first, wants: &wants };
        let grants = pending.transaction.request_all(&wants, purpose).await?;
        pending.wants = &[];
        drop(pending);

        let unknown = results.iter_mut().filter(|result| result.is_none());
        for ((result, want), grant) in unknown.zip(&wants).zip(grants) {
            let is_new = want.ticket.sequence >= first;
            let is_from_statement = grant.written.is_some_and(|step| self.is_in_statement(step));
            let row = if is_new { self.hold(&want.key, want.ticket, grant) } else { grant.row };
            *result = Some(Granted { row, is_from_statement, is_new });
        }
        Ok(results.into_iter().flatten().collect())
    }

    /// Gives back locks that the last call added, on ascending keys. The commit will not check what
    /// they returned.
    pub fn unlock(&mut self, keys: Vec<Bytes>) {
        if keys.is_empty() {
            return;
        }
        let sequences = keys.iter().filter_map(|key| self.buffer.pop_lock(key));
        let undone = Void::default().with(sequences.map(|sequence| sequence..sequence.next()));
        self.undo_all(undone, Leftovers { locks: keys, ..Leftovers::default() });
    }

    /// Whether the buffer has a granted lock of at least this mode. It forgets spilled locks.
    pub fn holds(&self, key: &[u8], mode: LockMode) -> bool {
        self.buffer.lock(key, mode).is_some()
    }

    /// The result for a held key whose row needs no request.
    fn known_grant(&self, key: &Bytes, mode: LockMode) -> Option<Granted> {
        let held = self.buffer.lock(key, mode)?;
        let Some(write) = self.buffer.last_write(key) else {
            let was_absent = matches!(held.expect, Expect::Seen(Seen { exists: false, .. }));
            return (was_absent && !self.spilled.contains(key)).then(Granted::default);
        };
        let is_from_statement = self.is_in_statement(write.sequence);
        Some(Granted { row: Row::written(key, &write.change), is_from_statement, is_new: false })
    }

    /// A held lock keeps its ticket, and with it what its first grant saw.
    fn want(&mut self, key: &Bytes, mode: LockMode) -> Want {
        let ticket = match self.buffer.lock(key, mode) {
            Some(held) => Ticket { id: self.id, sequence: held.sequence, mode: held.mode },
            None => Ticket { id: self.id, sequence: self.take_sequence(), mode },
        };
        Want { key: key.clone(), ticket }
    }

    fn is_in_statement(&self, step: Sequence) -> bool {
        self.statement.as_ref().is_some_and(|statement| statement.sequence(self.id) <= step)
    }

    async fn request_all(&mut self, wants: &[Want], purpose: Purpose) -> Result<Vec<Grant>, Error> {
        let mut terms = self.terms(wants, purpose).await?;
        let mut may_renew = !self.depends_on_start();
        let node = self.node.clone();
        let mut call = Call::locking(&node, self.id, self.lock_timeout_ms);
        let mut grants = Vec::with_capacity(wants.len());
        while let rest @ [first, ..] = &wants[grants.len()..] {
            let route = call.route(&first.key).await?;
            let slice = &rest[..node.slice_len(rest, &route)];
            let request = LockAllRequest { wants: slice.to_vec(), terms: terms.clone() };
            match call.attempt(&route, Operation::LockAll(request)).await {
                Ok(Some(Reply::Grants(more))) if (1..=slice.len()).contains(&more.len()) => {
                    grants.extend(more);
                    self.round_trips += 1;
                }
                Ok(Some(other)) => return Err(other.into_error()),
                Ok(None) => {}
                Err(Error::TooOld) if std::mem::take(&mut may_renew) => {
                    terms.start = self.renew_start().await?;
                    grants.clear();
                }
                Err(error) => return Err(error),
            }
        }
        self.confirm_intents(terms.own.as_ref()).await?;
        for (want, grant) in wants.iter().zip(&mut grants) {
            self.review(&want.key, grant, purpose)?;
        }
        Ok(grants)
    }
}

/// Withdraws the new tickets of a call that has failed, or whose future was dropped.
struct PendingLocks<'a> {
    transaction: &'a mut Transaction,
    first: Sequence,
    wants: &'a [Want],
}

impl Drop for PendingLocks<'_> {
    fn drop(&mut self) {
        if !self.wants.is_empty() {
            let locks = self.wants.iter().map(|want| want.key.clone()).collect();
            let sequences = self.first..self.transaction.next_sequence;
            self.transaction.undo(sequences, Leftovers { locks, ..Leftovers::default() });
        }
    }
}
