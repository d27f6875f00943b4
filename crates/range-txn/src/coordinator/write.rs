//! Locks and writes single keys.
//!
//! An ordinary write first locks its key. That adds two steps to the buffer: the lock, with what its
//! grant has seen, and the write. The commit checks the first, and applies the second.
//!
//! A *blind* write skips the request, and leaves the lock to the commit. An insertion needs an absent
//! key. Above READ COMMITTED, a blind write also fails at a version after the snapshot. Under READ
//! COMMITTED it does not, or blind writers would fail each other, although they read nothing. Instead,
//! `CommitOne` gets a new timestamp if the key has a later stamp.
//!
//! Once the buffer has 4 MiB, the next step *spills* it. The coordinator prepares the buffer, and keeps
//! only the covered spans. The leaders then drop these locks from memory, since the intents stand for
//! them.

use bytes::Bytes;
use quorate_range_mvcc::{
    Change, Expect, Filter, LockMode, PIECE_BYTES, Row, Sequence, Step, VALUE_BYTES_MAX, is_piece,
};
use quorate_range_placement::Span;

use super::cleanup::Leftovers;
use super::number::Numbering;
use super::transaction::{Footprint, SHRINKABLE_BYTES_MIN, check_key};
use super::{Answers, Isolation, Transaction};
use crate::call::Call;
use crate::message::{Confirm, Grant, LockRequest, Reply, Terms, Want};
use crate::{Conflict, Error, Limit, Ticket};

/// What to do if another transaction holds a conflicting lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// Wait in the queue, up to the transaction's lock timeout.
    #[default]
    Block,
    /// Wait for at most this many milliseconds, then fail.
    TimeoutMs(u64),
    /// Fail at once: NOWAIT.
    NoWait,
    /// Return [`Locked::Skipped`]: SKIP LOCKED.
    SkipLocked,
}

/// The result of a lock request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Locked {
    /// The key is locked, and has this row.
    Row(Row),
    /// The key is locked, and has no row.
    Absent,
    /// Another transaction holds the key. Only with [`Wait::SkipLocked`].
    Skipped,
}

impl Locked {
    pub fn into_row(self) -> Option<Row> {
        match self {
            Self::Row(row) => Some(row),
            Self::Absent | Self::Skipped => None,
        }
    }
}

/// What a bulk write does with a key that has a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Replaces the row.
    Replace,
    /// Fails with [`Error::Duplicate`].
    Refuse,
}

/// Why a transaction takes a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The client gets the row.
    Read,
    /// The client changes the row, if there is one.
    Modify,
    /// The key must have no row.
    Insert,
    /// Like `Insert`, but the client changes a row in the way. It must keep a lock that proves the result.
    Upsert,
    /// The row does not matter.
    Overwrite,
    /// The client gets the newest row, even if it is later than the snapshot. The transaction must
    /// not read this key in any other way.
    Newest,
    /// Like `Newest`, but the row decides nothing before the commit. So the grant needs no barrier.
    Tentative,
    /// The row must keep existing, with the same unique keys. Its other columns may be outdated, and
    /// do not count as read. A row whose commit is not resolved yet may be missing.
    Reference,
}

impl Transaction {
    /// Locks a present or absent key until the transaction ends, and returns its newest row, counting
    /// all own writes. Above READ COMMITTED, it fails if the row has changed since the snapshot.
    /// `KeyShare` tolerates changes under `NoKeyUpdate`, and then returns the row of the snapshot.
    pub async fn lock(
        &mut self,
        key: impl Into<Bytes>,
        mode: LockMode,
        wait: Wait,
    ) -> Result<Locked, Error> {
        match self.take_lock(&key.into(), mode, wait, Purpose::Read).await {
            Ok(row) => Ok(row.map_or(Locked::Absent, Locked::Row)),
            Err(Error::LockNotAvailable(_)) if wait == Wait::SkipLocked => Ok(Locked::Skipped),
            Err(error) => Err(error),
        }
    }

    /// Like `lock`, for a row that the caller will change. With [`Answers::AfterCommit`], it saves the
    /// leader's barrier. So a deposed leader can return an outdated row, and then the commit fails.
    pub async fn lock_for_write(
        &mut self,
        key: impl Into<Bytes>,
        mode: LockMode,
    ) -> Result<Option<Row>, Error> {
        self.take_lock(&key.into(), mode, Wait::Block, Purpose::Modify).await
    }

    /// Like `lock_for_write`, but neither locks nor waits if the key has no matching row. Under READ
    /// COMMITTED, one request usually finds, filters and locks the row. A row that stops matching during
    /// the wait may stay locked, as in PostgreSQL.
    pub async fn lock_matching(
        &mut self,
        key: impl Into<Bytes>,
        mode: LockMode,
        filter: &Filter,
    ) -> Result<Option<Row>, Error> {
        self.find_and_lock(key.into(), mode, filter, Purpose::Modify).await
    }

    /// Like `lock_matching`, for any purpose.
    pub async fn find_and_lock(
        &mut self,
        key: Bytes,
        mode: LockMode,
        filter: &Filter,
        purpose: Purpose,
    ) -> Result<Option<Row>, Error> {
        let matching = |row: Option<Row>| row.filter(|row| filter.matches(row));
        self.make_room(&key).await?;
        let is_untouched = !self.buffer.contains(&key) && !self.spilled.contains(&key);
        if self.isolation == Isolation::ReadCommitted && mode > LockMode::KeyShare && is_untouched {
            let sequence = self.take_sequence();
            let ticket = Ticket { id: self.id, sequence, mode };
            let want = Want { key: key.clone(), ticket };
            let mut pending = PendingLock { transaction: self, sequence, key: Some(key.clone()) };
            let request =
                pending.transaction.request_lock(want, Wait::Block, purpose, Some(filter.clone()));
            match request.await? {
                Reply::Grant(grant) => {
                    pending.key = None;
                    return Ok(matching(pending.transaction.hold(&key, ticket, grant)));
                }
                // An earlier attempt may have queued the ticket, so `pending` withdraws it.
                Reply::Page(page) if page.rows.is_empty() => return Ok(None),
                Reply::Page(_) | Reply::NeedsTimestamp => {}
                other => return Err(other.into_error()),
            }
        }
        if matching(self.get_latest(key.clone()).await?).is_none() {
            return Ok(None);
        }
        self.take_lock(&key, mode, Wait::Block, purpose).await.map(matching)
    }

    /// Locks a key with `NoKeyUpdate`, and creates or replaces its row. To exclude holders of
    /// `KeyShare` too, lock it with `Update` first.
    pub async fn put(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), Error> {
        let key = key.into();
        let change = put(value.into())?;
        self.write_locked(key, LockMode::NoKeyUpdate, change, Purpose::Overwrite).await
    }

    /// Locks a key with `Update`, and creates its row. Fails with [`Error::Duplicate`] if the newest
    /// version is a row, even if the snapshot does not show it.
    pub async fn insert(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), Error> {
        let key = key.into();
        let change = put(value.into())?;
        self.write_locked(key, LockMode::Update, change, Purpose::Insert).await
    }

    /// Locks a key with `Update`, and removes its row, if it has one.
    pub async fn delete(&mut self, key: impl Into<Bytes>) -> Result<(), Error> {
        self.write_locked(key.into(), LockMode::Update, Change::Delete, Purpose::Overwrite).await
    }

    /// Like `put`, but leaves the lock and all checks to the commit, so it usually sends no message.
    /// If the buffer becomes full earlier, the write that finds it full reports their errors.
    pub async fn put_blind(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), Error> {
        let key = key.into();
        let change = put(value.into())?;
        self.write_blind(key, LockMode::NoKeyUpdate, change, Expect::Nothing).await
    }

    /// Like `insert`, but deferred as in `put_blind`.
    pub async fn insert_blind(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), Error> {
        let key = key.into();
        let change = put(value.into())?;
        self.write_blind(key, LockMode::Update, change, Expect::Absent).await
    }

    /// Like `delete`, but deferred as in `put_blind`.
    pub async fn delete_blind(&mut self, key: impl Into<Bytes>) -> Result<(), Error> {
        self.write_blind(key.into(), LockMode::Update, Change::Delete, Expect::Nothing).await
    }

    /// Writes or deletes a key that no other running transaction can want, because this one holds its
    /// lock, or another lock that covers it. The commit then need not lock in key order.
    pub async fn write_covered(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Error> {
        let (mode, change) = match value {
            Some(value) => (LockMode::NoKeyUpdate, put(value)?),
            None => (LockMode::Update, Change::Delete),
        };
        if change == Change::Delete && is_piece(&key) {
            self.row_sizes.add(PIECE_BYTES);
        }
        self.make_room(&key).await?;
        let sequence = self.take_sequence();
        self.push(key, Step { sequence, mode, change, expect: Expect::Nothing });
        Ok(())
    }

    /// Writes pairs of key and value blindly. Ranges store their intents in batches, so each row costs
    /// one write in the engine. Keys should ascend, also from call to call; other orders are slower.
    /// After an error, some rows may be written: roll back the statement.
    pub async fn write_sorted(
        &mut self,
        rows: impl IntoIterator<Item = (Bytes, Bytes)>,
        existing: Existing,
    ) -> Result<(), Error> {
        for (key, value) in rows {
            match existing {
                Existing::Replace => self.put_blind(key, value).await?,
                Existing::Refuse => self.insert_blind(key, value).await?,
            }
            self.buffer.is_bulk = true;
        }
        Ok(())
    }

    /// Turns all buffered steps into intents now, and reports the errors of deferred checks. The
    /// locks then survive a failover. The commit needs one more round.
    pub async fn flush(&mut self) -> Result<(), Error> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        // A step is checked against the snapshot once, when it becomes an intent. So take the snapshot
        // now. Otherwise an abandoned spill could arrive after a later statement has taken it, and
        // overwrite a version after that snapshot unchecked.
        if self.isolation != Isolation::ReadCommitted {
            self.snapshot().await?;
        }
        Box::pin(self.spill()).await
    }

    /// Comes before each step, so that a call that fails here has added nothing.
    pub(super) async fn make_room(&mut self, key: &[u8]) -> Result<(), Error> {
        if self.is_read_only {
            return Err(Error::ReadOnly);
        }
        check_key(key)?;
        let bytes = self.buffer.bytes();
        if bytes >= self.node.config.buffer_bytes_max
            || (bytes >= SHRINKABLE_BYTES_MIN && !self.fits_allowance())
        {
            self.flush().await?;
            self.node.stats().spills += 1;
        }
        Ok(())
    }

    async fn write_blind(
        &mut self,
        key: Bytes,
        mode: LockMode,
        change: Change,
        expect: Expect,
    ) -> Result<(), Error> {
        self.make_room(&key).await?;
        let sequence = self.take_sequence();
        self.push(key, Step { sequence, mode, change, expect });
        self.buffer.has_uncovered_writes = true;
        Ok(())
    }

    async fn write_locked(
        &mut self,
        key: Bytes,
        mode: LockMode,
        change: Change,
        purpose: Purpose,
    ) -> Result<(), Error> {
        if purpose == Purpose::Insert || self.buffer.lock(&key, mode).is_none() {
            self.take_lock(&key, mode, Wait::Block, purpose).await?;
        } else {
            self.make_room(&key).await?;
        }
        let sequence = self.take_sequence();
        self.push(key, Step { sequence, mode, change, expect: Expect::Nothing });
        Ok(())
    }

    fn push(&mut self, key: Bytes, mut step: Step) {
        // A spill can have drawn the number since the client built this value.
        if let Numbering::Drawn(numberer) = &self.numbering {
            numberer.fill_in(&key, std::slice::from_mut(&mut step));
        }
        self.buffer.push(key, step, || self.boundaries.sequences());
    }

    async fn take_lock(
        &mut self,
        key: &Bytes,
        mode: LockMode,
        wait: Wait,
        purpose: Purpose,
    ) -> Result<Option<Row>, Error> {
        self.make_room(key).await?;
        if self.isolation != Isolation::ReadCommitted {
            self.snapshot().await?;
        }
        if let Some(held) = self.buffer.lock(key, mode) {
            if let Some(change) = self.buffer.write(key, self.next_sequence) {
                let row = Row::written(key, change);
                let is_duplicate = purpose == Purpose::Insert && row.is_some();
                return if is_duplicate { Err(Error::Duplicate(key.clone())) } else { Ok(row) };
            }
            // This only fetches the row again. The step keeps what its first grant saw, since the
            // lock may have been lost and regained in between.
            let ticket = Ticket { id: self.id, sequence: held.sequence, mode: held.mode };
            return Ok(self.obtain(key, ticket, wait, purpose).await?.row);
        }

        let sequence = self.take_sequence();
        let ticket = Ticket { id: self.id, sequence, mode };
        let mut pending = PendingLock { transaction: self, sequence, key: Some(key.clone()) };
        let result = pending.transaction.obtain(key, ticket, wait, purpose).await;
        if matches!(result, Ok(_) | Err(Error::LockNotAvailable(_))) {
            pending.key = None;
        }
        drop(pending);
        // The leader has already withdrawn this ticket, but a late request could bring it back.
        if matches!(result, Err(Error::LockNotAvailable(_))) {
            self.undo(sequence..sequence.next(), Leftovers::default());
        }
        Ok(self.hold(key, ticket, result?))
    }

    /// Adds a granted lock to the buffer, and returns its row.
    pub(super) fn hold(&mut self, key: &Bytes, ticket: Ticket, grant: Grant) -> Option<Row> {
        let Ticket { sequence, mode, .. } = ticket;
        if grant.was_contended {
            self.contention.note_grant(key, self.node.now_ms());
        }
        self.progress.footprint = Footprint::Locks;
        self.row_sizes.add(grant.row.as_ref().map_or(0, |row| row.value.len()));
        let expect = Expect::Seen(grant.seen);
        self.push(key.clone(), Step { sequence, mode, change: Change::Lock, expect });
        grant.row
    }

    /// Gets a grant, completes its row, and checks it against the purpose and the snapshot.
    async fn obtain(
        &mut self,
        key: &Bytes,
        ticket: Ticket,
        wait: Wait,
        purpose: Purpose,
    ) -> Result<Grant, Error> {
        let want = Want { key: key.clone(), ticket };
        let reply = self.request_lock(want, wait, purpose, None).await?;
        let Reply::Grant(mut grant) = reply else { return Err(reply.into_error()) };
        self.review(key, &mut grant, purpose)?;
        if purpose == Purpose::Insert && grant.row.is_some() {
            return Err(Error::Duplicate(key.clone()));
        }
        // This mode admits writers, so the granted version can be outdated, or after the snapshot.
        if ticket.mode == LockMode::KeyShare {
            grant.row = Box::pin(self.get_latest(key.clone())).await?;
        }
        Ok(grant)
    }

    /// Lays the buffer over a grant, and checks it against the snapshot.
    pub(super) fn review(
        &mut self,
        key: &Bytes,
        grant: &mut Grant,
        purpose: Purpose,
    ) -> Result<(), Error> {
        self.check_earlier_grants(key, grant)?;
        if let Some(step) = self.buffer.last_write(key) {
            grant.row = Row::written(key, &step.change);
            grant.written = Some(step.sequence);
        }
        if matches!(purpose, Purpose::Newest | Purpose::Tentative) {
            return Ok(());
        }
        let has_changed = self.conflict_snapshot().is_some_and(|snapshot| grant.changed > snapshot);
        let is_duplicate =
            matches!(purpose, Purpose::Insert | Purpose::Upsert) && grant.row.is_some();
        // A duplicate must not contradict what a serializable transaction has read.
        if has_changed && (!is_duplicate || self.reads.contains(key)) {
            return Err(Conflict::Write(key.clone()).into());
        }
        let reads_row = !matches!(purpose, Purpose::Overwrite | Purpose::Reference);
        if reads_row && self.isolation == Isolation::Serializable {
            self.note_read(Span::of_key(key));
        }
        Ok(())
    }

    /// Decides whether the grants need a barrier. `verify.rs` has the reasons.
    pub(super) async fn terms(&mut self, wants: &[Want], purpose: Purpose) -> Result<Terms, Error> {
        self.contention.requested_ms = self.node.now_ms();
        let is_spilled = wants.iter().any(|want| self.spilled.contains(&want.key));
        let own = is_spilled.then(|| self.own_writes(self.next_sequence));
        let confirm = match purpose {
            Purpose::Overwrite => Confirm::Never,
            // A deposed leader can lack own intents. A savepoint can undo the step, with its check.
            _ if own.is_some() || self.boundaries.has_savepoint() => Confirm::Always,
            Purpose::Tentative => Confirm::Never,
            _ if self.verification.answers == Answers::BeforeCommit => Confirm::Always,
            Purpose::Read | Purpose::Newest => Confirm::Always,
            Purpose::Modify | Purpose::Reference => Confirm::IfAbsent,
            Purpose::Insert => Confirm::IfPresent,
            Purpose::Upsert => Confirm::Never,
        };
        self.verification.has_unconfirmed_rows |=
            matches!(purpose, Purpose::Modify | Purpose::Upsert) && confirm != Confirm::Always;
        let own = own.filter(|_| purpose != Purpose::Overwrite);
        Ok(Terms { start: self.start().await?, pass: self.pass(), own, confirm })
    }

    async fn request_lock(
        &mut self,
        want: Want,
        wait: Wait,
        purpose: Purpose,
        filter: Option<Filter>,
    ) -> Result<Reply, Error> {
        self.free_spare_locks();
        let terms = self.terms(std::slice::from_ref(&want), purpose).await?;
        self.round_trips += 1;
        let wait_ms = match wait {
            Wait::Block => self.lock_timeout_ms,
            Wait::TimeoutMs(ms) => Some(ms),
            Wait::NoWait | Wait::SkipLocked => Some(0),
        };
        let mut request = LockRequest { want, terms, filter };
        let node = self.node.clone();
        let mut call = Call::locking(&node, self.id, wait_ms);
        let mut reply = call.send_lock(&request).await;
        if matches!(reply, Err(Error::TooOld)) && !self.depends_on_start() {
            request.terms.start = self.renew_start().await?;
            reply = call.send_lock(&request).await;
        }
        let reply = reply?;
        self.confirm_intents(request.terms.own.as_ref()).await?;
        Ok(reply)
    }
}

/// Withdraws a ticket whose request has failed, or whose future was dropped.
struct PendingLock<'a> {
    transaction: &'a mut Transaction,
    sequence: Sequence,
    /// `None` once there is nothing to withdraw.
    key: Option<Bytes>,
}

impl Drop for PendingLock<'_> {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            let leftovers = Leftovers { locks: vec![key], ..Leftovers::default() };
            self.transaction.undo(self.sequence..self.sequence.next(), leftovers);
        }
    }
}

fn put(value: Bytes) -> Result<Change, Limit> {
    if value.len() > VALUE_BYTES_MAX {
        Err(Limit::Value(value.len()))
    } else {
        Ok(Change::Put(value))
    }
}
