//! Runs queries and deferred checks within a statement.

use std::sync::{Arc, OnceLock};

use quorate_sql_constraints::Enforcer;
use quorate_sql_exec::{Execution, Host};
use quorate_sql_plan::Plan;
use quorate_sql_schema::{Pending, Row, Storage, Table};
use quorate_sql_store::{EventKind, SqlTransaction, Timing};
use quorate_sql_types::{Oid, Result, SqlState, Value};

use crate::Profile;
use crate::errors::vanished;

/// The transaction together with the host, which evaluates the functions that a query calls.
pub(crate) struct Executor<'a> {
    transaction: &'a mut SqlTransaction,
    host: &'a mut dyn Host,
}

impl<'a> Executor<'a> {
    pub(super) fn new(transaction: &'a mut SqlTransaction, host: &'a mut dyn Host) -> Self {
        Self { transaction, host }
    }

    /// The next rows of a query, or `None` at its end.
    pub(crate) fn next_rows<'b>(
        &'b mut self,
        execution: &'b mut Execution,
    ) -> Pending<'b, Option<Vec<Row>>> {
        let mut context = quorate_sql_exec::Context { storage: self.transaction, host: self.host };
        Box::pin(async move { execution.next(&mut context).await })
    }

    /// Fills a table with the rows of a query, and returns their number.
    pub(crate) async fn insert_all(
        &mut self,
        table: &Arc<Table>,
        plan: Arc<Plan>,
        arguments: Vec<Value>,
        profile: Option<&OnceLock<Profile>>,
    ) -> Result<usize> {
        let mut execution = match profile {
            Some(_) => Execution::analyzed(Arc::clone(&plan), arguments),
            None => Execution::new(Arc::clone(&plan), arguments),
        };
        if plan.needs_early_snapshot() {
            Box::pin(self.transaction.take_snapshot()).await?;
        }
        self.transaction.mark_in_use(table.oid);
        if !plan.calls_routines && !plan.writes {
            self.transaction.permit_gathering(&plan.relations);
        }
        let mut count = 0;
        while let Some(rows) = self.next_rows(&mut execution).await? {
            self.transaction.insert(table, &rows).await?;
            count += rows.len();
        }
        self.transaction.write_gathered().await?;
        if let Some(profile) = profile {
            profile.get_or_init(|| Profile { plan, measured: execution.into_measured() });
        }
        Ok(count)
    }

    /// Deferred checks rely on the rows, columns and types that their table had.
    pub(crate) async fn check_no_events(&mut self, table: Oid, command: &str) -> Result<()> {
        let causes = self.transaction.deferred_for(table);
        if causes.is_empty() {
            return Ok(());
        }
        // In PostgreSQL, a unique key leaves an event only for a duplicate.
        if causes.iter().all(|cause| cause.kind == EventKind::Taken) {
            let keys = Vec::from_iter(causes.iter().map(|cause| cause.constraint));
            self.transaction.set_timing(Some(&keys), Timing::Immediate);
            let mut enforcer = Enforcer { transaction: self.transaction, host: self.host };
            match Box::pin(enforcer.handle_events()).await {
                Err(error)
                    if matches!(
                        error.code,
                        SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION
                    ) => {}
                result => {
                    return result
                        .map(|()| self.transaction.set_timing(Some(&keys), Timing::Deferred));
                }
            }
        }
        let name = &self.transaction.catalog().table(table).ok_or_else(|| vanished(table))?.name;
        Err(error!(
            OBJECT_IN_USE,
            "cannot {command} \"{name}\" because it has pending trigger events"
        ))
    }
}
