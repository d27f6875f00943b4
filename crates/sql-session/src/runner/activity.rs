//! What a session publishes about its statements.

use std::ops::DerefMut;
use std::time::Duration;

use quorate_sql_parser::ddl::Ddl;
use quorate_sql_parser::{Statement, without_constants};
use quorate_sql_store::{
    Activity, Connection, Effect, Ending, SessionState, SqlTransaction, StatementKey,
};
use quorate_sql_types::{Result, Value};

use super::{Runner, tag_count};
use crate::Status;
use crate::cache::PlanSource;
use crate::environment::Environment;

/// A statement that has begun.
#[derive(Clone, Copy)]
pub(crate) struct Measurement {
    key: StatementKey,
    began: Duration,
}

/// When a statement and its transaction have begun.
#[derive(Clone, Copy)]
pub(super) struct StartTimes {
    statement: i64,
    transaction: i64,
}

/// Lets `pg_stat_activity` show the session as active.
pub(super) fn show_statement<'a>(
    connection: &'a Connection,
    source: &PlanSource,
    times: StartTimes,
) -> impl DerefMut<Target = Activity> + use<'a> {
    // These statements can hold a password.
    let is_secret = matches!(*source.statement, Statement::Ddl(Ddl::Access(_)));
    let (masked, fingerprint) =
        (is_secret.then(|| without_constants(&source.text)), source.fingerprint());
    let mut activity = connection.activity();
    activity.set_query(masked.as_ref().unwrap_or(&source.text));
    activity.enter(SessionState::Active, times.statement);
    activity.query_started = Some(times.statement);
    activity.transaction_started = Some(times.transaction);
    activity.fingerprint = Some(fingerprint);
    activity
}

impl Environment {
    pub(super) fn start_times(&self) -> StartTimes {
        StartTimes { statement: self.statement_time.0, transaction: self.format.now.0 }
    }

    /// Ends and counts the block, if there is one.
    pub(crate) fn close_block(&mut self, ending: Ending) {
        if self.block.take().is_some() {
            self.connection.count_transaction(ending, self.statement_time.0, &self.share);
        }
        self.snapshot_catalog = None;
        self.forget_transaction_id();
    }

    pub(crate) fn forget_transaction_id(&mut self) {
        if self.drawn_id.take().is_some() {
            self.report_transaction_id();
        }
    }

    /// A timestamp that only this transaction has drawn.
    pub(crate) async fn transaction_id(
        &mut self,
        transaction: &mut SqlTransaction,
    ) -> Result<Value> {
        let id = transaction.draw_id().await?.0.cast_signed();
        if self.drawn_id.replace(id) != Some(id) {
            self.report_transaction_id();
        }
        Ok(self.drawn_id.into())
    }

    fn report_transaction_id(&self) {
        self.connection.activity().details.get_or_insert_default().transaction_id = self.drawn_id;
    }
}

impl Runner<'_> {
    pub(crate) fn report_start(&mut self, source: &PlanSource) -> Measurement {
        self.environment.query = Some(std::sync::Arc::clone(&source.text));
        let environment = &*self.environment;
        let key = StatementKey {
            fingerprint: source.fingerprint(),
            user: environment.user(),
            database: environment.path.database,
        };
        let mut activity =
            show_statement(&environment.connection, source, environment.start_times());
        activity.statement = Some(key);
        Measurement { key, began: environment.service.platform.clock() }
    }

    /// The tag ends with the number of rows, if the statement has any.
    pub(crate) fn report_success(&self, source: &PlanSource, measurement: Measurement, tag: &str) {
        if self.environment.block.is_none() {
            // The statement has taken effect. A checkpoint below may pause it, but not end it.
            self.environment.interrupt.begin_commit();
        }
        let service = &self.environment.service;
        let rows = tag_count(tag);
        let effect = match tag.split(' ').next() {
            Some("SELECT" | "FETCH") => Effect::Read(rows),
            Some("INSERT" | "UPDATE" | "DELETE" | "MERGE") => Effect::Wrote(rows),
            _ => Effect::Other(rows),
        };
        let time = service.platform.clock().saturating_sub(measurement.began);
        service.counters.statement_times.record(time);
        service
            .store
            .count_statement(measurement.key, time, effect, &|| without_constants(&source.text));
    }

    pub(crate) fn report_ready(&self) {
        let mut activity = self.environment.connection.activity();
        let state = match self.environment.status {
            Status::Idle => SessionState::Idle,
            Status::InBlock => SessionState::IdleInTransaction,
            Status::Failed => SessionState::Aborted,
        };
        activity.enter(state, self.environment.service.now().0);
        activity.transaction_started.take_if(|_| self.environment.status == Status::Idle);
    }
}
