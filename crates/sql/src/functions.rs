//! The functions that wait for the cluster: advisory locks, signals and sizes.

use std::sync::Arc;
use std::time::Duration;

use quorate_sql_schema::{
    AdvisoryCall, AdvisoryKey, AdvisoryLock, Privileges, Relation, Row, Storage, TableLock, Tenure,
    Wait, oids,
};
use quorate_sql_store::{Permit, ReadMode, SessionReport, Signal, StatementKey};
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState, Type, Value};

use crate::environment::Environment;

/// The warnings that the functions of one request can send.
const WARNINGS_MAX: usize = 100;
/// How often `pg_terminate_backend` looks whether the session has ended.
const END_POLL: Duration = Duration::from_millis(100);

impl Environment {
    pub(crate) async fn call(
        &mut self,
        name: &str,
        arguments: &[Value],
        storage: &mut dyn Storage,
    ) -> Result<Value> {
        let number = |place: usize| arguments.get(place).and_then(Value::as_int).unwrap_or(0);
        let oid = |place: usize| arguments.get(place).and_then(Value::as_oid).unwrap_or(0);
        let process_id = number(0) as i32;
        Ok(match name {
            "pg_advisory_unlock_all" => {
                self.connection.unlock_all();
                Value::void()
            }
            _ if name.contains("advisory") => self.advisory(name, arguments, storage).await?,
            "quorate.current_position" => {
                self.service.feeds().current_position().await?.0.cast_signed().into()
            }
            "pg_export_snapshot" => self.export_snapshot().await?,
            "pg_cancel_backend" => self.signal(process_id, Signal::Cancel).await?.into(),
            "pg_terminate_backend" => self.terminate(process_id, number(1)).await?.into(),
            "terminate_sessions" => {
                self.terminate_sessions(oid(0)).await.map(|()| Value::void())?
            }
            "quorate.backup" => self.back_up(arguments).await?,
            "quorate.restore" => self.restore(arguments).await?,
            "pg_blocking_pids" => {
                let all = self.sessions().await;
                let blockers = match all.iter().find(|it| it.process_id == process_id) {
                    Some(waiter) => self.service.store.blockers(waiter, &all).await,
                    None => Vec::new(),
                };
                Value::array(blockers.into_iter().map(Value::from).collect())
            }
            "pg_stat_statements_reset" if self.rights().is_superuser() => {
                let pattern =
                    StatementKey { user: oid(0), database: oid(1), fingerprint: number(2) };
                self.service.store.reset_statements(pattern).await;
                Value::TimestampTz(self.service.now())
            }
            "pg_stat_statements_reset" => return Err(denied("to reset statistics", "SUPERUSER")),
            "pg_logical_emit_message" => self.emit_message(arguments, storage).await?,
            _ if name.contains("replication_slot") => self.slot_function(name, arguments).await?,
            _ if name.starts_with("pg_current_wal") => {
                Value::Lsn(self.slots.current_position().await?.0)
            }
            "pg_current_xact_id" | "txid_current" => self.transaction_id().await?,
            "pg_sequence_last_value" => self.last_value(oid(0), storage).await?,
            "pg_get_sequence_data" => {
                let row = self.sequence_row(oid(0), Privileges::SELECT, storage).await?;
                Value::record([Type::INT8, Type::BOOL], vec![row[0].clone(), row[2].clone()])
            }
            _ => self.size(name, arguments).await?,
        })
    }

    async fn advisory(
        &mut self,
        name: &str,
        arguments: &[Value],
        storage: &mut dyn Storage,
    ) -> Result<Value> {
        let key = match *arguments {
            [Value::Int(key)] => AdvisoryKey::One(key),
            [Value::Int(high), Value::Int(low)] => AdvisoryKey::Two(high as i32, low as i32),
            _ => return Err(SqlError::internal(format!("the arguments do not fit {name}"))),
        };
        let says = |word| name.split('_').any(|it| it == word);
        let mode = if says("shared") { TableLock::Share } else { TableLock::Exclusive };
        let tenure = if says("xact") { Tenure::Transaction } else { Tenure::Session };
        let wait = if says("try") { Wait::NoWait } else { Wait::Block };
        let lock = AdvisoryLock { database: self.path.database, key, mode };
        let call = if says("unlock") {
            AdvisoryCall::Unlock(lock)
        } else {
            AdvisoryCall::Lock(lock, tenure, wait)
        };
        let is_done = storage.advisory(call).await?;
        self.step.has_lasting_effect |= is_done && tenure == Tenure::Session;
        if says("unlock") && !is_done {
            self.warn(format!("you don't own a lock of type {mode:?}Lock"));
        }
        Ok(if says("unlock") || says("try") { is_done.into() } else { Value::void() })
    }

    /// A statement sees one list, however often it asks.
    pub(crate) async fn sessions(&mut self) -> Arc<[SessionReport]> {
        match &mut self.step.sessions {
            Some(known) => Arc::clone(known),
            none => Arc::clone(none.insert(self.service.store.sessions().await.into())),
        }
    }

    async fn signal(&mut self, process_id: i32, signal: Signal) -> Result<bool> {
        if let Some(target) = self.sessions().await.iter().find(|it| it.process_id == process_id)
            && self.service.store.signal(process_id, signal, self.permit(target)?).await
        {
            return Ok(true);
        }
        self.warn(format!("PID {process_id} is not a session on any node that answers"));
        Ok(false)
    }

    fn permit(&self, target: &SessionReport) -> Result<Permit> {
        let rights = self.rights();
        if self.catalog.is_superuser(target.user) && !rights.is_superuser() {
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

    async fn terminate(&mut self, process_id: i32, timeout_ms: i64) -> Result<bool> {
        let negative = |_| {
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative")
        };
        let deadline = self.service.platform.clock()
            + Duration::from_millis(timeout_ms.try_into().map_err(negative)?);
        let is_sent = self.signal(process_id, Signal::Terminate).await?;
        while is_sent
            && timeout_ms > 0
            && self.service.store.sessions().await.iter().any(|it| it.process_id == process_id)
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
        targets.retain(|it| it.database == database);
        let permits = targets.iter().map(|it| self.permit(it)).collect::<Result<Vec<_>>>()?;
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

    /// All NULL unless the user has one of these privileges on a sequence of this database.
    async fn sequence_row(
        &self,
        oid: Oid,
        any: Privileges,
        storage: &mut dyn Storage,
    ) -> Result<Row> {
        let is_readable = matches!(self.view().relation(oid), Some(Relation::Sequence(_)))
            && self.rights().on(oid).intersects(any);
        // The value is always the present one, so it needs the present right too.
        let present = match self.settings.current.read_mode() {
            ReadMode::Current => None,
            ReadMode::Stale { .. } => Some(self.service.store.catalog()),
            ReadMode::At(_) => Some(self.service.store.confirmed_catalog().await?),
        };
        let is_readable = is_readable
            && present.is_none_or(|it| {
                it.rights(self.user(), self.path.database).on(oid).intersects(any)
            });
        if is_readable { storage.sequence_row(oid).await } else { Ok(vec![Value::Null; 3]) }
    }

    async fn size(&mut self, name: &str, arguments: &[Value]) -> Result<Value> {
        let Some(storages) = self.view().measured_storages(name, arguments)? else {
            return Ok(Value::Null);
        };
        let sizes = match &mut self.step.sizes {
            Some(known) => known,
            none => none.insert(self.service.store.sizes().await),
        };
        Ok(storages.iter().filter_map(|it| sizes.get(it)).sum::<u64>().cast_signed().into())
    }

    fn warn(&mut self, message: String) {
        if self.step.warnings.len() < WARNINGS_MAX {
            self.step.warnings.push(Notice::warning(SqlState::WARNING, message));
        }
    }
}

pub(crate) fn denied(action: &str, needed: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied {action}"))
        .with_detail(format!("The current user needs {needed}."))
}
