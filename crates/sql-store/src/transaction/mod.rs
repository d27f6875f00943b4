//! A transaction with its statements, savepoints and commit.
//!
//! A SQL transaction adds a catalog, table locks and constraints to a transaction on keys. Each concern
//! is a part with its own state, and a function takes only the parts that it needs:
//!
//! | part | owns | borrows |
//! |---|---|---|
//! | `RowAccess` | the transaction on keys, row locks, the open statement's flags | the catalog |
//! | `Draft` | the catalog with the own changes; the needs of a rehearsal | the node |
//! | `HeldLocks`, `AdvisoryLocks` | table locks; advisory locks | the transaction on keys |
//! | `Nesting` | the targets and due events of open and suspended statements | the catalog |
//! | `EventQueue` | stored and deferred events | `Nesting`, through `EventScheduler` |
//! | `ChangeLog` | what replication slots need | `RowAccess` and more, through `LogWriter` |
//! | `Bulk` | gathered rows and loaded storages | `RowAccess` |
//! | `OwnId` | the result of `pg_current_xact_id` | `RowAccess` |
//! | `Descriptors` | open large objects | the whole transaction, through `LargeObjects` |
//!
//! `SqlTransaction` itself has the work that spans many parts: the start and end of a statement, writes
//! of rows, DDL, savepoints and the commit. `facade` passes other calls on to one part.

mod facade;
mod statement;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_range_txn::{self as txn, Conflict, Epoch, Isolation};
use quorate_sql_resources::{OnDemand, Share};
use quorate_sql_schema::{Catalog, Enabled, StorageId, Table};
use quorate_sql_types::{Oid, Result, SqlError};

use crate::advisory::AdvisoryLocks;
use crate::change_log::ChangeLog;
use crate::errors::{self, Attempt, Fault};
use crate::events::{Deferrals, EventQueue};
use crate::large_objects::Descriptors;
use crate::locks::HeldLocks;
use crate::nesting::{Nesting, NestingMark};
use crate::past::Past;
use crate::rows::exclusion::Unconfirmed;
use crate::rows::{Bulk, HeldRows, RowAccess};
use crate::schema::{Delta, Draft};
use crate::sequences::OwnCounters;
use crate::statistics::{OwnSamples, Written};
use crate::store::Shared;
use crate::transaction_ids::OwnId;
use crate::verify::Verified;

/// A running transaction. Dropping it rolls it back.
///
/// After a call has failed, or its future was dropped, drop the transaction or roll it back to a
/// savepoint. Any call that needs a range can fail with 40001 or 58000.
///
/// # Invariants
/// - It keeps its table locks and advisory locks until its outcome is certain, also after a commit
///   without an answer.
/// - It commits only after all its events have been handled.
/// - A rehearsal never commits.
/// - It changes the catalog only while all members know its lock on the catalog.
pub struct SqlTransaction {
    /// It comes first, so that a drop rolls back before it frees any table lock.
    pub(crate) access: RowAccess,
    pub(crate) modes: Modes,

    pub(crate) draft: Draft,
    pub(crate) locks: HeldLocks,
    /// A statement that begins from then on passes its barriers again.
    pub(crate) barriers_due_ms: u64,
    /// The last call of `begin_statement` has brought the catalog up to date.
    pub(crate) is_planning_again: bool,
    /// The DDL statements that have begun.
    pub(crate) ddl_count: u64,

    pub(crate) nesting: Nesting,
    pub(crate) held: HeldRows,
    pub(crate) verified: Verified,
    pub(crate) written: BTreeMap<StorageId, Written>,
    /// Whether any of its statements reads an [`xmin`](crate::xmin).
    pub(crate) has_read_xmin: bool,

    // Each of the following parts is a null pointer or an empty list until its feature is used.
    pub(crate) advisory: AdvisoryLocks,
    /// The table locks of a change in several steps.
    pub(crate) shared_locks: Option<Arc<HeldLocks>>,
    pub(crate) bulk: OnDemand<Bulk>,
    change_log: OnDemand<ChangeLog>,
    events: OnDemand<EventQueue>,
    pub(crate) unconfirmed: OnDemand<Unconfirmed>,
    pub(crate) samples: OnDemand<OwnSamples>,
    pub(crate) counters: OnDemand<OwnCounters>,
    pub(crate) past: OnDemand<Past>,
    pub(crate) own_id: OnDemand<OwnId>,
    pub(crate) descriptors: OnDemand<Descriptors>,
}

/// What the session's role and settings decide.
#[derive(Default)]
pub(crate) struct Modes {
    user: Oid,
    pub(crate) is_read_only: bool,
    pub(crate) is_replica: bool,
}

/// Whether the caller of [`SqlTransaction::begin_statement`] has locked the plan's relations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanLocks {
    /// It has not, or has waited for its client since.
    Needed,
    /// It has just called [`SqlTransaction::lock_plan`].
    Held,
}

/// How much of its transaction a statement is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extent {
    /// Other statements may follow.
    #[default]
    Part,
    /// The commit follows at once, and may report its duplicate keys. The client learns nothing about
    /// its changes before that, except a [verified error](SqlTransaction::verify_error).
    WholeTransaction,
}

/// The result of [`SqlTransaction::begin_statement`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Begun {
    /// The plan may run.
    Ready,
    /// The catalog has changed. Plan with the new one, and begin again.
    PlanAgain,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StatementState {
    pub(crate) extent: Extent,
    /// DDL reads the newest rows at every isolation level, and writes in bulk.
    pub(crate) is_ddl: bool,
    /// The work for constraints reads the newest rows too.
    pub(crate) is_enforcing: bool,
    /// ON CONFLICT needs that, and so do routines that read the new rows.
    pub(crate) checks_keys_at_once: bool,
    /// Whether it may keep its inserted rows in a sorter until it ends.
    pub(crate) may_gather: bool,
    pub(crate) has_unchecked_keys: bool,
    pub(crate) has_verified_locks: bool,
    /// The snapshot of a cursor can be old, so a later change of a row is no sign of a recent lock.
    pub(crate) is_resumed: bool,
    pub(crate) inserted_rows: usize,
    /// The transaction's count when the statement began.
    pub(crate) ddl_count: u64,
}

/// A statement that pauses while its transaction runs others.
#[derive(Debug)]
pub struct Suspended {
    inner: txn::Statement,
    state: StatementState,
    /// Where its due events wait, unless it only reads.
    level: Option<usize>,
}

/// A state that its transaction can return to, more than once. Dropping it releases it.
#[derive(Clone, Debug)]
pub struct Savepoint {
    inner: txn::Savepoint,
    lock_count: usize,
    hold_count: usize,
    change_count: usize,
    loaded_count: usize,
    descriptor_count: u64,
    deferrals: Deferrals,
    nesting: NestingMark,
    written: BTreeMap<StorageId, Written>,
}

impl SqlTransaction {
    pub(crate) fn new(shared: Arc<Shared>, share: &Share, isolation: Isolation, user: Oid) -> Self {
        let access = RowAccess::new(shared, share, isolation);
        Self {
            modes: Modes { user, ..Modes::default() },
            draft: Draft::new(access.shared.catalog()),
            locks: HeldLocks::new(access.shared.clone()),
            barriers_due_ms: 0,
            is_planning_again: false,
            ddl_count: 0,
            nesting: Nesting::default(),
            held: HeldRows::default(),
            verified: Verified::default(),
            written: BTreeMap::new(),
            has_read_xmin: false,
            advisory: AdvisoryLocks::default(),
            shared_locks: None,
            bulk: OnDemand::default(),
            change_log: OnDemand::default(),
            events: OnDemand::default(),
            unconfirmed: OnDemand::default(),
            samples: OnDemand::default(),
            counters: OnDemand::default(),
            past: OnDemand::default(),
            own_id: OnDemand::default(),
            descriptors: OnDemand::default(),
            access,
        }
    }

    /// The catalog with the transaction's own changes. It may be outdated until a statement begins.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.draft.catalog
    }

    /// Brings the catalog up to date, with one request. Returns whether it has changed.
    pub async fn confirm_catalog(&mut self) -> Result<bool> {
        let before = self.catalog().version();
        self.confirm().await.map_err(|fault| self.explain(fault))?;
        Ok(self.catalog().version() != before)
    }

    /// The role whose rights count.
    pub fn user(&self) -> Oid {
        self.modes.user
    }

    /// Follows SET ROLE.
    pub fn set_user(&mut self, user: Oid) {
        self.modes.user = user;
    }

    /// Whether it has changed rows or the catalog, or has locked a table for DDL.
    pub fn has_written(&self) -> bool {
        !self.written.is_empty() || self.draft.change_count() > 0 || self.locks.has_strong()
    }

    /// Whether it has left the table with more rows than it found.
    pub fn has_added_rows(&self, table: &Table) -> bool {
        self.written.get(&table.storage).is_some_and(|written| written.rows > 0)
    }

    /// Makes `nextval` and `setval` fail with 25006. The caller refuses all other writes.
    pub fn set_read_only(&mut self, is_read_only: bool) {
        self.modes.is_read_only = is_read_only || self.reads_past();
    }

    /// Follows `session_replication_role`.
    pub fn set_replica(&mut self, is_replica: bool) {
        self.modes.is_replica = is_replica;
    }

    /// Follows SET TRANSACTION, which the caller permits only before the first query.
    pub fn set_isolation(&mut self, isolation: Isolation) {
        if !self.reads_past() {
            self.access.inner.set_isolation(isolation);
        }
    }

    /// Limits each later wait for a lock.
    pub fn set_lock_timeout_ms(&mut self, timeout_ms: Option<u64>) {
        self.access.inner.set_lock_timeout_ms(timeout_ms);
    }

    /// Once the flag is set, waits for rows end with 55P03. That can cancel a commit without leaving
    /// its outcome in doubt.
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.access.inner.set_interrupt(flag);
    }

    /// Marks the present state.
    ///
    /// # Errors
    /// 54000 if too many are open.
    pub fn savepoint(&mut self) -> Result<Savepoint> {
        Ok(Savepoint {
            inner: self.access.inner.savepoint().map_err(|error| self.explain(error))?,
            lock_count: self.locks.count(),
            hold_count: self.advisory.count(),
            change_count: self.draft.seal(),
            loaded_count: self.bulk.if_made().map_or(0, Bulk::savepoint),
            descriptor_count: self.descriptors.if_made().map_or(0, |open| open.opened_count()),
            deferrals: self.events.deferrals().clone(),
            nesting: self.nesting.mark(),
            written: self.written.clone(),
        })
    }

    /// Ends the open statement, and undoes all writes, DDL and locks since the savepoint.
    pub fn rollback_to(&mut self, savepoint: &Savepoint) {
        self.access.free_reserved_rows();
        self.access.inner.rollback_to(&savepoint.inner);
        self.access.inner.end_statement();
        self.access.statement = StatementState::default();
        self.is_planning_again = false;
        self.access.forget_locked_rows();
        self.held = HeldRows::default();
        if let Some(bulk) = self.bulk.if_made() {
            bulk.roll_back(savepoint.loaded_count);
        }
        if let Some(descriptors) = self.descriptors.if_made() {
            descriptors.close_since(savepoint.descriptor_count);
        }
        self.nesting.restore(savepoint.nesting);
        self.scheduler().restore_deferrals(&savepoint.deferrals);
        self.written.clone_from(&savepoint.written);
        self.draft.truncate(savepoint.change_count, &self.access.shared);
        if let Some(change_log) = self.change_log.if_made() {
            change_log.withdraw_excuses(savepoint.change_count);
        }
        self.verified.note_unlocked_reads(
            &self.access.inner,
            &self.locks,
            &self.draft.committed,
            savepoint.lock_count,
        );
        self.locks.truncate(savepoint.lock_count);
        self.draft.release_partitions(&self.locks, &self.access.shared);
        self.advisory.truncate(savepoint.hold_count);
    }

    /// Commits.
    ///
    /// # Errors
    /// After 40003, or if the future is dropped, the transaction may have committed. After any other
    /// error it has not.
    pub async fn commit(mut self) -> Result<()> {
        assert!(
            !self.has_due_events() && !self.events.has_deferred_events(),
            "constraints come first"
        );
        assert!(!self.draft.is_rehearsal(), "a rehearsal holds no locks, so it must not commit");

        // Step 1: add the checks and writes that had to wait for the end of the transaction.
        let changes_catalog = self.draft.change_count() > 0;
        if self.verified.has_unlocked_reads() && (changes_catalog || self.access.inner.has_steps())
        {
            Box::pin(self.verify_unlocked_reads()).await.map_err(|fault| self.explain(fault))?;
        }
        if self.change_log.has_truncations() {
            Box::pin(self.log_writer().write_truncations())
                .await
                .map_err(|fault| self.explain(fault))?;
        }
        if self.unconfirmed.if_made().is_some() {
            Box::pin(self.confirm_exclusions()).await.map_err(|fault| self.explain(fault))?;
        }
        let mut delta = None;
        if changes_catalog || self.locks.has_strong() {
            delta = Box::pin(self.write_catalog()).await.map_err(|fault| self.explain(fault))?;
        }

        // Step 2: commit, unless the transaction has neither locked nor written a key.
        if !self.access.inner.has_steps() {
            return Ok(());
        }
        if let Some(bulk) = self.bulk.if_made() {
            bulk.keep_loaded();
        }
        let epoch = self.access.epoch();
        let holds = self.advisory.holds_for_commit(&self.access.session);
        let id = self.own_id.if_made().and_then(OwnId::guard_for_commit);
        let Self {
            access: RowAccess { shared, mut inner, .. },
            locks,
            shared_locks,
            draft,
            written,
            ..
        } = self;
        // If the locks ended while the commit was in doubt, DDL could overlook its rows.
        let locks = Arc::new(locks);
        inner.keep_until_decided(Box::new((locks.clone(), shared_locks, holds, id.clone())));
        locks.writer.begin_commit();
        let committed = Box::pin(inner.commit()).await;
        locks.writer.end_commit(committed.as_ref().copied());
        let at =
            committed.map_err(|error| explain(&shared, epoch, &draft.catalog, error.into()))?;
        if let Some(id) = id {
            id.close(at);
        }

        // Step 3: free the table locks. The members receive the new definitions with that message.
        if let Some(locks) = Arc::into_inner(locks) {
            locks.release(delta.map(|delta| Delta { committed_at: at, ..delta })).await;
        }
        shared.note_commit(&draft.catalog, &written, at.unwrap_or_default());
        Ok(())
    }

    /// Binds the transaction to the node's epoch. That comes before its first lock or read.
    pub(crate) async fn enter(&mut self) -> Result<()> {
        if self.reads_past() {
            return Err(self.explain(txn::Error::ReadOnly));
        }
        if self.access.inner.pass().is_none() {
            let epoch = self.access.shared.serving().await?;
            if self
                .access
                .session
                .get()
                .is_some_and(|session| session.has_lost_locks.load(Ordering::SeqCst))
            {
                return Err(self.explain(Conflict::Banned));
            }
            self.access.inner.set_epoch(epoch);
        }
        Ok(())
    }

    /// Moves to the node's cached catalog.
    pub(crate) fn catch_up(&mut self) -> Attempt {
        if self.draft.is_rehearsal() {
            return Ok(());
        }
        let state = self.access.shared.state();
        state.check_epoch(&self.access.inner)?;
        let committed = state.catalog.clone();
        drop(state);
        self.draft.rebase(committed, &self.access.shared);
        Ok(())
    }

    /// Moves to the current catalog.
    pub(crate) async fn confirm(&mut self) -> Attempt {
        if self.reads_past() || self.draft.is_rehearsal() {
            return Ok(());
        }
        self.access.shared.serving().await?;
        Box::pin(self.access.shared.refresh()).await?;
        self.catch_up()
    }

    pub(crate) fn explain(&self, fault: impl Into<Fault>) -> SqlError {
        let fault = fault.into();
        let of_mode = self.read_mode().explain(&fault);
        of_mode.unwrap_or_else(|| {
            explain(&self.access.shared, self.access.epoch(), self.catalog(), fault)
        })
    }
}

fn explain(shared: &Shared, epoch: Epoch, catalog: &Catalog, fault: Fault) -> SqlError {
    if fault.is_ban() {
        shared.lose(epoch);
    }
    match fault.with_values(catalog) {
        Fault::Duplicate { index, values } => errors::duplicate(shared, catalog, index, &values),
        fault => fault.explain(catalog),
    }
}

/// The epoch that a transaction is bound to. Before `enter`, an epoch that no member has.
pub(crate) fn epoch_of(transaction: &txn::Transaction) -> Epoch {
    transaction.pass().map_or_else(Epoch::default, |pass| pass.epoch)
}

impl Modes {
    pub(crate) fn is_enabled(&self, enabled: Enabled) -> bool {
        match enabled {
            Enabled::Origin => !self.is_replica,
            Enabled::Replica => self.is_replica,
            Enabled::Always => true,
            Enabled::Never => false,
        }
    }
}
