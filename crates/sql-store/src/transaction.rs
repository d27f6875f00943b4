//! A transaction with its statements, savepoints and commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_range_txn::{self as txn, Answers, Conflict, Epoch, Isolation};
use quorate_sql_resources::{Need, OnDemand, Reservation, Share};
use quorate_sql_schema::{Catalog, CatalogVersion, Relation, RelationUse, StorageId, Table, Wait};
use quorate_sql_types::{Oid, Result, SqlError};

use crate::advisory::Hold;
use crate::change_log::ChangeLog;
use crate::errors::{self, Attempt, Fault};
use crate::events::{Agenda, EventQueue};
use crate::locks::{CATALOG, HeldLocks};
use crate::nesting::{Nesting, NestingMark};
use crate::past::Past;
use crate::rows::{Bulk, Contest, HeldRows, LockedRows};
use crate::schema::{Delta, Draft, Needs};
use crate::sequences::OwnCounters;
use crate::sessions::Session;
use crate::statistics::{OwnSamples, Written};
use crate::store::{Shared, State};
use crate::verify::Verified;

/// A running transaction. Dropping it rolls it back.
///
/// After a call has failed, or its future was dropped, drop the transaction or roll it back to a
/// savepoint. Any call that needs a range can fail with 40001 or 58000.
pub struct SqlTransaction {
    pub(crate) shared: Arc<Shared>,
    pub(crate) inner: txn::Transaction,
    /// That of its session, or else of the node.
    pub(crate) share: Share,
    pub(crate) session: Option<Arc<Session>>,
    pub(crate) modes: Modes,
    pub(crate) effort: Effort,

    pub(crate) draft: Draft,
    pub(crate) locks: HeldLocks,
    /// A statement that begins from then on passes its barriers again.
    pub(crate) barriers_due_ms: u64,
    /// The last call of `begin_statement` has brought the catalog up to date.
    pub(crate) is_planning_again: bool,
    /// The DDL statements that have begun.
    pub(crate) ddl_count: u64,

    pub(crate) statement: StatementState,
    pub(crate) nesting: Nesting,
    pub(crate) held: HeldRows,
    pub(crate) locked_rows: LockedRows,
    pub(crate) verified: Verified,
    pub(crate) written: BTreeMap<StorageId, Written>,

    // Each of the following parts is a null pointer or an empty list until its feature is used.
    /// Its advisory locks, oldest first.
    pub(crate) holds: Vec<Arc<Hold>>,
    /// The table locks of a change in several steps.
    pub(crate) shared_locks: Option<Arc<HeldLocks>>,
    /// Present in a rehearsal.
    pub(crate) needs: Option<Box<Needs>>,
    pub(crate) bulk: OnDemand<Bulk>,
    pub(crate) contest: OnDemand<Contest>,
    pub(crate) change_log: OnDemand<ChangeLog>,
    pub(crate) events: OnDemand<EventQueue>,
    pub(crate) samples: OnDemand<OwnSamples>,
    pub(crate) counters: OnDemand<OwnCounters>,
    pub(crate) past: OnDemand<Past>,
}

/// What the session's role and settings decide.
#[derive(Default)]
pub(crate) struct Modes {
    user: Oid,
    pub(crate) is_read_only: bool,
    pub(crate) is_replica: bool,
}

/// For EXPLAIN ANALYZE.
#[derive(Default)]
pub(crate) struct Effort {
    /// Round trips outside the transaction, such as those for counters.
    pub(crate) side_trips: u64,
    pub(crate) rows_read: u64,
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

/// How recent a statement needs its catalog.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CatalogAge {
    /// As the node knows it under its table locks.
    Cached,
    /// As the catalog's range has it.
    Confirmed,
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
    agenda: Agenda,
    nesting: NestingMark,
    written: BTreeMap<StorageId, Written>,
}

/// Charges what a transaction keeps for its commit.
struct Buffers {
    share: Share,
    memory: Reservation,
}

impl txn::Allowance for Buffers {
    fn permits(&mut self, bytes: usize) -> bool {
        self.memory.try_resize(bytes, Need::Speed, &self.share)
    }

    fn another(&self) -> Box<dyn txn::Allowance> {
        Box::new(Self { share: self.share.clone(), memory: Reservation::default() })
    }
}

impl SqlTransaction {
    pub(crate) fn new(shared: Arc<Shared>, share: &Share, isolation: Isolation, user: Oid) -> Self {
        let mut inner = shared.node.transactions().begin(isolation);
        inner.set_allowance(Box::new(Buffers {
            share: share.clone(),
            memory: Reservation::default(),
        }));
        Self {
            inner,
            share: share.clone(),
            session: None,
            modes: Modes { user, ..Modes::default() },
            effort: Effort::default(),
            draft: Draft::new(shared.catalog()),
            locks: HeldLocks::new(shared.clone()),
            barriers_due_ms: 0,
            is_planning_again: false,
            ddl_count: 0,
            statement: StatementState::default(),
            nesting: Nesting::default(),
            held: HeldRows::default(),
            locked_rows: LockedRows::default(),
            verified: Verified::default(),
            written: BTreeMap::new(),
            holds: Vec::new(),
            shared_locks: None,
            needs: None,
            bulk: OnDemand::default(),
            contest: OnDemand::default(),
            change_log: OnDemand::default(),
            events: OnDemand::default(),
            samples: OnDemand::default(),
            counters: OnDemand::default(),
            past: OnDemand::default(),
            shared,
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
            self.inner.set_isolation(isolation);
        }
    }

    /// Limits each later wait for a lock.
    pub fn set_lock_timeout_ms(&mut self, timeout_ms: Option<u64>) {
        self.inner.set_lock_timeout_ms(timeout_ms);
    }

    /// Once the flag is set, waits for rows end with 55P03. That can cancel a commit without leaving
    /// its outcome in doubt.
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.inner.set_interrupt(flag);
    }

    /// Locks the relations of a plan, and checks that the plan is current and that the user may run
    /// it. Under READ COMMITTED, that usually sends no message.
    ///
    /// # Errors
    /// 42501; 55P03 and 40P01 from locks; 40001 if a table was rewritten after the snapshot.
    pub async fn begin_statement(
        &mut self,
        relations: &[RelationUse],
        planned: CatalogVersion,
        extent: Extent,
        locks: PlanLocks,
    ) -> Result<Begun> {
        if self.reads_past() {
            self.check_present_rights(relations)?;
        } else {
            let age = self.catalog_age_for(relations);
            if locks == PlanLocks::Needed || age == CatalogAge::Confirmed {
                self.lock_relations(relations, age).await.map_err(|fault| self.explain(fault))?;
            }
        }
        if self.catalog().version() == planned && self.inner.isolation() != Isolation::ReadCommitted
        {
            self.forget_old_barriers();
            let snapshot = self.inner.snapshot().await.map_err(|error| self.explain(error))?;
            relations.iter().for_each(|used| self.keep_partitions(used.oid));
            for used in relations {
                self.admit_snapshot(snapshot, used.oid, used.mode).await?;
            }
        }
        if self.catalog().version() != planned {
            self.is_planning_again = true;
            return Ok(Begun::PlanAgain);
        }
        if let Err(refusal) = self.check_own_catalog(relations) {
            return if self.confirm_catalog().await? { Ok(Begun::PlanAgain) } else { Err(refusal) };
        }
        if self.reads_history() {
            Box::pin(self.check_past_rights(relations)).await?;
        }
        if self.inner.should_flush() {
            Box::pin(self.inner.flush()).await.map_err(|error| self.explain(error))?;
        }
        self.open_statement(StatementState { extent, ..StatementState::default() })?;
        self.nesting.open.set_targets(relations);
        Ok(Begun::Ready)
    }

    /// Only locks the relations of a plan, and checks that the plan is current. DDL then cannot change
    /// the plan's result before it runs.
    ///
    /// # Errors
    /// 55P03 and 40P01.
    pub async fn lock_plan(
        &mut self,
        relations: &[RelationUse],
        planned: CatalogVersion,
    ) -> Result<Begun> {
        if !self.reads_past() {
            let locked = self.lock_relations(relations, CatalogAge::Cached).await;
            locked.map_err(|fault| self.explain(fault))?;
        }
        self.is_planning_again = self.catalog().version() != planned;
        Ok(if self.is_planning_again { Begun::PlanAgain } else { Begun::Ready })
    }

    /// Begins a statement that takes its own locks. Its scans show the newest rows at every isolation
    /// level, with all own writes from before the scan.
    pub async fn begin_ddl(&mut self) -> Result<()> {
        self.confirm_catalog().await?;
        if !self.reads_past() {
            self.enter().await?;
        }
        self.release_partitions();
        self.ddl_count += 1;
        self.open_statement(StatementState { is_ddl: true, ..StatementState::default() })
    }

    fn open_statement(&mut self, state: StatementState) -> Result<()> {
        self.statement = StatementState { ddl_count: self.ddl_count, ..state };
        self.inner.set_answers(match state.extent {
            Extent::Part => Answers::BeforeCommit,
            Extent::WholeTransaction => Answers::AfterCommit,
        });
        self.end_contest();
        self.inner.begin_statement().map_err(|error| self.explain(error))
    }

    /// Ranges refuse a node that has missed a change, but some statements may reach none.
    fn catalog_age_for(&self, relations: &[RelationUse]) -> CatalogAge {
        let (mut has_table, mut has_virtual) = (false, false);
        for relation in relations.iter().map(|used| self.catalog().relation(used.oid)) {
            has_table |= matches!(relation, Some(Relation::Table(_)));
            has_virtual |= matches!(relation, Some(Relation::Virtual(_)));
        }
        let is_unguarded = has_virtual || (!has_table && !relations.is_empty());
        if is_unguarded { CatalogAge::Confirmed } else { CatalogAge::Cached }
    }

    async fn lock_relations(&mut self, relations: &[RelationUse], age: CatalogAge) -> Attempt {
        self.enter().await?;
        // A second attempt keeps its catalog, so that a stream of DDL cannot starve it.
        let is_first = !std::mem::take(&mut self.is_planning_again);
        let mut has_new_lock = false;
        for used in relations {
            if !matches!(self.catalog().relation(used.oid), Some(Relation::Virtual(_))) {
                has_new_lock |= self.acquire(used.oid, used.mode, Wait::Block).await?;
            }
        }
        if is_first
            && (age == CatalogAge::Confirmed || self.shared.state().locks.has_queue(CATALOG))
        {
            return self.confirm().await;
        }
        if is_first || has_new_lock { self.catch_up() } else { Ok(()) }
    }

    /// Makes the statement ask for each row, also if a SELECT has locked it. That reveals a lost lock.
    pub fn forget_locked_rows(&mut self) {
        self.locked_rows.clear();
    }

    /// Takes the statement's snapshot now, and not at its first read.
    pub async fn take_snapshot(&mut self) -> Result<()> {
        self.inner.snapshot().await.map(drop).map_err(|error| self.explain(error))
    }

    /// Ends a statement that has succeeded so far.
    ///
    /// # Errors
    /// 23505 if it has inserted many rows, and one of them is a duplicate.
    pub async fn end_statement(&mut self) -> Result<()> {
        self.end_contest();
        self.inner.free_spare_locks();
        self.write_gathered().await?;
        // A key that derives from an unconfirmed row may be no duplicate, so its error needs a
        // transaction that can still verify it.
        if self.statement.extent == Extent::Part || self.inner.has_unconfirmed_rows() {
            self.check_keys().await?;
        }
        self.inner.end_statement();
        self.statement = StatementState::default();
        self.nesting.open.end();
        Ok(())
    }

    /// Reports the duplicates among the rows that the statement has inserted so far.
    pub async fn check_keys(&mut self) -> Result<()> {
        self.write_gathered().await?;
        if std::mem::take(&mut self.statement.has_unchecked_keys) {
            self.inner.flush().await.map_err(|error| self.explain(error))?;
        }
        Ok(())
    }

    /// Sets the open statement aside.
    pub fn suspend_statement(&mut self) -> Suspended {
        self.end_contest();
        self.inner.free_spare_locks();
        Suspended {
            inner: self.inner.suspend_statement(),
            state: std::mem::take(&mut self.statement),
            level: self.nesting.suspend(self.events.spool_end()),
        }
    }

    /// Continues a statement of this transaction.
    pub fn resume_statement(&mut self, statement: Suspended) {
        self.inner.resume_statement(statement.inner);
        self.statement = statement.state;
        self.nesting.resume(statement.level);
        self.end_contest();
        self.statement.is_resumed = true;
    }

    /// Marks the present state.
    ///
    /// # Errors
    /// 54000 if too many are open.
    pub fn savepoint(&mut self) -> Result<Savepoint> {
        Ok(Savepoint {
            inner: self.inner.savepoint().map_err(|error| self.explain(error))?,
            lock_count: self.locks.count(),
            hold_count: self.holds.len(),
            change_count: self.draft.seal(),
            loaded_count: self.bulk.if_made().map_or(0, Bulk::savepoint),
            agenda: self.events.agenda().clone(),
            nesting: self.nesting.mark(),
            written: self.written.clone(),
        })
    }

    /// Ends the open statement, and undoes all writes, DDL and locks since the savepoint.
    pub fn rollback_to(&mut self, savepoint: &Savepoint) {
        self.end_contest();
        self.inner.rollback_to(&savepoint.inner);
        self.inner.end_statement();
        self.statement = StatementState::default();
        self.is_planning_again = false;
        self.locked_rows.clear();
        self.held = HeldRows::default();
        if let Some(bulk) = self.bulk.if_made() {
            bulk.roll_back(savepoint.loaded_count);
        }
        self.nesting.restore(savepoint.nesting);
        self.restore_agenda(&savepoint.agenda);
        self.written.clone_from(&savepoint.written);
        self.draft.truncate(savepoint.change_count, &self.shared);
        self.note_unlocked_reads(savepoint.lock_count);
        self.locks.truncate(savepoint.lock_count);
        self.release_partitions();
        self.holds.truncate(savepoint.hold_count);
    }

    /// Commits.
    ///
    /// # Errors
    /// After 40003, or if the future is dropped, the transaction may have committed. After any other
    /// error it has not.
    pub async fn commit(mut self) -> Result<()> {
        assert!(!self.has_due_events() && !self.has_deferred_events(), "constraints come first");
        let changes_catalog = self.draft.change_count() > 0;
        if self.has_unlocked_reads() && (changes_catalog || self.inner.has_steps()) {
            Box::pin(self.verify_unlocked_reads()).await.map_err(|fault| self.explain(fault))?;
        }
        if self.change_log.has_truncations() {
            Box::pin(self.write_truncations()).await.map_err(|fault| self.explain(fault))?;
        }
        let mut delta = None;
        if changes_catalog || self.locks.has_strong() {
            delta = Box::pin(self.write_catalog()).await.map_err(|fault| self.explain(fault))?;
        }
        if !self.inner.has_steps() {
            return Ok(());
        }
        if let Some(bulk) = self.bulk.if_made() {
            bulk.keep_loaded();
        }
        let (epoch, holds) = (self.epoch(), self.holds_for_commit());
        let Self { shared, mut inner, locks, shared_locks, draft, written, .. } = self;
        // If the locks ended while the commit was in doubt, DDL could overlook its rows.
        let locks = Arc::new(locks);
        inner.keep_until_decided(Box::new((locks.clone(), shared_locks, holds)));
        let committed = Box::pin(inner.commit()).await;
        let at =
            committed.map_err(|error| explain(&shared, epoch, &draft.catalog, error.into()))?;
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
        if self.inner.pass().is_none() {
            let epoch = self.shared.serving().await?;
            if self.session.as_ref().is_some_and(|it| it.has_lost_locks.load(Ordering::SeqCst)) {
                return Err(self.explain(Conflict::Banned));
            }
            self.inner.set_epoch(epoch);
        }
        Ok(())
    }

    /// Before `enter`, an epoch that no member has.
    pub(crate) fn epoch(&self) -> Epoch {
        self.inner.pass().map_or_else(Epoch::default, |pass| pass.epoch)
    }

    pub(crate) fn check_epoch(&self, state: &State) -> Attempt {
        match self.inner.pass() {
            Some(pass) if state.serving != Some(pass.epoch) => Err(Conflict::Banned.into()),
            _ => Ok(()),
        }
    }

    /// Moves to the node's cached catalog.
    pub(crate) fn catch_up(&mut self) -> Attempt {
        if self.is_rehearsal() {
            return Ok(());
        }
        let state = self.shared.state();
        self.check_epoch(&state)?;
        let committed = state.catalog.clone();
        drop(state);
        self.draft.rebase(committed, &self.shared);
        Ok(())
    }

    /// Moves to the current catalog.
    pub(crate) async fn confirm(&mut self) -> Attempt {
        if self.reads_past() || self.is_rehearsal() {
            return Ok(());
        }
        self.shared.serving().await?;
        Box::pin(self.shared.refresh()).await?;
        self.catch_up()
    }

    pub(crate) fn explain(&self, fault: impl Into<Fault>) -> SqlError {
        let fault = fault.into();
        let of_mode = self.read_mode().explain(&fault);
        of_mode.unwrap_or_else(|| explain(&self.shared, self.epoch(), self.catalog(), fault))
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
