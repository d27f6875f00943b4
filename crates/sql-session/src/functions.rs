//! The functions that need the session. Most wait for the cluster, as locks, signals and sizes do.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use quorate_sql_catalog::UserAccess;
use quorate_sql_functions::{
    AdvisoryAction, AdvisoryMode, ChannelFunction, CounterScope, Measure, SessionFunction,
    SlotAction,
};
use quorate_sql_routines::{count_lexemes, rewrite_search};
use quorate_sql_schema::{
    AdvisoryCall, AdvisoryKey, AdvisoryLock, Privileges, Relation, Row, Storage, TableLock, Tenure,
    Wait, oids,
};
use quorate_sql_store::{
    Permit, ReadMode, SessionReport, Signal, SqlTransaction, StatementKey, Usage, UsageReset,
};
use quorate_sql_types::{
    Notice, Oid, Result, SqlError, SqlState, TransactionSnapshot, Type, Value,
};

use crate::access_rules::admit_function;
use crate::channels::Sender;
use crate::environment::Environment;
use crate::large_objects;
use crate::reads::snapshot_name;
use crate::slots::{change_slot, emit_message, require_replication};
use crate::views::counter_value;

/// The warnings that the functions of one request can send.
const WARNINGS_MAX: usize = 100;
/// How often `pg_terminate_backend` looks whether the session has ended.
const END_POLL: Duration = Duration::from_millis(100);

impl Environment {
    pub(crate) async fn call(
        &mut self,
        function: SessionFunction,
        arguments: &[Value],
        storage: &mut dyn Storage,
    ) -> Result<Value> {
        let number = |place: usize| arguments.get(place).and_then(Value::as_int).unwrap_or(0);
        let oid = |place: usize| arguments.get(place).and_then(Value::as_oid).unwrap_or(0);
        let process_id = number(0) as i32;
        Ok(match function {
            SessionFunction::AdvisoryUnlockAll => {
                self.connection.unlock_all();
                Value::void()
            }
            SessionFunction::Advisory(action, mode) => {
                self.advisory(action, mode, arguments, storage).await?
            }
            SessionFunction::CurrentPosition => {
                self.service.feeds().current_position().await?.0.cast_signed().into()
            }
            SessionFunction::ExportSnapshot => self.export_snapshot().await?,
            SessionFunction::CancelBackend => self.signal(process_id, Signal::Cancel).await?.into(),
            SessionFunction::TerminateBackend => {
                self.terminate(process_id, number(1)).await?.into()
            }
            SessionFunction::TerminateSessions => {
                self.terminate_sessions(oid(0)).await.map(|()| Value::void())?
            }
            SessionFunction::Backup => self.back_up(arguments).await?,
            SessionFunction::Restore => self.restore(arguments).await?,
            SessionFunction::RestoreTable => self.restore_table(arguments).await?,
            SessionFunction::AwaitBackup => self.await_backup().await?,
            SessionFunction::CancelBackup => self.cancel_backup().await?,
            SessionFunction::BlockingPids => self.blocking_sessions(process_id).await,
            SessionFunction::ResetStatements => {
                let pattern =
                    StatementKey { user: oid(0), database: oid(1), fingerprint: number(2) };
                self.reset_statements(pattern).await?
            }
            SessionFunction::CountLexemes => {
                Box::pin(count_lexemes(arguments, &mut self.reader_on(storage)?)).await?
            }
            SessionFunction::RewriteSearch => {
                Box::pin(rewrite_search(arguments, &mut self.reader_on(storage)?)).await?
            }
            SessionFunction::Check(function) => {
                Box::pin(self.run_check(function, arguments, storage)).await?
            }
            SessionFunction::EmitMessage => self.emit_message(arguments, storage).await?,
            SessionFunction::Slot(action) => self.slot_function(action, arguments).await?,
            SessionFunction::CurrentLsn => Value::Lsn(self.slots.current_position().await?.0),
            SessionFunction::TransactionId => self.transaction_id(transaction_in(storage)?).await?,
            SessionFunction::CurrentSnapshot => Box::pin(current_snapshot(storage)).await?,
            SessionFunction::LargeObject(function) => {
                Box::pin(large_objects::call(function, arguments, storage, self)).await?
            }
            SessionFunction::AssignedTransactionId => self.assigned_transaction_id(storage).await?,
            SessionFunction::Counter(scope, column) => self.counter(scope, column, oid(0)).await,
            SessionFunction::ResetCounters => {
                self.reset_counters(arguments.first().and_then(Value::as_oid)).await?
            }
            SessionFunction::ReloadConfiguration => Box::pin(self.reload_configuration()).await?,
            SessionFunction::SequenceLastValue => self.last_value(oid(0), storage).await?,
            SessionFunction::SequenceData => self.sequence_data(oid(0), storage).await?,
            SessionFunction::Size(measure) => self.size(measure, arguments).await?,
        })
    }

    pub(crate) fn call_on_channels(
        &mut self,
        function: ChannelFunction,
        arguments: &[Value],
    ) -> Result<Value> {
        let text = |place: usize| arguments.get(place).and_then(Value::as_str).unwrap_or_default();
        match function {
            ChannelFunction::Notify => {
                self.queue_notification(text(0), text(1)).map(|()| Value::void())
            }
            ChannelFunction::Listening => Ok(self.channels.listening()),
            ChannelFunction::QueueUsage => {
                Ok(Value::Float8(self.service.notifier().stats().queue_usage))
            }
        }
    }

    pub(crate) fn queue_notification(&mut self, channel: &str, payload: &str) -> Result<()> {
        self.settings.require_present("execute NOTIFY")?;
        let sender =
            Sender { database: self.path.database, process_id: self.connection.process_id() };
        self.channels.notify(sender, channel, payload, &self.share)
    }

    async fn emit_message(
        &mut self,
        arguments: &[Value],
        storage: &mut dyn Storage,
    ) -> Result<Value> {
        self.settings.require_present("execute pg_logical_emit_message()")?;
        emit_message(self.path.database, arguments, storage).await
    }

    async fn slot_function(&mut self, action: SlotAction, arguments: &[Value]) -> Result<Value> {
        let catalog = self.service.store.confirmed_catalog().await?;
        require_replication(self.user(), &catalog)?;
        change_slot(&mut self.slots, action, arguments).await
    }

    async fn reload_configuration(&mut self) -> Result<Value> {
        admit_function(self.access(), "pg_reload_conf")?;
        for warning in self.service.store.reload().await {
            self.warn(warning);
        }
        Ok(true.into())
    }

    /// A snapshot is only a timestamp, so the export stores nothing.
    async fn export_snapshot(&self) -> Result<Value> {
        let at = match self.snapshot {
            Some(at) => at,
            None => self.service.feeds().current_position().await?,
        };
        Ok(snapshot_name(at).into())
    }

    async fn reset_statements(&mut self, pattern: StatementKey) -> Result<Value> {
        if !self.rights().is_superuser() {
            return Err(denied("to reset statistics", "SUPERUSER"));
        }
        self.service.store.reset_statements(pattern).await;
        Ok(Value::TimestampTz(self.service.now()))
    }

    /// Without a relation, it resets the session's whole database.
    async fn reset_counters(&mut self, relation: Option<Oid>) -> Result<Value> {
        if !self.rights().is_superuser() {
            return Err(denied("to reset statistics", "SUPERUSER"));
        }
        let reset =
            UsageReset { database: self.path.database, relation, time: self.service.now().0 };
        self.service.store.reset_usage(reset).await;
        self.step.statistics.forget_usage();
        Ok(Value::void())
    }

    async fn counter(&mut self, scope: CounterScope, column: &str, oid: Oid) -> Value {
        let usage = match scope {
            CounterScope::Transaction => self.connection.transaction_usage().into(),
            CounterScope::Relation | CounterScope::Database => self.usage().await,
        };
        counter_value(self.objects(), &usage, scope, column, oid)
    }

    pub(crate) async fn usage(&mut self) -> Arc<Usage> {
        self.step.statistics.usage(&self.service.store, self.path.database).await
    }

    async fn advisory(
        &mut self,
        action: AdvisoryAction,
        mode: AdvisoryMode,
        arguments: &[Value],
        storage: &mut dyn Storage,
    ) -> Result<Value> {
        let key = match *arguments {
            [Value::Int(key)] => AdvisoryKey::One(key),
            [Value::Int(high), Value::Int(low)] => AdvisoryKey::Two(high as i32, low as i32),
            _ => return Err(SqlError::internal(format!("the arguments do not fit {action:?}"))),
        };
        let mode = match mode {
            AdvisoryMode::Exclusive => TableLock::Exclusive,
            AdvisoryMode::Shared => TableLock::Share,
        };
        let lock = AdvisoryLock { database: self.path.database, key, mode };
        let (tenure, wait) = match action {
            AdvisoryAction::Lock => (Tenure::Session, Wait::Block),
            AdvisoryAction::TryLock => (Tenure::Session, Wait::NoWait),
            AdvisoryAction::TransactionLock => (Tenure::Transaction, Wait::Block),
            AdvisoryAction::TryTransactionLock => (Tenure::Transaction, Wait::NoWait),
            AdvisoryAction::Unlock => {
                let was_held = storage.advisory(AdvisoryCall::Unlock(lock)).await?;
                if !was_held {
                    self.warn(format!(
                        "this session holds no advisory lock on that key in mode {mode:?}"
                    ));
                }
                return Ok(was_held.into());
            }
        };
        let is_taken = storage.advisory(AdvisoryCall::Lock(lock, tenure, wait)).await?;
        Ok(if wait == Wait::NoWait { is_taken.into() } else { Value::void() })
    }

    /// NULL if the transaction has neither written nor asked for its ID.
    pub(crate) async fn assigned_transaction_id(
        &mut self,
        storage: &mut dyn Storage,
    ) -> Result<Value> {
        let transaction = transaction_in(storage)?;
        let has_id = transaction.has_written() || transaction.drawn_id().is_some();
        if has_id { self.transaction_id(transaction).await } else { Ok(Value::Null) }
    }

    pub(crate) async fn sessions(&mut self) -> Result<Arc<[SessionReport]>> {
        self.step.statistics.sessions(&self.service.store).await
    }

    /// For all uses from which no job can take a watermark. It expels no node.
    pub(crate) async fn reachable_sessions(&mut self) -> Arc<[SessionReport]> {
        self.step.statistics.reachable_sessions(&self.service.store).await
    }

    async fn blocking_sessions(&mut self, process_id: i32) -> Value {
        let all = self.reachable_sessions().await;
        let blockers = match all.iter().find(|session| session.process_id == process_id) {
            Some(waiter) => self.service.store.blockers(waiter, &all).await,
            None => Vec::new(),
        };
        Value::array(blockers.into_iter().map(Value::from).collect())
    }

    async fn signal(&mut self, process_id: i32, signal: Signal) -> Result<bool> {
        let sessions = self.reachable_sessions().await;
        if let Some(target) = sessions.iter().find(|session| session.process_id == process_id)
            && self.service.store.signal(process_id, signal, permit(self.access(), target)?).await
        {
            return Ok(true);
        }
        self.warn(format!("PID {process_id} is not a session on any node that answers"));
        Ok(false)
    }

    async fn terminate(&mut self, process_id: i32, timeout_ms: i64) -> Result<bool> {
        let negative = |_| {
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative")
        };
        let deadline = self.service.platform.clock()
            + Duration::from_millis(timeout_ms.try_into().map_err(negative)?);
        let is_sent = self.signal(process_id, Signal::Terminate).await?;
        while is_sent
            && timeout_ms > 0
            && self
                .service
                .store
                .sessions()
                .await
                .iter()
                .any(|session| session.process_id == process_id)
        {
            if self.service.platform.clock() >= deadline {
                self.warn(format!("session {process_id} did not end within {timeout_ms} ms"));
                return Ok(false);
            }
            self.service.sleep(END_POLL).await;
        }
        Ok(is_sent)
    }

    /// For DROP DATABASE with FORCE. It ends none unless the user may end all.
    async fn terminate_sessions(&mut self, database: Oid) -> Result<()> {
        let mut targets = self.service.store.sessions().await;
        targets.retain(|session| session.database == database);
        let permits = targets
            .iter()
            .map(|session| permit(self.access(), session))
            .collect::<Result<Vec<_>>>()?;
        for (target, permit) in targets.iter().zip(permits) {
            self.service.store.signal(target.process_id, Signal::Terminate, permit).await;
        }
        Ok(())
    }

    /// NULL before the first `nextval`.
    pub(crate) async fn last_value(&self, oid: Oid, storage: &mut dyn Storage) -> Result<Value> {
        let row = self.sequence_row(oid, Privileges::SELECT | Privileges::USAGE, storage).await?;
        Ok(if row[2] == true.into() { row[0].clone() } else { Value::Null })
    }

    /// pg_dump must not take a sequence that was dropped after its snapshot for an unused one.
    async fn sequence_data(&self, oid: Oid, storage: &mut dyn Storage) -> Result<Value> {
        let seen = self.snapshot_catalog.as_ref().and_then(|catalog| catalog.sequence(oid));
        if let Some(dropped) = seen.filter(|_| self.catalog.sequence(oid).is_none()) {
            let message = format!("sequence \"{}\" was dropped after the snapshot", dropped.name);
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        let row = self.sequence_row(oid, Privileges::SELECT, storage).await?;
        Ok(Value::record([Type::INT8, Type::BOOL], vec![row[0].clone(), row[2].clone()]))
    }

    /// All NULL unless the user has one of these privileges on a sequence of this database.
    async fn sequence_row(
        &self,
        oid: Oid,
        any: Privileges,
        storage: &mut dyn Storage,
    ) -> Result<Row> {
        let is_readable = matches!(self.objects().relation(oid), Some(Relation::Sequence(_)))
            && self.rights().on(oid).intersects(any);
        // The value is always the present one, so it needs the present right too.
        let present = match self.settings.current.read_mode() {
            ReadMode::Current => None,
            ReadMode::Stale { .. } => Some(self.service.store.catalog()),
            ReadMode::At(_) => Some(self.service.store.confirmed_catalog().await?),
        };
        let is_readable = is_readable
            && present.is_none_or(|catalog| {
                catalog.rights(self.user(), self.path.database).on(oid).intersects(any)
            });
        if is_readable { storage.sequence_row(oid).await } else { Ok(vec![Value::Null; 3]) }
    }

    async fn size(&mut self, measure: Measure, arguments: &[Value]) -> Result<Value> {
        let Some(storages) = self.view().measured_storages(measure, arguments)? else {
            return Ok(Value::Null);
        };
        let sizes = self.step.statistics.sizes(&self.service.store).await;
        Ok(storages
            .iter()
            .filter_map(|storage| sizes.get(storage))
            .sum::<u64>()
            .cast_signed()
            .into())
    }

    pub(crate) fn warn(&mut self, message: String) {
        if self.step.warning_count < WARNINGS_MAX {
            self.step.warning_count += 1;
            self.notify(Notice::warning(SqlState::WARNING, message));
        }
    }
}

async fn current_snapshot(storage: &mut dyn Storage) -> Result<Value> {
    let bound = transaction_in(storage)?.id_bound().await?;
    Ok(TransactionSnapshot::below(bound.0).to_value())
}

pub(crate) fn transaction_in(storage: &mut dyn Storage) -> Result<&mut SqlTransaction> {
    let transaction = (storage as &mut dyn Any).downcast_mut();
    transaction.ok_or_else(|| SqlError::internal("a session's storage is no transaction"))
}

fn permit(access: UserAccess<'_>, target: &SessionReport) -> Result<Permit> {
    let rights = access.rights();
    if access.catalog().is_superuser(target.user) && !rights.is_superuser() {
        return Err(denied("to interrupt this session", "SUPERUSER"));
    }
    if !rights.acts_as(target.user) && !rights.acts_as(oids::SIGNAL_BACKEND) {
        return Err(denied(
            "to interrupt this session",
            "the privileges of its user, or of pg_signal_backend",
        ));
    }
    Ok(Permit::User(target.user))
}

pub(crate) fn denied(action: &str, needed: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied {action}"))
        .with_detail(format!("The current user needs {needed}."))
}
