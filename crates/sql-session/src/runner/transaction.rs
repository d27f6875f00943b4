//! Transaction blocks and savepoints. They cover data, settings, cursors and channels.
//!
//! Outside a block, the requests up to the next `Ready` form an *implicit* transaction.

use std::time::Duration;

use quorate_sql_exec::Context;
use quorate_sql_functions::SettingScope;
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{Chain, Control, Utility};
use quorate_sql_plan::Plan;
use quorate_sql_resources::{Need, Reservation};
use quorate_sql_schema::TableLock;
use quorate_sql_store::{Ending, ReadMode, Savepoint, SqlTransaction};
use quorate_sql_types::{Notice, Result, SqlError, SqlState};

use super::{PortalMark, Runner};
use crate::Status;
use crate::environment::Environment;
use crate::settings::Settings;

pub(crate) struct Block {
    /// On the monotonic clock.
    pub(crate) began: Duration,
    /// The statements that have begun in it.
    pub(crate) statements: u64,
    before: Mark,
    /// The storage limits their number.
    savepoints: Vec<Saved>,
}

/// What a rollback restores in the session.
#[derive(Clone)]
struct Mark {
    settings: Settings,
    portals: PortalMark,
    channel_commands: usize,
}

struct Saved {
    name: String,
    data: Savepoint,
    mark: Mark,
    _memory: Reservation,
}

pub(crate) fn needs_block(command: &str) -> SqlError {
    let message = format!("{command} can only be used in transaction blocks");
    SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message)
}

impl Environment {
    /// Passes the current role and settings on.
    pub(crate) fn configure(&self, transaction: &mut SqlTransaction) {
        let Settings { modes, current, are_modes_fixed, .. } = &self.settings;
        transaction.set_user(self.user());
        transaction.set_lock_timeout_ms(current.timeouts.lock);
        transaction.set_replica(current.is_replica);
        if !are_modes_fixed {
            transaction.set_isolation(modes.isolation);
        }
        transaction.set_read_only(modes.is_read_only);
    }

    /// The holder of the table locks so far, or else a new transaction.
    pub(super) fn take_transaction(&mut self) -> Box<SqlTransaction> {
        let holder = self.lock_holder.take();
        holder.unwrap_or_else(|| {
            Box::new(self.connection.begin(&self.share, self.settings.modes.isolation, self.user()))
        })
    }
}

impl Runner<'_> {
    /// Begins an implicit transaction, unless there is a transaction.
    pub(crate) fn enter_transaction(&mut self) -> &mut Block {
        if self.environment.block.is_none() {
            self.environment.format.now = self.environment.statement_time;
            self.environment.step.has_committed = false;
            let (began, before) = (self.environment.service.platform.clock(), self.mark());
            self.environment.block =
                Some(Block { began, statements: 0, before, savepoints: Vec::new() });
        }
        self.environment.block.as_mut().expect("it was just entered")
    }

    pub(crate) fn is_in_implicit_transaction(&self) -> bool {
        self.environment.status == Status::Idle && self.environment.block.is_some()
    }

    /// Prepares the storage's transaction for a statement.
    pub(crate) fn storage(&mut self) -> &mut SqlTransaction {
        let environment = &mut *self.environment;
        let transaction = self.transaction.get_or_insert_with(|| environment.take_transaction());
        environment.configure(transaction);
        environment.settings.are_modes_fixed = true;
        transaction
    }

    /// Follows a statement that has used the storage, but is no query. So SET TRANSACTION may still come.
    pub(crate) fn keep_modes_open(&mut self, were_modes_fixed: bool) {
        let has_snapshot =
            self.transaction.as_ref().is_some_and(|transaction| transaction.snapshot().is_some());
        self.environment.settings.are_modes_fixed = were_modes_fixed || has_snapshot;
    }

    /// What the executor needs for the running statement.
    pub(crate) fn context(&mut self) -> Context<'_> {
        let storage = self.transaction.as_mut().expect("a statement has begun");
        Context { storage, host: self.environment }
    }

    /// A failed block admits only the statements that leave it.
    pub(crate) fn admit(&self, statement: Option<&Statement>) -> Result<()> {
        use Control::{Commit, Rollback, RollbackTo};
        match statement {
            _ if self.environment.status != Status::Failed => Ok(()),
            Some(Statement::Utility(Utility::Control(Commit(_) | Rollback(_) | RollbackTo(_)))) => {
                Ok(())
            }
            _ => Err(SqlError::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            )),
        }
    }

    pub(crate) fn admit_write(&self, command: &str) -> Result<()> {
        let mode = self.environment.settings.current.read_mode();
        if mode != ReadMode::Current {
            return Err(mode.refuse(&format!("execute {command}")));
        }
        if !self.environment.settings.modes.is_read_only {
            return Ok(());
        }
        let message = format!("cannot execute {command} in a read-only transaction");
        Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
    }

    /// Whether a plan writes and locks only what a read-only transaction may: temporary tables.
    pub(crate) fn writes_only_temporary(&self, plan: &Plan) -> bool {
        let Environment { catalog, path, settings, .. } = &*self.environment;
        let mut written = plan.relations.iter().filter(|used| used.mode != TableLock::AccessShare);
        settings.current.read_mode() == ReadMode::Current
            && written.all(|used| {
                catalog
                    .relation(used.oid)
                    .is_some_and(|relation| Some(relation.schema()) == path.temporary)
            })
    }

    pub(crate) async fn control(&mut self, control: &Control) -> Result<&'static str> {
        match control {
            Control::Begin { tag, modes } => {
                if self.environment.status == Status::InBlock {
                    let message = "there is already a transaction in progress";
                    self.environment
                        .notify(Notice::warning(SqlState::ACTIVE_SQL_TRANSACTION, message));
                }
                for mode in modes {
                    self.environment.set(
                        &mode.name,
                        mode.text()?.as_deref(),
                        SettingScope::Transaction,
                    )?;
                }
                self.environment.status = Status::InBlock;
                Ok(tag)
            }
            Control::Commit(chain) | Control::Rollback(chain) => {
                self.end_block(control, *chain).await
            }
            _ if self.environment.status == Status::Idle => Err(needs_block("a savepoint")),
            Control::Savepoint(name) => {
                self.enter_read_mode().await?;
                self.add_savepoint(name).map(|()| "SAVEPOINT")
            }
            Control::Release(name) => {
                let count = self.savepoints_through(name)?.len();
                self.keep_savepoints(count - 1);
                Ok("RELEASE")
            }
            Control::RollbackTo(name) => {
                self.savepoints_through(name)?;
                self.undo();
                self.environment.status = Status::InBlock;
                Ok("ROLLBACK")
            }
        }
    }

    pub(crate) fn savepoint_count(&self) -> usize {
        self.environment.block.as_ref().map_or(0, |block| block.savepoints.len())
    }

    /// Releases all but the first savepoints.
    pub(crate) fn keep_savepoints(&mut self, count: usize) {
        let Environment { block: Some(block), settings, .. } = &mut *self.environment else {
            return;
        };
        if let Some(released) = block.savepoints.get(count) {
            settings.modes = released.mark.settings.modes;
            settings.is_in_savepoint = count > 0;
            block.savepoints.truncate(count);
        }
    }

    /// A routine's blocks use the empty name, which no client can.
    pub(crate) fn add_savepoint(&mut self, name: &str) -> Result<()> {
        let were_modes_fixed = self.environment.settings.are_modes_fixed;
        let data = self.storage().savepoint()?;
        self.keep_modes_open(were_modes_fixed);
        self.environment.settings.is_in_savepoint = true;
        let mark = self.mark();
        let share = self.environment.share.clone();
        let block = self.enter_transaction();
        let earlier = block.savepoints.last().map_or(&block.before, |saved| &saved.mark);
        let bytes = size_of::<Saved>() + name.len() + mark.settings.bytes_beyond(&earlier.settings);
        let _memory = Reservation::exactly(bytes, Need::Keep, &share)?;
        block.savepoints.push(Saved { name: name.into(), data, mark, _memory });
        Ok(())
    }

    async fn end_block(&mut self, control: &Control, chain: Chain) -> Result<&'static str> {
        if self.environment.status == Status::Idle {
            if chain == Chain::BeginNext {
                return Err(needs_block("AND CHAIN"));
            }
            let message = "there is no transaction in progress";
            self.environment.notify(Notice::warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        let commits =
            matches!(control, Control::Commit(_)) && self.environment.status != Status::Failed;
        // A rollback also undoes a READ ONLY that came after a savepoint.
        let first = self.enter_transaction().savepoints.first();
        let undone = first.filter(|_| !commits).map(|saved| saved.mark.settings.modes);
        let modes = undone.unwrap_or(self.environment.settings.modes);
        // From here on, an error ends the whole transaction.
        self.environment.status = Status::Idle;
        self.enter_transaction().savepoints.clear();
        if commits {
            self.commit_if_implicit().await?;
        } else {
            self.abort();
        }
        if chain == Chain::BeginNext {
            // The modes belong to the start of the block, so that an error does not undo them.
            (self.environment.status, self.environment.settings.modes) = (Status::InBlock, modes);
            self.enter_transaction();
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    pub(super) fn has_work_at_commit(&self) -> bool {
        self.has_deferred_constraints() || self.has_unstored_held_cursor()
    }

    fn has_unstored_held_cursor(&self) -> bool {
        self.environment.portals.values().any(|portal| portal.is_held && portal.needs_transaction())
    }

    /// Checks deferred constraints, and stores the rows of held cursors.
    pub(super) async fn finish_deferred_work(&mut self) -> Result<()> {
        self.check_deferred_constraints().await?;
        // A cursor's function can defer a trigger, and a trigger can declare a cursor.
        while self.has_unstored_held_cursor() {
            Box::pin(self.store_cursors(|portal| portal.is_held)).await?;
            self.check_deferred_constraints().await?;
        }
        Ok(())
    }

    pub(crate) async fn commit_if_implicit(&mut self) -> Result<()> {
        if !self.is_in_implicit_transaction() {
            return Ok(());
        }
        if self.has_work_at_commit() {
            Box::pin(self.finish_deferred_work()).await?;
        }
        self.environment.portals.keep_only_held();
        if self.environment.path.temporary.is_some() {
            Box::pin(self.end_temporary_tables()).await?;
        }
        let uses_channels = self.environment.channels.pending_count() > 0;
        if uses_channels {
            Box::pin(self.prepare_channels()).await?;
        }
        self.fail_for_tests()?;
        if let Some(mut transaction) = self.transaction.take() {
            transaction.set_interrupt(self.environment.interrupt.begin_commit());
            let service = &self.environment.service;
            let began = self.environment.step.commit_began.take();
            let began =
                began.or_else(|| transaction.has_written().then(|| service.platform.clock()));
            transaction.commit().await.map_err(|error| {
                match self.environment.interrupt.cause() {
                    Some(cause) if error.code == SqlState::LOCK_NOT_AVAILABLE => cause.into(),
                    _ => error,
                }
            })?;
            if let Some(began) = began {
                service.count_commit(began);
            }
            self.environment.step.has_committed = true;
        }
        self.environment.lock_holder = None;
        self.environment.close_block(Ending::Commit);
        self.environment.settings.end_transaction();
        if uses_channels {
            let Environment { channels, service, share, .. } = &mut *self.environment;
            Box::pin(channels.settle(service.notifier(), share)).await;
        }
        Ok(())
    }

    /// Comes just before the commit.
    async fn prepare_channels(&mut self) -> Result<()> {
        let Environment { channels, service, path, .. } = &mut *self.environment;
        channels.join(service.notifier(), path.database).await?;
        if self.environment.channels.notifications().is_empty() {
            return Ok(());
        }
        self.storage();
        let transaction = self.transaction.as_mut().expect("it was just prepared");
        transaction.write_notifications(&self.environment.channels.notifications()).await
    }

    /// Follows an error. It frees the locks at once, although a block lasts until its ROLLBACK.
    pub(crate) fn abort(&mut self) {
        self.undo();
        if self.environment.status == Status::Idle {
            self.environment.close_block(Ending::Rollback);
            self.environment.settings.end_transaction();
        } else {
            self.environment.status = Status::Failed;
        }
    }

    /// Returns to the last savepoint, or else to the start of the transaction.
    pub(crate) fn undo(&mut self) {
        let Some(block) = &self.environment.block else { return };
        let mark = block.savepoints.last().map_or(&block.before, |saved| &saved.mark);
        self.environment.portals.close_since(mark.portals);
        let were_modes_fixed = self.environment.settings.are_modes_fixed;
        self.environment.settings.roll_back_to(&mark.settings);
        // The snapshot outlasts a rollback to a savepoint.
        self.environment.settings.are_modes_fixed |=
            were_modes_fixed && !block.savepoints.is_empty();
        self.environment.channels.truncate(mark.channel_commands, &self.environment.share);
        match (block.savepoints.last(), self.transaction.as_mut()) {
            (Some(saved), Some(transaction)) => transaction.rollback_to(&saved.data),
            _ => drop((self.transaction.take(), self.environment.lock_holder.take())),
        }
    }

    /// Unlike a rollback, this also forgets the names of an application's new settings.
    pub(super) fn undo_for_retry(&mut self) {
        self.undo();
        if let Some(block) = &self.environment.block {
            self.environment.settings = block.before.settings.clone();
        }
    }

    /// Forgets the savepoints after the latest of this name.
    fn savepoints_through(&mut self, name: &str) -> Result<&mut Vec<Saved>> {
        let savepoints = &mut self.enter_transaction().savepoints;
        let Some(position) = savepoints.iter().rposition(|saved| saved.name == name) else {
            let message = format!("savepoint \"{name}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, message));
        };
        savepoints.truncate(position + 1);
        Ok(savepoints)
    }

    fn mark(&self) -> Mark {
        Mark {
            settings: self.environment.settings.clone(),
            portals: self.environment.portals.mark(),
            channel_commands: self.environment.channels.pending_count(),
        }
    }
}
