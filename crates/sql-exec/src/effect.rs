//! The functions that wait: sequences, `pg_sleep`, and the session's.

use std::sync::Arc;
use std::time::Duration;

use quorate_sql_functions::{CatalogFunction, Effect, Fact, Function, Persistence, Subject};
use quorate_sql_schema::{Column, VirtualScan, VirtualTable, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use crate::run::Run;

/// A longer sleep would overflow the clocks of hosts. This is over a century.
const SLEEP_SECONDS_MAX: f64 = u32::MAX as f64;

fn not_yet_defined(what: &str) -> SqlError {
    let message = format!("{what} is not yet defined in this session");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

impl Run<'_> {
    fn current_value(&mut self, sequence: Oid) -> Result<Value> {
        let name =
            self.host.object_name(Type::REGCLASS, sequence).unwrap_or_else(|| sequence.to_string());
        let question = [Value::Oid(sequence), "USAGE, SELECT".into()];
        let function = CatalogFunction::HasPrivilege(Subject::Sequence);
        if self.host.catalog_function(function, &question)? == false.into() {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for sequence {name}"),
            ));
        }
        let value = self.host.sequences().current(sequence);
        value
            .map(Value::Int)
            .ok_or_else(|| not_yet_defined(&format!("currval of sequence \"{name}\"")))
    }

    async fn sleep(&mut self, seconds: f64) -> Result<Value> {
        self.storage.free_spare_locks();
        let duration = Duration::try_from_secs_f64(seconds.clamp(0.0, SLEEP_SECONDS_MAX));
        self.host.sleep(duration.unwrap_or_default()).await.map(|()| Value::void())
    }

    /// Runs a function that has a [view](Function::view). Views fill their columns by name.
    pub(crate) async fn view_records(
        &mut self,
        function: &Function,
        mut arguments: Vec<Value>,
    ) -> Result<Vec<Value>> {
        let outputs = function.columns();
        let table = &VirtualTable {
            oid: 0,
            schema: oids::PG_CATALOG,
            name: function.view().unwrap_or_default().into(),
            columns: (1..)
                .zip(&outputs)
                .map(|(id, &(name, ty))| Column::new(id, name, ty))
                .collect(),
            is_view: true,
            reader: oids::PUBLIC,
            indexed: Vec::new(),
        };
        let process_id = arguments.pop().filter(|value| !value.is_null());
        let equal =
            Vec::from_iter(outputs.iter().position(|(name, _)| *name == "pid").zip(process_id));
        let columns = Vec::from_iter(0..outputs.len());
        let rows = self
            .host
            .virtual_rows(VirtualScan { table, equal: &equal, columns: &columns }, self.storage)
            .await?;
        let (names, types): (Vec<_>, Vec<_>) =
            outputs.into_iter().map(|(name, ty)| (String::from(name), ty)).unzip();
        let (names, types) = (Arc::<[String]>::from(names), Arc::<[Type]>::from(types));
        Ok(rows
            .into_iter()
            .map(|row| Value::named_record(names.clone(), types.clone(), row))
            .collect())
    }

    pub(crate) async fn effect(&mut self, effect: Effect, arguments: Vec<Value>) -> Result<Value> {
        self.pace().await;
        if effect.is_strict() && arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        self.call_effect(effect, &arguments).await
    }

    /// Tells the host if a rollback would not undo the call.
    pub(crate) async fn call_effect(
        &mut self,
        effect: Effect,
        arguments: &[Value],
    ) -> Result<Value> {
        let persistence = effect.persistence(arguments);
        if persistence == Persistence::Lasting {
            self.host.forbid_retry();
        }
        let result = self.perform(effect, arguments).await?;
        if persistence == Persistence::LastingIfDone && result != false.into() {
            self.host.forbid_retry();
        }
        Ok(result)
    }

    async fn perform(&mut self, effect: Effect, arguments: &[Value]) -> Result<Value> {
        match (effect, arguments) {
            (Effect::NextVal, &[Value::Oid(sequence)]) => {
                let value = match self
                    .state
                    .stores
                    .make()
                    .drawn
                    .get_mut(&sequence)
                    .and_then(Iterator::next)
                {
                    Some(value) => value,
                    None => self.storage.next_values(sequence, 1).await?[0],
                };
                self.host.sequences().note_drawn(sequence, value);
                Ok(value.into())
            }
            (Effect::SetVal, &[Value::Oid(sequence), Value::Int(value), ..]) => {
                let is_called = arguments.get(2).and_then(Value::as_bool).unwrap_or(true);
                self.storage.set_value(sequence, value, is_called).await?;
                self.state.stores.make().drawn.remove(&sequence);
                if is_called {
                    self.host.sequences().set_current(sequence, value);
                }
                Ok(value.into())
            }
            (Effect::CurrVal, &[Value::Oid(sequence)]) => self.current_value(sequence),
            (Effect::LastVal, []) => {
                let last = self.host.sequences().last_used();
                let existing =
                    last.filter(|it| self.host.object_name(Type::REGCLASS, *it).is_some());
                self.current_value(existing.ok_or_else(|| not_yet_defined("lastval"))?)
            }
            (Effect::Sleep, &[Value::Float8(seconds)]) => self.sleep(seconds).await,
            (Effect::Sleep, &[Value::Interval(time)]) => self.sleep(time.span() as f64 / 1e6).await,
            (Effect::Sleep, &[Value::TimestampTz(end)]) => {
                let Value::TimestampTz(now) = self.host.fact(Fact::ClockTime)? else {
                    return Err(SqlError::internal("the clock has no time"));
                };
                self.sleep(end.0.saturating_sub(now.0) as f64 / 1e6).await
            }
            (Effect::Session(function), _) => {
                self.host.session_function(function, arguments, self.storage).await
            }
            _ => Err(SqlError::internal(format!("the arguments do not fit {effect:?}"))),
        }
    }
}
