//! Locks many keys with one request for each range.
//!
//! Keys in several ranges are first requested all at once, without a wait (`lock_ahead.rs`). After a
//! conflict, the transaction gives back what it got, and asks again in key order, range by range. So
//! the keys of two such calls cannot cause a deadlock by themselves.
//!
//! Invariant: each new ticket ends up in the buffer, stays spare, or is withdrawn. That also holds if
//! the call fails, or its future is dropped.

use bytes::Bytes;
use quorate_range_mvcc::{Expect, LockMode, Row, Seen, Sequence, Step, Void};
use quorate_range_placement::Span;

use super::cleanup::Leftovers;
use super::lock_ahead::{LikelyLocks, Tried};
use super::transaction::check_key;
use super::{Isolation, Purpose, Transaction};
use crate::call::Call;
use crate::message::{Grant, LockAllRequest, Operation, Quota, Reply, Want};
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

/// The keys of a span that other transactions were seen to hold against one mode.
#[derive(Debug)]
pub struct BusyKeys {
    /// All wanted keys lie in it.
    pub span: Span,
    /// The wanted mode.
    pub mode: LockMode,
    /// From the last reply that had any.
    keys: Vec<Bytes>,
    /// Whether leaders list them even if the wanted keys are free.
    is_always_listed: bool,
}

impl BusyKeys {
    /// None is known yet.
    pub fn new(span: Span, mode: LockMode) -> Self {
        Self { span, mode, keys: Vec::new(), is_always_listed: false }
    }

    /// Whether a request for this key can be saved.
    pub fn contains(&self, key: &Bytes) -> bool {
        self.keys.binary_search(key).is_ok()
    }
}

/// How many of its keys a call locks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    All,
    /// The first ones, until their rows fill a page.
    Page,
}

impl Transaction {
    /// Locks keys in order, and waits for each. A row in the way of [`Purpose::Insert`] is a result,
    /// not an error. Returns one result for each key.
    ///
    /// # Panics
    /// If the keys do not ascend strictly.
    pub async fn lock_all(
        &mut self,
        keys: &[Bytes],
        mode: LockMode,
        purpose: Purpose,
    ) -> Result<Vec<Granted>, Error> {
        let grants = self.lock_each(keys, mode, purpose, Extent::All, None, None).await?;
        Ok(grants.into_iter().flatten().collect())
    }

    /// Like `lock_all`, but stops once the rows fill a page. Returns the results for the keys so far,
    /// at least for the first.
    pub async fn lock_page(
        &mut self,
        keys: &[Bytes],
        mode: LockMode,
        purpose: Purpose,
    ) -> Result<Vec<Granted>, Error> {
        let grants = self.lock_each(keys, mode, purpose, Extent::Page, None, None).await?;
        Ok(grants.into_iter().flatten().collect())
    }

    /// Like `lock_page` for [`Purpose::Read`], but returns `None` for a key instead of waiting. A key
    /// that is known to be busy needs no request.
    pub async fn lock_free(
        &mut self,
        keys: &[Bytes],
        busy: &mut BusyKeys,
    ) -> Result<Vec<Option<Granted>>, Error> {
        self.lock_each(keys, busy.mode, Purpose::Read, Extent::Page, Some(busy), None).await
    }

    /// Takes the lock on a key for a change, unless that needs a wait. Also returns the ascending keys
    /// in `around` that other transactions hold in this way, as far as the key's leader has them in
    /// memory. So the list is only a hint, and it is empty if the lock was held before. Since level 3.
    pub async fn lock_beside(
        &mut self,
        key: &Bytes,
        around: Span,
    ) -> Result<(Option<Granted>, Vec<Bytes>), Error> {
        let mode = LockMode::NoKeyUpdate;
        let mut busy = BusyKeys { is_always_listed: true, ..BusyKeys::new(around, mode) };
        let keys = std::slice::from_ref(key);
        let locking =
            self.lock_each(keys, mode, Purpose::Tentative, Extent::All, Some(&mut busy), None);
        Ok((locking.await?.pop().flatten(), busy.keys))
    }

    /// Lets the first key's leader choose and lock up to `count` of the keys, and returns those. It passes
    /// busy keys, and keys that have changed since the snapshot, which were busy at some time since then.
    pub async fn reserve_free(
        &mut self,
        keys: &[Bytes],
        count: usize,
        busy: &mut BusyKeys,
    ) -> Result<Vec<Bytes>, Error> {
        let quota = Some(Quota { keys: count, snapshot: self.snapshot().await? });
        busy.keys.clear();
        let grants =
            self.lock_each(keys, busy.mode, Purpose::Read, Extent::All, Some(busy), quota).await?;
        Ok(keys
            .iter()
            .zip(grants)
            .filter_map(|(key, granted)| granted?.is_new.then(|| key.clone()))
            .collect())
    }

    async fn lock_each(
        &mut self,
        keys: &[Bytes],
        mode: LockMode,
        purpose: Purpose,
        extent: Extent,
        busy: Option<&mut BusyKeys>,
        quota: Option<Quota>,
    ) -> Result<Vec<Option<Granted>>, Error> {
        assert!(keys.is_sorted_by(|left, right| left < right), "the order prevents deadlocks");
        let Some(first_key) = keys.first() else { return Ok(Vec::new()) };
        keys.iter().try_for_each(|key| check_key(key))?;
        self.make_room(first_key).await?;
        if self.isolation != Isolation::ReadCommitted {
            self.snapshot().await?;
        }

        // Answer from the buffer where possible. `unknown` has the places of the other keys.
        let mut results = Vec::from_iter(keys.iter().map(|key| self.known_grant(key, mode)));
        let is_busy = |key| busy.as_ref().is_some_and(|busy| busy.contains(key));
        let unknown = Vec::from_iter(
            (0..keys.len()).filter(|&place| results[place].is_none() && !is_busy(&keys[place])),
        );
        if unknown.is_empty() {
            return Ok(results);
        }
        // Try all ranges at once.
        if busy.is_none() && (!self.spare.is_empty() || self.spans_ranges(keys, &unknown).await?) {
            let wanted = unknown.iter().map(|place| keys[*place].clone()).collect();
            let likely = LikelyLocks { keys: wanted, mode, purpose };
            if let Some(grants) = Box::pin(self.lock_at_once(likely, extent)).await? {
                results.truncate(unknown.get(grants.len()).copied().unwrap_or(keys.len()));
                for (place, granted) in unknown.into_iter().zip(grants) {
                    results[place] = Some(granted);
                }
                return Ok(results);
            }
        }

        self.free_spare_locks();
        // Ask in key order. Tickets from `first` on are new, and `pending` withdraws them on a failure.
        let first = self.next_sequence;
        let wants = Vec::from_iter(unknown.iter().map(|place| self.want(&keys[*place], mode)));
        let mut pending = PendingLocks { transaction: self, first, wants: &wants };
        let mut grants =
            pending.transaction.request_all(&wants, purpose, extent, busy, quota).await?;
        let (answered, beyond) = wants.split_at(grants.len());
        if mode == LockMode::KeyShare && purpose != Purpose::Reference {
            Box::pin(pending.transaction.read_again(answered, &mut grants)).await?;
        }
        // The leader has also granted the keys beyond the page. They must not stay locked unnoticed.
        match beyond.iter().map(|want| want.ticket.sequence).find(|sequence| *sequence >= first) {
            Some(first_new) => {
                pending.first = first_new;
                pending.wants = beyond;
            }
            None => pending.wants = &[],
        }
        drop(pending);
        results.truncate(unknown.get(grants.len()).copied().unwrap_or(keys.len()));

        let mut skipped = Vec::new();
        for ((place, want), grant) in unknown.into_iter().zip(wants).zip(grants) {
            let sequence = want.ticket.sequence;
            match grant {
                Some(grant) => results[place] = Some(self.adopt(&want, grant)),
                None => skipped.extend((sequence >= first).then(|| sequence..sequence.next())),
            }
        }
        // A late copy of the request could still get these tickets.
        if !skipped.is_empty() {
            self.undo_all(Void::default().with(skipped), Leftovers::default());
        }
        Ok(results)
    }

    async fn spans_ranges(&self, keys: &[Bytes], places: &[usize]) -> Result<bool, Error> {
        let [first, .., last] = *places else { return Ok(false) };
        let route = self.node.environment.locate(&keys[first]).await?;
        Ok(!route.descriptor.span.contains(&keys[last]))
    }

    /// Requests the missing locks without a wait, and adopts them. Returns `None` after a conflict.
    async fn lock_at_once(
        &mut self,
        likely: LikelyLocks,
        extent: Extent,
    ) -> Result<Option<Vec<Granted>>, Error> {
        let scope = SpareScope { owns_locks: self.spare.is_empty(), transaction: self };
        let transaction = &mut *scope.transaction;
        let LikelyLocks { mode, purpose, .. } = &likely;
        // Once rows have filled the memory for spare locks, the caller takes those before any more.
        let is_full = transaction.has_enough_spare_rows();
        let has_first = !transaction.needs_request(&likely.keys[0], *mode, *purpose);
        if is_full && !has_first {
            transaction.free_spare_locks();
        }
        let has_page = is_full && has_first && extent == Extent::Page;
        if !has_page
            && transaction.try_locks(std::slice::from_ref(&likely), extent).await? == Tried::Refused
        {
            return Ok(None);
        }

        let mut wants = Vec::new();
        let mut grants = Vec::new();
        let mut bytes = 0;
        for key in &likely.keys {
            let Some((ticket, grant)) = transaction.spare_grant(key, *mode, *purpose) else {
                break;
            };
            let mut grant = grant.clone();
            transaction.review(key, &mut grant, *purpose)?;
            bytes += grant.row.as_ref().map_or(0, |row| row.value.len());
            wants.push(Want { key: key.clone(), ticket });
            grants.push(Some(grant));
            if extent == Extent::Page && bytes >= transaction.node.config.page_bytes_max {
                break;
            }
        }
        if grants.is_empty() {
            return Ok(None);
        }
        if *mode == LockMode::KeyShare && *purpose != Purpose::Reference {
            transaction.read_again(&wants, &mut grants).await?;
        }
        let granted = wants.iter().zip(grants.into_iter().flatten());
        Ok(Some(granted.map(|(want, grant)| transaction.adopt(want, grant)).collect()))
    }

    fn adopt(&mut self, Want { key, ticket }: &Want, grant: Grant) -> Granted {
        let is_new = !self.holds(key, ticket.mode);
        let is_from_statement = grant.written.is_some_and(|step| self.is_in_statement(step));
        let row = if is_new { self.hold(key, *ticket, grant) } else { grant.row };
        Granted { row, is_from_statement, is_new }
    }

    /// `KeyShare` admits writers, so a granted version can be outdated, or after the snapshot.
    async fn read_again(
        &mut self,
        wants: &[Want],
        grants: &mut [Option<Grant>],
    ) -> Result<(), Error> {
        let keys = Vec::from_iter(wants.iter().map(|want| want.key.clone()));
        for (grant, row) in grants.iter_mut().zip(self.get_many_latest(&keys).await?) {
            if let Some(grant) = grant {
                grant.row = row;
            }
        }
        Ok(())
    }

    /// Gives back locks that the last call added, on ascending keys. The commit will not check what
    /// they returned.
    pub fn unlock(&mut self, mut keys: Vec<Bytes>) {
        let mut sequences = Vec::new();
        // Locks that were requested ahead go back together, with one request for each range.
        keys.retain(|key| {
            let freed = self.buffer.pop_lock(key).filter(|lock| !self.spare.take_back(key, *lock));
            sequences.extend(freed.map(|sequence| sequence..sequence.next()));
            freed.is_some()
        });
        if keys.is_empty() {
            return;
        }
        let undone = Void::default().with(sequences);
        self.undo_all(undone, Leftovers { locks: keys, ..Leftovers::default() });
    }

    /// Whether the buffer has a granted lock of at least this mode. It forgets spilled locks.
    pub fn holds(&self, key: &[u8], mode: LockMode) -> bool {
        self.buffer.lock(key, mode).is_some()
    }

    /// Like `holds`, but also true for all keys among the spilled ones.
    pub fn may_hold(&self, key: &Bytes, mode: LockMode) -> bool {
        self.holds(key, mode) || self.spilled.contains(key)
    }

    /// Whether the buffer shows that the key has a row, which no other transaction can delete.
    pub fn holds_row(&self, key: &Bytes) -> bool {
        let had_row = |held: &Step| matches!(held.expect, Expect::Seen(Seen { exists: true, .. }));
        match self.buffer.last_write(key) {
            Some(write) => write.change.value().is_some(),
            None => {
                !self.spilled.contains(key)
                    && self.buffer.lock(key, LockMode::KeyShare).is_some_and(had_row)
            }
        }
    }

    /// The result for a held key whose row needs no request.
    pub(super) fn known_grant(&self, key: &Bytes, mode: LockMode) -> Option<Granted> {
        let held = self.buffer.lock(key, mode)?;
        let Some(write) = self.buffer.last_write(key) else {
            let was_absent = matches!(held.expect, Expect::Seen(Seen { exists: false, .. }));
            let stays_absent = was_absent && held.mode > LockMode::KeyShare;
            return (stays_absent && !self.spilled.contains(key)).then(Granted::default);
        };
        let is_from_statement = self.is_in_statement(write.sequence);
        Some(Granted { row: Row::written(key, &write.change), is_from_statement, is_new: false })
    }

    /// A held lock keeps its ticket, and with it what its first grant saw.
    pub(super) fn want(&mut self, key: &Bytes, mode: LockMode) -> Want {
        let ticket = match self.buffer.lock(key, mode) {
            Some(held) => Ticket { id: self.id, sequence: held.sequence, mode: held.mode },
            None => Ticket { id: self.id, sequence: self.take_sequence(), mode },
        };
        Want { key: key.clone(), ticket }
    }

    fn is_in_statement(&self, step: Sequence) -> bool {
        self.statement.as_ref().is_some_and(|statement| statement.sequence(self.id) <= step)
    }

    async fn request_all(
        &mut self,
        wants: &[Want],
        purpose: Purpose,
        extent: Extent,
        mut known: Option<&mut BusyKeys>,
        quota: Option<Quota>,
    ) -> Result<Vec<Option<Grant>>, Error> {
        assert!(self.spare.is_empty(), "spare locks go back before a wait");
        let mut terms = self.terms(wants, purpose).await?;
        let mut may_renew = !self.depends_on_start();
        let node = self.node.clone();
        let wait_ms = if known.is_some() { Some(0) } else { self.lock_timeout_ms };
        let mut call = Call::locking(&node, self.id, wait_ms);
        let mut grants = Vec::with_capacity(wants.len());
        while let rest @ [first, ..] = &wants[grants.len()..]
            && (extent == Extent::All || row_bytes(&grants) < node.config.page_bytes_max)
        {
            let route = call.route(&first.key).await?;
            let slice = &rest[..node.slice_len(rest, &route)];
            let request = LockAllRequest { wants: slice.to_vec(), terms: terms.clone() };
            let operation = match &known {
                Some(known) if known.is_always_listed => {
                    Operation::LockBeside { request, around: known.span.clone() }
                }
                Some(known) => Operation::LockFree { request, around: known.span.clone(), quota },
                None => Operation::LockAll(request),
            };
            match call.attempt_lock(&route, operation).await {
                Ok(Some(Reply::Grants { grants: more, busy }))
                    if !more.is_empty() || busy.contains(&first.key) =>
                {
                    // The reply has no grant for a busy key, and ends early after a page of rows.
                    let mut more = more.into_iter();
                    grants.extend(slice.iter().map_while(
                        |want| match busy.binary_search(&want.key) {
                            Ok(_) => Some(None),
                            Err(_) => more.next().map(Some),
                        },
                    ));
                    if let Some(known) = known.as_mut().filter(|_| !busy.is_empty()) {
                        known.keys = busy;
                    }
                    if quota.is_some() {
                        grants.resize(wants.len(), None);
                    }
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
            if let Some(grant) = grant {
                self.review(&want.key, grant, purpose)?;
            }
        }
        Ok(grants)
    }
}

fn row_bytes(grants: &[Option<Grant>]) -> usize {
    grants.iter().filter_map(|grant| Some(grant.as_ref()?.row.as_ref()?.value.len())).sum()
}

/// Withdraws the new tickets that a call does not keep, also if it fails or its future is dropped.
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

/// Frees the spare locks at the end of a call, unless its caller has asked for them.
struct SpareScope<'a> {
    transaction: &'a mut Transaction,
    owns_locks: bool,
}

impl Drop for SpareScope<'_> {
    fn drop(&mut self) {
        if self.owns_locks {
            self.transaction.free_spare_locks();
        }
    }
}
